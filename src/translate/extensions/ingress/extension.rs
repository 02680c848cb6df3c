//! Parses `x-ingress`: a host name, a mapping, or a list of them.

use std::net::SocketAddrV4;
use std::sync::LazyLock;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::Address;
use super::filters::{self, AUTH_HINT, HeaderChanges, PATH_HINT, each, guard, networks, paths};
use super::values::{Names, auth_server_problem, is_host, is_path, server, strings};
use crate::extensions::format::{Cursor, Format, fields};
use crate::extensions::scalars::{
    as_bool, boolean, choice, display, duration, integer, port, scalar, schema, text,
};
use crate::verdict::{Notes, Verdict};
use muster_model::{
    Filters, ForwardAuth, PathMatch, RateLimit, Redirect, Route, RouteTls, Upstream,
};

const EXAMPLE: &str = "use something like `x-ingress: photos.example.org`, or `x-ingress: {host: \
                       example.org, path: /photos, port: 8080}`";
/// Keys that also have a meaning if the container terminates TLS.
const PASSTHROUGH_KEYS: [&str; 8] =
    ["host", "hosts", "port", "tls", "proxy_protocol", "allow", "rate_limit", "middlewares"];
const SERVER_HINT: &str =
    "use the IPv4 address of another machine, without a path, as in `http://192.168.1.5:5000`";
/// Yields each address with its path in the file.
pub(crate) static FORMAT: LazyLock<Format<Vec<(String, Address)>>> = LazyLock::new(|| {
    let off = Format::new(json!({"const": false}), |_, _| None);
    let format = address().map(|one| vec![one]).or_if(Value::is_array, address().list(EXAMPLE));
    format
        .or_if(|value| value == false, off)
        .nullable()
        .describe("ingress routes: host names and paths")
});

fields! {
    struct Settings {
        /// host names. `*.example.org` matches one more label, and `*` every other name, with `tls: false`
        host: Vec<String> = hosts().nullable().or_empty().by_default("required"),
        /// alias of `host`
        hosts: Vec<String> = hosts().nullable().or_empty(),
        /// paths, each with all paths below it. The longest match wins
        path: Vec<String> = paths().nullable().or_empty().by_default("`/`"),
        /// alias of `path`
        paths: Vec<String> = paths().nullable().or_empty(),
        /// whether only the paths themselves match
        exact: bool = boolean().nullable().or(false),
        /// port of the container
        port: Option<u16> = port().nullable().optional().by_default("from `ports` and `expose`"),
        /// what the container speaks: `http`, `h2c` for gRPC, or `https` with any certificate
        protocol: Upstream =
            choice("a protocol", &[("http", Upstream::Http), ("h2c", Upstream::H2c), ("https", Upstream::Https)])
                .nullable().or("http"),
        /// machine outside the cluster that gets the requests instead of the container: `http://192.168.1.5:5000`
        server: Option<(SocketAddrV4, Upstream)> =
            scalar(schema("string", ".+://.+"), ("a server", SERVER_HINT), |value| server(value.as_str()?)).optional(),
        /// `false`: HTTP only. `local`: a certificate from the cluster's own CA. `passthrough`: the container
        /// terminates TLS
        tls: RouteTls = tls().nullable().or(true),
        /// of several matching routes, the one with the highest priority wins
        priority: Option<u32> = integer(0..=u32::MAX.into(), ("a priority", "use a number; the highest one wins"))
            .nullable().optional().by_default("length of the path"),
        /// URL that clients are sent to, or a mapping
        redirect: Option<Redirect> = filters::redirect().nullable().optional(),
        /// networks and addresses of clients. `lan` stands for all private networks
        allow: Vec<IpNet> = guard(networks()).or_empty().by_default("everybody"),
        /// networks of other proxies in front of your hosts, such as a load balancer. They may say who the client is,
        /// in `X-Forwarded-For` or with the PROXY protocol
        trust: Vec<IpNet> = networks().nullable().or_empty().by_default("nobody"),
        /// lines of `htpasswd -nB NAME`, with `$$` for each `$`
        users: Vec<String> = guard(filters::users()).or_empty().by_default("everybody"),
        /// URL of a server that decides on each request, such as Authelia, or a mapping
        forward_auth: Option<ForwardAuth> = guard(filters::forward_auth()).optional(),
        /// maximum rate of requests from each client, such as `100/m`, or a mapping
        rate_limit: Option<RateLimit> = filters::rate_limit().optional().by_default("no limit"),
        /// middlewares that the cluster stores, or `NAME@docker` for those in labels
        middlewares: Vec<String> = guard(filters::middlewares().strict()).or_empty(),
        /// prefixes that are removed from the path; `true` for those in `path`
        strip_prefix: Option<Vec<String>> = filters::strip_prefix().nullable().or(false),
        /// prefix that is added to the path after `strip_prefix`
        add_prefix: String = text("/.*", PATH_HINT, is_path).nullable().or_empty(),
        /// headers to set. An empty value removes one
        headers: [HeaderChanges; 2] = filters::headers().nullable().or_empty(),
        /// maximum size of a request, such as `100m`
        max_body: Option<u64> = filters::size().nullable().optional().by_default("no limit"),
        /// longest wait for the headers of a response
        timeout: Option<u64> = duration(1..=u64::MAX, "a duration").nullable().optional(),
        /// whether a client stays with one replica. Can be the name of the cookie
        sticky: Option<String> = filters::sticky().nullable().or(false),
        /// whether text in responses is compressed with gzip
        compress: bool = boolean().nullable().or(false),
        /// with `tls: passthrough`: whether to send the client's address to the container with version 2 of the PROXY
        /// protocol
        proxy_protocol: bool = boolean().nullable().or(false),
    }
}

