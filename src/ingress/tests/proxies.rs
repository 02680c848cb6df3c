//! Requests that come through a tunnel or another proxy, which connects from the loopback.

use muster_model::{ForwardAuth, Guard, Matcher, ProxyRule, RateLimit, Redirect, RouteOrigin};

use super::protection::{guard, guarded, only, outcome};
use super::*;
use crate::control::ClusterHost;

pub(super) const LAN: &str =
    "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 169.254.0.0/16 127.0.0.0/8 fc00::/7 fe80::/10 ::1/128";
pub(super) const PROXY: &str = "127.0.0.0/8";
const STRANGER: &str = "X-Forwarded-For: 203.0.113.9";
const HTTPS: &str = "X-Forwarded-Proto: https";

pub(super) fn filters(allow: &str, trust: &str) -> Filters {
    let networks = |text: &str| text.split_whitespace().map(|net| net.parse().unwrap()).collect();
    Filters { clients: networks(allow), trusted: networks(trust), ..Filters::default() }
}

#[track_caller]
fn check(routes: Vec<Route>, cases: &[(&str, &str)]) {
    let proxy = TestIngress::with_service(routes);
    let host = ClusterHost {
        subnet: "10.208.16.0/20".parse().unwrap(),
        addresses: [Ipv4Addr::LOCALHOST.into()].into(),
    };
    proxy.command(ControlCommand::Hosts(vec![host]));
    for (headers, expected) in cases {
        assert_eq!(
            outcome(&proxy.send_http(&with_header(&get("/"), headers))),
            *expected,
            "{headers}"
        );
    }
}

#[test]
fn visitors_of_a_tunnel_never_count_as_the_lan() {
    for trust in ["", PROXY, "10.208.0.0/12", "192.168.1.7/32"] {
        check(
            vec![route_at("/", filters(LAN, trust))],
            &[
                ("Accept: */*", "/"),
                ("X-Forwarded-For: 192.168.1.9", "/"),
                (STRANGER, "403"),
                ("X-Forwarded-For: 203.0.113.9:50123", "403"),
                ("X-Forwarded-For: 203.0.113.9, 10.208.0.70", "403"),
                ("X-Forwarded-For: 10.0.0.1\r\nX-Real-IP: 203.0.113.9", "403"),
                ("Forwarded: for=\"[2001:db8::9]\"", "403"),
                ("X-Forwarded-For: 203.0.113.9\r\nConnection: x-forwarded-for", "403"),
            ],
        );
    }
    check(vec![route_at("/", filters(PROXY, ""))], &[(STRANGER, "/")]);
}

#[test]
fn tunnel_on_another_host_names_the_visitor_for_every_rule() {
    let pool = "10.208.0.0/12";
    let other = "X-Forwarded-For: 203.0.113.10";
    check(vec![route_at("/", filters("203.0.113.9/32", pool))], &[(STRANGER, "/"), (other, "403")]);
    let rate_limit = Some(RateLimit { requests: 1, period_ms: 86_400_000, burst: 1 });
    let limited = route_at("/", Filters { rate_limit, ..filters("", pool) });
    check(vec![limited], &[(STRANGER, "/"), (STRANGER, "429"), (other, "/")]);
    let with_rule = |matcher, filters| Route {
        origin: RouteOrigin::Traefik,
        rule: Some(ProxyRule { matcher: Some(matcher), ..ProxyRule::default() }),
        filters,
        ..http()
    };
    let local = || Matcher::Client(PROXY.parse().unwrap());
    check(vec![with_rule(local(), filters("", pool))], &[("Accept: */*", "/"), (STRANGER, "404")]);
    let closed = with_rule(Matcher::Not(local().into()), Filters::deny_all());
    let open = Route { filters: filters("", pool), ..http() };
    check(vec![closed, open], &[("Accept: */*", "/"), (STRANGER, "403")]);
}

#[test]
fn proxies_of_a_site_cannot_name_the_visitor_for_the_default() {
    let default = Guard { is_default: true, ..guard(filters("192.0.2.0/24", PROXY)) };
    let route = guarded(default, filters("", "127.0.0.0/8 203.0.113.0/24"));
    check(
        vec![route],
        &[("X-Forwarded-For: 192.0.2.1", "/"), ("X-Forwarded-For: 192.0.2.1, 203.0.113.9", "403")],
    );
}

#[test]
fn proxy_that_terminates_tls_gets_no_redirect_loop() {
    let secure = |filters| Route { filters, ..Route::default() };
    let trusting = || filters("", PROXY);
    let locked = || Filters { users: password().users, ..trusting() };
    let to = Redirect { to: format!("https://{HOST}"), keep_path: true, permanent: true };
    let redirect = || route_at("/", Filters { redirect: Some(to.clone()), ..Filters::default() });
    let https_only = |is_default| {
        let mut guard = Guard { is_default, ..guard(Filters::default()) };
        guard.middleware.https_only = true;
        guarded(guard, trusting())
    };
    for (routes, expected) in [
        (vec![secure(trusting())], "/"),
        (vec![secure(only(PROXY))], "308"),
        (vec![redirect(), secure(locked())], "401"),
        (vec![https_only(false)], "/"),
        (vec![https_only(false), secure(locked())], "401"),
        (vec![https_only(false), secure(password())], "308"),
        (vec![https_only(true)], "308"),
    ] {
        check(routes, &[(HTTPS, expected), ("X-Forwarded-Proto: http", "308")]);
    }
    check(vec![route_at("/", locked()), secure(trusting())], &[(HTTPS, "401")]);
}

#[test]
fn login_server_judges_the_host_and_path_that_were_routed() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = format!("http://{}/", listener.local_addr().unwrap());
    let forward_auth = Some(ForwardAuth { address, headers: <_>::default() });
    let proxy = TestIngress::with_service(vec![route_at(
        "/",
        Filters { forward_auth, ..filters("", PROXY) },
    )]);
    for (claimed, expected) in [("open.example", HOST), ("a.example:8443", "a.example:8443")] {
        let headers = format!("X-Forwarded-Host: {claimed}\r\nX-Original-URL: /public");
        let mut client = TcpStream::connect(proxy.http).unwrap();
        client.write_all(with_header(&get("/"), &headers).as_bytes()).unwrap();
        let head = head_of(&mut listener.accept().unwrap().0);
        assert!(
            head.contains(&format!("x-forwarded-host: {expected}\r\n"))
                && !head.contains("/public"),
            "{head}"
        );
    }
}
