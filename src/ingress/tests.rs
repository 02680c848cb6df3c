//! The ingress with real clients and replicas on loopback.

mod protection;
mod proxies;
mod proxy_header;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use muster_model::{Challenge, Filters, KeyPair, PathMatch, Route, RouteTls, SiteRoute, Sites};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::control::{ControlCommand, ControlResponse};
use crate::server::Ingress;

const HOST: &str = "a.example";
/// The password is `open sesame`.
const ANNA: &str = "anna:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=";

/// A running ingress.
struct TestIngress {
    server: Ingress,
    http: SocketAddr,
    https: SocketAddr,
    authority: CertificateDer<'static>,
}

impl TestIngress {
    fn new() -> Self {
        let server = Ingress::start().unwrap();
        let sockets = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let [http, https] = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        let files = sockets.into_iter().map(OwnedFd::from).collect();
        assert_eq!(server.execute(ControlCommand::Listen, files).0, ControlResponse::Done);
        let certified = rcgen::generate_simple_self_signed([HOST.to_owned()]).unwrap();
        let pair =
            KeyPair { chain: certified.cert.pem(), key: certified.signing_key.serialize_pem() };
        let authority = CertificateDer::from_pem_slice(pair.chain.as_bytes()).unwrap();
        let proxy = Self { server, http, https, authority };
        proxy.command(ControlCommand::Certify(vec![pair]));
        proxy
    }

    /// Serves all routes with one replica of one service.
    fn with_service(routes: Vec<Route>) -> Self {
        let (proxy, (replica, _)) = (Self::new(), replica());
        let routes = routes.into_iter().map(|route| site("web", route, &[replica]));
        proxy.command(ControlCommand::Serve(Sites { routes: routes.collect() }));
        proxy
    }

    fn command(&self, command: ControlCommand) {
        assert_eq!(self.server.execute(command, Vec::new()).0, ControlResponse::Done);
    }

    fn serve(&self, routes: Vec<(Route, &[SocketAddr])>) {
        let routes = routes.into_iter().enumerate();
        let routes = routes.map(|(n, (route, replicas))| site(&format!("s{n}"), route, replicas));
        self.command(ControlCommand::Serve(Sites { routes: routes.collect() }));
    }

    /// Sends text over HTTP, and returns all that comes back.
    fn send_http(&self, text: &str) -> String {
        let mut stream = TcpStream::connect(self.http).unwrap();
        exchange(&mut stream, text)
    }

    /// Sends a request over HTTPS.
    fn send_https(&self, text: &str) -> String {
        self.send_https_on(TcpStream::connect(self.https).unwrap(), text)
    }

    fn send_https_on(&self, stream: TcpStream, text: &str) -> String {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.authority.clone()).unwrap();
        let provider = muster_runtime::crypto::provider();
        let config = rustls::ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let client = rustls::ClientConnection::new(config, HOST.try_into().unwrap()).unwrap();
        exchange(&mut rustls::StreamOwned::new(client, stream), text)
    }
}

/// Returns a route of a service. Without host names, it is for [`HOST`].
fn site(service: &str, mut route: Route, replicas: &[SocketAddr]) -> SiteRoute {
    if route.hosts.is_empty() {
        route.hosts.insert(HOST.to_owned());
    }
    SiteRoute {
        app: "shop".into(),
        service: service.into(),
        route,
        replicas: numbered(replicas),
        sleeps: false,
        requests_max: None,
        others: BTreeMap::new(),
    }
}

fn numbered(replicas: &[SocketAddr]) -> BTreeMap<u32, SocketAddrV4> {
    let v4 = replicas.iter().filter_map(|address| match address {
        SocketAddr::V4(address) => Some(*address),
        SocketAddr::V6(_) => None,
    });
    (1..).zip(v4).collect()
}

fn exchange(stream: &mut (impl Read + Write), text: &str) -> String {
    stream.write_all(text.as_bytes()).unwrap();
    let mut answer = Vec::new();
    // A server may end a TLS connection without a notice.
    _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n")
}

/// Starts a replica that answers each request with its head, and then closes the connection. Returns how many requests
/// it has received.
fn replica() -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let (address, count) = (listener.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&count);
    thread::spawn(move || {
        for stream in listener.incoming() {
            counted.fetch_add(1, SeqCst);
            thread::spawn(move || answer(stream.unwrap()));
        }
    });
    (address, count)
}

