//! Describes stored middlewares, and explains why sites are closed.

pub mod tunnels;

use std::collections::BTreeSet;

use muster_api::{Advice, MiddlewareView, MiddlewaresView};
use muster_logic::ingress::middlewares::{Resolver, default_middleware, older_hosts, stored};
use muster_logic::view::ClusterView;
use muster_model::{Filters, Middleware, Revision, Route};

/// Returns the stored middlewares.
pub fn middlewares(view: &ClusterView<'_>) -> MiddlewaresView {
    let resolver = Resolver::new(view, None);
    let names = view.state.stored().filter_map(|(name, _)| Middleware::name_of(name));
    let all = names.map(|name| MiddlewareView {
        name: name.to_owned(),
        settings: stored(view.state, name).map(settings).unwrap_or_default(),
        problem: resolver.chain(name).err().map(|reason| reason.to_string()),
    });
    MiddlewaresView {
        middlewares: all.collect(),
        default: default_middleware(view.state).unwrap_or_default(),
    }
}

/// Names what a middleware does. The values may be credentials.
fn settings(Middleware { filters, https_only, redirects }: Middleware) -> Vec<String> {
    let keys = [
        ("allow", !filters.clients.is_empty()),
        ("trust", !filters.trusted.is_empty()),
        ("rate_limit", filters.rate_limit.is_some()),
        ("redirect", https_only || !redirects.is_empty()),
        ("users", !filters.users.is_empty()),
        ("forward_auth", filters.forward_auth.is_some()),
        ("strip_prefix", !filters.strip_prefixes.is_empty()),
        ("add_prefix", !filters.add_prefix.is_empty()),
        ("headers", !filters.request_headers.is_empty() || !filters.response_headers.is_empty()),
        ("max_body", filters.body_max.is_some()),
        ("compress", filters.compress),
    ];
    let keys = keys.into_iter().filter(|(_, is_set)| *is_set).map(|(key, _)| key.to_owned());
    keys.chain(filters.middlewares).collect()
}

/// Returns why not every host serves a route as configured. `filters` are the resolved ones.
pub fn explanation(older: &[String], route: &Route, filters: &Filters) -> Option<String> {
    let site = route.hosts.first()?;
    if let Some(problem) = &filters.problem {
        return Some(format!("`{site}` refuses requests: {problem}"));
    }
    let is_denied =
        route.needs_middlewares() || filters.guards.iter().any(|guard| !guard.is_default);
    let effect = match (is_denied, filters.guards.is_empty()) {
        (true, _) => "refuses requests",
        (false, false) => "is served WITHOUT the default middleware",
        (false, true) => return None,
    };
    let hosts = older.join("`, `");
    (!older.is_empty()).then(|| format!("`{site}` {effect} on `{hosts}`; upgrade muster there"))
}

/// Returns a note for each site of a revision that is, or would be, closed.
pub fn advice(view: &ClusterView<'_>, revision: &Revision) -> Vec<Advice> {
    let (resolver, older) = (Resolver::new(view, Some(revision)), older_hosts(view.state));
    let mut messages = BTreeSet::new();
    for (service, deployment) in &revision.deployments {
        for route in &deployment.routes {
            let filters = resolver.filters(&revision.app, service, route);
            let filters = filters.unwrap_or_else(|reason| Filters::closed(reason.to_string()));
            messages.extend(explanation(&older, route, &filters));
        }
    }
    messages.into_iter().map(|message| Advice { message, hint: None }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::Guard;

    #[test]
    fn older_host_that_ignores_the_default_is_reported() {
        let guards = vec![Guard { is_default: true, ..Guard::default() }];
        for (has_default, expected) in [(true, "refuses requests on `h2`"), (false, "WITHOUT")] {
            let filters = Filters { has_default, guards: guards.clone(), ..Filters::default() };
            let route = Route { hosts: ["a.test".to_owned()].into(), filters, ..Route::default() };
            assert!(
                explanation(&["h2".to_owned()], &route, &route.filters).unwrap().contains(expected)
            );
            assert_eq!(explanation(&[], &route, &route.filters), None);
        }
    }
}
