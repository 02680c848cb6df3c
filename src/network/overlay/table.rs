//! Finds the host for a packet, and filters packets from other hosts. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

use muster_model::ipv4_origin;

/// Returns source and destination of an IP packet, or `None` if it is not one or is truncated.
pub(super) fn packet_addresses(packet: &[u8]) -> Option<(IpAddr, IpAddr)> {
    fn pair<const N: usize>(bytes: &[u8]) -> Option<(IpAddr, IpAddr)>
    where
        IpAddr: From<[u8; N]>,
    {
        let (source, rest) = bytes.split_first_chunk::<N>()?;
        Some(((*source).into(), (*rest.first_chunk::<N>()?).into()))
    }
    match packet.first()? >> 4 {
        4 => pair::<4>(packet.get(12..)?),
        6 => pair::<16>(packet.get(8..)?),
        _ => None,
    }
}

/// Returns the IPv4 address that decides which host an address belongs to.
pub(super) fn routing_address(address: IpAddr) -> Option<Ipv4Addr> {
    match address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(address) => ipv4_origin(address),
    }
}

/// Returns true if an address belongs to a part of the pool.
pub(super) fn in_subnet(part: Ipv4Net, address: IpAddr) -> bool {
    routing_address(address).is_some_and(|routed| part.contains(&routed))
}

/// Returns true if an address may be that of a client outside the cluster.
pub(super) fn is_client(pool: Ipv4Net, address: IpAddr) -> bool {
    let is_local = match address {
        IpAddr::V4(address) => address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let is_special = address.is_unspecified() || address.is_loopback() || address.is_multicast();
    !is_local && !is_special && !in_subnet(pool, address)
}

/// Returns true if the host with the subnet `theirs` may send this packet to this one with `ours`: the source has to be
/// in its subnet, and the destination in ours.
pub(super) fn admits(theirs: Ipv4Net, ours: Ipv4Net, packet: &[u8]) -> bool {
    packet_addresses(packet).is_some_and(|(source, destination)| {
        in_subnet(theirs, source) && in_subnet(ours, destination)
    })
}

/// A packet of a connection from a client outside the cluster to a container, through a port published on another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExternalPacket {
    /// From the client to a container of ours.
    Request,
    /// From a container of the other host to a client of ours.
    Reply,
}

/// Classifies a packet that [`admits`] rejected. Returns `None` if the other host may not send it at all.
pub(super) fn classify_external(
    pool: Ipv4Net,
    (theirs, ours): (Ipv4Net, Ipv4Net),
    packet: &[u8],
) -> Option<ExternalPacket> {
    let (source, destination) = packet_addresses(packet)?;
    if is_client(pool, source) && in_subnet(ours, destination) {
        return Some(ExternalPacket::Request);
    }
    (in_subnet(theirs, source) && is_client(pool, destination)).then_some(ExternalPacket::Reply)
}

/// Maps subnets to values.
#[derive(Debug, Clone)]
pub(super) struct Table<T>(BTreeMap<Ipv4Addr, (Ipv4Net, T)>);

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> FromIterator<(Ipv4Net, T)> for Table<T> {
    fn from_iter<I: IntoIterator<Item = (Ipv4Net, T)>>(subnets: I) -> Self {
        Self(subnets.into_iter().map(|(subnet, item)| (subnet.network(), (subnet, item))).collect())
    }
}

impl<T> Table<T> {
    /// Returns the value of the subnet that contains the address. Subnets do not overlap.
    pub(super) fn find(&self, address: Ipv4Addr) -> Option<&T> {
        let (_, (subnet, item)) = self.0.range(..=address).next_back()?;
        subnet.contains(&address).then_some(item)
    }

