//! Packets of clients through [`Clients`], and back.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::*;

const CLIENT: [u8; 4] = [192, 0, 2, 9];
const CONTAINER: [u8; 4] = [10, 208, 0, 66];

fn host(n: u8) -> Ipv4Net {
    Ipv4Net::new(Ipv4Addr::new(10, 208, n * 16, 0), 20).unwrap()
}

/// Returns a packet with correct checksums and some content.
fn packet(protocol: u8, from: ([u8; 4], u16), to: ([u8; 4], u16)) -> Vec<u8> {
    let mut packet = vec![0; IPV4_HEADER_LEN + 24];
    packet[0] = 0x45;
    packet[9] = protocol;
    packet[12..16].copy_from_slice(&from.0);
    packet[16..20].copy_from_slice(&to.0);
    packet[20..22].copy_from_slice(&from.1.to_be_bytes());
    packet[22..24].copy_from_slice(&to.1.to_be_bytes());
    packet[40..44].copy_from_slice(b"data");
    let at = if protocol == TCP { 36 } else { 26 };
    let checksum = !sum(&packet);
    packet[at..at + 2].copy_from_slice(&checksum.to_be_bytes());
    packet
}

/// Returns the sum that the checksum of a TCP or UDP packet completes to 0xffff: addresses, protocol, length and all
/// words.
fn sum(packet: &[u8]) -> u16 {
    let length = u16::try_from(packet.len() - IPV4_HEADER_LEN).unwrap();
    let words = packet[12..].chunks(2).map(|word| u16::from_be_bytes([word[0], word[1]]));
    let all = words.chain([packet[9].into(), length]).map(u32::from).sum::<u32>();
    let folded = (all & 0xffff) + (all >> 16);
    u16::try_from((folded & 0xffff) + (folded >> 16)).unwrap()
}

fn request(protocol: u8, port: u16) -> Bytes {
    packet(protocol, (CLIENT, port), (CONTAINER, 80)).into()
}

fn reply(protocol: u8, port: u16) -> Vec<u8> {
    packet(protocol, (CONTAINER, 80), (CLIENT, port))
}

fn ports(packet: &[u8]) -> (u16, u16) {
    Header::parse(packet).unwrap().ports(packet).unwrap()
}

#[test]
fn reply_returns_through_the_entry_host() {
    let mut clients = Clients::default();
    for protocol in [TCP, UDP] {
        assert_eq!(clients.origin(&reply(protocol, 5000)), None, "nothing is known yet");
        for (via, port) in [(1, 5000), (2, 5001)] {
            let packet = request(protocol, port);
            assert_eq!(clients.track(host(via), packet.clone()), Some(packet));
            let origin = clients.origin(&reply(protocol, port)).unwrap();
            assert_eq!(origin.host, host(via));
            assert_eq!(origin.restore(&reply(protocol, port)), reply(protocol, port));
        }
    }
}

#[test]
fn same_source_port_through_several_hosts_does_not_collide() {
    for protocol in [TCP, UDP] {
        let mut clients = Clients::default();
        let mut arrive = |via| clients.track(host(via), request(protocol, 5000)).unwrap();
        let seen: Vec<Bytes> = (1..=3).map(&mut arrive).collect();
        // They keep their source port.
        assert_eq!((1..=3).map(&mut arrive).collect::<Vec<_>>(), seen);
        assert_eq!(ports(&seen[0]), (5000, 80), "the first one keeps its port");
        for (via, seen) in (1..=3).zip(&seen) {
            assert_eq!(sum(seen), 0xffff, "the checksum is right");
            let reply = reply(protocol, ports(seen).0);
            let origin = clients.origin(&reply).unwrap();
            assert_eq!(origin.host, host(via));
            let restored = origin.restore(&reply);
            assert_eq!((ports(&restored), sum(&restored)), ((80, 5000), 0xffff));
        }
    }
}

#[test]
fn zero_udp_checksum_is_preserved() {
    let mut clients = Clients::default();
    let mut packet = request(UDP, 5000).to_vec();
    packet[26..28].fill(0);
    clients.track(host(1), request(UDP, 5000)).unwrap();
    let seen = clients.track(host(2), packet.into()).unwrap();
    assert_ne!(ports(&seen).0, 5000);
    assert_eq!(seen[26..28], [0, 0]);
}

