//! Translates one router of Traefik to routes.

use std::collections::BTreeSet;

use super::super::Address;
use super::super::budget::Budget;
use super::super::conditions::{self, any, for_host, group_by_hosts, is_impossible};
use super::super::labels::{Options, is_true};
use super::super::middlewares::{Effect, Middlewares, RequestTarget};
use super::super::rule::{self, Rule};
use super::super::values::Names;
use super::entry_points::EntryPoints;
use super::services::{Backend, Services};
use muster_model::{
    Filters, Matcher, Redirect, RegexRedirect, Route, RouteOrigin, RouteTls, host_matches,
};

/// Options of a router that are read, or make no difference here.
const KNOWN_OPTIONS: [&str; 8] = [
    "entrypoints",
    "middlewares",
    "observability",
    "priority",
    "rule",
    "rulesyntax",
    "service",
    "tls",
];
/// The service of routers that only redirect or refuse.
const NO_SERVICE: &str = "noop@internal";

/// What the routers of a project share.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) middlewares: Middlewares<'a>,
    /// Whether a router has a priority. Then priorities also count against routes from `x-ingress`.
    pub(super) has_priorities: bool,
    /// See [`EntryPoints::shared`].
    pub(super) shared_entry_points: Option<BTreeSet<String>>,
    /// The hosts that the routers serve.
    pub(super) hosts: BTreeSet<String>,
    /// Those that they serve over HTTP.
    pub(super) plain_hosts: BTreeSet<String>,
}

/// What becomes of a router.
#[derive(Default)]
pub(super) struct RouterOutcome {
    /// Its routes, including closed ones.
    pub(super) addresses: Vec<Address>,
    /// Why requests are not served.
    pub(super) problem: Option<String>,
    /// Settings without an equivalent, which it works without.
    pub(super) lost: BTreeSet<String>,
}

