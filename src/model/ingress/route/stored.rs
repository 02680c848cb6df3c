//! The serialized form of a route, which is also safe for hosts that do not know [`ProxyRule`].
//!
//! Such a host would ignore a matcher and serve every request for the host name. A route with a matcher is therefore
//! nested in a fallback route: one that denies access if the route is protected, and one without host names otherwise.
//! A closed passthrough route is hidden in the same way, because such a host applies no filters to it.
//!
//! A route that [needs middlewares](Route::needs_middlewares) is always denied. It is nested under another key, since
//! some hosts know the first one but would ignore the new filters.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use serde::{Deserialize, Serialize};

use super::{Filters, PathMatch, Route, RouteOrigin, RouteTls, Upstream, is_default};
use crate::ProxyRule;

/// The fields of [`Route`], and the route itself if this is its fallback.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredRoute {
    hosts: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    paths: Vec<PathMatch>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    port: Option<u16>,
    #[serde(default, skip_serializing_if = "is_default")]
    upstream: Upstream,
    #[serde(default, skip_serializing_if = "is_default")]
    tls: RouteTls,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    priority: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    filters: Filters,
    #[serde(default, skip_serializing_if = "is_default")]
    origin: RouteOrigin,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rule: Option<ProxyRule>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    server: Option<SocketAddrV4>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    actual: Option<Box<StoredRoute>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    guarded: Option<Box<StoredRoute>>,
}

impl StoredRoute {
    fn plain(route: Route) -> Self {
        let Route { hosts, paths, port, upstream, tls, priority, filters, origin, rule, server } =
            route;
        Self {
            hosts,
            paths,
            port,
            upstream,
            tls,
            priority,
            filters,
            origin,
            rule,
            server,
            actual: None,
            guarded: None,
        }
    }
}

impl From<Route> for StoredRoute {
    fn from(route: Route) -> Self {
        let is_passthrough = route.tls == RouteTls::Passthrough;
        let is_guarded = route.needs_middlewares();
        if !is_guarded && route.matcher().is_none() && !(is_passthrough && route.is_closed()) {
            return Self::plain(route);
        }
        let denying = || Route {
            hosts: route.hosts.clone(),
            paths: route.paths.clone(),
            tls: route.tls,
            priority: Some(u32::MAX),
            filters: Filters::deny_all(),
            origin: route.origin,
            ..Route::default()
        };
        let denies = (is_guarded || route.is_protected()) && !is_passthrough;
        let fallback = if denies { denying() } else { Route::default() };
        let nested = Some(Box::new(Self::plain(route)));
        match is_guarded {
            true => Self { guarded: nested, ..Self::plain(fallback) },
            false => Self { actual: nested, ..Self::plain(fallback) },
        }
    }
}

impl From<StoredRoute> for Route {
    fn from(stored: StoredRoute) -> Self {
        let StoredRoute {
            hosts,
            paths,
            port,
            upstream,
            tls,
            priority,
            filters,
            origin,
            rule,
            server,
            actual,
            guarded,
        } = stored;
        match guarded.or(actual) {
            Some(actual) => Self::from(*actual),
            None => {
                Self { hosts, paths, port, upstream, tls, priority, filters, origin, rule, server }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Matcher;

    /// Returns what a host sees that ignores `actual`.
    fn seen_by_older_host(filters: Filters) -> Value {
        let matcher = Some(Matcher::Method("POST".to_owned()));
        let rule = Some(ProxyRule { rank: 7, matcher, ..ProxyRule::default() });
        let route =
            Route { hosts: ["a.example".to_owned()].into(), rule, filters, ..Route::default() };
        let mut stored = serde_json::to_value(&route).unwrap();
        assert_eq!(serde_json::from_value::<Route>(stored.clone()).unwrap(), route);
        stored.as_object_mut().unwrap().remove("actual");
        stored
    }

    #[test]
    fn older_hosts_deny_routes_that_need_middlewares() {
        let denied = json!({
            "hosts": ["a.example"], "priority": u32::MAX,
            "filters": {"clients": ["255.255.255.255/32"]},
        });
        let hidden = json!({"hosts": []});
        for (mut keys, expected) in [
            (json!({"server": "192.168.1.5:80"}), &denied),
            (json!({"filters": {"middlewares": ["login@file"]}}), &denied),
            (json!({"filters": {"has_default": true}}), &denied),
            (json!({"filters": {"foreign_auth": true}}), &denied),
            (
                json!({"filters": {"rate_limit": {"requests": 1, "period_ms": 1, "burst": 1}}}),
                &denied,
            ),
            (json!({"tls": "passthrough", "filters": {"clients": ["10.0.0.0/8"]}}), &hidden),
            (json!({"tls": "passthrough", "filters": {"has_default": true}}), &hidden),
        ] {
            keys["hosts"] = json!(["a.example"]);
            let route: Route = serde_json::from_value(keys.clone()).unwrap();
            let mut stored = json!(route);
            assert_eq!(serde_json::from_value::<Route>(stored.clone()).unwrap(), route);
            stored.as_object_mut().unwrap().remove("guarded");
            assert_eq!(stored, *expected, "{keys}");
        }
    }

    #[test]
    fn older_hosts_never_serve_a_route_with_a_matcher() {
        assert_eq!(seen_by_older_host(Filters::default()), json!({"hosts": []}));
        let password = Filters { users: vec!["anna:hash".to_owned()], ..Filters::default() };
        let denied = json!({
            "hosts": ["a.example"], "priority": u32::MAX,
            "filters": {"clients": ["255.255.255.255/32"]},
        });
        assert_eq!(seen_by_older_host(password), denied);
    }
}
