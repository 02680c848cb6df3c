//! Floods from few sources, from too many to track, and with all kinds of refused queries. Only uses loopback and a
//! limited number of packets. Response times are measured by the benchmark.

use std::net::UdpSocket as Blocking;

use muster_dns::hickory_proto::op::Edns;
use muster_dns::{Network, SOURCES_MAX};
use tokio::net::TcpSocket;

use super::*;

/// Clients in the zone.
const CONTAINERS: [&str; 3] = ["127.0.1.1", "127.0.1.2", "127.0.1.3"];

/// Clients in the zone that flood the server.
const FLOODERS: [&str; 2] = ["127.0.2.1", "127.0.2.2"];

/// Number of rejected packets after which a flood may stop.
const FLOOD_PACKETS_MIN: u64 = 10_000;

/// Queries of each client during a flood.
const N_QUERIES: usize = 30;

/// Maximum number of packets in flight per source: few enough that the kernel's queues do not overflow.
const IN_FLIGHT_MAX: usize = 16;

/// Retry interval, like that of a container's resolver, because packets are lost when queues are full.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Starts a server that answers known clients, and refuses others in the lower half of loopback. The upper half is not
/// allowed.
async fn start(limits: Limits) -> TestServer {
    let allowed: Network = "127.0.0.0/9".parse().unwrap();
    let mut config = Config::new(vec![local()], vec![allowed]);
    config.limits = limits;
    let server = TestServer::start(config).await;
    let view = ViewId::new("shop");
    let mut zone = ZoneBuilder::new(1);
    zone.suffix("internal");
    for address in CONTAINERS.iter().chain(&FLOODERS) {
        zone.asker(address.parse().unwrap(), &view);
    }
    zone.address(&view, "redis", ["10.0.0.1".parse().unwrap()]);
    server.handle.swap(zone.build().0);
    server
}

/// Returns the `n`th forged address, either allowed (`127.16.0.0/12`) or not (`127.144.0.0/12`).
fn spoofed_address(n: usize, is_inside: bool) -> IpAddr {
    let base = if is_inside { 0x7f10_0000 } else { 0x7f90_0000 };
    IpAddr::V4((base + u32::try_from(n).unwrap()).into())
}

/// Repeats a query until there is a response, and checks it.
async fn assert_answered(from: &str, to: SocketAddr) {
    let query = question("redis.", RecordType::A);
    let socket = UdpSocket::bind((from, 0)).await.unwrap();
    socket.connect(to).await.unwrap();
    let bytes = query.to_vec().unwrap();
    let mut buffer = [0; 1232];
    let answered = async {
        loop {
            socket.send(&bytes).await.unwrap();
            let answer = tokio::time::timeout(RETRY_INTERVAL, socket.recv(&mut buffer)).await;
            if let Ok(length) = answer {
                break Message::from_vec(&buffer[..length.unwrap()]).unwrap();
            }
        }
    };
    check(&query, &with_timeout(from, answered).await, ResponseCode::NoError, &["10.0.0.1"]);
}

/// Returns queries that are always refused, and invalid packets.
fn refused_packets() -> Vec<(&'static str, Vec<u8>)> {
    let encode = |name: &str, record_type, edns: bool| {
        let mut message = question(name, record_type);
        message.edns = edns.then(Edns::new);
        message.to_vec().unwrap()
    };
    let huge = format!("{0}.{0}.{0}.{1}.", "x".repeat(63), "y".repeat(61));
    let mut packets = Vec::new();
    for edns in [false, true] {
        packets.extend([
            ("a transfer", encode("internal.", RecordType::AXFR, edns)),
            ("a transfer of a name", encode("redis.", RecordType::AXFR, edns)),
            ("a transfer of changes", encode("internal.", RecordType::IXFR, edns)),
            ("any of a foreign name", encode("example.org.", RecordType::ANY, edns)),
            ("any of the root", encode(".", RecordType::ANY, edns)),
            ("a foreign name", encode("example.org.", RecordType::TXT, edns)),
            ("a huge name", encode(&huge, RecordType::A, edns)),
        ]);
    }
    let whole = encode("redis.", RecordType::A, true);
    let changed = |at: usize, value: u8| {
        let mut bytes = whole.clone();
        bytes[at] = value;
        bytes
    };
    packets.extend([
        ("nothing", Vec::new()),
        ("half a header", whole[..6].to_vec()),
        ("half a question", whole[..16].to_vec()),
        ("an answer", changed(2, 0x80)),
        ("an update", changed(2, 5 << 3)),
        ("65281 questions", changed(4, 0xff)),
        ("65280 additional records", changed(10, 0xff)),
        ("a name that points at itself", [&whole[..12], &[0xc0, 12, 0, 1, 0, 1]].concat()),
        ("a label beyond the end", changed(12, 63)),
        ("EDNS of another version", changed(whole.len() - 5, 1)),
        ("only zeros", vec![0; 512]),
        ("only ones", vec![0xff; 512]),
        ("more than is read", [&whole[..], &[0; 4096]].concat()),
    ]);
    packets
}

