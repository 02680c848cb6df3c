//! Finds ranges among published ports. Revisions list each port, because every version has to read them.

use std::collections::BTreeMap;

use super::PublishedPort;

/// Minimum length of a range. Fewer ports are handled and shown one by one.
const RANGE_MIN: u16 = 32;
/// Ports of the resolver and the ingress, which need special treatment.
const ALWAYS_SINGLE: [u16; 3] = [53, 80, 443];

/// Consecutive published ports with consecutive targets, or a single port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRange {
    /// The first port.
    pub first: PublishedPort,
    /// The last published port.
    pub last: u16,
}

impl PortRange {
    /// Groups sorted ports, and keeps their order.
    pub fn group<'p>(ports: impl IntoIterator<Item = &'p PublishedPort>) -> Vec<Self> {
        // Each run has the positions of its ports until it is long enough.
        let mut runs: Vec<(Self, Vec<usize>)> = Vec::new();
        let mut latest = BTreeMap::new();
        for (position, port) in ports.into_iter().enumerate() {
            let PublishedPort { host_ip, published, target, protocol, mode } = *port;
            let key = (host_ip, protocol, mode, i32::from(target) - i32::from(published));
            let follows = |last: u16| {
                last.checked_add(1) == Some(published)
                    && !ALWAYS_SINGLE.iter().any(|single| [last, published].contains(single))
            };
            match latest.get(&key).map(|index: &usize| &mut runs[*index]) {
                Some((run, positions)) if follows(run.last) => {
                    run.last = published;
                    positions.extend((!run.is_long()).then_some(position));
                }
                Some(_) | None => {
                    latest.insert(key, runs.len());
                    runs.push((Self { first: port.clone(), last: published }, vec![position]));
                }
            }
        }
        let mut ordered = BTreeMap::new();
        for (run, positions) in runs {
            if run.is_long() {
                ordered.insert(positions[0], run);
                continue;
            }
            for (offset, position) in (0..).zip(positions) {
                let (published, target) = (run.first.published + offset, run.first.target + offset);
                let first = PublishedPort { published, target, ..run.first };
                ordered.insert(position, Self { first, last: published });
            }
        }
        ordered.into_values().collect()
    }

    fn is_long(&self) -> bool {
        self.last - self.first.published >= RANGE_MIN - 1
    }

    /// Formats the published ports: `80` or `5000-5999`.
    pub fn published(&self) -> String {
        self.format_from(self.first.published)
    }

    /// Formats the ports in the container.
    pub fn targets(&self) -> String {
        self.format_from(self.first.target)
    }

    fn format_from(&self, start: u16) -> String {
        match self.last - self.first.published {
            0 => start.to_string(),
            more => format!("{start}-{}", start + more),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PortMode, Protocol};

    /// Takes the first port, the last port and the first target of each entry in a Compose file.
    #[track_caller]
    fn check(entries: &[(u16, u16, u16, Protocol)], expected: &str) {
        let mut ports = std::collections::BTreeSet::new();
        for &(first, last, target, protocol) in entries {
            ports.extend((first..=last).map(|published| PublishedPort {
                host_ip: None,
                published,
                target: published - first + target,
                protocol,
                mode: PortMode::Ingress,
            }));
        }
        let ranges = PortRange::group(&ports).into_iter();
        let texts =
            Vec::from_iter(ranges.map(|one| format!("{}:{}", one.published(), one.targets())));
        assert_eq!(texts.join(" "), expected);
    }

    #[test]
    fn long_runs_become_ranges_and_other_ports_keep_their_order() {
        use Protocol::{Tcp, Udp};
        check(&[(49152, 65535, 49152, Udp)], "49152-65535:49152-65535");
        check(&[(100, 199, 1, Tcp), (100, 199, 1, Udp)], "100-199:1-100 100-199:1-100");
        check(&[(100, 131, 100, Tcp), (132, 132, 7, Tcp)], "100-131:100-131 132:7");
        check(&[(7, 8, 7, Tcp), (7, 8, 7, Udp)], "7:7 7:7 8:8 8:8");
        check(&[(400, 499, 400, Tcp)], "400-442:400-442 443:443 444-499:444-499");
    }
}