/// Returns the addresses. Those with mistakes are returned as far as they can be read.
pub(super) fn read(
    path: &str,
    value: &Value,
    names: &Names<'_>,
    notes: &mut Notes,
) -> Vec<Address> {
    let mut found = FORMAT.read(path, value, notes).unwrap_or_default();
    for (path, address) in &mut found {
        let filters = &mut address.route.filters;
        let Some(server) = &filters.forward_auth else { continue };
        if let Some(reason) = auth_server_problem(&server.address, names) {
            notes.add(format!("{path}.forward_auth"), Verdict::Refused, reason, AUTH_HINT);
            (filters.forward_auth, filters.clients) = (None, Filters::deny_all().clients);
        }
    }
    found.into_iter().map(|(_, address)| address).collect()
}

fn address() -> Format<(String, Address)> {
    let needs = json!([{"required": ["host"]}, {"required": ["hosts"]}]);
    let long = Settings::format(EXAMPLE).keyword("anyOf", needs).then(|settings, value, at| {
        settings.validate(value, at)?;
        Some((at.path.clone(), settings.into_address(value)))
    });
    let long = long.after(|value, at| match value.is_object() {
        true => Some(()),
        false => at.fail("", format!("`{value}` is not a web address"), EXAMPLE),
    });
    long.shorthand(json!({"type": "string"}), |value| {
        value.as_str().map(|text| match text.find('/') {
            Some(at) if !text.contains("://") => json!({"host": text[..at], "path": text[at..]}),
            Some(_) | None => json!({"host": text}),
        })
    })
}

impl Settings {
    /// Refuses keys that contradict each other. Returns `None` without a valid host.
    fn validate(&self, value: &Value, at: &mut Cursor) -> Option<()> {
        if ["host", "hosts"].iter().all(|key| strings(&value[key]) == Some(Vec::new())) {
            at.refuse("", "it has no `host`", EXAMPLE);
        }
        self.host.first().or(self.hosts.first())?;
        if self.exact && self.path.is_empty() && self.paths.is_empty() {
            at.refuse("exact", "it needs a `path`", "add the `path`, or remove `exact`");
        }
        for key in ["port", "protocol"] {
            if self.server.is_some() && !value[key].is_null() {
                at.refuse(key, "the URL in `server` already sets it", "remove it");
            }
        }
        if self.tls == RouteTls::Passthrough {
            for key in
                value.as_object()?.keys().filter(|key| !PASSTHROUGH_KEYS.contains(&key.as_str()))
            {
                let reason = "with `tls: passthrough`, only the container can read the requests";
                at.refuse(key, reason, "remove it, or use `tls: true`");
            }
        } else if self.proxy_protocol {
            let remedy = "remove it; the container finds the client's address in `X-Forwarded-For`";
            at.refuse("proxy_protocol", "it needs `tls: passthrough`", remedy);
        }
        if self.tls != RouteTls::Http && self.host.iter().chain(&self.hosts).any(|host| host == "*")
        {
            let reason = "a certificate cannot cover every host name";
            at.refuse("host", reason, "set `tls: false`, or name the hosts");
        }
        Some(())
    }

