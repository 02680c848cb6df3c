//! The relay on loopback, with endpoints in the test.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use super::*;
use crate::test_ports::free_port;
use muster_model::Affinity;

const TEST_TIMEOUT: Duration = Duration::from_secs(10);

fn published(host_ip: &str, protocol: Protocol, port: u16, endpoints: &[u16]) -> Published {
    let endpoints = endpoints.iter().map(|port| (Ipv4Addr::LOCALHOST, *port)).collect();
    let host_ip = Some(host_ip.parse().unwrap());
    Published { host_ip, port, protocol, endpoints, affinity: Affinity::None }
}

/// Starts a server that returns `name` and all received data once the client has finished sending.
fn endpoint(name: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            std::thread::spawn(move || {
                let mut all = name.as_bytes().to_vec();
                stream.read_to_end(&mut all).unwrap();
                stream.write_all(&all).unwrap();
            });
        }
    });
    port
}

fn connect(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((Ipv6Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(TEST_TIMEOUT))?;
    Ok(stream)
}

/// Returns the response after everything was sent.
fn read_response(mut stream: TcpStream) -> io::Result<String> {
    stream.write_all(b"!")?;
    stream.shutdown(Shutdown::Write)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// The relays of a test, with their own threads.
struct Host {
    runtime: tokio::runtime::Runtime,
    relays: Relays,
}

impl Host {
    fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        Self { runtime, relays: Relays::default() }
    }

    #[track_caller]
    fn publish(&mut self, items: &[Published]) {
        let _inside = self.runtime.enter();
        let problems = self.relays.ensure(&items.iter().cloned().collect());
        assert!(problems.is_empty(), "{problems:?}");
    }
}

#[test]
fn either_side_can_half_close_first() {
    let (mut host, port) = (Host::new(), free_port());
    host.publish(&[published("::1", Protocol::Tcp, port, &[endpoint("a")])]);
    // The response only starts after the end of the client's data.
    assert_eq!(read_response(connect(port).unwrap()).unwrap(), "a!");
}

#[test]
fn connections_outlive_their_endpoint_and_their_port() {
    let (mut host, port) = (Host::new(), free_port());
    let (one, two) = (endpoint("one"), endpoint("two"));
    host.publish(&[published("::1", Protocol::Tcp, port, &[one])]);
    let [mut first, mut second] = [connect(port).unwrap(), connect(port).unwrap()];
    for stream in [&mut first, &mut second] {
        stream.write_all(b"1").unwrap();
    }
    // Both connections were accepted within the limit, and the slot for a third one is reserved.
    wait_for(|| host.relays.permits.available_permits() <= CONNECTIONS_MAX - 3);
    host.publish(&[published("::1", Protocol::Tcp, port, &[two])]);
    assert_eq!(read_response(connect(port).unwrap()).unwrap(), "two!");
    assert_eq!(read_response(first).unwrap(), "one1!");
    host.publish(&[]);
    assert_eq!(read_response(second).unwrap(), "one1!");
    wait_for(|| connect(port).is_err());
    // Closed connections free their slots.
    wait_for(|| host.relays.permits.available_permits() == CONNECTIONS_MAX);
}

#[test]
fn port_refuses_connections_until_it_has_an_endpoint() {
    let (mut host, port) = (Host::new(), free_port());
    let one = endpoint("one");
    for _ in 0..3 {
        host.publish(&[published("::1", Protocol::Tcp, port, &[])]);
        let error = connect(port).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        host.publish(&[published("::1", Protocol::Tcp, port, &[one])]);
        assert_eq!(read_response(connect(port).unwrap()).unwrap(), "one!");
    }
}

#[test]
fn dead_endpoint_is_skipped_and_client_is_reset_if_none_remain() {
    let (mut host, port) = (Host::new(), free_port());
    let gone = free_port();
    host.publish(&[published("::1", Protocol::Tcp, port, &[gone, endpoint("there")])]);
    for _ in 0..4 {
        assert_eq!(read_response(connect(port).unwrap()).unwrap(), "there!");
    }
    host.publish(&[published("::1", Protocol::Tcp, port, &[gone])]);
    let error = read_response(connect(port).unwrap()).unwrap_err();
    let is_cut = matches!(
        error.kind(),
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe | io::ErrorKind::NotConnected
    );
    assert!(is_cut, "{error}");
}

#[test]
fn connection_waits_at_the_connection_limit() {
    let (host, port) = (Host::new(), free_port());
    let _inside = host.runtime.enter();
    let (all, port_permits) = (Arc::new(Semaphore::new(5)), Arc::new(Semaphore::new(1)));
    let context = PortContext {
        supervisor: Supervisor::new(),
        global_permits: Arc::clone(&all),
        port_permits,
    };
    let bind_address = (Protocol::Tcp, (Ipv6Addr::LOCALHOST, port).into());
    let socket = crate::sockets::bind(bind_address, ReuseMode::ReuseAddr).unwrap();
    let mut relay = tcp::Port::new(socket, context);
    relay.set(Targets::new(&published("::1", Protocol::Tcp, port, &[endpoint("a")]))).unwrap();
    let [first, second] = [connect(port).unwrap(), connect(port).unwrap()];
    wait_for(|| all.available_permits() == 4);
    let waiting = std::thread::spawn(move || read_response(second).unwrap());
    assert_eq!(all.available_permits(), 4, "the kernel has the second one");
    assert_eq!(read_response(first).unwrap(), "a!");
    assert_eq!(waiting.join().unwrap(), "a!");
}

#[test]
fn port_in_use_is_reported_and_skipped() {
    let other = TcpListener::bind("[::1]:0").unwrap();
    let port = other.local_addr().unwrap().port();
    let host = Host::new();
    let mut relays = Relays::default();
    let _inside = host.runtime.enter();
    let items = BTreeSet::from([published("::1", Protocol::Tcp, port, &[endpoint("a")])]);
    let problems = relays.ensure(&items);
    let [NetworkError::Taken { occupant, .. }] = problems.as_slice() else {
        panic!("{problems:?}")
    };
    assert!(occupant.ends_with(&format!("(process {})", std::process::id())), "{occupant}");
    drop(other);
    assert!(relays.ensure(&items).is_empty());
    assert_eq!(read_response(connect(port).unwrap()).unwrap(), "a!");
}

/// Starts a UDP server that responds with its name.
fn udp_endpoint(name: &'static str) -> u16 {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = socket.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let mut buffer = [0; 16];
        while let Ok((_, from)) = socket.recv_from(&mut buffer) {
            socket.send_to(name.as_bytes(), from).unwrap();
        }
    });
    port
}