fn answer(mut stream: TcpStream) {
    let head = head_of(&mut stream);
    if head.contains("upgrade: websocket") {
        let head =
            "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
        stream.write_all(head.as_bytes()).unwrap();
        let mut word = [0; 5];
        stream.read_exact(&mut word).unwrap();
        word.reverse();
        stream.write_all(&word).unwrap();
        return;
    }
    let length = head.len();
    let text = format!(
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{head}"
    );
    // The ingress may have given up.
    _ = stream.write_all(text.as_bytes());
}

fn head_of(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") && stream.read(&mut byte).unwrap_or(0) == 1 {
        head.push(byte[0]);
    }
    String::from_utf8(head).unwrap()
}

/// Returns an address on which nothing listens.
fn unused_address() -> SocketAddr {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap()
}

fn with_header(request: &str, header: &str) -> String {
    request.replace("Connection", &format!("{header}\r\nConnection"))
}

fn route_at(path: &str, filters: Filters) -> Route {
    Route { paths: vec![PathMatch::Prefix(path.to_owned())], filters, ..http() }
}

fn password() -> Filters {
    Filters { users: vec![ANNA.to_owned()], ..Filters::default() }
}

fn http() -> Route {
    Route { tls: RouteTls::Http, ..Route::default() }
}

#[test]
fn replica_receives_forwarded_headers() {
    let proxy = TestIngress::with_service(vec![Route::default()]);
    let answer = proxy.send_https(&with_header(&get("/x?y"), "X-Forwarded-For: 1.1.1.1"));
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    for line in [
        "GET /x?y HTTP/1.1\r\n",
        "host: a.example\r\n",
        "x-forwarded-for: 127.0.0.1\r\n",
        "x-forwarded-proto: https\r\n",
        "x-forwarded-host: a.example\r\n",
    ] {
        assert!(answer.contains(line), "{line:?} is missing in {answer}");
    }
    let answer = proxy.send_http(&get("/x?y"));
    assert!(answer.starts_with("HTTP/1.1 308 "), "{answer}");
    assert!(answer.contains("location: https://a.example/x?y\r\n"), "{answer}");
}

#[test]
fn request_fails_over_from_a_dead_replica() {
    let proxy = TestIngress::new();
    let (replica, count) = replica();
    proxy.serve(vec![(http(), &[unused_address(), replica, unused_address()])]);
    for _ in 0..10 {
        assert!(proxy.send_http(&get("/")).starts_with("HTTP/1.1 200 "));
    }
    let post = with_header(&get("/").replace("GET", "POST"), "Content-Length: 0");
    assert!(proxy.send_http(&post).starts_with("HTTP/1.1 200 "));
    assert_eq!(count.load(SeqCst), 11);
}

#[test]
fn request_that_may_have_taken_effect_is_not_retried() {
    let proxy = TestIngress::new();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let broken = listener.local_addr().unwrap();
    let count = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&count);
    thread::spawn(move || {
        for stream in listener.incoming() {
            // The backend ends the connection after it has read and counted the request.
            let mut stream = stream.unwrap();
            head_of(&mut stream);
            counted.fetch_add(1, SeqCst);
        }
    });
    let (healthy, _) = replica();
    proxy.serve(vec![(http(), &[broken])]);
    let post = with_header(&get("/").replace("GET", "POST"), "Content-Length: 0");
    assert!(proxy.send_http(&post).starts_with("HTTP/1.1 502 "));
    assert_eq!(count.load(SeqCst), 1);
    proxy.serve(vec![(http(), &[broken, healthy])]);
    for _ in 0..4 {
        assert!(proxy.send_http(&get("/")).starts_with("HTTP/1.1 200 "));
    }
}

#[test]
fn stopping_replica_finishes_its_requests() {
    let proxy = TestIngress::new();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let leaving = listener.local_addr().unwrap();
    let (other, count) = replica();
    proxy.serve(vec![(http(), &[leaving])]);
    thread::scope(|scope| {
        let request = scope.spawn(|| proxy.send_http(&get("/")));
        let (mut stream, _) = listener.accept().unwrap();
        let head = head_of(&mut stream);
        proxy.serve(vec![(http(), &[other])]);
        // The ingress checks whether the host is alive.
        let check = listener.accept().unwrap();
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
        assert!(head.starts_with("GET / ") && request.join().unwrap().starts_with("HTTP/1.1 204 "));
        drop(check);
    });
    assert_eq!(count.load(SeqCst), 0);
}