    fn into_address(self, value: &Value) -> Address {
        let has = |key: &str| value.get(key).is_some();
        let mut paths = [self.path, self.paths].concat();
        if !self.exact && paths == ["/"] {
            paths.clear();
        }
        // Protection that is asked for but unusable must not leave the route open.
        let is_closed = has("allow") && self.allow.is_empty()
            || has("users") && self.users.is_empty()
            || has("middlewares") && self.middlewares.is_empty()
            || has("server") && self.server.is_none()
            || has("forward_auth") && self.forward_auth.is_none();
        let allowed = self.allow.into_iter().collect();
        let [request_headers, response_headers] = self.headers;
        let filters = Filters {
            trusted: self.trust.into_iter().collect(),
            redirect: self.redirect,
            clients: if is_closed { Filters::deny_all().clients } else { allowed },
            users: self.users,
            forward_auth: self.forward_auth,
            strip_prefixes: self.strip_prefix.unwrap_or_else(|| paths.clone()),
            add_prefix: self.add_prefix,
            request_headers,
            response_headers,
            body_max: self.max_body,
            timeout_ms: self.timeout,
            sticky: self.sticky,
            compress: self.compress,
            proxy_protocol: self.proxy_protocol,
            rate_limit: self.rate_limit,
            middlewares: self.middlewares,
            ..Filters::default()
        };
        let kind = if self.exact { PathMatch::Exact } else { PathMatch::Prefix };
        let route = Route {
            hosts: self.host.into_iter().chain(self.hosts).collect(),
            paths: paths.into_iter().map(kind).collect(),
            port: self.port,
            upstream: self.server.map_or(self.protocol, |(_, upstream)| upstream),
            server: self.server.map(|(address, _)| address),
            tls: self.tls,
            priority: self.priority,
            filters,
            ..Route::default()
        };
        let asks_for_tls = has("tls") && matches!(self.tls, RouteTls::Https | RouteTls::Local);
        Address { route, asks_for_tls }
    }
}

fn hosts() -> Format<Vec<String>> {
    let remedy = "use a name such as `photos.example.org`, without `https://` and port; a path \
                  belongs under `path`";
    each(("a host name", remedy), |text| {
        Some(text.to_ascii_lowercase()).filter(|host| is_host(host))
    })
}

fn tls() -> Format<RouteTls> {
    let remedy = "use `true`, `false` for HTTP only, `local` for a certificate from the cluster's own \
                  CA, or `passthrough` if the container terminates TLS";
    let schema = schema("boolean", "true|false|local|passthrough");
    scalar(schema, ("a setting for TLS", remedy), |value| match display(value).as_str() {
        "local" => Some(RouteTls::Local),
        "passthrough" => Some(RouteTls::Passthrough),
        _ => as_bool(value).map(|is_on| if is_on { RouteTls::Https } else { RouteTls::Http }),
    })
}

#[cfg(test)]
mod tests {
    use super::super::KEY;
    use super::*;

    const ANNA: &str = "anna:$2y$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy";
    const BOB: &str = "bob:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=";

    fn read(value: Value) -> (Vec<Address>, Vec<String>) {
        let mut notes = Notes::default();
        let found = super::read(
            KEY,
            &value,
            &Names { own: ["login"].into(), has_neighbors: false },
            &mut notes,
        );
        let notes = notes.all().iter().map(|note| {
            assert!(note.remedy.is_some(), "{note}");
            format!("{}: {}", note.path, note.reason)
        });
        (found, notes.collect())
    }

    /// Returns the only route, as JSON.
    #[track_caller]
    fn route(value: Value) -> Value {
        let (mut found, notes) = read(value);
        assert_eq!(notes, [""; 0]);
        let found = found.pop().unwrap();
        serde_json::to_value(found.route).unwrap()
    }

    #[test]
    fn short_and_long_forms_are_equivalent() {
        assert_eq!(route(json!("Photos.Example.org")), json!({"hosts": ["photos.example.org"]}));
        let api = json!({"hosts": ["a.de"], "paths": [{"prefix": "/api"}]});
        assert_eq!(route(json!("a.de/api")), api);
        assert_eq!(route(json!([{"hosts": ["a.de"], "paths": ["/api"]}])), api);
        assert_eq!(route(json!({"host": "a.de", "path": "/"})), route(json!("a.de/")));
        let (found, _) = read(json!(["a.de", "b.de/x"]));
        assert_eq!(found.len(), 2);
    }

    #[test]
    fn every_key_reaches_the_route() {
        let full = route(json!({
            "host": "a.de", "path": "/x", "exact": true, "port": "8080", "protocol": "h2c",
            "tls": "local", "priority": 7, "allow": ["10.0.0.0/8", "192.168.1.7"],
            "trust": "10.0.0.2",
            "users": format!("{ANNA}\n{BOB}"),
            "forward_auth": {"address": "http://login:9091/verify", "headers": ["Remote-User"]},
            "strip_prefix": true, "add_prefix": "/v2",
            "headers": {"request": {"X-A": 1, "Cookie": null}, "response": {"X-B": "b"}},
            "max_body": "100m", "timeout": "1m30s", "sticky": true,
        }));
        let expected = json!({
            "hosts": ["a.de"], "paths": [{"exact": "/x"}], "port": 8080, "upstream": "h2c",
            "tls": "local", "priority": 7,
            "filters": {
                "clients": ["10.0.0.0/8", "192.168.1.7/32"],
                "trusted": ["10.0.0.2/32"],
                "users": [ANNA, BOB],
                "forward_auth":
                    {"address": "http://login:9091/verify", "headers": ["Remote-User"]},
                "strip_prefixes": ["/x"], "add_prefix": "/v2",
                "request_headers": {"Cookie": "", "X-A": "1"}, "response_headers": {"X-B": "b"},
                "body_max": 104_857_600, "timeout_ms": 90000, "sticky": "muster_replica",
            },
        });
        assert_eq!(full, expected);
        let redirect = |value: Value| route(json!({"host": "a.de", "redirect": value}));
        assert_eq!(
            redirect(json!("https://b.de")).pointer("/filters/redirect"),
            Some(&json!({"to": "https://b.de", "keep_path": true, "permanent": false}))
        );
        assert_eq!(
            redirect(json!({"to": "https://b.de/new", "permanent": true}))
                .pointer("/filters/redirect"),
            Some(&json!({"to": "https://b.de/new", "keep_path": false, "permanent": true}))
        );
    }