#[test]
fn fragments_follow_the_first_one() {
    let mut clients = Clients::default();
    clients.track(host(2), request(UDP, 5000)).unwrap();
    let fragment = |offset: u16, more: bool| {
        let mut fragment = reply(UDP, 5000);
        fragment[4..6].copy_from_slice(&77_u16.to_be_bytes());
        fragment[6..8].copy_from_slice(&(offset | u16::from(more) << 13).to_be_bytes());
        fragment
    };
    assert_eq!(clients.origin(&fragment(180, false)), None);
    let first = clients.origin(&fragment(0, true));
    assert_eq!(first.unwrap().host, host(2));
    assert_eq!(clients.origin(&fragment(180, false)), first);
    let later = Bytes::from(fragment(180, false));
    assert_eq!(clients.track(host(1), later.clone()), Some(later), "it has no port to look at");
}

#[test]
fn icmp_error_follows_the_original_flow() {
    let mut clients = Clients::default();
    let error = |cause: &[u8]| {
        let mut error =
            packet(ICMP, (CONTAINER, 0x0303), (CLIENT, 0))[..IPV4_HEADER_LEN + 8].to_vec();
        error.extend(cause);
        error
    };
    let (first, second) = (request(UDP, 5000), request(UDP, 5000));
    let first = clients.track(host(1), first).unwrap();
    let second = clients.track(host(2), second).unwrap();
    assert_eq!(clients.origin(&error(&first)).unwrap().host, host(1));
    assert_eq!(clients.origin(&error(&second)), None, "it names a port the client does not know");
    assert_eq!(clients.origin(&error(&first[..20])), None);
}

#[test]
fn full_table_evicts_least_recently_used_flows() {
    let mut clients = Clients::default();
    let (used, unused) = (request(TCP, 1), request(TCP, 2));
    clients.track(host(1), used.clone()).unwrap();
    clients.track(host(1), unused).unwrap();
    for n in 0..u32::try_from(FLOWS_MAX).unwrap() {
        let from = Ipv4Addr::from(0xc633_0000 + n).octets();
        clients.track(host(1), packet(TCP, (from, 3), (CONTAINER, 80)).into()).unwrap();
        assert!(n % 1000 != 0 || clients.origin(&reply(TCP, 1)).is_some());
    }
    assert!(clients.origin(&reply(TCP, 1)).is_some());
    assert_eq!(clients.origin(&reply(TCP, 2)), None);
    assert!(clients.recent.len() + clients.older.len() <= FLOWS_MAX);
}

#[test]
fn packets_other_than_tcp_and_udp_are_dropped() {
    let mut clients = Clients::default();
    let whole = request(TCP, 5000);
    assert_eq!(clients.track(host(1), whole.slice(..22)), None);
    assert_eq!(clients.track(host(1), packet(132, (CLIENT, 1), (CONTAINER, 1)).into()), None);
    assert_eq!(clients.origin(&whole[..10]), None);
}

#[test]
fn broadcasts_are_rate_limited() {
    let mut clients = Clients::default();
    let now = Instant::now();
    let mut sent = |at| (0..2 * BROADCASTS_MAX).filter(|_| clients.may_broadcast(at)).count();
    let limit = BROADCASTS_MAX as usize;
    assert_eq!((sent(now), sent(now + Duration::from_secs(1))), (limit, limit));
}

#[test]
fn ipv6_replies_are_routed_even_when_fragmented() {
    let [client, container] =
        ["2001:db8::9", "fd6d:7573:ad0:40::2"].map(|at| at.parse::<Ipv6Addr>().unwrap().octets());
    let packet = |next: u8, (from, to): ([u8; 16], [u8; 16]), rest: &[&[u8]]| {
        [&[0x60, 0, 0, 0, 0, 0, next, 64][..], &from, &to, &rest.concat()].concat()
    };
    let mut clients = Clients::default();
    let request = packet(UDP, (client, container), &[&[0x13, 0x88, 0, 80, 0, 8, 1, 1]]);
    assert!(clients.track(host(2), request.into()).is_some());
    let (back, udp) = ((container, client), [0, 80, 0x13, 0x88, 0, 8, 1, 1]);
    let first = packet(IPV6_FRAGMENT, back, &[&[UDP, 0, 0, 1, 0, 0, 0, 7], &udp]);
    let last = packet(IPV6_FRAGMENT, back, &[&[UDP, 0, 0, 8, 0, 0, 0, 7], b"the rest"]);
    assert_eq!(clients.origin(&last), None, "the first fragment is unknown");
    for reply in [packet(UDP, back, &[&udp]), first, last] {
        assert_eq!(clients.origin(&reply).map(|origin| origin.host), Some(host(2)));
    }
}
