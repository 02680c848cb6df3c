//! Deletes conntrack entries for endpoints that no longer exist. Otherwise, clients that retry a connection or keep
//! sending UDP would stay with the dead endpoint, because the kernel remembers its translation. It even does so for 10
//! s after a connection was reset, so a new connection from the same port would follow the old one. Established
//! connections are left alone.
//!
//! The kernel also remembers that a flow has no translation. So the entries of UDP clients that started sending before
//! their port was published are deleted too.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::Ipv4Net;
use nix::libc::NETLINK_NETFILTER;

use super::listeners::DNS_PORT;
use super::netlink::{ACKNOWLEDGE, BlockingSocket, DUMP, attributes, find_attribute};
use super::{DNS_FALLBACK_PORT, NetworkError, ruleset};
use muster_model::addresses::{resolver_address, service_range};
use muster_model::{NetworkIntent, Protocol, Published, ipv4_origin};

/// ctnetlink message types: subsystem, then get or delete.
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
/// Family IPv4, version 0, no resource id; and the same for IPv6.
const HEADER: [u8; 4] = [2, 0, 0, 0];
const HEADER_IPV6: [u8; 4] = [10, 0, 0, 0];
/// Attributes of an entry (`enum ctattr_type`) and their nested attributes.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_STATE: u16 = 4;
const ID: u16 = 12;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const IP_SOURCE: u16 = 1;
const IP_DESTINATION: u16 = 2;
const IPV6_SOURCE: u16 = 3;
const IPV6_DESTINATION: u16 = 4;
const PROTO_NUMBER: u16 = 1;
const PROTO_SOURCE: u16 = 2;
const PROTO_DESTINATION: u16 = 3;
const PROTOINFO_TCP: u16 = 1;
const TCP_STATE: u16 = 1;
/// TCP states (`enum tcp_conntrack`). A reset leads to the last one.
const TCP_SYN_SENT: u8 = 1;
const TCP_SYN_RECEIVED: u8 = 2;
const TCP_TIME_WAIT: u8 = 7;
const TCP_CLOSE: u8 = 8;
/// Status bits (`enum ip_conntrack_status`).
const SEEN_REPLY: u32 = 1 << 1;
const DESTINATION_TRANSLATED: u32 = 1 << 5;
/// IP protocol numbers.
const TCP: u8 = 6;
const UDP: u8 = 17;
const SCTP: u8 = 132;

/// Maps the IPv6 addresses of containers and services to their IPv4 addresses.
type Ipv6ToIpv4 = BTreeMap<Ipv6Addr, Ipv4Addr>;

/// An entry of the conntrack table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Flow {
    protocol: u8,
    status: u32,
    /// A TCP connection that was refused or reset, even if its client is retrying.
    is_closed: bool,
    /// Source address.
    client: Option<Ipv4Addr>,
    /// Original destination.
    destination: Option<(Ipv4Addr, u16)>,
    /// Endpoint after translation.
    endpoint: Option<(Ipv4Addr, u16)>,
    /// Attributes that identify the entry, as received from the kernel.
    key: Vec<u8>,
}

/// Deletes every entry that contradicts the intent. Returns the number of deleted entries.
pub(super) fn purge(intent: &NetworkIntent) -> Result<usize, NetworkError> {
    let to_ipv4: Ipv6ToIpv4 = intent.ipv6.iter().map(|(ipv4, ipv6)| (*ipv6, *ipv4)).collect();
    let n_ipv6 = if to_ipv4.is_empty() { 0 } else { purge_family(intent, &to_ipv4, HEADER_IPV6)? };
    Ok(purge_family(intent, &to_ipv4, HEADER)? + n_ipv6)
}

/// Returns true if a TCP connection to this address is open.
pub(super) fn has_connections(address: IpAddr) -> io::Result<bool> {
    let (header, kind, bytes) = match address {
        IpAddr::V4(address) => (HEADER, IP_DESTINATION, address.octets().to_vec()),
        IpAddr::V6(address) => (HEADER_IPV6, IPV6_DESTINATION, address.octets().to_vec()),
    };
    let is_open = |body: &[u8]| {
        let entry = body.get(HEADER.len()..)?;
        let addresses = find_attribute(find_attribute(entry, ORIGINAL)?, TUPLE_IP)?;
        let state = tcp_state(find_attribute(entry, PROTOCOL_STATE)?)?;
        Some(
            find_attribute(addresses, kind)? == bytes
                && (TCP_SYN_RECEIVED..TCP_TIME_WAIT).contains(&state),
        )
    };
    let mut found = false;
    BlockingSocket::new(NETLINK_NETFILTER)?
        .request(GET, DUMP, &header, |body| found |= is_open(body) == Some(true))?;
    Ok(found)
}

