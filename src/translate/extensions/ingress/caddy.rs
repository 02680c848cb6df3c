//! Labels of caddy-docker-proxy: sites that lead to the container as sites. Requests that reach a directive
//! without an equivalent are refused, because the directive could protect them.

mod directives;
mod flow;
mod matchers;
mod order;
mod syntax;

use std::collections::{BTreeMap, BTreeSet};

use self::flow::{Flow, Outcome};
use self::syntax::{Directive, name, parse, sites};
use super::budget::Budget;
use super::conditions::{self, for_host, group_by_hosts, is_impossible};
use super::values::{Names, is_host};
use super::{Address, KeyNotes, REMEDY};
use crate::verdict::Verdict;
use muster_compose::project::{Project, Service};
use muster_model::{Filters, Route, RouteOrigin, RouteTls};

/// Sites with directives that can protect them, by host name. Caddy merges the sites of all services with the same
/// address, so that one can protect another.
#[derive(Debug)]
pub(super) struct Guards(BTreeMap<String, BTreeSet<String>>);

/// The addresses of a site.
#[derive(Default)]
struct Hosts {
    /// Each host name with the way in which clients connect.
    all: Vec<(RouteTls, String)>,
    /// Why one of the addresses cannot be served.
    problem: Option<String>,
}

impl Guards {
    /// Finds such sites in a project.
    pub(super) fn of(project: &Project) -> Self {
        let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (key, service) in &project.services {
            for (id, site) in sites(&parse(service)) {
                if site.block.iter().any(|(key, directive)| flow::is_guard(name(key), directive)) {
                    for (_, host) in hosts(site).all {
                        found.entry(host).or_default().insert(format!("services.{key}.{id}"));
                    }
                }
            }
        }
        Self(found)
    }

    /// Returns why another site than `own` can protect one of the hosts.
    fn conflict(&self, own: &str, hosts: &Hosts) -> Option<String> {
        let mut hosts = hosts.all.iter();
        let other =
            hosts.find_map(|(_, host)| self.0.get(host)?.iter().find(|other| *other != own))?;
        Some(format!("`{other}` has the same address, and could protect it"))
    }
}

/// Returns the addresses of the service at `path`, or `None` if the budget is exceeded.
pub(super) fn read(
    (path, service): (&str, &Service),
    (guards, budget): (&Guards, &Budget),
    names: &Names<'_>,
    remarks: &mut KeyNotes<'_>,
) -> Option<Vec<Address>> {
    let mut found = Vec::new();
    for (id, site) in sites(&parse(service)) {
        let hosts = hosts(site);
        let Outcome { branches, mut problems, lost } = Flow::run(site, names, budget);
        let obstacle =
            hosts.problem.clone().or_else(|| guards.conflict(&format!("{path}.{id}"), &hosts));
        let mut routes = Vec::new();
        for branch in branches {
            for (tls, host) in &hosts.all {
                budget.spend_on_matcher(&branch.condition)?;
                budget.spend_on(&branch.route)?;
                let matcher = for_host(&branch.condition, host);
                if is_impossible(&matcher) {
                    continue;
                }
                let Route { paths, rule, .. } = conditions::route(&matcher, branch.rank);
                let (hosts, tls, origin) = ([host.clone()].into(), *tls, RouteOrigin::Caddy);
                let mut route = Route { hosts, paths, rule, tls, origin, ..branch.route.clone() };
                if obstacle.is_some() {
                    route.filters = Filters::deny_all();
                }
                routes.push(route);
            }
        }
        let is_served = routes.iter().any(|route| !route.is_closed());
        if let Some(obstacle) = obstacle {
            problems = [obstacle].into();
        } else if !is_served && problems.is_empty() {
            problems.insert("it has no `reverse_proxy`".to_owned());
        }
        report_losses(site.arguments, is_served, (&problems, &lost), remarks);
        let address = |route: Route| Address { asks_for_tls: route.tls != RouteTls::Http, route };
        found.extend(group_by_hosts(routes).into_iter().map(address));
    }
    Some(found)
}

/// Notes what a site loses.
fn report_losses(
    site: &str,
    is_served: bool,
    (problems, lost): (&BTreeSet<String>, &BTreeSet<String>),
    remarks: &mut KeyNotes<'_>,
) {
    let state = if is_served { "refuses some requests" } else { "is left out" };
    for reason in problems {
        remarks.add(Verdict::Ignored, format!("site `{site}` {state}: {reason}"), REMEDY);
    }
    if is_served && !lost.is_empty() {
        let lost = lost.iter().map(|it| format!("`{it}`")).collect::<Vec<_>>();
        let reason = format!("site `{site}` works without {}", lost.join(", "));
        remarks.add(Verdict::Approximated, reason, "");
    }
}

fn hosts(site: &Directive<'_>) -> Hosts {
    let tls = site.block.iter().find(|(key, _)| name(key) == "tls").map(|(_, tls)| tls);
    let is_local = tls.is_some_and(|tls| tls.arguments == "internal");
    let secure = if is_local { RouteTls::Local } else { RouteTls::Https };
    let mut found = Hosts::default();
    for address in site.arguments.split([',', ' ']).filter(|address| !address.is_empty()) {
        let (scheme, rest) = address.split_once("://").unwrap_or(("", address));
        let (rest, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = rest.split_once(':').unwrap_or((rest, ""));
        let host = if host.is_empty() { "*".to_owned() } else { host.to_ascii_lowercase() };
        let tls = match (scheme, port) {
            ("http", "" | "80") | ("", "80") => Some(RouteTls::Http),
            ("https" | "", "" | "443") => Some(secure),
            _ => None,
        };
        if tls.is_none() || !path.is_empty() {
            found.problem = Some(format!("muster does not serve `{address}`"));
        } else if !is_host(&host) || host == "*" && tls != Some(RouteTls::Http) {
            found.problem = Some(format!("`{address}` is not a host name"));
        }
        found.all.extend(tls.filter(|_| is_host(&host)).map(|tls| (tls, host)));
    }
    found
}
