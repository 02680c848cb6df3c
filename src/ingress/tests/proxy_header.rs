//! Connections that start with a header of the PROXY protocol. The proxy connects from the loopback.

use muster_model::Guard;

use super::protection::{guard, guarded};
use super::proxies::{LAN, PROXY, filters};
use super::*;
use crate::control::ClusterHost;
use crate::tls::proxy_protocol::header;

const VISITOR: &str = "203.0.113.9";

fn v1(from: &str) -> Vec<u8> {
    format!("PROXY TCP4 {from} 192.0.2.1 50123 443\r\n").into_bytes()
}

fn v2(from: &str) -> Vec<u8> {
    header(SocketAddr::new(from.parse().unwrap(), 50123), "192.0.2.1:443".parse().unwrap())
}

fn connect(to: SocketAddr, start: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(to).unwrap();
    stream.write_all(start).unwrap();
    stream
}

/// Returns the visitor that the replica saw, or else the status, or `closed`.
fn seen(response: &str) -> &str {
    let visitor = response.lines().find_map(|line| line.strip_prefix("x-forwarded-for: "));
    visitor.or(response.get(9..12)).unwrap_or("closed")
}

/// Sends `start` and a request with these headers in one packet.
#[track_caller]
fn check(proxy: &TestIngress, start: &[u8], headers: &str, expected: &str) {
    let bytes = [start, with_header(&get("/"), headers).as_bytes()].concat();
    let response = exchange(&mut connect(proxy.http, &bytes), "");
    assert_eq!(seen(&response), expected, "{}", bytes.escape_ascii());
}

fn serving(allow: &str, trust: &str) -> TestIngress {
    TestIngress::with_service(vec![route_at("/", filters(allow, trust))])
}

#[test]
fn trusted_proxy_names_the_visitor_in_both_versions() {
    let (mut local, mut extended) = (v2("192.168.1.9"), v2(VISITOR));
    local[12] = 0x20;
    extended[15] += 4;
    extended.extend([4, 0, 1, 0]);
    let proxy = serving("", PROXY);
    for (start, expected) in [
        (Vec::new(), "127.0.0.1"),
        (v1(VISITOR), VISITOR),
        (v2(VISITOR), VISITOR),
        (extended, VISITOR),
        (v2("2001:db8::9"), "2001:db8::9"),
        (b"PROXY TCP6 ::ffff:203.0.113.9 ::1 1 2\r\n".to_vec(), VISITOR),
        (b"PROXY UNKNOWN\r\n".to_vec(), "0.0.0.0"),
        (local, "0.0.0.0"),
        (v1("255.255.255.255"), "0.0.0.0"),
    ] {
        check(&proxy, &start, "Accept: */*", expected);
    }
}

#[test]
fn invalid_header_ends_the_connection() {
    let (mut version, mut short) = (v2(VISITOR), v2(VISITOR));
    version[12] = 0x31;
    short[15] = 4;
    let long = format!("PROXY UNKNOWN {}\r\n", "x".repeat(200)).into_bytes();
    let proxy = serving("", PROXY);
    for start in [v1("nobody"), v1("\ré"), b"PROXY \r\n".to_vec(), long, version, short] {
        check(&proxy, &start, "Accept: */*", "closed");
    }
}

#[test]
fn header_from_anybody_else_is_refused() {
    let other =
        Route { hosts: ["b.example".to_owned()].into(), ..route_at("/", filters("", PROXY)) };
    let beside = TestIngress::with_service(vec![route_at("/", filters(LAN, "")), other]);
    for start in [v1("192.168.1.9"), v2("192.168.1.9"), v2(VISITOR)] {
        check(&serving("", ""), &start, "Accept: */*", "400");
        check(&serving("", "192.168.1.0/24 203.0.113.0/24"), &start, "Accept: */*", "400");
        check(&beside, &start, "Accept: */*", "403");
    }
}

#[test]
fn container_on_another_host_is_trusted_with_the_pool() {
    let proxy = serving("", "10.208.0.0/12");
    check(&proxy, &v2(VISITOR), "Accept: */*", "400");
    let addresses = [Ipv4Addr::LOCALHOST.into()].into();
    let host = ClusterHost { subnet: "10.208.16.0/20".parse().unwrap(), addresses };
    proxy.command(ControlCommand::Hosts(vec![host]));
    check(&proxy, &v2(VISITOR), "Accept: */*", VISITOR);
}

#[test]
fn visitor_can_neither_name_itself_nor_count_as_the_lan() {
    let claim = "X-Forwarded-For: 192.168.1.9\r\nX-Real-IP: 192.168.1.9";
    for trust in [PROXY, "0.0.0.0/0"] {
        let (open, private) = (serving("", trust), serving(LAN, trust));
        check(&open, &v2(VISITOR), claim, VISITOR);
        check(&private, &v2(VISITOR), claim, "403");
        check(&private, b"PROXY UNKNOWN\r\n", claim, "403");
        check(&private, &v2("192.168.1.7"), claim, "192.168.1.7");
        for second in [v1("192.168.1.9"), v2("192.168.1.9")] {
            check(&private, &[v2(VISITOR), second].concat(), claim, "400");
        }
    }
    let secure = Route { filters: filters("", PROXY), ..Route::default() };
    check(
        &TestIngress::with_service(vec![secure]),
        &v2(VISITOR),
        "X-Forwarded-Proto: https",
        "308",
    );
}

#[test]
fn proxy_of_a_site_cannot_name_the_visitor_for_the_default() {
    for (trust, expected) in [("", "403"), (PROXY, VISITOR)] {
        let default = Guard { is_default: true, ..guard(filters("203.0.113.0/24", trust)) };
        let proxy = TestIngress::with_service(vec![guarded(default, filters("", PROXY))]);
        check(&proxy, &v2(VISITOR), "Accept: */*", expected);
    }
}

#[test]
fn header_precedes_tls() {
    let route = Route { filters: filters("", PROXY), ..Route::default() };
    let proxy = TestIngress::with_service(vec![route]);
    for start in [v1(VISITOR), v2(VISITOR)] {
        let response = proxy.send_https_on(connect(proxy.https, &start), &get("/"));
        assert_eq!(seen(&response), VISITOR);
        assert!(response.contains(&format!("forwarded: for={VISITOR};proto=https")), "{response}");
    }
    assert_eq!(seen(&proxy.send_https(&get("/"))), "127.0.0.1");
}

#[test]
fn passthrough_checks_the_visitor_and_passes_it_on() {
    let (proxy, listener) = (TestIngress::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let replicas = [listener.local_addr().unwrap()];
    let config = crate::insecure_tls::config().unwrap();
    let mut hello = Vec::new();
    let mut client = rustls::ClientConnection::new(config, HOST.try_into().unwrap()).unwrap();
    client.write_tls(&mut hello).unwrap();
    let visit = |allow, trust| {
        let filters = Filters { proxy_protocol: true, ..filters(allow, trust) };
        let route = Route { tls: RouteTls::Passthrough, filters, ..Route::default() };
        proxy.serve(vec![(route, &replicas), (route_at("/", self::filters("", PROXY)), &[])]);
        connect(proxy.https, &[&v1(VISITOR)[..], &hello].concat())
    };
    assert_eq!(exchange(&mut visit(LAN, PROXY), ""), "");
    assert_eq!(exchange(&mut visit("", ""), ""), "");
    let _open = visit("", PROXY);
    let expected = [&v2(VISITOR)[..], &hello].concat();
    let mut received = vec![0; expected.len()];
    listener.accept().unwrap().0.read_exact(&mut received).unwrap();
    assert_eq!(received, expected);
}