#[test]
fn udp_client_follows_an_endpoint_change() {
    let (mut host, port) = (Host::new(), free_port());
    let client = UdpSocket::bind("[::1]:0").unwrap();
    client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    client.connect((Ipv6Addr::LOCALHOST, port)).unwrap();
    let query = || {
        let mut buffer = [0; 16];
        client.send(b"?").unwrap();
        let length = client.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    for name in ["one", "two"] {
        host.publish(&[published("::1", Protocol::Udp, port, &[udp_endpoint(name)])]);
        assert_eq!(query(), name);
        assert_eq!(query(), name);
    }
}

#[test]
fn relayed_ports_depend_on_the_addresses() {
    let own = || vec![Ipv6Addr::LOCALHOST, "fd00::1".parse().unwrap()];
    let item = |host_ip: Option<&str>, protocol| Published {
        host_ip: host_ip.map(|text| text.parse().unwrap()),
        ..published("::", protocol, 80, &[])
    };
    let check = |items: &[Published], expected: &[&str]| {
        let (wanted, _) = desired_ports(&items.iter().cloned().collect(), own);
        let places: Vec<String> = wanted.keys().map(|(_, at)| at.to_string()).collect();
        assert_eq!(places, expected, "{items:?}");
    };
    check(&[item(None, Protocol::Tcp)], &["[::]:80"]);
    check(&[item(None, Protocol::Udp)], &["[::1]:80", "[fd00::1]:80"]);
    check(&[item(None, Protocol::Sctp)], &[]);
    check(&[item(Some("0.0.0.0"), Protocol::Tcp)], &[]);
    check(&[item(Some("::1"), Protocol::Tcp)], &["[::1]:80"]);
    check(&[item(Some("::1"), Protocol::Tcp), item(None, Protocol::Tcp)], &["[::]:80"]);
}

#[test]
fn if_inet6_addresses_are_parsed() {
    let line = "fd000000000000000000000000000001 02 40 00 80     eth0";
    assert_eq!(parse_address(line), Some("fd00::1".parse().unwrap()));
    assert_eq!(parse_address("fd00 02"), None);
}

#[track_caller]
fn wait_for(condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TEST_TIMEOUT, "in vain");
        std::thread::yield_now();
    }
}