impl Context<'_> {
    /// Translates a router for HTTP. `names` are those of the project's services. Returns `None` if the budget is
    /// exceeded.
    pub(super) fn router(
        &self,
        options: &Options<'_>,
        services: &Services<'_>,
        (names, budget): (&Names<'_>, &Budget),
    ) -> Option<RouterOutcome> {
        budget.spend_on(options)?;
        if get(options, "rule").is_empty() {
            return Some(RouterOutcome {
                problem: Some("it has no rule".to_owned()),
                ..RouterOutcome::default()
            });
        }
        let mut routed = RouterOutcome::default();
        let Rule { matcher, unsupported } = self.rule(options);
        budget.spend_on_matcher(&matcher)?;
        let entry = EntryPoints::of(options);
        routed.lost.extend(entry.unknown.iter().map(|name| format!("entrypoints={name}")));
        let backend = backend(options, services, &mut routed.lost);
        let backend = unsupported.clone().map_or(backend, Err);
        if unsupported.is_some() && !may_refuse(options) {
            return Some(RouterOutcome { problem: unsupported, ..RouterOutcome::default() });
        }
        let mut routes = Vec::new();
        let candidates = self.candidates(options, &matcher, (names, budget))?;
        if candidates.is_empty() {
            routed.problem = unsupported.or(Some("its rule matches no request".to_owned()));
        }
        for (route, visit) in candidates {
            let served = match (entry.accepts(visit.is_secure), &backend) {
                (true, Ok(backend)) => self.effect(options, &visit).and_then(|effect| {
                    routed.lost.extend(effect.lost.iter().cloned());
                    self.serve(route.clone(), backend.as_ref(), effect, &visit.host)
                }),
                (true, Err(reason)) => Err(reason.clone()),
                (false, _) if self.may_compete(options, &entry, visit.is_secure) => {
                    Err(format!("muster has no entry point `{}`", entry.unknown.join(",")))
                }
                (false, _) => continue,
            };
            routes.extend(served.unwrap_or_else(|reason| {
                routed.problem = Some(reason);
                Some(Route { filters: Filters::deny_all(), ..route })
            }));
        }
        if !entry.http && !entry.https {
            routed.problem =
                Some(format!("muster has no entry point `{}`", entry.unknown.join(",")));
        }
        let address = |route: Route| Address {
            asks_for_tls: entry.asks_for_tls && route.tls != RouteTls::Http,
            route,
        };
        routed.addresses = group_by_hosts(routes).into_iter().map(address).collect();
        Some(routed)
    }

    /// Parses the rule of a router. One that cannot be read might match any host of the project.
    fn rule(&self, options: &Options<'_>) -> Rule {
        rule::parse(get(options, "rule"), get(options, "rulesyntax")).unwrap_or_else(|reason| {
            let matcher = any(self.hosts.iter().cloned().map(Matcher::Host));
            Rule { matcher, unsupported: Some(reason) }
        })
    }

    /// Returns a route without a backend for each host and scheme that a rule can match.
    fn candidates<'v>(
        &self,
        options: &Options<'_>,
        matcher: &Matcher,
        (names, budget): (&'v Names<'v>, &'v Budget),
    ) -> Option<Vec<(Route, RequestTarget<'v>)>> {
        let rank = rank(options);
        let priority = u32::try_from(rank.max(0)).unwrap_or(u32::MAX);
        let mut found = Vec::new();
        for host in conditions::hosts(matcher) {
            budget.spend_on_matcher(matcher)?;
            budget.spend_on(options)?;
            let matcher = for_host(matcher, &host);
            if is_impossible(&matcher) {
                continue;
            }
            for (tls, is_secure) in [(RouteTls::Https, true), (RouteTls::Http, false)] {
                let route = Route {
                    hosts: [host.clone()].into(),
                    tls,
                    priority: self.has_priorities.then_some(priority),
                    origin: RouteOrigin::Traefik,
                    ..conditions::route(&matcher, rank)
                };
                found.push((route, RequestTarget { host: host.clone(), is_secure, names, budget }));
            }
        }
        Some(found)
    }

    /// Returns true if a router may refuse requests of a scheme on an unknown entry point that it shares with a router
    /// that muster serves.
    fn may_compete(&self, options: &Options<'_>, entry: &EntryPoints, is_secure: bool) -> bool {
        let shared = self.shared_entry_points.as_ref();
        let is_shared = |name: &String| shared.is_none_or(|shared| shared.contains(name));
        entry.unknown.iter().any(is_shared) && (is_secure || !entry.has_tls) && may_refuse(options)
    }

    /// Returns what happens to requests of a router.
    ///
    /// # Errors
    ///
    /// Why something could protect it that is not known here.
    fn effect(&self, options: &Options<'_>, visit: &RequestTarget<'_>) -> Result<Effect, String> {
        // They can demand certificates of clients.
        let tls = get(options, "tls.options");
        if visit.is_secure && !is_default_tls(tls) {
            return Err(format!("its TLS options `{tls}` are not known, and could protect it"));
        }
        self.middlewares.effect(get(options, "middlewares"), visit)
    }

    /// Completes the route for one host. Returns `None` for a redirect to HTTPS that the ingress sends anyway.
    fn serve(
        &self,
        mut route: Route,
        backend: Option<&Backend>,
        effect: Effect,
        host: &str,
    ) -> Result<Option<Route>, String> {
        if effect.only_https {
            let overlaps = |other: &String| host_matches(other, host) || host_matches(host, other);
            if !self.plain_hosts.iter().any(overlaps) {
                return Ok(None);
            }
            return Ok(Some(redirect_to_https(route, host)));
        }
        route.filters = effect.filters;
        if let Some(rule) = &mut route.rule {
            rule.redirects = effect.redirects;
        }
        match backend {
            Some(backend) => {
                (route.port, route.upstream) = (backend.port, backend.upstream);
                route.server = backend.server;
                route.filters.sticky.clone_from(&backend.sticky);
            }
            None if route.filters.redirect.is_some() => {}
            None => return Err(format!("`{NO_SERVICE}` has nothing to serve")),
        }
        Ok(Some(route))
    }
}

/// Turns a route into one that redirects to HTTPS. A wildcard has no fixed target, so older hosts deny access instead.
fn redirect_to_https(mut route: Route, host: &str) -> Route {
    match (&mut route.rule, host.starts_with('*')) {
        (Some(rule), true) => {
            let (regex, replacement) =
                ("^http://([^/:]+)[^/]*".to_owned(), "https://${1}".to_owned());
            rule.redirects = vec![RegexRedirect { regex, replacement, permanent: true }];
            route.filters = Filters::deny_all();
        }
        (None, _) | (_, false) => {
            let to = Redirect { to: format!("https://{host}"), keep_path: true, permanent: true };
            route.filters.redirect = Some(to);
        }
    }
    route
}

