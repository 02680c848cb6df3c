//! Decides which addresses a host announces, and which nearby host its zone is derived from. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use muster_model::{HostId, NEARBY};

/// Maximum number of announced addresses of a router. A symmetric NAT has one per destination, and other hosts cannot
/// use them.
const EXTERNAL_MAX: usize = 2;
/// Maximum number of announced addresses of the host's own devices.
const LOCAL_MAX: usize = 12;

/// What a host knows about its own addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The address that it had when it became a member.
    pub original: SocketAddr,
    /// The addresses given with `--advertise`, with names resolved.
    pub advertised: Vec<SocketAddr>,
    /// The addresses of its devices, with the agent's port.
    pub local: BTreeSet<SocketAddr>,
    /// The local address of the default route.
    pub default: Option<SocketAddr>,
    /// Its addresses as other members have last seen them.
    pub seen: BTreeSet<SocketAddr>,
    /// The port that its router forwards on request.
    pub mapped: Option<u16>,
}

impl Addresses {
    /// Returns the addresses of a router that translates this host's packets.
    pub fn outside(&self) -> impl Iterator<Item = SocketAddr> + Clone {
        let is_local = |seen: &SocketAddr| self.local.iter().any(|own| own.ip() == seen.ip());
        self.seen.iter().copied().filter(move |seen| !is_local(seen) && !seen.ip().is_loopback())
    }

    /// Returns true if the router uses another port for each destination (symmetric NAT). Detection needs two members
    /// outside the NAT.
    pub fn has_varying_ports(&self) -> bool {
        let outside = || self.outside().filter(|at| Some(at.port()) != self.mapped);
        outside().any(|a| outside().any(|b| a.ip() == b.ip() && a.port() != b.port()))
    }

    /// Returns the main address. Users see it, and it is the only one that older agents and the direct overlay use.
    pub fn main(&self) -> SocketAddr {
        let original = self.original;
        if let Some(first) = self.advertised.first() {
            return *first;
        }
        if original.ip().is_loopback() || self.local.iter().any(|own| own.ip() == original.ip()) {
            return original;
        }
        let is_seen = self.seen.iter().any(|seen| seen.ip() == original.ip());
        let seen = self.outside().chain(self.seen.iter().copied());
        let mut current = seen.chain(self.default).map(|at| at.ip());
        // Members in the same cloud network see a private address, but operators need the public one.
        let current = current.find(|ip| is_public(*ip) || !is_public(original.ip()));
        let ip = current.filter(|_| !is_seen).unwrap_or(original.ip());
        SocketAddr::new(ip, self.mapped.unwrap_or(original.port()))
    }

    /// Returns all addresses that other members should try.
    pub fn all(&self) -> Vec<SocketAddr> {
        let outside = || self.outside().take(EXTERNAL_MAX);
        // A user may have forwarded the agent's port by hand.
        let ports = [Some(self.original.port()), self.mapped].into_iter().flatten();
        let forwarded = ports.flat_map(|port| outside().map(move |at| (at.ip(), port).into()));
        let configured = std::iter::once(self.main()).chain(self.advertised.iter().copied());
        let local = self.local.iter().copied().take(LOCAL_MAX);
        let mut known = BTreeSet::new();
        configured
            .chain(forwarded)
            .chain(outside())
            .chain(local)
            .filter(|at| known.insert(*at))
            .collect()
    }
}

/// Returns false for addresses that are only valid within a site or a provider's network.
fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => {
            // 100.64.0.0/10 (RFC 6598), which Tailscale also uses.
            let is_shared = ip.octets()[0] == 100 && ip.octets()[1] & 0xc0 == 64;
            !(ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_shared)
        }
        IpAddr::V6(ip) => !(ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local()),
    }
}