#[test]
fn queued_request_does_not_fail_over_to_a_full_replica() {
    let proxy = TestIngress::new();
    let [full, starting] = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
    let addresses = [&full, &starting].map(|listener| listener.local_addr().unwrap());
    let serve = |replicas| {
        let route = SiteRoute { requests_max: Some(1), ..site("api", http(), replicas) };
        proxy.command(ControlCommand::Serve(Sites { routes: vec![route] }));
    };
    serve(&addresses[..1]);
    thread::scope(|scope| {
        scope.spawn(|| proxy.send_http(&get("/first")));
        let (first, _) = full.accept().unwrap();
        thread::spawn(move || {
            let (mut excess, _) = full.accept().unwrap();
            head_of(&mut excess);
            excess.write_all(b"HTTP/1.1 429 Too Many Requests\r\n\r\n")
        });
        thread::spawn(move || {
            drop(starting.accept());
            answer(starting.accept().unwrap().0);
        });
        serve(&addresses);
        let second = proxy.send_http(&get("/second"));
        answer(first);
        assert!(second.starts_with("HTTP/1.1 200 "), "{second}");
    });
}

#[test]
fn request_waits_for_a_ready_replica() {
    let proxy = TestIngress::new();
    proxy.serve(vec![(http(), &[])]);
    let (replica, _) = replica();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| proxy.send_http(&get("/")));
        let is_waiting = || {
            let (answer, _) = proxy.server.execute(ControlCommand::Report, Vec::new());
            matches!(answer, ControlResponse::Report(report) if report.sites[0].waiting == 1)
        };
        while !is_waiting() {
            thread::sleep(Duration::from_millis(1));
        }
        proxy.serve(vec![(http(), &[replica])]);
        assert!(waiting.join().unwrap().starts_with("HTTP/1.1 200 "));
    });
}

#[test]
fn websockets_are_proxied() {
    let proxy = TestIngress::with_service(vec![http()]);
    let request = get("/").replace("close", "Upgrade\r\nUpgrade: websocket");
    let answer = proxy.send_http(&format!("{request}hello"));
    assert!(answer.starts_with("HTTP/1.1 101 ") && answer.ends_with("\r\n\r\nolleh"), "{answer}");
}

#[test]
fn bad_requests_and_exceeded_limits_return_specific_statuses() {
    let proxy = TestIngress::new();
    let ((open, _), (guarded, count)) = (replica(), replica());
    let api = route_at("/api", Filters { body_max: Some(10), ..Filters::default() });
    let closed = route_at("/closed", password());
    proxy.serve(vec![(api, &[open]), (closed, &[guarded])]);
    let post = |headers: &str, body: &str| {
        format!(
            "POST /api HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n{headers}\r\n\r\n{body}"
        )
    };
    let long = format!("X: {}", "x".repeat(70 << 10));
    for (status, request) in [
        (404, get("/")),
        (404, get("/api").replace(HOST, "b.example")),
        (400, get("/api").replace("Host", "X")),
        (400, with_header(&get("/api"), "Host: b.example")),
        (400, post("Content-Length: 1\r\nContent-Length: 2", "xx")),
        (400, post("Transfer-Encoding: gzip", "xx")),
        (400, "GET /api HTTP/1.1\r\nHo st: a\r\n\r\n".to_owned()),
        (413, post("Content-Length: 11", "01234567890")),
        (413, post("Transfer-Encoding: chunked", "b\r\n01234567890\r\n0\r\n\r\n")),
        (431, post(&long, "")),
        (401, get("/closed")),
        (401, with_header(&get("/closed"), "Authorization: Basic YW5uYTp4")),
    ] {
        let answer = proxy.send_http(&request);
        let expected = format!("HTTP/1.1 {status} ");
        assert!(answer.starts_with(&expected), "{status}: {request:.200} got {answer:.200}");
    }
    let word = data_encoding::BASE64.encode(b"anna:open sesame");
    let known = format!("Authorization: Basic {word}\r\nConnection");
    for _ in 0..2 {
        let answer = proxy.send_http(&get("/closed").replace("Connection", &known));
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
    assert_eq!(count.load(SeqCst), 2);
}

#[test]
fn backend_gets_all_cookies_in_one_header() {
    let proxy = TestIngress::with_service(vec![http()]);
    let response = proxy.send_http(&with_header(&get("/"), "Cookie: a=1\r\nCookie: session=2"));
    assert!(response.contains("cookie: a=1; session=2\r\n"), "{response}");
}

#[test]
fn sticky_session_keeps_its_replica() {
    let proxy = TestIngress::new();
    let ((first, _), (second, count)) = (replica(), replica());
    let filters = Filters { sticky: Some("at".to_owned()), ..Filters::default() };
    let route = Route { filters, ..http() };
    proxy.serve(vec![(route.clone(), &[first, second])]);
    let request = with_header(&get("/"), "Cookie: at=2");
    for _ in 0..5 {
        let answer = proxy.send_http(&request);
        assert!(answer.starts_with("HTTP/1.1 200 ") && !answer.contains("set-cookie"), "{answer}");
    }
    assert_eq!(count.load(SeqCst), 5);
    proxy.serve(vec![(route, &[first])]);
    let answer = proxy.send_http(&request);
    assert!(answer.contains("set-cookie: at=1;"), "{answer}");
}

#[test]
fn containers_can_terminate_tls_themselves() {
    let proxy = TestIngress::new();
    let other = TestIngress::with_service(vec![Route::default()]);
    let route = Route { tls: RouteTls::Passthrough, ..Route::default() };
    proxy.serve(vec![(route, &[other.https])]);
    let proxy = TestIngress { authority: other.authority.clone(), ..proxy };
    let answer = proxy.send_https(&get("/"));
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
}

/// Starts a server that reads the PROXY protocol header and forwards the rest.
fn proxy_protocol_server(to: SocketAddr) -> (SocketAddr, Receiver<Vec<u8>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, headers) = mpsc::channel();
    thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        let mut header = vec![0; 28];
        client.read_exact(&mut header).unwrap();
        sender.send(header).unwrap();
        let mut server = TcpStream::connect(to).unwrap();
        let (mut from, mut into) = (client.try_clone().unwrap(), server.try_clone().unwrap());
        thread::spawn(move || std::io::copy(&mut from, &mut into));
        // The client may leave first.
        _ = std::io::copy(&mut server, &mut client);
        _ = client.shutdown(Shutdown::Both);
    });
    (address, headers)
}

