//! Parses `x-ingress`: a host name, a mapping, or a list of them.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::values::{display_value, flag, is_host, is_path, number, strings};
use super::{Address, KeyNotes, filters};
use muster_model::{PathMatch, Route, RouteTls, Upstream};

const EXAMPLE: &str = "use for example `x-ingress: photos.example.org`, or `x-ingress: {host: \
                       example.org, path: /photos, port: 8080}`";
/// Keys of a mapping, beside those of [`filters`].
const KEYS: [&str; 9] =
    ["host", "hosts", "path", "paths", "exact", "port", "protocol", "tls", "priority"];
/// Keys that also have a meaning if the container terminates TLS.
const PASSTHROUGH_KEYS: [&str; 5] = ["host", "hosts", "port", "tls", "proxy_protocol"];

/// Returns the addresses. Those with mistakes are returned as far as they can be read.
pub(super) fn read(
    value: &Value,
    names: &BTreeSet<&str>,
    remarks: &mut KeyNotes<'_>,
) -> Vec<Address> {
    let Value::Array(items) = value else {
        return address(value, names, remarks).into_iter().collect();
    };
    let all = items.iter().enumerate().filter_map(|(index, item)| {
        let path = format!("{}[{index}]", remarks.path);
        address(item, names, &mut KeyNotes { path, notes: &mut *remarks.notes })
    });
    all.collect()
}

fn address(value: &Value, names: &BTreeSet<&str>, remarks: &mut KeyNotes<'_>) -> Option<Address> {
    let short = value.as_str().map(|text| match text.find('/') {
        Some(at) if !text.contains("://") => json!({"host": text[..at], "path": text[at..]}),
        Some(_) | None => json!({"host": text}),
    });
    let Some(all) = short.as_ref().unwrap_or(value).as_object() else {
        remarks.refuse("", format!("`{value}` is not a web address"), EXAMPLE);
        return None;
    };
    let known = || KEYS.iter().chain(&filters::KEYS);
    for key in all.keys().filter(|key| known().all(|known| known != key)) {
        let known: Vec<&str> = known().copied().collect();
        remarks.refuse(key, "unknown key", &format!("use one of {}", known.join(", ")));
    }
    let hosts = hosts(all, remarks)?;
    let paths = paths(all, remarks);
    let tls = remarks.parse_optional(all, "tls", ("a setting for TLS", TLS_HINT), tls);
    let tls = tls.unwrap_or((RouteTls::Https, all.contains_key("tls")));
    if tls.0 == RouteTls::Passthrough {
        for key in all.keys().filter(|key| !PASSTHROUGH_KEYS.contains(&key.as_str())) {
            let reason = "with `tls: passthrough`, only the container can read the requests";
            remarks.refuse(key, reason, "remove it, or use `tls: true`");
        }
    } else if all.get("proxy_protocol").and_then(flag) == Some(true) {
        let reason = "it needs `tls: passthrough`";
        let remedy = "remove it; the container finds the client's address in `X-Forwarded-For`";
        remarks.refuse("proxy_protocol", reason, remedy);
    }
    if hosts.contains("*") && tls.0 != RouteTls::Http {
        let reason = "there are no certificates for all names";
        remarks.refuse("host", reason, "set `tls: false`, or name the hosts");
    }
    let port = ("a port", "use a number from 1 to 65535");
    let protocol = ("a protocol", "use `http`, `h2c` or `https`");
    let priority = ("a priority", "use a number; the highest one wins");
    let route = Route {
        hosts,
        port: remarks.parse_optional(all, "port", port, |value| {
            number(value).and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0)
        }),
        upstream: remarks.parse_optional(all, "protocol", protocol, upstream).unwrap_or_default(),
        tls: tls.0,
        priority: remarks.parse_optional(all, "priority", priority, |value| {
            number(value).and_then(|priority| u32::try_from(priority).ok())
        }),
        filters: filters::read(all, &paths, names, remarks),
        paths,
        ..Route::default()
    };
    Some(Address { route, asks_for_tls: tls.1 })
}

fn hosts(all: &Map<String, Value>, remarks: &mut KeyNotes<'_>) -> Option<BTreeSet<String>> {
    let expected = (
        "a host name",
        "use a name such as `photos.example.org`, without `https://` and port; a path belongs \
         under `path`",
    );
    let is_given = ["host", "hosts"].iter().any(|key| {
        all.get(*key).is_some_and(|value| strings(value).is_none_or(|texts| !texts.is_empty()))
    });
    if !is_given {
        remarks.refuse("", "it has no `host`", EXAMPLE);
    }
    let mut host = |key| {
        remarks.parse_each(all, key, expected, |text| {
            Some(text.to_ascii_lowercase()).filter(|text| is_host(text))
        })
    };
    let hosts: BTreeSet<String> = [host("host"), host("hosts")].concat().into_iter().collect();
    (!hosts.is_empty()).then_some(hosts)
}

fn paths(all: &Map<String, Value>, remarks: &mut KeyNotes<'_>) -> Vec<PathMatch> {
    let expected = ("a path", "use a path such as `/api`, which includes all paths below it");
    let mut path =
        |key| remarks.parse_each(all, key, expected, |text| is_path(text).then(|| text.to_owned()));
    let paths = [path("path"), path("paths")].concat();
    let exact = remarks.parse_optional(all, "exact", filters::BOOL_HINT, flag);
    let is_exact = exact == Some(true);
    if is_exact && paths.is_empty() {
        remarks.refuse("exact", "it needs a `path`", "add the `path`, or remove `exact`");
    }
    if !is_exact && paths == ["/"] {
        return Vec::new();
    }
    let kind = if is_exact { PathMatch::Exact } else { PathMatch::Prefix };
    paths.into_iter().map(kind).collect()
}

