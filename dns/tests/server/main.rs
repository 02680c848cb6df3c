//! Tests the server on loopback with real messages over UDP and TCP. The system chooses the ports. There are no fixed
//! waits, but every wait has a timeout.

#![expect(clippy::unwrap_used, reason = "a test that cannot be set up should stop")]

mod flood;

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use muster_dns::hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use muster_dns::hickory_proto::rr::rdata::{A, SOA};
use muster_dns::hickory_proto::rr::{Name, RData, Record, RecordType};
use muster_dns::{
    BindError, Config, Counts, Handle, Limits, Server, Transport, ViewId, Zone, ZoneBuilder,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;

/// Timeout for each operation.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);

async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future)
        .await
        .unwrap_or_else(|_| panic!("{what} took too long"))
}

fn local() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

fn zone(address: &str) -> Zone {
    let view = ViewId::new("all");
    let mut zone = ZoneBuilder::new(1);
    zone.suffix("internal").default_view(&view);
    zone.address(&view, "redis", [address.parse().unwrap()]);
    let many = (0..200u32).map(|n| IpAddr::V4((0x0a00_0000 + n).into()));
    zone.address(&view, "tasks.web", many);
    zone.build().0
}

fn config() -> Config {
    Config::new(vec![local()], vec!["127.0.0.0/8".parse().unwrap()])
}