#[test]
fn tls_passthrough_sends_the_proxy_protocol_header() {
    let proxy = TestIngress::new();
    let other = TestIngress::with_service(vec![Route::default()]);
    let (reader, headers) = proxy_protocol_server(other.https);
    let filters = Filters { proxy_protocol: true, ..Filters::default() };
    let route = Route { tls: RouteTls::Passthrough, filters, ..Route::default() };
    proxy.serve(vec![(route, &[reader])]);
    let [.., high, low] = proxy.https.port().to_be_bytes();
    let proxy = TestIngress { authority: other.authority.clone(), ..proxy };
    assert!(proxy.send_https(&get("/")).starts_with("HTTP/1.1 200 "));
    let header = headers.recv().unwrap();
    assert_eq!(header[16..24], [127, 0, 0, 1, 127, 0, 0, 1]);
    assert_eq!(header[26..], [high, low]);
}

#[test]
fn text_is_compressed_for_clients_that_accept_it() {
    let filters = Filters { compress: true, ..Filters::default() };
    let proxy = TestIngress::with_service(vec![Route { filters, ..http() }]);
    let send = |headers: String| proxy.send_http(&get("/").replace("Connection", &headers));
    let long = format!("X: {}\r\nConnection", "x".repeat(8 << 10));
    let answer = send(format!("Accept-Encoding: br, gzip\r\n{long}"));
    assert!(answer.contains("\r\ncontent-encoding: gzip\r\n"), "{answer}");
    assert!(answer.len() < 2 << 10, "{answer}");
    for plain in [long, "Accept-Encoding: gzip\r\nConnection".to_owned()] {
        let answer = send(plain);
        assert!(answer.ends_with("\r\n\r\n") && !answer.contains("content-encoding"), "{answer}");
    }
}

#[test]
fn acme_challenges_take_precedence_over_routes() {
    let proxy = TestIngress::new();
    proxy.serve(vec![(Route::default(), &[])]);
    let (host, token) = (HOST.to_owned(), "t0".to_owned());
    let challenge = Challenge { host, token, answer: "t0.key".to_owned() };
    proxy.command(ControlCommand::Answer(vec![challenge]));
    let send = |token: &str| proxy.send_http(&get(&format!("/.well-known/acme-challenge/{token}")));
    let answer = send("t0");
    assert!(
        answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("\r\n\r\nt0.key\n"),
        "{answer}"
    );
    assert!(send("t1").starts_with("HTTP/1.1 308 "));
}