fn purge_family(
    intent: &NetworkIntent,
    to_ipv4: &Ipv6ToIpv4,
    header: [u8; 4],
) -> Result<usize, NetworkError> {
    let failed =
        |cause| NetworkError::Kernel { action: "delete stale conntrack entries".to_owned(), cause };
    let socket = BlockingSocket::new(NETLINK_NETFILTER).map_err(failed)?;
    let local = nix::ifaddrs::getifaddrs().map_err(|cause| failed(cause.into()))?;
    let local = Vec::from_iter(local.filter_map(|one| Some(one.address?.as_sockaddr_in()?.ip())));
    let is_outdated = |flow: &Flow| {
        is_stale(intent, flow) || misses_port(intent, &local, flow) || misses_resolver(intent, flow)
    };
    let mut stale = Vec::new();
    let take = |body: &[u8]| stale.extend(parse_flow(body, to_ipv4).filter(is_outdated));
    socket.request(GET, DUMP, &header, take).map_err(failed)?;
    let mut n_deleted = 0;
    for old in &stale {
        let body = [header.as_slice(), &old.key].concat();
        // Listing a large table takes long enough for a handshake to complete, and deleting its entry would reset the
        // connection. The kernel has no conditional delete, so check again right before.
        let mut is_still_stale = false;
        let check = |body: &[u8]| {
            is_still_stale = parse_flow(body, to_ipv4).is_some_and(|now| is_outdated(&now));
        };
        let mut result = socket.request(GET, ACKNOWLEDGE, &body, check);
        if result.is_ok() && is_still_stale {
            result = socket.request(DELETE, ACKNOWLEDGE, &body, |_| {});
            n_deleted += usize::from(result.is_ok());
        }
        match result {
            Ok(()) => {}
            // The entry has expired in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(n_deleted)
}

fn is_stale(intent: &NetworkIntent, flow: &Flow) -> bool {
    let (Some(destination), Some(endpoint)) = (flow.destination, flow.endpoint) else {
        return false;
    };
    let is_established = flow.protocol != UDP && flow.status & SEEN_REPLY != 0 && !flow.is_closed;
    if is_established || flow.status & DESTINATION_TRANSLATED == 0 {
        return false;
    }
    let fixed = flow.client.and_then(|client| {
        let knows = |((block, at), _): &(&(Ipv4Net, Ipv4Addr), _)| {
            *at == destination.0 && block.contains(&client)
        };
        intent.fixed.iter().find(knows).map(|(_, service)| *service)
    });
    let service = fixed.unwrap_or(destination.0);
    if service_range(intent.pool).contains(&service) {
        let endpoints = intent.services.get(&service);
        return !endpoints.is_some_and(|endpoints| endpoints.contains(&endpoint.0));
    }
    // Only our published ports translate a destination outside the pool to one inside.
    if intent.pool.contains(&destination.0) || !intent.pool.contains(&endpoint.0) {
        return false;
    }
    let protocol = match flow.protocol {
        TCP => Protocol::Tcp,
        UDP => Protocol::Udp,
        SCTP => Protocol::Sctp,
        _ => return false,
    };
    !published(intent, protocol, destination).is_some_and(|item| item.endpoints.contains(&endpoint))
}

/// Returns true for a UDP flow to a published port on one of the `local` addresses that bypasses the rules.
fn misses_port(intent: &NetworkIntent, local: &[Ipv4Addr], flow: &Flow) -> bool {
    let Some((destination, endpoint)) = flow.destination.zip(flow.endpoint) else { return false };
    flow.protocol == UDP
        && local.contains(&destination.0)
        && !intent.pool.contains(&endpoint.0)
        && published(intent, Protocol::Udp, destination)
            .is_some_and(|item| !item.endpoints.is_empty())
}

/// Returns true for DNS queries that go where the resolver does not listen.
fn misses_resolver(intent: &NetworkIntent, flow: &Flow) -> bool {
    let resolver = resolver_address(intent.subnet);
    let port = if intent.yields_dns_port { DNS_FALLBACK_PORT } else { DNS_PORT };
    flow.protocol == UDP
        && flow.destination == Some((resolver, DNS_PORT))
        && flow.endpoint != Some((resolver, port))
}

/// Returns the published port for a destination.
fn published(
    intent: &NetworkIntent,
    protocol: Protocol,
    (address, port): (Ipv4Addr, u16),
) -> Option<Published> {
    [Some(address), None].into_iter().find_map(|at| {
        let singles = intent.published.iter().filter(|item| item.port == port).cloned();
        let mut all = singles.chain(intent.ranges.iter().filter_map(|range| range.get(port)));
        all.find(|item| item.protocol == protocol && ruleset::v4(item) == Some(at))
    })
}

fn parse_flow(body: &[u8], to_ipv4: &Ipv6ToIpv4) -> Option<Flow> {
    let mut flow = Flow::default();
    for (kind, value, whole) in attributes(body.get(HEADER.len()..)?) {
        match kind {
            ORIGINAL => {
                let tuple = parse_tuple(value, to_ipv4)?;
                flow.protocol = tuple.protocol;
                flow.client = Some(tuple.source.0);
                flow.destination = Some(tuple.destination);
                flow.key.extend(whole);
            }
            REPLY => flow.endpoint = Some(parse_tuple(value, to_ipv4)?.source),
            STATUS => flow.status = u32::from_be_bytes(value.try_into().ok()?),
            PROTOCOL_STATE => {
                flow.is_closed = matches!(tcp_state(value), Some(TCP_SYN_SENT | TCP_CLOSE));
            }
            ID => flow.key.extend(whole),
            _ => {}
        }
    }
    Some(flow)
}

/// Returns the TCP state of an entry, or `None` for other protocols.
fn tcp_state(bytes: &[u8]) -> Option<u8> {
    find_attribute(find_attribute(bytes, PROTOINFO_TCP)?, TCP_STATE)?.first().copied()
}

struct Tuple {
    protocol: u8,
    source: (Ipv4Addr, u16),
    destination: (Ipv4Addr, u16),
}

/// For protocols without ports, such as ICMP, the ports are 0.
fn parse_tuple(bytes: &[u8], to_ipv4: &Ipv6ToIpv4) -> Option<Tuple> {
    let (mut protocol, mut source, mut destination) = (None, None, None);
    let mut ports = (0, 0);
    for (kind, value, _) in attributes(bytes) {
        for (inner, value, _) in attributes(value) {
            match (kind, inner) {
                (TUPLE_IP, IP_SOURCE | IPV6_SOURCE) => source = address(value, to_ipv4),
                (TUPLE_IP, IP_DESTINATION | IPV6_DESTINATION) => {
                    destination = address(value, to_ipv4)
                }
                (TUPLE_PROTO, PROTO_NUMBER) => protocol = value.first().copied(),
                (TUPLE_PROTO, PROTO_SOURCE) => ports.0 = u16::from_be_bytes(value.try_into().ok()?),
                (TUPLE_PROTO, PROTO_DESTINATION) => {
                    ports.1 = u16::from_be_bytes(value.try_into().ok()?);
                }
                _ => {}
            }
        }
    }
    Some(Tuple {
        protocol: protocol?,
        source: (source?, ports.0),
        destination: (destination?, ports.1),
    })
}

/// Parses an address. IPv6 addresses are mapped to IPv4 so that the same checks apply; external ones map to 0.0.0.0.
fn address(bytes: &[u8], to_ipv4: &Ipv6ToIpv4) -> Option<Ipv4Addr> {
    let Ok(ipv6) = <[u8; 16]>::try_from(bytes).map(Ipv6Addr::from) else {
        return <[u8; 4]>::try_from(bytes).ok().map(Ipv4Addr::from);
    };
    Some(to_ipv4.get(&ipv6).copied().or(ipv4_origin(ipv6)).unwrap_or(Ipv4Addr::UNSPECIFIED))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use muster_model::Affinity;

    /// One service and one published port, both with the endpoint 10.208.0.66.
    fn intent() -> NetworkIntent {
        let endpoint: Ipv4Addr = "10.208.0.66".parse().unwrap();
        NetworkIntent {
            services: BTreeMap::from([("10.223.0.1".parse().unwrap(), BTreeSet::from([endpoint]))]),
            fixed: BTreeMap::from([(
                ("10.208.0.64/26".parse().unwrap(), "172.20.0.5".parse().unwrap()),
                "10.223.0.1".parse().unwrap(),
            )]),
            published: BTreeSet::from([Published {
                host_ip: None,
                port: 8053,
                protocol: Protocol::Udp,
                endpoints: BTreeSet::from([(endpoint, 53)]),
                affinity: Affinity::None,
            }]),
            ..NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap())
        }
    }

    #[track_caller]
    fn check(destination: &str, endpoint: &str, protocol: u8, status: u32, expected: bool) {
        check_flow(destination, endpoint, Flow { protocol, status, ..Flow::default() }, expected);
    }

    #[track_caller]
    fn check_flow(destination: &str, endpoint: &str, flow: Flow, expected: bool) {
        let part = |text: &str| {
            let parsed: std::net::SocketAddrV4 = text.parse().unwrap();
            Some((*parsed.ip(), parsed.port()))
        };
        let (destination, endpoint) = (part(destination), part(endpoint));
        let client = Some(Ipv4Addr::new(10, 208, 0, 70));
        let flow = Flow { client, destination, endpoint, ..flow };
        assert_eq!(is_stale(&intent(), &flow), expected, "{flow:?}");
    }

    #[test]
    fn unanswered_flow_to_a_removed_endpoint_is_stale() {
        check("10.223.0.1:80", "10.208.0.67:80", TCP, DESTINATION_TRANSLATED, true);
        check("10.223.0.9:80", "10.208.0.66:80", TCP, DESTINATION_TRANSLATED, true);
        check("192.0.2.1:8053", "10.208.0.66:54", UDP, DESTINATION_TRANSLATED, true);
        check("192.0.2.1:8054", "10.208.0.66:53", UDP, DESTINATION_TRANSLATED, true);
    }

    #[test]
    fn flow_to_a_static_address_follows_the_service() {
        check("172.20.0.5:80", "10.208.0.66:80", UDP, DESTINATION_TRANSLATED, false);
        check("172.20.0.5:80", "10.208.0.67:80", UDP, DESTINATION_TRANSLATED, true);
        check("172.20.0.6:80", "10.208.0.66:80", UDP, DESTINATION_TRANSLATED, true);
    }

    #[test]
    fn udp_flow_is_stale_even_when_it_was_answered() {
        let status = DESTINATION_TRANSLATED | SEEN_REPLY;
        check("10.223.0.1:53", "10.208.0.67:53", UDP, status, true);
    }

    #[test]
    fn untranslated_udp_flow_is_only_stale_for_a_published_port_of_this_host() {
        let (own, other) = (Ipv4Addr::new(192, 0, 2, 1), Ipv4Addr::new(192, 0, 2, 2));
        let results = [(own, 8053), (own, 8054), (other, 8053)].map(|to| {
            let flow = Flow {
                protocol: UDP,
                destination: Some(to),
                endpoint: Some(to),
                ..Flow::default()
            };
            misses_port(&intent(), &[own], &flow)
        });
        assert_eq!(results, [true, false, false]);
    }

    #[test]
    fn established_connection_is_kept() {
        let status = DESTINATION_TRANSLATED | SEEN_REPLY;
        check("10.223.0.1:80", "10.208.0.67:80", SCTP, status, false);
        check("192.0.2.1:3868", "10.208.0.67:3868", SCTP, DESTINATION_TRANSLATED, true);
        check("10.223.0.1:80", "10.208.0.67:80", TCP, status, false);
    }

    #[test]
    fn reset_connection_is_stale() {
        let status = DESTINATION_TRANSLATED | SEEN_REPLY;
        let closed = || Flow { protocol: TCP, status, is_closed: true, ..Flow::default() };
        check_flow("10.223.0.1:80", "10.208.0.67:80", closed(), true);
        check_flow("10.223.0.1:80", "10.208.0.66:80", closed(), false);
    }

    #[test]
    fn live_and_unrelated_flows_are_kept() {
        let status = DESTINATION_TRANSLATED;
        check("10.223.0.1:53", "10.208.0.66:53", UDP, status, false);
        check("192.0.2.1:8053", "10.208.0.66:53", UDP, status, false);
        check("192.0.2.1:8080", "172.17.0.2:80", UDP, status, false);
        check("10.208.0.67:53", "10.208.0.67:53", UDP, 0, false);
    }
}