#[tokio::test]
async fn row_39_refusal_is_no_larger_than_the_query() {
    let server = start(Limits::default()).await;
    // Sends everything once from each kind of source: known, unknown and disallowed.
    for source in [CONTAINERS[0], "127.16.0.1", "127.144.0.1"] {
        let (mut n_sent, mut n_received) = (0, 0);
        for (case, packet) in refused_packets() {
            let socket = UdpSocket::bind((source, 0)).await.unwrap();
            let before = server.handle.counts();
            socket.send_to(&packet, server.address).await.unwrap();
            server
                .wait_until(|now| now.refused + now.malformed > before.refused + before.malformed)
                .await;
            // Packets are processed in order, so all earlier responses were sent before this one.
            assert_answered(CONTAINERS[1], server.address).await;
            let mut buffer = [0; 4096];
            let length = socket.try_recv(&mut buffer).unwrap_or(0);
            assert!(length <= packet.len(), "{case}: {length} bytes for {}", packet.len());
            n_sent += packet.len();
            n_received += length;
        }
        assert!(n_received > 0, "{source} is told no");
        assert!(n_received * 2 <= n_sent * 3, "{n_received} bytes for {n_sent} of {source}");
    }
}

#[tokio::test]
async fn row_39_any_query_gets_one_small_record() {
    let server = start(Limits::default()).await;
    for name in ["redis.", "internal."] {
        let query = question(name, RecordType::ANY);
        let answer = receive(&send_from(CONTAINERS[0], server.address, &query).await).await;
        let (n_sent, n_received) = (query.to_vec().unwrap().len(), answer.to_vec().unwrap().len());
        // Maximum size of a negative answer. A record of each type would attract reflection attacks.
        assert!(n_received <= n_sent + 64, "{name}: {n_received} bytes for {n_sent}");
    }
}

