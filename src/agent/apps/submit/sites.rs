//! Checks that no other app already serves the sites of a revision. Pure.

use std::collections::BTreeSet;

use crate::errors::refusal;
use muster_api::Refusal;
use muster_logic::state::State;
use muster_model::{Intent, PathMatch, Revision, RouteOrigin, RouteTls};

/// Identifies the requests that a route matches. If two routes have the same key, one shadows the other.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RouteKey<'r> {
    host: &'r str,
    path: Option<&'r PathMatch>,
    priority: u32,
    is_plain_http: bool,
}

/// Rejects new sites that another app serves. An app keeps the sites that it already has.
pub(super) fn check(state: &State, revision: &Revision) -> Vec<Refusal> {
    let running = state.apps().filter_map(|app| state.winner(app));
    let (own, others): (Vec<_>, Vec<_>) =
        running.filter(|it| it.intent == Intent::Run).partition(|it| it.app == revision.app);
    let kept: BTreeSet<_> = own.into_iter().flat_map(|it| route_keys(it)).collect();
    let added = route_keys(revision).filter(|key| !kept.contains(key));
    let refusals = added.filter_map(|key| {
        let owner = &others.iter().find(|other| route_keys(other).any(|it| it == key))?.app;
        let (host, path) = (key.host, key.path.map_or("", PathMatch::text));
        let message = format!("the site `{host}{path}` is already served by app `{owner}`");
        Some(refusal(message, "choose another host name or path, or remove it from that app"))
    });
    refusals.collect()
}

/// Leaves out routes from labels, which compete by the rules of their proxy.
fn route_keys(revision: &Revision) -> impl Iterator<Item = RouteKey<'_>> {
    let routes = revision.deployments.values().flat_map(|deployment| &deployment.routes);
    routes.filter(|route| route.origin == RouteOrigin::Extension).flat_map(|route| {
        let paths = || route.paths.iter().map(Some).chain(route.paths.is_empty().then_some(None));
        route.hosts.iter().flat_map(move |host| {
            paths().map(move |path| RouteKey {
                host,
                path,
                priority: route.priority_of(path),
                is_plain_http: route.tls == RouteTls::Http,
            })
        })
    })
}
