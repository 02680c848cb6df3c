//! A protected route stays protected, however a client spells the request.

use muster_model::{ForwardAuth, Guard, Matcher, Middleware, ProxyRule, RateLimit, RouteOrigin};

use super::*;

const CREDENTIALS: &str = "Authorization: Basic YW5uYTpvcGVuIHNlc2FtZQ==";

impl TestIngress {
    /// Checks for each path the status of the response, or else the path that the replica got.
    #[track_caller]
    fn check(&self, cases: &[(&str, &str)]) {
        for (path, expected) in cases {
            assert_eq!(outcome(&self.send_http(&get(path))), *expected, "{path}");
        }
    }
}

/// Returns the path that the replica got, or the status if it was not asked.
pub(super) fn outcome(response: &str) -> &str {
    match response.split_once("\r\n\r\nGET ") {
        Some((_, request)) => request.split(' ').next().unwrap(),
        None => &response[9..12],
    }
}

#[test]
fn every_spelling_of_a_protected_path_is_refused() {
    let lan = Filters { clients: ["192.0.2.0/24".parse().unwrap()].into(), ..Filters::default() };
    let login =
        Route { paths: vec![PathMatch::Exact("/login".to_owned())], ..route_at("", password()) };
    let proxy = TestIngress::with_service(vec![
        http(),
        route_at("/admin", password()),
        route_at("/lan", lan),
        route_at("/caf%c3%a9", password()),
        route_at("/%40me", password()),
        login,
    ]);
    proxy.check(&[
        ("/admin/", "401"),
        ("//admin/", "401"),
        ("/./admin/", "401"),
        ("/x/../admin/", "401"),
        ("/x/%2e%2e/admin/", "401"),
        ("/%61dmin/", "401"),
        ("http://a.example//admin", "401"),
        ("/caf%C3%A9", "401"),
        ("/café", "401"),
        ("//lan/", "403"),
        ("/admin/..%2Fx", "401"),
        ("/admin/..%2Flan", "400"),
        ("/admin%2F", "400"),
        ("/x/..%2fadmin/", "400"),
        ("/x\\..\\admin", "400"),
        ("/admin;x/", "400"),
        ("/x/..;/admin", "400"),
        ("/%2561dmin", "400"),
        ("/admin%00", "400"),
        ("/ADMIN/", "400"),
        ("/x/..%2FAdmin", "400"),
        ("/@me", "400"),
        ("/login/", "400"),
        ("/login.", "400"),
        ("/login/x/..", "400"),
        ("/%u0061dmin", "400"),
    ]);
    let signed_in = proxy.send_http(&with_header(&get("//x/../%61dmin/?a=/../b"), CREDENTIALS));
    assert_eq!(outcome(&signed_in), "/admin/?a=/../b");
}

#[test]
fn encoded_slashes_and_parameters_reach_the_backend_unchanged() {
    let paths = [
        "/api/v4/projects/group%2Fproject/repository/files/src%2Fmain.rs",
        "/@scope%2Fname",
        "/api/queues/%2F/jobs",
        "/shop;jsessionid=1",
        "/100%25%20sure",
        "/Administrator",
    ];
    let proxy = TestIngress::with_service(vec![http(), route_at("/admin", password())]);
    proxy.check(&paths.map(|path| (path, path)));
    let undivided = TestIngress::with_service(vec![http()]);
    undivided.check(&[("/x/..%2Fadmin", "/x/..%2Fadmin")]);
}

#[test]
fn open_path_gives_no_access_to_the_rest_of_the_backend() {
    let public = || route_at("/public", Filters::default());
    let cases = [("/public/a%2Fb", "/public/a%2Fb"), ("/public/..%2Fsecret", "400")];
    TestIngress::with_service(vec![public()]).check(&cases);
    TestIngress::with_service(vec![public(), Route { filters: password(), ..http() }])
        .check(&cases);
}

#[test]
fn rewritten_path_cannot_leave_its_prefix() {
    let strip = |filters| Filters { strip_prefixes: vec!["/api".to_owned()], ..filters };
    let routes = vec![
        http(),
        route_at("/api", strip(Filters::default())),
        route_at("/api/admin", strip(password())),
    ];
    TestIngress::with_service(routes).check(&[
        ("/api/a%2Fb", "/a%2Fb"),
        ("/api//admin", "401"),
        ("/api/..%2Fadmin", "400"),
        ("/api/\\host/admin", "400"),
    ]);
    let filters = Filters { add_prefix: "/public".to_owned(), ..Filters::default() };
    TestIngress::with_service(vec![Route { filters, ..http() }])
        .check(&[("/../secret", "/public/secret"), ("/..%2Fsecret", "400")]);
}

