//! What the Gateway API has for changes to requests and responses. An Ingress has nothing for them.

use std::collections::{BTreeMap, BTreeSet};

use crate::object::{
    Header, HeaderModifier, PathModifier, RequestRedirect, RouteFilter, UrlRewrite,
};
use muster_model::{Filters, PathMatch, Redirect, Route, RouteTls, Upstream};

/// Returns the setting without which a route must not be exported, if there is no equivalent.
pub(crate) fn blocking_setting(route: &Route, has_gateway: bool) -> Option<&'static str> {
    let Filters { redirect, clients, users, forward_auth, .. } = &route.filters;
    let redirects = |to| has_gateway && redirect_filter(to).is_some();
    if !clients.is_empty() {
        Some("a list of allowed networks")
    } else if !users.is_empty() {
        Some("passwords")
    } else if forward_auth.is_some() {
        Some("a forward authentication server")
    } else if !route.filters.middlewares.is_empty() {
        Some("middlewares from outside the project")
    } else if route.server.is_some() {
        Some("a server outside the cluster")
    } else if route.tls == RouteTls::Passthrough {
        Some("TLS that the container terminates")
    } else if route
        .matcher()
        .is_some_and(|matcher| !matcher.is_host_only() || route.hosts.contains("*"))
    {
        Some("the conditions of its rule")
    } else if redirect.as_ref().is_some_and(|to| !redirects(to)) {
        Some("its redirect")
    } else {
        None
    }
}

/// Returns the filters of a route for one path. Adds the settings without an equivalent to `lost`.
pub(crate) fn convert(
    route: &Route,
    path: &PathMatch,
    has_gateway: bool,
    lost: &mut BTreeSet<&'static str>,
) -> Vec<RouteFilter> {
    // The others are handled by `blocking_setting`.
    let Filters {
        redirect,
        clients: _,
        trusted,
        users: _,
        forward_auth: _,
        strip_prefixes,
        add_prefix,
        request_headers,
        response_headers,
        body_max,
        timeout_ms,
        sticky,
        compress,
        // Only for routes that `blocking_setting` leaves out.
        proxy_protocol: _,
        middlewares: _,
        foreign_auth: _,
        rate_limit,
        // Only agents set these.
        has_default: _,
        guards: _,
        problem: _,
    } = &route.filters;
    let mut filters = Vec::new();
    let mut add = |name, is_set: bool, filter: Option<RouteFilter>| match filter {
        _ if !is_set => {}
        Some(filter) if has_gateway => filters.push(filter),
        Some(_) | None => _ = lost.insert(name),
    };
    add("the rate limit", rate_limit.is_some(), None);
    if let Some(to) = redirect {
        add("redirect", true, redirect_filter(to));
        return filters;
    }
    add("trusted proxies", !trusted.is_empty(), None);
    let is_moved = !strip_prefixes.is_empty() || !add_prefix.is_empty();
    add("path rewrites", is_moved, rewrite(strip_prefixes, add_prefix, path));
    let request = RouteFilter {
        kind: "RequestHeaderModifier".to_owned(),
        request_header_modifier: Some(headers(request_headers)),
        ..RouteFilter::default()
    };
    add("request headers", !request_headers.is_empty(), Some(request));
    let response = RouteFilter {
        kind: "ResponseHeaderModifier".to_owned(),
        response_header_modifier: Some(headers(response_headers)),
        ..RouteFilter::default()
    };
    add("response headers", !response_headers.is_empty(), Some(response));
    add("the maximum size of requests", body_max.is_some(), None);
    add("the timeout", timeout_ms.is_some(), None);
    add("the sticky cookie", sticky.is_some(), None);
    add("compression", *compress, None);
    add("the protocol of the container", route.upstream != Upstream::Http, None);
    filters
}

fn headers(all: &BTreeMap<String, String>) -> HeaderModifier {
    let (removed, set): (Vec<_>, Vec<_>) = all.iter().partition(|(_, value)| value.is_empty());
    let header =
        |(name, value): (&String, &String)| Header { name: name.clone(), value: value.clone() };
    HeaderModifier {
        set: set.into_iter().map(header).collect(),
        remove: removed.into_iter().map(|(name, _)| name.clone()).collect(),
    }
}

/// Returns the filter that replaces the path of a rule. `None` if the change does not begin with that path.
fn rewrite(strip: &[String], add: &str, path: &PathMatch) -> Option<RouteFilter> {
    let PathMatch::Prefix(path) = path else { return None };
    let bare = |text: &str| text.trim_end_matches('/').to_owned();
    let is_removed = match strip {
        [] => false,
        strip => strip.iter().any(|prefix| bare(prefix) == bare(path)).then_some(true)?,
    };
    let kept = if is_removed { String::new() } else { bare(path) };
    let new = format!("{}{kept}", bare(add));
    let path = PathModifier {
        kind: "ReplacePrefixMatch".to_owned(),
        replace_prefix_match: Some(if new.is_empty() { "/".to_owned() } else { new }),
        ..PathModifier::default()
    };
    Some(RouteFilter {
        kind: "URLRewrite".to_owned(),
        url_rewrite: Some(UrlRewrite { path: Some(path) }),
        ..RouteFilter::default()
    })
}

/// Returns the filter for a redirect. `None` if it adds the path of the request to another one.
fn redirect_filter(redirect: &Redirect) -> Option<RouteFilter> {
    let (scheme, rest) = redirect.to.split_once("://")?;
    let (authority, path) = rest.find('/').map_or((rest, ""), |at| rest.split_at(at));
    let (host, port) = match authority.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (authority, None),
    };
    let path = match (redirect.keep_path, path) {
        (true, "" | "/") => None,
        (true, _) => return None,
        (false, path) => Some(PathModifier {
            kind: "ReplaceFullPath".to_owned(),
            replace_full_path: Some(if path.is_empty() { "/" } else { path }.to_owned()),
            ..PathModifier::default()
        }),
    };
    let request_redirect = RequestRedirect {
        scheme: Some(scheme.to_owned()),
        hostname: Some(host.to_owned()),
        path,
        port,
        status_code: Some(if redirect.permanent { 301 } else { 302 }),
    };
    Some(RouteFilter {
        kind: "RequestRedirect".to_owned(),
        request_redirect: Some(request_redirect),
        ..RouteFilter::default()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn middlewares_servers_and_rate_limits_are_reported() {
        let route = |key: &str, value| {
            serde_json::from_value::<Route>(json!({"hosts": [], key: value})).unwrap()
        };
        let named = route("filters", json!({"middlewares": ["a@file"]}));
        assert!(blocking_setting(&named, true).is_some() && named.is_protected());
        assert!(blocking_setting(&route("server", json!("10.0.0.1:80")), true).is_some());
        let limited =
            route("filters", json!({"rate_limit": {"requests": 1, "period_ms": 1, "burst": 1}}));
        let mut lost = BTreeSet::new();
        convert(&limited, &PathMatch::Prefix("/".to_owned()), true, &mut lost);
        assert_eq!(lost, ["the rate limit"].into());
    }
}
