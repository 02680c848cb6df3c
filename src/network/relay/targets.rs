//! Chooses the endpoint for a client of a relayed port. Pure.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddrV4};

use muster_model::{Affinity, Published, PublishedRange, stable_hash};

/// The current endpoints of a port.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Targets {
    endpoints: Vec<SocketAddrV4>,
    affinity: Affinity,
    /// The first and last port of a range. `endpoints` are those of the first.
    range: Option<(u16, u16)>,
}

impl Targets {
    pub(super) fn new(item: &Published) -> Self {
        let endpoints = item.endpoints.iter().map(|(at, port)| SocketAddrV4::new(*at, *port));
        Self { endpoints: endpoints.collect(), affinity: item.affinity, range: None }
    }

    pub(super) fn of_range(range: &PublishedRange) -> Self {
        Self { range: Some((range.first.port, range.last)), ..Self::new(&range.first) }
    }

    /// Returns the endpoints for the published port that a client has used.
    pub(super) fn at(&self, port: u16) -> Cow<'_, Self> {
        let Some((first, last)) = self.range else { return Cow::Borrowed(self) };
        let shift = |to: &SocketAddrV4| {
            Some(SocketAddrV4::new(*to.ip(), to.port().checked_add(port.checked_sub(first)?)?))
        };
        Cow::Owned(Self {
            endpoints: self.endpoints.iter().filter(|_| port <= last).filter_map(shift).collect(),
            range: None,
            ..*self
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.endpoints.is_empty()
    }

    pub(super) fn contains(&self, endpoint: &SocketAddrV4) -> bool {
        self.endpoints.contains(endpoint)
    }

    /// Returns all endpoints in the order in which to try them: round-robin by `rotation`, or always the same order for
    /// a client with session affinity.
    pub(super) fn order(&self, client: IpAddr, rotation: usize) -> Vec<SocketAddrV4> {
        let mut order = self.endpoints.clone();
        match self.affinity {
            Affinity::None if order.is_empty() => {}
            Affinity::None => order.rotate_left(rotation % self.endpoints.len()),
            Affinity::Client => order.sort_by_key(|endpoint| {
                Reverse(stable_hash(&[client.to_string(), endpoint.to_string()]))
            }),
        }
        order
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(affinity: Affinity, n: u8) -> Targets {
        let endpoint = |n| SocketAddrV4::new([10, 208, 0, n].into(), 80);
        Targets { endpoints: (1..=n).map(endpoint).collect(), affinity, range: None }
    }

    fn client(n: u16) -> IpAddr {
        IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, n])
    }

    #[test]
    fn endpoints_are_chosen_round_robin() {
        let targets = targets(Affinity::None, 3);
        let firsts: Vec<u8> =
            (0..6).map(|rotation| targets.order(client(1), rotation)[0].ip().octets()[3]).collect();
        assert_eq!(firsts, [1, 2, 3, 1, 2, 3]);
        assert_eq!(Targets::default().order(client(1), 5), []);
    }

    #[test]
    fn affinity_survives_removal_of_another_endpoint() {
        let (all, fewer) = (targets(Affinity::Client, 3), targets(Affinity::Client, 2));
        let mut seen = [0; 3];
        for n in 0..300 {
            let first = all.order(client(n), usize::from(n))[0];
            seen[usize::from(first.ip().octets()[3]) - 1] += 1;
            let then = fewer.order(client(n), 0)[0];
            assert!(then == first || !fewer.contains(&first), "client {n}");
        }
        assert!(seen.iter().all(|n| *n > 60), "{seen:?}");
    }
}