    pub(super) fn get(&self, subnet: Ipv4Net) -> Option<&T> {
        let (known, item) = self.0.get(&subnet.network())?;
        (*known == subnet).then_some(item)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.values().map(|(_, item)| item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> Ipv4Net {
        text.parse().unwrap()
    }

    fn packet(source: &str, destination: &str) -> Vec<u8> {
        if let (Ok(source), Ok(destination)) = (source.parse(), destination.parse()) {
            let addresses = [source, destination].map(|at: std::net::Ipv6Addr| at.octets());
            return [&[0x60, 0, 0, 0, 0, 0, 17, 64], addresses.as_flattened()].concat();
        }
        let mut packet = vec![0; 28];
        packet[0] = 0x45;
        packet[12..16].copy_from_slice(&source.parse::<Ipv4Addr>().unwrap().octets());
        packet[16..20].copy_from_slice(&destination.parse::<Ipv4Addr>().unwrap().octets());
        packet
    }

    #[test]
    fn packet_is_routed_by_destination_subnet() {
        let subnets = [("10.208.16.0/20", 1), ("10.208.48.0/20", 3)];
        let table: Table<u8> =
            subnets.into_iter().map(|(subnet, item)| (net(subnet), item)).collect();
        for (address, found) in [
            ("10.208.16.0", Some(1)),
            ("10.208.31.255", Some(1)),
            ("10.208.32.0", None),
            ("10.208.15.255", None),
            ("10.208.48.9", Some(3)),
            ("255.255.255.255", None),
        ] {
            assert_eq!(table.find(address.parse().unwrap()).copied(), found, "{address}");
        }
        assert_eq!(table.get(net("10.208.48.0/20")), Some(&3));
        assert_eq!(table.get(net("10.208.48.0/21")), None);
    }

    #[test]
    fn peer_may_only_send_from_its_subnet_to_ours() {
        let (theirs, ours) = (net("10.208.16.0/20"), net("10.208.0.0/20"));
        let admits = |source, destination| admits(theirs, ours, &packet(source, destination));
        assert!(admits("10.208.16.66", "10.208.0.66"));
        assert!(!admits("10.208.32.66", "10.208.0.66"), "it speaks for a third host");
        assert!(!admits("10.208.0.66", "10.208.0.67"), "it speaks for us");
        assert!(!admits("10.208.16.66", "10.208.32.66"), "it is not for us");
        assert!(!admits("10.208.16.66", "192.0.2.1"), "it is for the world");
        assert!(admits("fd6d:7573:ad0:1040::2", "fd6d:7573:ad0:40::2"));
        assert!(!admits("fd6d:7573:ad0:2040::2", "fd6d:7573:ad0:40::2"), "a third host");
        assert!(!admits("fd00:7573:ad0:1040::2", "fd6d:7573:ad0:40::2"), "another prefix");
    }

    #[test]
    fn clients_outside_the_pool_reach_our_containers_and_get_replies() {
        let pool = net("10.208.0.0/12");
        let subnets = (net("10.208.16.0/20"), net("10.208.0.0/20"));
        let outside =
            |source, destination| classify_external(pool, subnets, &packet(source, destination));
        assert_eq!(outside("192.0.2.1", "10.208.0.66"), Some(ExternalPacket::Request));
        assert_eq!(outside("10.208.16.66", "192.0.2.1"), Some(ExternalPacket::Reply));
        assert_eq!(outside("2001:db8::1", "fd6d:7573:ad0:40::2"), Some(ExternalPacket::Request));
        assert_eq!(outside("fd6d:7573:ad0:1040::2", "2001:db8::1"), Some(ExternalPacket::Reply));
        for (source, destination) in [
            ("fe80::1", "fd6d:7573:ad0:40::2"),
            ("fd6d:7573:ad0:1040::2", "ff02::1"),
            ("10.208.32.66", "10.208.0.66"),
            ("127.0.0.1", "10.208.0.66"),
            ("224.0.0.1", "10.208.0.66"),
            ("192.0.2.1", "10.208.32.66"),
            ("192.0.2.1", "198.51.100.1"),
            ("10.208.32.66", "192.0.2.1"),
            ("10.208.16.66", "127.0.0.1"),
            ("10.208.16.66", "10.208.32.66"),
        ] {
            assert_eq!(outside(source, destination), None, "{source} to {destination}");
        }
    }

    #[test]
    fn malformed_packet_has_no_addresses() {
        assert_eq!(packet_addresses(&[]), None);
        let whole = packet("10.208.16.66", "10.208.0.66");
        assert!(packet_addresses(&whole).is_some());
        assert_eq!(packet_addresses(&whole[..19]), None);
        let mut six = whole;
        six[0] = 0x60;
        assert_eq!(packet_addresses(&six), None);
    }
}