#[tokio::test]
async fn row_39_rate_limited_source_gets_no_response() {
    let server = start(Limits { rate: 0, burst: 1, ..Limits::default() }).await;
    let socket = UdpSocket::bind((FLOODERS[0], 0)).await.unwrap();
    let packets = refused_packets();
    let mut n_limited = 0;
    for (_, packet) in std::iter::repeat_n(&packets, 40).flatten() {
        socket.send_to(packet, server.address).await.unwrap();
        n_limited += 1;
        if n_limited % (IN_FLIGHT_MAX as u64) == 0 {
            server.wait_until(|counts| counts.limited >= n_limited - 1).await;
        }
    }
    server.wait_until(|counts| counts.limited == n_limited - 1).await;
    assert_answered(CONTAINERS[0], server.address).await;
    let mut buffer = [0; 4096];
    socket.try_recv(&mut buffer).expect("the first was within the limit");
    socket.try_recv(&mut buffer).expect_err("the others were not");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_39_flood_from_few_sources_does_not_starve_others() {
    let server = start(Limits { rate: 100, burst: 200, ..Limits::default() }).await;
    let to = server.address;
    let resolve = |container| async move {
        for _ in 0..N_QUERIES {
            assert_answered(container, to).await;
        }
    };
    let tasks = CONTAINERS.map(|container| tokio::spawn(resolve(container)));
    let mut sockets = Vec::new();
    for source in [FLOODERS[0], FLOODERS[1], "127.16.0.1"] {
        sockets.push(UdpSocket::bind((source, 0)).await.unwrap());
    }
    let good = question("redis.", RecordType::A).to_vec().unwrap();
    let packets: Vec<_> =
        refused_packets().into_iter().flat_map(|(_, bad)| [bad, good.clone()]).collect();
    let mut packets = packets.iter().cycle();
    let mut n_sent = 0;
    while server.handle.counts().limited < FLOOD_PACKETS_MIN
        || !tasks.iter().all(JoinHandle::is_finished)
    {
        for socket in &sockets {
            for packet in packets.by_ref().take(IN_FLIGHT_MAX) {
                socket.send_to(packet, to).await.unwrap();
                n_sent += 1;
            }
        }
        server.wait_until(|now| now.limited + now.malformed + now.questions >= n_sent).await;
    }
    for task in tasks {
        task.await.unwrap();
    }
    // Three clients that send queries, two that flood, and one unknown source.
    assert_eq!(server.handle.n_sources(), 6);
    server.stop().await;
}

#[tokio::test]
async fn row_39_queries_are_buffered_while_the_cpu_is_busy() {
    let server = Server::bind(config(), zone("10.0.0.1")).await.unwrap();
    let address = server.addresses()[0];
    let socket = Blocking::bind((CONTAINERS[0], 0)).unwrap();
    let packet = question("redis.", RecordType::A).to_vec().unwrap();
    let allowed = std::fs::read_to_string("/proc/sys/net/core/rmem_max").unwrap();
    // Only root may enlarge the queues, and this test may not run as root.
    let n_questions = if allowed.trim().parse::<u32>().unwrap() < 1 << 20 { 200 } else { 1000 };
    for _ in 0..n_questions {
        socket.send_to(&packet, address).unwrap();
    }
    let server = TestServer::spawn(server);
    server.wait_until(|counts| counts.records == n_questions).await;
    server.stop().await;
}

#[tokio::test]
async fn row_39_spoofed_sources_cannot_exhaust_memory_or_starve_containers() {
    // Buckets never refill, so no source is ever removed: the worst case.
    let server = start(Limits { rate: 0, burst: 50, ..Limits::default() }).await;
    let packet = question("redis.", RecordType::A).to_vec().unwrap();
    let n_strangers = SOURCES_MAX + 200;
    let (mut sockets, mut n_received) = (Vec::new(), 0);
    for n in 0..n_strangers {
        let socket = Blocking::bind((spoofed_address(n, true), 0)).unwrap();
        socket.set_nonblocking(true).unwrap();
        socket.send_to(&packet, server.address).unwrap();
        sockets.push(socket);
        if n % IN_FLIGHT_MAX == IN_FLIGHT_MAX - 1 || n + 1 == n_strangers {
            let n_sent = u64::try_from(n + 1).unwrap();
            server.wait_until(|counts| counts.refused + counts.limited == n_sent).await;
            n_received += sockets.drain(..).map(|socket| received_bytes(&socket)).sum::<usize>();
        }
    }
    let n_refused = u64::try_from(SOURCES_MAX + 50).unwrap();
    assert_eq!(server.handle.counts().refused, n_refused, "latecomers share one bucket");
    assert!(n_received * 2 <= n_strangers * packet.len() * 3, "{n_received} bytes");
    assert_eq!(server.handle.n_sources(), SOURCES_MAX);

    // These clients have not sent any queries yet.
    for container in CONTAINERS {
        assert_answered(container, server.address).await;
    }
    assert_eq!(server.handle.n_sources(), SOURCES_MAX + CONTAINERS.len());
    server.stop().await;
}

fn received_bytes(socket: &Blocking) -> usize {
    let mut buffer = [0; 4096];
    std::iter::from_fn(|| socket.recv(&mut buffer).ok()).sum()
}

#[tokio::test]
async fn row_39_disallowed_sources_share_one_bucket() {
    let server = start(Limits { rate: 0, burst: 50, ..Limits::default() }).await;
    let packet = question("redis.", RecordType::A).to_vec().unwrap();
    for n in 0..500 {
        let socket = Blocking::bind((spoofed_address(n, false), 0)).unwrap();
        socket.send_to(&packet, server.address).unwrap();
        let n_sent = u64::try_from(n + 1).unwrap();
        server.wait_until(|counts| counts.refused + counts.limited == n_sent).await;
    }
    assert_eq!(server.handle.counts().refused, 50);
    assert_eq!(server.handle.n_sources(), 1);
    assert_answered(CONTAINERS[0], server.address).await;
}

#[tokio::test]
async fn row_39_unknown_sources_cannot_exhaust_connections() {
    let limits = Limits { connections: 4, connections_each: 1, ..Limits::default() };
    let server = start(limits).await;
    let mut held = Vec::new();
    for n in 0..6 {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((spoofed_address(n, true), 0).into()).unwrap();
        held.push(socket.connect(server.address).await.unwrap());
    }
    server.wait_until(|counts| counts.limited == 4).await;
    for container in &CONTAINERS[..2] {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::new(container.parse().unwrap(), 0)).unwrap();
        let mut stream = socket.connect(server.address).await.unwrap();
        let query = question("redis.", RecordType::A);
        let answer = query_on(&mut stream, &query).await.expect("a place was kept");
        check(&query, &answer, ResponseCode::NoError, &["10.0.0.1"]);
        held.push(stream);
    }
}
