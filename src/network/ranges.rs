//! Published port ranges. Unlike single ports, they are not reserved with sockets: the kernel is only told not to
//! assign them as ephemeral ports. Ports that other programs already use are left out.

pub(crate) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::{fs, io};

use crate::NetworkError;
use crate::sockets::{bind_addresses, is_free};
use muster_model::{NetworkIntent, Protocol, Published, PublishedRange};

/// Maximum number of busy ports in a range that are handled as single ports, which each take sockets.
const SINGLES_MAX: usize = 32;
const RESERVED_PORTS: &str = "/proc/sys/net/ipv4/ip_local_reserved_ports";
const EPHEMERAL_PORTS: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// Minimum number of ephemeral ports that the host keeps for its own connections.
const EPHEMERAL_MIN: usize = 4096;

/// Address, protocol, first port and last port.
pub(crate) type RangeKey = (Option<IpAddr>, Protocol, u16, u16);

pub(crate) fn key(range: &PublishedRange) -> RangeKey {
    (range.first.host_ip, range.first.protocol, range.first.port, range.last)
}

/// The ranges of this host.
#[derive(Debug, Default)]
pub(crate) struct Ranges {
    /// The ports that were in use when each range was published.
    busy: BTreeMap<RangeKey, BTreeSet<u16>>,
    /// The kernel's list of reserved ports before we changed it.
    reserved_before: Option<String>,
}

impl Ranges {
    /// Takes busy ports, and those in `lent`, out of the ranges of an intent.
    pub(crate) fn ensure(
        &mut self,
        intent: &mut NetworkIntent,
        lent: &BTreeSet<(u16, Protocol)>,
    ) -> Vec<NetworkError> {
        let (mut known, mut problems) = (std::mem::take(&mut self.busy), Vec::new());
        let mut has_new = false;
        for range in std::mem::take(&mut intent.ranges) {
            let Published { host_ip, protocol, .. } = range.first;
            let is_busy = |port: &u16| {
                let mut results = bind_addresses(host_ip, protocol, *port).into_iter().map(is_free);
                results.any(|result| {
                    result.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
                })
            };
            let busy = self.busy.entry(key(&range)).or_insert_with(|| {
                known.remove(&key(&range)).unwrap_or_else(|| {
                    has_new = true;
                    range.ports().filter(is_busy).collect()
                })
            });
            if busy.len() > SINGLES_MAX {
                busy.retain(is_busy);
            }
            if busy.len() > SINGLES_MAX {
                problems.push(NetworkError::RangeTaken {
                    protocol: protocol.as_str(),
                    first: range.first.port,
                    last: range.last,
                });
            } else {
                intent.published.extend(busy.iter().filter_map(|port| range.get(*port)));
            }
            let lent =
                lent.iter().filter(|(port, of)| *of == protocol && range.ports().contains(port));
            intent.ranges.extend(split(
                &range,
                lent.map(|(port, _)| *port).chain(busy.iter().copied()).collect(),
            ));
        }
        if has_new || !known.is_empty() {
            let action = "reserve the published port ranges".to_owned();
            problems
                .extend(self.reserve().err().map(|cause| NetworkError::Kernel { action, cause }));
        }
        problems
    }

    /// Keeps programs that listen on any free port out of the ranges.
    fn reserve(&mut self) -> io::Result<()> {
        let before =
            self.reserved_before.take().map_or_else(|| fs::read_to_string(RESERVED_PORTS), Ok)?;
        self.reserved_before = (!self.busy.is_empty()).then(|| before.clone());
        let ranges = self.busy.keys().map(|(_, _, first, last)| *first..=*last);
        let ephemeral = fs::read_to_string(EPHEMERAL_PORTS)?;
        fs::write(RESERVED_PORTS, reserved_list(&before, &ephemeral, ranges))
    }
}

impl Drop for Ranges {
    fn drop(&mut self) {
        if let Some(Err(error)) =
            self.reserved_before.as_ref().map(|list| fs::write(RESERVED_PORTS, list))
        {
            tracing::debug!(%error, "cannot release the published port ranges");
        }
    }
}

/// Adds ranges to the kernel's list, as long as enough ephemeral ports remain.
fn reserved_list(
    before: &str,
    ephemeral: &str,
    ranges: impl Iterator<Item = RangeInclusive<u16>>,
) -> String {
    let parse = |text: &str| {
        let mut ends = text.trim().split(['-', '\t']).filter_map(|end| end.parse::<u16>().ok());
        ends.next().map(|first| first..=ends.next().unwrap_or(first))
    };
    let mut all: Vec<_> = before.split(',').filter_map(parse).collect();
    let mut free: Vec<u16> = parse(ephemeral).into_iter().flatten().collect();
    free.retain(|port| !all.iter().any(|range| range.contains(port)));
    for range in ranges {
        if free.iter().filter(|port| !range.contains(port)).count() >= EPHEMERAL_MIN {
            free.retain(|port| !range.contains(port));
            all.push(range);
        }
    }
    Vec::from_iter(all.iter().map(|range| format!("{}-{}", range.start(), range.end()))).join(",")
        + "\n"
}

/// Returns the parts of a range between `holes`.
fn split(range: &PublishedRange, holes: BTreeSet<u16>) -> Vec<PublishedRange> {
    let starts =
        [Some(range.first.port)].into_iter().chain(holes.iter().map(|port| port.checked_add(1)));
    let ends = holes.iter().map(|port| port.checked_sub(1)).chain([Some(range.last)]);
    let parts = starts.zip(ends).filter(|(start, end)| start <= end);
    parts
        .filter_map(|(start, end)| Some(PublishedRange { first: range.get(start?)?, last: end? }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_keeps_user_entries_and_enough_ephemeral_ports() {
        let list = |before, range| reserved_list(before, "32768\t60999\n", std::iter::once(range));
        assert_eq!(list("8080,9000-9005\n", 49152..=65535), "8080-8080,9000-9005,49152-65535\n");
        assert_eq!(list("\n", 10000..=60000), "\n");
        assert_eq!(list("32768-49000\n", 49152..=65535), "32768-49000\n");
    }
}