    #[test]
    fn servers_limits_and_middlewares_reach_the_route() {
        let found = route(json!({
            "host": "a.de", "server": "https://192.168.1.5", "middlewares": ["Sso", "b@docker"],
            "rate_limit": {"rate": "100/m", "burst": 5},
        }));
        let expected = json!({
            "hosts": ["a.de"], "server": "192.168.1.5:443", "upstream": "https",
            "filters": {"middlewares": ["sso@file", "b@docker"],
                "rate_limit": {"requests": 100, "period_ms": 60000, "burst": 5}},
        });
        assert_eq!(found["guarded"], expected);
    }

    #[test]
    fn exports_use_tls_only_if_set_explicitly() {
        for (value, wants_ingress) in
            [(json!("a.de"), false), (json!({"host": "a.de", "tls": true}), true)]
        {
            assert_eq!(read(value).0[0].asks_for_tls, wants_ingress);
        }
    }

    #[test]
    fn each_invalid_value_yields_one_specific_error() {
        let host = |key: &str, value: Value| {
            let mut all = json!({"host": "a.de"});
            all[key] = value;
            all
        };
        let cases = [
            (json!(7), ": `7` is not a web address"),
            (json!({"port": 80}), ": it has no `host`"),
            (json!("https://a.de"), ".host: `https://a.de` is not a host name"),
            (json!(["a.de", "a.de:80"]), "[1].host: `a.de:80` is not a host name"),
            (json!("*"), ".host: a certificate cannot cover every host name"),
            (host("pfad", json!("/")), ".pfad: unknown key `pfad`"),
            (host("path", json!("/api/*")), ".path: `/api/*` is not a path"),
            (host("exact", json!(true)), ".exact: it needs a `path`"),
            (host("port", json!(0)), ".port: `0` is not a port"),
            (host("protocol", json!("ftp")), ".protocol: `ftp` is not a protocol"),
            (host("tls", json!("lets")), ".tls: `lets` is not a setting for TLS"),
            (host("allow", json!("office")), ".allow: `office` is not a network"),
            (
                host("users", json!(["anna:$2y$05"])),
                ".users: the line for `anna` has no valid password hash",
            ),
            (
                host("forward_auth", json!("http://authelia/")),
                ".forward_auth: `authelia` is not a service of this project",
            ),
            (host("redirect", json!("b.de")), ".redirect: `b.de` is not a redirect"),
            (host("headers", json!({"X-A": "b"})), ".headers.X-A: unknown key `X-A`"),
            (
                host("headers", json!({"request": {"a b": "c"}})),
                ".headers.request: `a b` is not a valid header",
            ),
            (host("timeout", json!("0s")), ".timeout: `0s` is not a duration"),
            (host("rate_limit", json!("0/s")), ".rate_limit: `0/s` is not a rate"),
            (host("rate_limit", json!(10)), ".rate_limit: `10` is not a rate"),
            (host("middlewares", json!([])), ".middlewares: it is empty"),
            (
                host("middlewares", json!("a@consul")),
                ".middlewares: `a@consul` is not a middleware",
            ),
            (
                host("server", json!("http://127.0.0.1")),
                ".server: `http://127.0.0.1` is not a server",
            ),
            (
                host("server", json!("http://10.0.0.1/a")),
                ".server: `http://10.0.0.1/a` is not a server",
            ),
            (host("max_body", json!("big")), ".max_body: `big` is not a size"),
            (host("sticky", json!("a b")), ".sticky: `a b` is not a cookie"),
        ];
        for (value, expected) in cases {
            assert_eq!(read(value.clone()).1, [format!("{KEY}{expected}")], "{value}");
        }
        let passed = json!({"host": "a.de", "tls": "passthrough", "path": "/x"});
        assert!(read(passed).1[0].starts_with("x-ingress.path: with `tls: passthrough`"));
    }
}
