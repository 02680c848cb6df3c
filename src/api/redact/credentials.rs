//! Finds credentials in sites, and in the labels of Traefik and Caddy that they come from: password hashes,
//! and tokens in headers, URLs and rules. Lists what is known to be public, so that a new setting is hidden.

use std::collections::BTreeMap;

use serde_json::Value;

use super::REDACTED;
use super::options::without_url_credentials;
use muster_model::{Filters, ForwardAuth, Matcher, ProxyRule, Route};

/// Fields of a route that viewers see, besides `filters`.
const PUBLIC_FIELDS: [&str; 8] =
    ["hosts", "paths", "port", "upstream", "tls", "priority", "origin", "server"];
/// Filters that viewers see.
const PUBLIC_FILTERS: [&str; 14] = [
    "redirect",
    "clients",
    "trusted",
    "strip_prefixes",
    "add_prefix",
    "body_max",
    "timeout_ms",
    "sticky",
    "compress",
    "proxy_protocol",
    "rate_limit",
    "middlewares",
    "foreign_auth",
    "has_default",
];

/// Returns a route without credentials. It still shows which users, headers and server it has.
pub(super) fn redacted_route(route: &Route) -> Route {
    let without_rule = Route { rule: None, ..route.clone() };
    let mut json =
        serde_json::to_value(without_rule).expect("a route contains only strings and numbers");
    if let Some(nested) = json.get_mut("guarded") {
        // The rest is the fallback for older hosts.
        json = nested.take();
    }
    if let Value::Object(fields) = &mut json {
        fields.retain(|key, _| key == "filters" || PUBLIC_FIELDS.contains(&key.as_str()));
        if let Some(Value::Object(filters)) = fields.get_mut("filters") {
            filters.retain(|key, _| PUBLIC_FILTERS.contains(&key.as_str()));
        }
    }
    let mut shown: Route = serde_json::from_value(json).unwrap_or_default();
    shown.rule = route.rule.as_ref().map(|rule| {
        let hide = |matcher: Matcher| {
            if matcher.tests_values() { Matcher::PathRegex(REDACTED.to_owned()) } else { matcher }
        };
        ProxyRule {
            rank: rule.rank,
            matcher: rule.matcher.clone().map(hide),
            redirects: Vec::new(),
        }
    });
    let Filters { users, forward_auth, request_headers, response_headers, .. } = &route.filters;
    let user =
        |line: &String| format!("{}:{REDACTED}", line.split_once(':').map_or("", |one| one.0));
    let names = |headers: &BTreeMap<String, String>| {
        headers.keys().map(|name| (name.clone(), REDACTED.to_owned())).collect()
    };
    shown.filters.users = users.iter().map(user).collect();
    shown.filters.request_headers = names(request_headers);
    shown.filters.response_headers = names(response_headers);
    shown.filters.forward_auth = forward_auth.clone().map(|auth| {
        let url = url::Url::parse(&auth.address).ok();
        let address = url.map_or(REDACTED.to_owned(), |url| url.origin().ascii_serialization());
        ForwardAuth { address, ..auth }
    });
    shown
}

pub(super) fn redact_labels(labels: &mut BTreeMap<String, String>) {
    let hidden = labels.iter_mut().filter(|(key, value)| is_in_label(key, value));
    hidden.for_each(|(_, value)| REDACTED.clone_into(value));
}

/// Returns true if the value of a label may contain a credential.
fn is_in_label(key: &str, value: &str) -> bool {
    let key = key.to_ascii_lowercase();
    match key.split('.').collect::<Vec<_>>()[..] {
        ["traefik", "enable" | "docker" | "swarm", ..]
        | ["traefik", _, "services", _, "loadbalancer", "server", "port" | "scheme"] => false,
        ["traefik", _, "routers", _, "rule"] => {
            let rule = value.to_ascii_lowercase();
            rule.contains("header") || rule.contains("query")
        }
        ["traefik", _, "routers", ..] => false,
        ["traefik", ..] => true,
        // The address of a site, and the upstream.
        [_] => false,
        [_, "reverse_proxy"] => false,
        [prefix, ..] => prefix.starts_with("caddy"),
        [] => false,
    }
}