fn get<'a>(options: &Options<'a>, option: &str) -> &'a str {
    options.get(option).copied().unwrap_or_default()
}

fn is_default_tls(options: &str) -> bool {
    matches!(options, "" | "default" | "default@file")
}

/// Returns an option that muster does not know. It may be a misspelled `middlewares`.
fn unknown_option<'o>(options: &'o Options<'_>) -> Option<&'o String> {
    options
        .keys()
        .find(|option| !KNOWN_OPTIONS.contains(&option.split('.').next().unwrap_or(option)))
}

/// Returns true if a router may do anything else than pass its requests to a container.
fn may_refuse(options: &Options<'_>) -> bool {
    let service = get(options, "service");
    !get(options, "middlewares").is_empty()
        || !is_default_tls(get(options, "tls.options"))
        || service.contains('@') && !service.ends_with("@docker")
        || unknown_option(options).is_some()
}

/// Returns the priority of a router in Traefik. By default, it is the length of the rule.
fn rank(options: &Options<'_>) -> i64 {
    let own = get(options, "priority").parse::<i64>().ok().filter(|priority| *priority != 0);
    own.unwrap_or_else(|| i64::try_from(get(options, "rule").len()).unwrap_or(i64::MAX))
}

/// Returns where the service of a router listens, or `None` if it has none.
fn backend(
    options: &Options<'_>,
    services: &Services<'_>,
    lost: &mut BTreeSet<String>,
) -> Result<Option<Backend>, String> {
    if let Some(option) = unknown_option(options) {
        return Err(format!("its option `{option}` is not known, and could protect it"));
    }
    match options.get("service").copied() {
        Some(NO_SERVICE) => Ok(None),
        service => services.backend(service, lost).map(Some),
    }
}

/// Translates a router for TCP. Only those that leave TLS to the container are sites.
pub(super) fn passthrough(options: &Options<'_>, services: &Services<'_>) -> RouterOutcome {
    let hosts = match passthrough_hosts(options) {
        Ok(hosts) => hosts,
        Err(reason) => return RouterOutcome { problem: Some(reason), ..RouterOutcome::default() },
    };
    let mut routed = RouterOutcome::default();
    let (tls, origin) = (RouteTls::Passthrough, RouteOrigin::Traefik);
    let mut route = Route { hosts, tls, origin, ..Route::default() };
    let backend = match options.contains_key("middlewares") {
        true => Err("its middlewares could protect it".to_owned()),
        false => services.backend(options.get("service").copied(), &mut routed.lost),
    };
    let backend = backend.and_then(|backend| match backend.server {
        Some(_) => Err("its service is another server".to_owned()),
        None => Ok(backend),
    });
    match backend {
        Ok(backend) => {
            (route.port, route.filters.proxy_protocol) = (backend.port, backend.proxy_protocol);
        }
        Err(reason) => (routed.problem, route.filters) = (Some(reason), Filters::deny_all()),
    }
    routed.addresses.push(Address { route, asks_for_tls: false });
    routed
}

fn passthrough_hosts(options: &Options<'_>) -> Result<BTreeSet<String>, String> {
    if !is_true(get(options, "tls.passthrough")) || !EntryPoints::of(options).https {
        let reason = "muster only forwards TCP connections with `tls.passthrough` on port 443";
        return Err(reason.to_owned());
    }
    let Rule { matcher, unsupported } =
        rule::parse(get(options, "rule"), get(options, "rulesyntax"))?;
    let mut hosts = conditions::hosts(&matcher);
    hosts.remove("*");
    let is_whole = |host: &String| for_host(&matcher, host).is_constant(true);
    match unsupported {
        Some(reason) => Err(reason),
        None if !hosts.is_empty() && hosts.iter().all(is_whole) => Ok(hosts),
        None => Err("its rule must consist of host names".to_owned()),
    }
}