/// A server that runs until dropped or stopped.
struct TestServer {
    address: SocketAddr,
    handle: Handle,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl TestServer {
    async fn start(config: Config) -> Self {
        Self::spawn(Server::bind(config, zone("10.0.0.1")).await.unwrap())
    }

    fn spawn(server: Server) -> Self {
        let (address, handle) = (server.addresses()[0], server.handle());
        let (stop, stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(server.run(async { _ = stopped.await }));
        Self { address, handle, stop, task }
    }

    /// Sends a query over UDP and checks the response.
    async fn check(&self, query: &Message, code: ResponseCode, records: &[&str]) {
        check(query, &query_udp(self.address, query).await, code, records);
    }

    async fn stop(self) {
        self.stop.send(()).unwrap();
        with_timeout("stopping", self.task).await.unwrap();
    }

    /// Waits until the counters satisfy a condition.
    async fn wait_until(&self, wanted: impl Fn(Counts) -> bool) {
        let start = Instant::now();
        while !wanted(self.handle.counts()) {
            assert!(start.elapsed() < TEST_TIMEOUT, "counts stay at {:?}", self.handle.counts());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

fn question(name: &str, record_type: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), record_type));
    message
}

async fn send_from(source: &str, to: SocketAddr, message: &Message) -> UdpSocket {
    let socket = UdpSocket::bind((source, 0)).await.unwrap();
    socket.connect(to).await.unwrap();
    socket.send(&message.to_vec().unwrap()).await.unwrap();
    socket
}

async fn receive(socket: &UdpSocket) -> Message {
    let mut buffer = [0; 65_535];
    let length = with_timeout("an answer", socket.recv(&mut buffer)).await.unwrap();
    Message::from_vec(&buffer[..length]).unwrap()
}

async fn query_udp(to: SocketAddr, message: &Message) -> Message {
    receive(&send_from("127.0.0.1", to, message).await).await
}

async fn query_on(stream: &mut TcpStream, message: &Message) -> Option<Message> {
    let bytes = message.to_vec().unwrap();
    stream.write_u16(u16::try_from(bytes.len()).unwrap()).await.ok()?;
    stream.write_all(&bytes).await.ok()?;
    let length = with_timeout("a length", stream.read_u16()).await.ok()?;
    let mut answer = vec![0; usize::from(length)];
    with_timeout("an answer", stream.read_exact(&mut answer)).await.ok()?;
    Some(Message::from_vec(&answer).unwrap())
}

async fn query_tcp(to: SocketAddr, message: &Message) -> Message {
    let mut stream = TcpStream::connect(to).await.unwrap();
    query_on(&mut stream, message).await.expect("an answer over TCP")
}

fn data(message: &Message) -> Vec<String> {
    message.answers.iter().map(|record| record.data.to_string()).collect()
}

#[track_caller]
fn check(sent: &Message, answer: &Message, code: ResponseCode, records: &[&str]) {
    assert_eq!((answer.id, answer.message_type), (sent.id, MessageType::Response));
    assert_eq!(answer.response_code, code);
    let (queried, echoed) = (&sent.queries[0].name, &answer.queries[0].name);
    assert!(queried.eq_case(echoed), "{echoed} echoes {queried}");
    assert_eq!(data(answer), records);
}

/// A resolver in the test that sends the result of `reply`, if any, and counts the queries.
struct Upstream {
    address: SocketAddr,
    n_queries: Arc<AtomicUsize>,
    /// Each permit allows one response.
    gate: Arc<Semaphore>,
    task: JoinHandle<()>,
}

impl Upstream {
    async fn start(n_answers: usize, reply: fn(&mut Message)) -> Self {
        let socket = UdpSocket::bind(local()).await.unwrap();
        let address = socket.local_addr().unwrap();
        let n_queries = Arc::new(AtomicUsize::new(0));
        let gate = Arc::new(Semaphore::new(n_answers));
        let (counter, open) = (n_queries.clone(), gate.clone());
        let task = tokio::spawn(async move {
            let mut buffer = [0; 4096];
            loop {
                let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
                let query = Message::from_vec(&buffer[..length]).unwrap();
                counter.fetch_add(1, Ordering::SeqCst);
                open.acquire().await.unwrap().forget();
                let mut answer = Message::response(query.id, OpCode::Query);
                answer.queries = query.queries;
                reply(&mut answer);
                socket.send_to(&answer.to_vec().unwrap(), from).await.unwrap();
            }
        });
        Self { address, n_queries, gate, task }
    }

    fn n_queries(&self) -> usize {
        self.n_queries.load(Ordering::SeqCst)
    }

    async fn wait_for_query(&self) {
        let start = Instant::now();
        while self.n_queries() == 0 {
            assert!(start.elapsed() < TEST_TIMEOUT, "the upstream is never asked");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

const ALWAYS: usize = 1000;

fn address_of(answer: &mut Message, address: Ipv4Addr) {
    let name = answer.queries[0].name.clone();
    answer.add_answer(Record::from_rdata(name, 60, RData::A(A(address))));
}

fn public(answer: &mut Message) {
    address_of(answer, Ipv4Addr::new(192, 0, 2, 9));
}

fn private(answer: &mut Message) {
    address_of(answer, Ipv4Addr::new(192, 168, 0, 9));
}

fn unknown(answer: &mut Message) {
    answer.metadata.response_code = ResponseCode::NXDomain;
    let apex = Name::from_ascii("example.").unwrap();
    let soa = SOA::new(apex.clone(), apex.clone(), 1, 1, 1, 1, 30);
    answer.add_authority(Record::from_rdata(apex, 60, RData::SOA(soa)));
}

fn failing(answer: &mut Message) {
    answer.metadata.response_code = ResponseCode::ServFail;
}

/// Returns a configuration that forwards to `upstreams` with short timeouts.
fn forwarding(upstreams: &[&Upstream]) -> Config {
    let mut config = config();
    config.upstreams = upstreams.iter().map(|upstream| upstream.address).collect();
    config.forward.try_for = Duration::from_millis(200);
    config.forward.total = Duration::from_millis(400);
    config
}

#[tokio::test]
async fn both_transports_give_the_same_answer() {
    let server = TestServer::start(config()).await;
    let query = question("ReDis.", RecordType::A);
    let over_udp = query_udp(server.address, &query).await;
    let over_tcp = query_tcp(server.address, &query).await;
    check(&query, &over_udp, ResponseCode::NoError, &["10.0.0.1"]);
    assert_eq!(over_udp, over_tcp);
    assert!(over_udp.authoritative && over_udp.recursion_desired && !over_udp.recursion_available);
    assert_eq!((server.handle.counts().questions, server.handle.counts().records), (2, 2));
    server.stop().await;
}

#[tokio::test]
async fn negative_answers_include_a_ttl() {
    let server = TestServer::start(config()).await;
    for (name, record_type, code) in [
        ("redis.", RecordType::AAAA, ResponseCode::NoError),
        ("nosuch.internal.", RecordType::A, ResponseCode::NXDomain),
    ] {
        let query = question(name, record_type);
        let answer = query_udp(server.address, &query).await;
        check(&query, &answer, code, &[]);
        let RData::SOA(soa) = &answer.authorities[0].data else { panic!("a SOA record") };
        assert_eq!((answer.authorities[0].ttl, soa.minimum), (1, 1));
    }
}

#[tokio::test]
async fn answer_truncated_over_udp_is_complete_over_tcp() {
    let server = TestServer::start(config()).await;
    let query = question("tasks.web.", RecordType::A);
    let over_udp = query_udp(server.address, &query).await;
    assert!(over_udp.truncation);
    assert_eq!(over_udp.answers.len(), 30, "as many as fit in 512 bytes");
    let over_tcp = query_tcp(server.address, &query).await;
    assert!(!over_tcp.truncation);
    assert_eq!(over_tcp.answers.len(), 200);
    assert_eq!(server.handle.counts().truncated, 1);
}

#[tokio::test]
async fn successive_answers_begin_with_different_addresses() {
    let server = TestServer::start(config()).await;
    let query = question("tasks.web.", RecordType::A);
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let mut first = std::collections::BTreeSet::new();
    for _ in 0..8 {
        let answer = query_on(&mut stream, &query).await.unwrap();
        first.insert(answer.answers[0].data.to_string());
    }
    assert!(first.len() > 4, "{first:?}");
}

#[tokio::test]
async fn zone_swap_applies_to_the_next_query() {
    let server = TestServer::start(config()).await;
    let query = question("redis.", RecordType::A);
    server.check(&query, ResponseCode::NoError, &["10.0.0.1"]).await;
    server.handle.swap(zone("10.0.0.2"));
    server.check(&query, ResponseCode::NoError, &["10.0.0.2"]).await;
    assert_eq!(*server.handle.zone(), zone("10.0.0.2"));
}

#[tokio::test]
async fn client_outside_allowed_networks_gets_no_answer() {
    let mut config = config();
    config.allowed = vec!["127.0.0.2".parse().unwrap()];
    let server = TestServer::start(config).await;
    let query = question("redis.", RecordType::A);
    server.check(&query, ResponseCode::Refused, &[]).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(query_on(&mut stream, &query).await, None);
    let inside = receive(&send_from("127.0.0.2", server.address, &query).await).await;
    check(&query, &inside, ResponseCode::NoError, &["10.0.0.1"]);
    assert_eq!(server.handle.counts().refused, 2);
}

#[tokio::test]
async fn transfers_are_refused_on_both_transports() {
    let server = TestServer::start(config()).await;
    for record_type in [RecordType::AXFR, RecordType::IXFR] {
        let query = question("internal.", record_type);
        for answer in
            [query_udp(server.address, &query).await, query_tcp(server.address, &query).await]
        {
            check(&query, &answer, ResponseCode::Refused, &[]);
        }
    }
    assert_eq!(server.handle.counts().refused, 4);
}

#[tokio::test]
async fn malformed_queries_are_distinguished_from_noise() {
    let server = TestServer::start(config()).await;
    let socket = UdpSocket::bind(local()).await.unwrap();
    socket.connect(server.address).await.unwrap();
    socket.send(b"noise").await.unwrap();
    let mut update = question("redis.", RecordType::A);
    update.metadata.op_code = OpCode::Update;
    socket.send(&update.to_vec().unwrap()).await.unwrap();
    // The invalid packets were sent first, so the first response shows that they were ignored.
    let answer = receive(&socket).await;
    assert_eq!((answer.id, answer.response_code), (update.id, ResponseCode::NotImp));
    assert_eq!(server.handle.counts().malformed, 2);
}

#[tokio::test]
async fn rate_limit_affects_only_the_offending_source() {
    let limits = Limits { rate: 0, burst: 3, ..Limits::default() };
    let server = TestServer::start(Config { limits, ..config() }).await;
    let query = question("redis.", RecordType::A);
    for _ in 0..3 {
        server.check(&query, ResponseCode::NoError, &["10.0.0.1"]).await;
    }
    send_from("127.0.0.1", server.address, &query).await;
    server.wait_until(|counts| counts.limited == 1).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(query_on(&mut stream, &query).await, None, "TCP counts for the same source");
    let other = receive(&send_from("127.0.0.2", server.address, &query).await).await;
    check(&query, &other, ResponseCode::NoError, &["10.0.0.1"]);
    assert_eq!(server.handle.counts().limited, 2);
}

#[tokio::test]
async fn connections_are_limited_per_source() {
    let mut config = config();
    config.limits.connections_each = 1;
    let server = TestServer::start(config).await;
    let query = question("redis.", RecordType::A);
    let mut first = TcpStream::connect(server.address).await.unwrap();
    assert!(query_on(&mut first, &query).await.is_some());
    let mut second = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(query_on(&mut second, &query).await, None);
    assert!(query_on(&mut first, &query).await.is_some(), "the first goes on");
    assert_eq!(server.handle.counts().limited, 1);
}

#[tokio::test]
async fn idle_connection_is_closed() {
    let mut config = config();
    config.limits.tcp_idle = Duration::from_millis(20);
    let server = TestServer::start(config).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    // Half of a length prefix: a query that never completes.
    stream.write_all(&[0]).await.unwrap();
    assert_eq!(with_timeout("closing", stream.read(&mut [0])).await.unwrap(), 0);
}

#[tokio::test]
async fn external_name_is_forwarded_once_then_cached() {
    let upstream = Upstream::start(ALWAYS, public).await;
    let server = TestServer::start(forwarding(&[&upstream])).await;
    let query = question("www.example.org.", RecordType::A);
    for answer in [query_udp(server.address, &query).await, query_tcp(server.address, &query).await]
    {
        check(&query, &answer, ResponseCode::NoError, &["192.0.2.9"]);
        assert!(answer.recursion_available && !answer.authoritative);
    }
    assert_eq!((upstream.n_queries(), server.handle.counts().forwarded), (1, 2));
}

#[tokio::test]
async fn internal_and_non_recursive_queries_are_never_forwarded() {
    let upstream = Upstream::start(ALWAYS, public).await;
    let server = TestServer::start(forwarding(&[&upstream])).await;
    for name in ["redis.", "nosuch.", "nosuch.internal.", "tasks.web."] {
        query_udp(server.address, &question(name, RecordType::MX)).await;
    }
    let mut query = question("www.example.org.", RecordType::A);
    query.metadata.recursion_desired = false;
    server.check(&query, ResponseCode::Refused, &[]).await;
    assert_eq!(upstream.n_queries(), 0);
}

#[tokio::test]
async fn new_client_is_answered_once_the_zone_includes_it() {
    let zone_for = |asker: Option<&str>| {
        let view = ViewId::new("shop");
        let mut zone = ZoneBuilder::new(1);
        zone.suffix("internal").view(&view);
        zone.address(&view, "redis", ["10.0.0.1".parse().unwrap()]);
        if let Some(asker) = asker {
            zone.asker(asker.parse().unwrap(), &view);
        }
        zone.build().0
    };
    let limits = Limits { newcomer: TEST_TIMEOUT / 2, ..Limits::default() };
    let server = TestServer::start(Config { limits, ..config() }).await;
    server.handle.swap(zone_for(None));
    let query = question("redis.", RecordType::A);
    let socket = send_from("127.0.0.1", server.address, &query).await;
    server.wait_until(|counts| counts.questions == 1).await;
    server.handle.swap(zone_for(Some("127.0.0.9")));
    server.handle.swap(zone_for(Some("127.0.0.1")));
    let answer = receive(&socket).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::NoError);
    assert_eq!(answer.answers.len(), 1);
    assert_eq!(server.handle.counts().refused, 0);
    // A client that stays unknown is refused in the end.
    let limits = Limits { newcomer: Duration::from_millis(1), ..Limits::default() };
    let server = TestServer::start(Config { limits, ..config() }).await;
    server.handle.swap(zone_for(None));
    server.check(&query, ResponseCode::Refused, &[]).await;
}

#[tokio::test]
async fn external_names_are_refused_without_upstreams() {
    let server = TestServer::start(config()).await;
    let query = question("www.example.org.", RecordType::A);
    server.check(&query, ResponseCode::Refused, &[]).await;
}

#[tokio::test]
async fn upstream_negative_answer_keeps_its_ttl() {
    let upstream = Upstream::start(ALWAYS, unknown).await;
    let server = TestServer::start(forwarding(&[&upstream])).await;
    let query = question("nosuch.example.", RecordType::A);
    let answer = query_udp(server.address, &query).await;
    check(&query, &answer, ResponseCode::NXDomain, &[]);
    assert_eq!((answer.authorities.len(), answer.authorities[0].ttl), (1, 30));
}

#[tokio::test]
async fn upstream_error_or_timeout_fails_over_to_the_next() {
    let (silent, broken) =
        (Upstream::start(0, public).await, Upstream::start(ALWAYS, failing).await);
    let good = Upstream::start(ALWAYS, public).await;
    for first in [&silent, &broken] {
        let server = TestServer::start(forwarding(&[first, &good])).await;
        let query = question("www.example.org.", RecordType::A);
        server.check(&query, ResponseCode::NoError, &["192.0.2.9"]).await;
        assert!(first.n_queries() > 0, "the first is asked first");
    }
}

#[tokio::test]
async fn client_with_custom_resolvers_uses_only_those() {
    let (common, own) =
        (Upstream::start(ALWAYS, private).await, Upstream::start(ALWAYS, public).await);
    let server = TestServer::start(forwarding(&[&common])).await;
    let zone = |own: &[SocketAddr]| {
        let mut zone = ZoneBuilder::new(1);
        zone.upstreams("127.0.0.5".parse().unwrap(), own);
        zone.build().0
    };
    let query = question("www.example.org.", RecordType::A);
    let resolve =
        async |source: &str| data(&receive(&send_from(source, server.address, &query).await).await);
    server.handle.swap(zone(&[own.address]));
    assert_eq!(resolve("127.0.0.5").await, ["192.0.2.9"]);
    assert_eq!(resolve("127.0.0.6").await, ["192.168.0.9"], "another one asks the server's");
    assert_eq!((common.n_queries(), own.n_queries()), (1, 1), "no answer is shared");
    // A client whose only resolver is this server uses the server's upstreams as well.
    server.handle.swap(zone(&[server.address]));
    assert_eq!(resolve("127.0.0.5").await, ["192.168.0.9"]);
}

#[tokio::test]
async fn replacing_upstreams_loses_no_pending_queries() {
    let silent = Upstream::start(0, public).await;
    let (upstream, two) =
        (Upstream::start(ALWAYS, private).await, Upstream::start(ALWAYS, public).await);
    let server = TestServer::start(forwarding(&[&silent])).await;
    let query = question("www.example.org.", RecordType::A);
    let waiting = send_from("127.0.0.1", server.address, &query).await;
    silent.wait_for_query().await;
    server.handle.set_upstreams(&[upstream.address]).unwrap();
    check(&query, &receive(&waiting).await, ResponseCode::NoError, &["192.168.0.9"]);
    server.handle.set_upstreams(&[two.address]).unwrap();
    server.check(&query, ResponseCode::NoError, &["192.0.2.9"]).await;
    assert_eq!(server.handle.counts().failed, 0);
    // No resolver is left except for the server itself.
    server.handle.set_upstreams(&[server.address]).unwrap();
    server.check(&query, ResponseCode::Refused, &[]).await;
}

#[tokio::test]
async fn unresponsive_upstream_is_temporarily_tried_last() {
    let (silent, good) = (Upstream::start(0, public).await, Upstream::start(ALWAYS, public).await);
    let server = TestServer::start(forwarding(&[&silent, &good])).await;
    query_udp(server.address, &question("a.example.org.", RecordType::A)).await;
    let before = silent.n_queries();
    for name in ["b.example.org.", "c.example.org."] {
        let query = question(name, RecordType::A);
        server.check(&query, ResponseCode::NoError, &["192.0.2.9"]).await;
    }
    assert_eq!((silent.n_queries(), good.n_queries()), (before, 3));
}

#[tokio::test]
async fn query_fails_fast_when_no_upstream_responds() {
    let silent = Upstream::start(0, public).await;
    let server = TestServer::start(forwarding(&[&silent])).await;
    let query = question("www.example.org.", RecordType::A);
    let start = Instant::now();
    server.check(&query, ResponseCode::ServFail, &[]).await;
    assert!(start.elapsed() < Duration::from_secs(3), "{:?}", start.elapsed());
    assert_eq!(server.handle.counts().failed, 1);
}

#[tokio::test]
async fn pending_forwards_are_limited_per_source() {
    let silent = Upstream::start(0, public).await;
    let mut config = forwarding(&[&silent]);
    config.forward.try_for = TEST_TIMEOUT;
    config.forward.total = TEST_TIMEOUT;
    config.limits.forwards_each = 1;
    let server = TestServer::start(config).await;
    let waiting =
        send_from("127.0.0.1", server.address, &question("a.example.org.", RecordType::A)).await;
    silent.wait_for_query().await;
    let second = question("b.example.org.", RecordType::A);
    server.check(&second, ResponseCode::ServFail, &[]).await;
    let ours = question("redis.", RecordType::A);
    server.check(&ours, ResponseCode::NoError, &["10.0.0.1"]).await;
    silent.gate.add_permits(1);
    assert_eq!(data(&receive(&waiting).await), ["192.0.2.9"]);
}

#[tokio::test]
async fn refuse_private_blocks_external_names_with_private_addresses() {
    let upstream = Upstream::start(ALWAYS, private).await;
    let query = question("rebind.example.org.", RecordType::A);
    let server = TestServer::start(forwarding(&[&upstream])).await;
    server.check(&query, ResponseCode::NoError, &["192.168.0.9"]).await;
    let mut strict = forwarding(&[&upstream]);
    strict.forward.refuse_private = true;
    let server = TestServer::start(strict).await;
    server.check(&query, ResponseCode::NXDomain, &[]).await;
}

#[tokio::test]
async fn shutdown_waits_for_pending_responses() {
    let upstream = Upstream::start(0, public).await;
    let server = TestServer::start(forwarding(&[&upstream])).await;
    let query = question("www.example.org.", RecordType::A);
    let waiting = send_from("127.0.0.1", server.address, &query).await;
    upstream.wait_for_query().await;
    let address = server.address;
    server.stop.send(()).unwrap();
    upstream.gate.add_permits(1);
    check(&query, &receive(&waiting).await, ResponseCode::NoError, &["192.0.2.9"]);
    with_timeout("stopping", server.task).await.unwrap();
    UdpSocket::bind(address).await.expect("the UDP port is free again");
    TcpListener::bind(address).await.expect("the TCP port is free again");
}

#[tokio::test]
async fn shutdown_aborts_stalled_responses() {
    let silent = Upstream::start(0, public).await;
    let mut config = forwarding(&[&silent]);
    config.forward.try_for = TEST_TIMEOUT * 2;
    config.forward.total = TEST_TIMEOUT * 2;
    let server = TestServer::start(config).await;
    let _idle = TcpStream::connect(server.address).await.unwrap();
    send_from("127.0.0.1", server.address, &question("a.example.org.", RecordType::A)).await;
    silent.wait_for_query().await;
    server.stop().await;
}

#[tokio::test]
async fn bind_error_names_the_address_and_transport() {
    let taken = TcpListener::bind(local()).await.unwrap();
    let busy = taken.local_addr().unwrap();
    let unassigned: SocketAddr = "192.0.2.1:0".parse().unwrap();
    for (address, transport) in [(busy, Transport::Tcp), (unassigned, Transport::Udp)] {
        let mut config = config();
        config.listen = vec![local(), address];
        let error = Server::bind(config, Zone::default()).await.unwrap_err();
        assert_eq!(error.to_string(), format!("failed to listen on {address} ({transport})"));
        let BindError::Listen { address: seen, .. } = error else { panic!("{error}") };
        assert_eq!(seen, address);
    }
}