const TLS_HINT: &str = "use `true`, `false` for HTTP only, `local` for a certificate of the cluster's own \
                   authority, or `passthrough` if the container terminates TLS";

/// Returns how clients connect, and whether an export needs a certificate.
fn tls(value: &Value) -> Option<(RouteTls, bool)> {
    match (flag(value), value.as_str()) {
        (Some(true), _) => Some((RouteTls::Https, true)),
        (Some(false), _) => Some((RouteTls::Http, false)),
        (None, Some("local")) => Some((RouteTls::Local, true)),
        (None, Some("passthrough")) => Some((RouteTls::Passthrough, false)),
        (None, _) => None,
    }
}

fn upstream(value: &Value) -> Option<Upstream> {
    match value.as_str()? {
        "http" => Some(Upstream::Http),
        "h2c" => Some(Upstream::H2c),
        "https" => Some(Upstream::Https),
        _ => None,
    }
}

impl KeyNotes<'_> {
    /// Parses an optional value. The texts say what it should be, and what to do if it is not.
    pub(super) fn parse_optional<T>(
        &mut self,
        all: &Map<String, Value>,
        key: &str,
        (what, remedy): (&str, &str),
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Option<T> {
        let value = all.get(key).filter(|value| !value.is_null())?;
        let found = read(value);
        if found.is_none() {
            self.refuse(key, format!("`{}` is not {what}", display_value(value)), remedy);
        }
        found
    }

    /// Parses each text of a list, or a single text.
    pub(super) fn parse_each<T>(
        &mut self,
        all: &Map<String, Value>,
        key: &str,
        (what, remedy): (&str, &str),
        read: impl Fn(&str) -> Option<T>,
    ) -> Vec<T> {
        let texts = self.parse_optional(all, key, (what, remedy), strings).unwrap_or_default();
        let mut found = Vec::new();
        for text in texts {
            match read(&text) {
                Some(one) => found.push(one),
                None => self.refuse(key, format!("`{text}` is not {what}"), remedy),
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::super::KEY;
    use super::*;
    use crate::verdict::Notes;

    const ANNA: &str = "anna:$2y$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy";
    const BOB: &str = "bob:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=";

    fn read(value: Value) -> (Vec<Address>, Vec<String>) {
        let mut notes = Notes::default();
        let mut remarks = KeyNotes { path: KEY.to_owned(), notes: &mut notes };
        let found = super::read(&value, &BTreeSet::from(["login"]), &mut remarks);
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
    fn exports_use_tls_only_if_set_explicitly() {
        for (value, asks) in [(json!("a.de"), false), (json!({"host": "a.de", "tls": true}), true)]
        {
            assert_eq!(read(value).0[0].asks_for_tls, asks);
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
            (json!(7), "x-ingress: `7` is not a web address"),
            (json!({"port": 80}), "x-ingress: it has no `host`"),
            (json!("https://a.de"), "x-ingress.host: `https://a.de` is not a host name"),
            (json!(["a.de", "a.de:80"]), "x-ingress[1].host: `a.de:80` is not a host name"),
            (json!("*"), "x-ingress.host: there are no certificates for all names"),
            (host("pfad", json!("/")), "x-ingress.pfad: unknown key"),
            (host("path", json!("/api/*")), "x-ingress.path: `/api/*` is not a path"),
            (host("exact", json!(true)), "x-ingress.exact: it needs a `path`"),
            (host("port", json!(0)), "x-ingress.port: `0` is not a port"),
            (host("protocol", json!("ftp")), "x-ingress.protocol: `ftp` is not a protocol"),
            (host("tls", json!("lets")), "x-ingress.tls: `lets` is not a setting for TLS"),
            (host("allow", json!("office")), "x-ingress.allow: `office` is not a network"),
            (
                host("users", json!(["anna:$2y$05"])),
                "x-ingress.users: the line of `anna` has no valid password hash",
            ),
            (
                host("forward_auth", json!("http://authelia/")),
                "x-ingress.forward_auth: `authelia` is not a service of this project",
            ),
            (host("redirect", json!("b.de")), "x-ingress.redirect: `b.de` is not a redirect"),
            (host("headers", json!({"X-A": "b"})), "x-ingress.headers.X-A: unknown key"),
            (
                host("headers", json!({"request": {"a b": "c"}})),
                "x-ingress.headers.request: `a b` is not a valid header",
            ),
            (host("timeout", json!("0s")), "x-ingress.timeout: `0s` is not a duration"),
            (host("max_body", json!("big")), "x-ingress.max_body: `big` is not a size"),
            (host("sticky", json!("a b")), "x-ingress.sticky: `a b` is not a cookie"),
        ];
        for (value, expected) in cases {
            assert_eq!(read(value.clone()).1, [expected], "{value}");
        }
        let passed = json!({"host": "a.de", "tls": "passthrough", "path": "/x"});
        assert!(read(passed).1[0].starts_with("x-ingress.path: with `tls: passthrough`"));
    }
}
