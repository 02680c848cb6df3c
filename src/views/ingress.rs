//! Describes stored middlewares, checks changes to them, and explains why sites are closed.

pub mod tunnels;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use muster_api::{Advice, ApiError, ErrorKind, MiddlewareChange, MiddlewareView, MiddlewaresView};
use muster_logic::ingress::middlewares::{Resolver, default_middleware, older_hosts, stored};
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::{AppName, DefaultMiddleware, Filters, Middleware, Revision, Route, StoredName};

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

/// Returns a route as the user has configured it, without the mark and the fallback for older hosts.
pub(crate) fn configured(route: &Route) -> Value {
    let mut route = route.clone();
    route.filters.has_default = false;
    let mut value = json!(route);
    value.get_mut("guarded").map(Value::take).unwrap_or(value)
}

/// What a [`MiddlewareChange`] does.
#[derive(Debug, Default)]
pub struct Writes {
    /// The objects to store, or to remove.
    pub objects: Vec<(StoredName, Option<Value>)>,
    /// The middlewares concerned.
    pub names: Vec<String>,
    /// Settings without effect.
    pub warnings: Vec<String>,
}

/// Checks a change as a whole.
///
/// # Errors
///
/// If it is invalid, or the default would not protect all sites.
pub fn writes(view: &ClusterView<'_>, change: &MiddlewareChange) -> Result<Writes, ApiError> {
    let (name, object) = match change {
        MiddlewareChange::Add(text) => return additions(text),
        MiddlewareChange::Remove(name) => {
            let key = Middleware::stored_name(name);
            if view.state.stored_info(&key).is_none() {
                let error = ApiError::user(format!("the cluster has no middleware `{name}`"));
                return Err(ApiError { kind: ErrorKind::NotFound, ..error }
                    .hint("list them with `muster ingress middleware ls`"));
            }
            if default_middleware(view.state).is_some_and(|it| it.name.as_ref() == Some(name)) {
                return Err(ApiError::user(format!(
                    "the middleware `{name}` is the default for all sites"
                ))
                .hint("run `muster ingress middleware default --off` first"));
            }
            (Some(name), (key, None))
        }
        MiddlewareChange::Default(default) => {
            check_default(view, default)?;
            (default.name.as_ref(), (DefaultMiddleware::stored_name(), Some(json!(default))))
        }
    };
    Ok(Writes {
        objects: vec![object],
        names: name.into_iter().cloned().collect(),
        warnings: Vec::new(),
    })
}

fn additions(text: &str) -> Result<Writes, ApiError> {
    let file = MiddlewareChange::parse(text)?;
    let mut writes = Writes { warnings: file.warnings, ..Writes::default() };
    for (name, middleware) in file.middlewares {
        let (key, value) = (Middleware::stored_name(&name), json!(middleware));
        let max = key.kind.kib_max();
        if value.to_string().len() > max * 1024 {
            return Err(ApiError::user(format!(
                "the middleware `{name}` is larger than {max} KiB"
            ))
            .hint("shorten its lists"));
        }
        writes.objects.push((key, Some(value)));
        writes.names.push(name);
    }
    Ok(writes)
}

fn check_default(view: &ClusterView<'_>, default: &DefaultMiddleware) -> Result<(), ApiError> {
    let Some(name) = &default.name else { return Ok(()) };
    require_support(view.state, "a default middleware")?;
    Resolver::new(view, None)
        .chain(name)
        .map_err(|reason| ApiError::user(format!("`{name}` would close all sites: {reason}")))?;
    for exempt in &default.except {
        let (app, service) = exempt
            .split_once('/')
            .map_or((exempt.as_str(), None), |(app, service)| (app, Some(service)));
        let revision = view.state.winner(&AppName::new(app));
        if revision
            .is_none_or(|it| service.is_some_and(|name| it.deployment(&name.into()).is_none()))
        {
            return Err(ApiError::user(format!("there is no app or service `{exempt}`"))
                .hint("use `APP` or `APP/SERVICE` as in `muster ingress ls`"));
        }
    }
    Ok(())
}

/// Checks that no host would ignore a setting.
///
/// # Errors
///
/// If one that serves sites is too old.
pub fn require_support(state: &State, setting: &str) -> Result<(), ApiError> {
    let Some(host) = older_hosts(state).into_iter().next() else { return Ok(()) };
    Err(ApiError::user(format!(
        "host `{host}` runs an older version, which does not support {setting}"
    ))
    .hint("upgrade muster on all hosts and try again"))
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
    use muster_logic::testing::Cluster;
    use muster_model::Guard;

    #[test]
    fn default_is_refused_while_an_older_host_may_come_back() {
        let mut cluster = Cluster::new(2);
        cluster.change(2, |facts| facts.middlewares = false);
        cluster.kill(2);
        let default = DefaultMiddleware { name: Some("all".to_owned()), ..<_>::default() };
        let error = cluster.look(|view| check_default(view, &default)).unwrap_err();
        assert!(error.message.contains("host `name2` runs an older version"), "{error:?}");
    }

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