#[test]
fn other_scheme_does_not_bypass_a_protected_path() {
    let secure = Route { tls: RouteTls::Https, ..route_at("/admin", password()) };
    TestIngress::with_service(vec![http(), secure]).check(&[("/admin", "308"), ("/x", "/x")]);
    let proxy = TestIngress::with_service(vec![Route::default(), route_at("/admin", password())]);
    assert_eq!(outcome(&proxy.send_https(&get("/admin"))), "401");
}

#[test]
fn routing_uses_the_normalized_host_header_not_sni() {
    let named = |host: &str, route| Route { hosts: [host.to_owned()].into(), ..route };
    let proxy = TestIngress::with_service(vec![
        named("*.example", Route::default()),
        named("admin.example", Route { filters: password(), ..Route::default() }),
        named("db.example", Route { tls: RouteTls::Passthrough, ..Route::default() }),
    ]);
    for (host, status) in [
        ("admin.example", "401"),
        ("ADMIN.example.:443", "401"),
        ("a.example:1@admin.example", "400"),
        ("db.example", "421"),
    ] {
        assert_eq!(outcome(&proxy.send_https(&get("/").replace(HOST, host))), status, "{host}");
    }
    let response = proxy.send_https(&get("https://b.example/").replace(HOST, "admin.example"));
    assert!(response.contains("\r\nhost: b.example\r\n"), "{response}");
    assert!(!response.contains("admin.example"), "{response}");
}

#[test]
fn service_name_is_never_resolved_by_the_host() {
    let (proxy, (backend, _), (on_loopback, n_requests)) =
        (TestIngress::new(), replica(), replica());
    let port = on_loopback.port();
    let no_replicas = |name: &str| BTreeMap::from([(format!("{name}:{port}"), Vec::new())]);
    for (name, others) in [
        ("localhost", no_replicas("localhost")),
        ("localhost", BTreeMap::new()),
        ("127.0.0.1", no_replicas("127.0.0.1")),
    ] {
        let auth =
            ForwardAuth { address: format!("http://{name}:{port}/"), headers: <_>::default() };
        let filters = Filters { forward_auth: Some(auth), ..Filters::default() };
        let site = SiteRoute { others, ..site("web", Route { filters, ..http() }, &[backend]) };
        proxy.command(ControlCommand::Serve(Sites { routes: vec![site] }));
        proxy.check(&[("/", "502")]);
    }
    assert_eq!(n_requests.load(SeqCst), 0);
}

#[test]
fn label_routes_of_earlier_releases_keep_their_protection() {
    let stored = |origin, route| Route { origin, ..route };
    let routes =
        |origin| vec![stored(origin, http()), stored(origin, route_at("/login", password()))];
    TestIngress::with_service(routes(RouteOrigin::Traefik)).check(&[("/login.php", "401")]);
    TestIngress::with_service(routes(RouteOrigin::Caddy)).check(&[("/LOGIN/", "401")]);
}

#[test]
fn label_route_rank_does_not_override_x_ingress() {
    let rule = Some(ProxyRule { rank: 100, ..ProxyRule::default() });
    let labelled = Route { origin: RouteOrigin::Traefik, rule, ..http() };
    TestIngress::with_service(vec![labelled, route_at("/admin", password())])
        .check(&[("/admin", "401")]);
}

#[test]
fn route_with_an_invalid_rule_fails_closed() {
    let (proxy, (backend, _)) = (TestIngress::new(), replica());
    let matcher = Some(Matcher::PathRegex("[".to_owned()));
    let rule = Some(ProxyRule { matcher, ..ProxyRule::default() });
    let route = Route { origin: RouteOrigin::Traefik, rule, ..http() };
    let command = ControlCommand::Serve(Sites { routes: vec![site("web", route, &[backend])] });
    assert!(matches!(proxy.server.execute(command, Vec::new()).0, ControlResponse::Partly(_)));
    proxy.check(&[("/", "403")]);
}

#[test]
fn encoded_path_cannot_skip_the_removal_of_a_prefix() {
    let strip = Filters { strip_prefixes: vec!["/api".to_owned()], ..Filters::default() };
    let proxy = TestIngress::with_service(vec![http(), route_at("/api", strip)]);
    proxy.check(&[("/api/a%2Fb", "/a%2Fb"), ("/x/a%2Fb", "/x/a%2Fb"), ("/x/..%2Fapi/a", "400")]);
}