/// Returns the [anchor](muster_model::Location::anchor) of `me`, given the known round-trip times to the other members.
/// The `current` one is kept while it is unmeasured or only a little too far away.
pub fn anchor(
    me: &HostId,
    current: Option<&HostId>,
    distances: &BTreeMap<HostId, Option<Duration>>,
) -> Option<HostId> {
    let is_near = |(host, distance): &(&HostId, &Option<Duration>)| match Some(*host) == current {
        true => distance.is_none_or(|distance| distance < NEARBY * 3 / 2),
        false => distance.is_some_and(|distance| distance < NEARBY),
    };
    let lower = || distances.range::<HostId, _>(..me);
    let nearby = lower().find(is_near).map(|(host, _)| host);
    let is_certain = current.is_some() || lower().all(|(_, distance)| distance.is_some());
    nearby.or(is_certain.then_some(me)).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list<T: FromIterator<SocketAddr>>(text: &str) -> T {
        let port = |word: &str| if word.contains(':') { "" } else { ":7400" };
        text.split_whitespace().map(|word| [word, port(word)].concat().parse().unwrap()).collect()
    }

    fn addresses(original: &str, local: &str, seen: &str) -> Addresses {
        Addresses {
            original: list::<Vec<_>>(original)[0],
            advertised: Vec::new(),
            local: list(local),
            default: list::<Vec<_>>(local).first().copied(),
            seen: list(seen),
            mapped: None,
        }
    }

    #[test]
    fn main_address_follows_the_host() {
        for (original, local, seen, expected) in [
            ("192.168.1.5", "10.8.0.2 192.168.1.5", "198.51.100.1", "192.168.1.5"),
            // A new lease, with and without members that have seen it.
            ("192.168.1.5", "10.8.0.2 192.168.1.9", "192.168.1.9", "192.168.1.9"),
            ("192.168.1.5", "192.168.1.9", "", "192.168.1.9"),
            // Behind a router, before and after its line has reconnected.
            ("198.51.100.1", "192.168.1.5", "198.51.100.1:4711", "198.51.100.1"),
            ("198.51.100.1", "192.168.1.5", "192.168.1.5 203.0.113.7:4711", "203.0.113.7"),
            // A cloud server whose public address is on none of its devices.
            ("198.51.100.1", "172.31.0.4", "172.31.0.4", "198.51.100.1"),
            ("127.0.0.1", "192.168.1.5", "", "127.0.0.1"),
        ] {
            let found = addresses(original, local, seen).main();
            assert_eq!([found], *list::<Vec<_>>(expected), "{original}, {local}, {seen}");
        }
        let advertised = list("203.0.113.9:1 10.8.0.2");
        let configured = Addresses { advertised, ..addresses("192.168.1.5", "192.168.1.5", "") };
        assert_eq!(configured.all(), list::<Vec<_>>("203.0.113.9:1 10.8.0.2 192.168.1.5"));
    }

    #[test]
    fn host_behind_nat_announces_local_and_external_addresses() {
        let seen = "198.51.100.1:1 198.51.100.1:2 198.51.100.1:3";
        let behind = addresses("198.51.100.1", "192.168.1.5", seen);
        assert!(behind.has_varying_ports());
        assert!(!addresses("198.51.100.1", "192.168.1.5", "198.51.100.1:1").has_varying_ports());
        let expected = "198.51.100.1:9 198.51.100.1 198.51.100.1:1 198.51.100.1:2 192.168.1.5";
        assert_eq!(Addresses { mapped: Some(9), ..behind }.all(), list::<Vec<_>>(expected));
    }

    #[test]
    fn anchor_is_the_lowest_nearby_host() {
        for (current, millis, expected) in [
            (None, [Some(1), Some(1)], Some("a")),
            (None, [Some(40), Some(1)], Some("b")),
            (None, [Some(40), Some(12)], Some("c")),
            (None, [None, Some(40)], None),
            (Some("b"), [Some(40), Some(12)], Some("b")),
            (Some("b"), [Some(40), Some(16)], Some("c")),
            (Some("a"), [None, Some(1)], Some("a")),
            (Some("c"), [None, Some(40)], Some("c")),
        ] {
            let times = millis.map(|millis| millis.map(Duration::from_millis));
            let mut distances: BTreeMap<_, _> =
                ["a".into(), "b".into()].into_iter().zip(times).collect();
            distances.insert("d".into(), None);
            let found = anchor(&"c".into(), current.map(HostId::from).as_ref(), &distances);
            assert_eq!(found, expected.map(HostId::from), "{current:?}, {millis:?}");
        }
    }
}