/// Returns true if the value of a [`Difference`](crate::Difference) may contain a credential.
pub(crate) fn is_in_setting(key: &str, value: &str) -> bool {
    match key.split('.').collect::<Vec<_>>()[..] {
        ["middlewares", ..] => true,
        ["routes", _, "filters", filter, ..] => !PUBLIC_FILTERS.contains(&filter),
        ["routes", _, field, ..] => !PUBLIC_FIELDS.contains(&field),
        _ => key.split_once("labels.").is_some_and(|(_, label)| is_in_label(label, value)),
    }
}

/// Returns the first line of a message, since the other lines are excerpts of files. Cuts it after the name of a
/// setting that can have credentials.
pub(crate) fn redacted_message(text: &str) -> String {
    let line = without_url_credentials(text.lines().next().unwrap_or_default());
    let settings =
        "routes. middlewares. labels x-ingress traefik. caddy driver logging environment x-health";
    let Some(start) = settings.split(' ').filter_map(|word| line.find(word)).min() else {
        return line;
    };
    let end = line[start..].find([' ', '=']).map_or(line.len(), |length| start + length);
    format!("{} {REDACTED}", &line[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_labels_are_redacted_except_for_routing() {
        for (key, value, is_hidden) in [
            ("version", "1", false),
            ("org.example.team", "shop", false),
            ("traefik.enable", "true", false),
            ("traefik.http.routers.web.rule", "Host(`a.test`)", false),
            ("traefik.http.routers.web.middlewares", "login", false),
            ("traefik.http.services.web.loadbalancer.server.port", "80", false),
            ("traefik.http.routers.web.rule", "Header(`Token`, `x`)", true),
            ("Traefik.HTTP.Middlewares.login.BasicAuth.Users", "a:x", true),
            ("traefik.http.middlewares.a.plugin.b.key", "x", true),
            ("traefik.frontend.auth.basic", "a:x", true),
            ("caddy", "a.test", false),
            ("caddy_1.reverse_proxy", "{{upstreams 80}}", false),
            ("caddy_1.reverse_proxy.header_up", "Token x", true),
            ("caddy.basic_auth.anna", "x", true),
        ] {
            assert_eq!(is_in_label(key, value), is_hidden, "{key}");
            let setting = format!("pre_start.0.container.labels.{key}");
            assert_eq!(is_in_setting(&setting, value), is_hidden, "{setting}");
        }
    }

    #[test]
    fn matcher_values_are_redacted_from_rules() {
        let route = |matcher| {
            let rule = Some(ProxyRule { matcher: Some(matcher), ..ProxyRule::default() });
            Route { hosts: ["a.test".to_owned()].into(), rule, ..Route::default() }
        };
        let public = route(Matcher::Method("GET".to_owned()));
        assert_eq!(redacted_route(&public), public);
        let shown =
            redacted_route(&route(Matcher::Header("token".to_owned(), "hunter2".to_owned())));
        assert!(shown.hosts == public.hosts && !format!("{shown:?}").contains("hunter2"));
    }

    #[test]
    fn message_is_truncated_before_a_route_value() {
        for (text, expected) in [
            ("web: replicas.count 1 -> 2", "web: replicas.count 1 -> 2"),
            ("web: routes.0.filters.users a:x -> a:y", "web: routes.0.filters.users (secret)"),
            (
                "volume `a` with the driver `local` and {o: key}",
                "volume `a` with the driver (secret)",
            ),
            ("cannot use `http://a.test/key`", "cannot use `http://a.test/(secret)`"),
            ("invalid YAML\n3 | users: [a:x", "invalid YAML"),
        ] {
            assert_eq!(redacted_message(text), expected);
        }
    }
}