#[test]
fn headers_cannot_override_the_path_or_open_a_tunnel() {
    let proxy = TestIngress::with_service(vec![http(), route_at("/admin", password())]);
    let request = with_header(&get("/"), "X-Original-URL: /admin\r\nUpgrade: h2c");
    let response = proxy.send_http(&request.replace("close", "close, upgrade"));
    assert_eq!(outcome(&response), "/");
    assert!(!response.contains("/admin") && !response.contains("h2c"), "{response}");
}

pub(super) fn guard(filters: Filters) -> Guard {
    Guard { middleware: Middleware { filters, ..Middleware::default() }, ..Guard::default() }
}

pub(super) fn guarded(guard: Guard, own: Filters) -> Route {
    Route { filters: Filters { guards: vec![guard], ..own }, ..http() }
}

pub(super) fn only(network: &str) -> Filters {
    Filters { clients: [network.parse().unwrap()].into(), ..Filters::default() }
}

#[test]
fn request_must_pass_the_middlewares_and_the_route() {
    let mut secure = guard(password());
    secure.middleware.https_only = true;
    let unresolved = Filters { middlewares: vec!["a@file".to_owned()], ..Filters::default() };
    for (route, expected) in [
        (guarded(guard(only("127.0.0.0/8")), Filters::default()), "/"),
        (guarded(guard(only("10.0.0.0/8")), only("127.0.0.0/8")), "403"),
        (guarded(guard(only("127.0.0.0/8")), password()), "401"),
        (guarded(guard(password()), Filters::default()), "401"),
        (guarded(secure, Filters::default()), "308"),
        (route_at("/", unresolved), "403"),
    ] {
        TestIngress::with_service(vec![route]).check(&[("/", expected)]);
    }
}

#[test]
fn trusted_proxies_of_a_site_never_widen_the_default() {
    let trusting = Filters { trusted: only("127.0.0.0/8").clients, ..Filters::default() };
    let request = with_header(&get("/"), "X-Forwarded-For: 10.0.0.1");
    for (filters, is_default, expected) in [
        (only("10.0.0.0/8"), false, "/"),
        (only("10.0.0.0/8"), true, "403"),
        (only("127.0.0.0/8"), true, "403"),
        (Filters { clients: only("10.0.0.0/8").clients, ..trusting.clone() }, true, "/"),
    ] {
        let route = guarded(Guard { is_default, ..guard(filters) }, trusting.clone());
        assert_eq!(outcome(&TestIngress::with_service(vec![route]).send_http(&request)), expected);
    }
}

#[test]
fn rate_limit_survives_new_replicas_and_other_spellings() {
    let rate_limit = Some(RateLimit { requests: 1, period_ms: 86_400_000, burst: 2 });
    let limited = route_at("/login", Filters { rate_limit, ..Filters::default() });
    let proxy = TestIngress::new();
    for expected in ["/login", "/login", "429"] {
        let replicas = [replica().0];
        proxy.serve(vec![(limited.clone(), &replicas), (http(), &replicas)]);
        proxy.check(&[("/login", expected), ("/Login", "400"), ("/", "/")]);
    }
    assert!(proxy.send_http(&get("/login")).contains("retry-after: "));
}

#[test]
fn upstream_loop_is_detected() {
    let proxy = TestIngress::new();
    let server = numbered(&[proxy.http]).into_values().next();
    proxy.serve(vec![(Route { server, ..http() }, &[proxy.http])]);
    proxy.check(&[("/", "508")]);
}

#[test]
fn passthrough_only_admits_allowed_networks() {
    let (proxy, backend) = (TestIngress::new(), TestIngress::with_service(vec![Route::default()]));
    for (network, is_admitted) in [("127.0.0.0/8", true), ("10.0.0.0/8", false)] {
        let route =
            Route { tls: RouteTls::Passthrough, filters: only(network), ..Route::default() };
        proxy.serve(vec![(route, &[backend.https])]);
        let config = crate::insecure_tls::config().unwrap();
        let mut client = rustls::ClientConnection::new(config, HOST.try_into().unwrap()).unwrap();
        let handshake = client.complete_io(&mut TcpStream::connect(proxy.https).unwrap());
        assert_eq!(handshake.is_ok(), is_admitted, "{network}");
    }
}
