//! Finds the site of a request by its host name and path.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;

use hyper::header::{HeaderName, HeaderValue};
use ipnet::IpNet;
use muster_model::{
    AppName, Filters, HttpUrl, PathMatch, Route, RouteOrigin, RouteTls, ServiceName, SiteRoute,
    Sites,
};

use super::lookup::{Lookup, PathComparison};
use super::matcher::{Condition, UrlRedirect, compile};
use super::path::for_routing;
use super::pattern::Pattern;
use super::proxies::KnownProxies;
use crate::counters::{CounterRegistry, Counters};
use crate::middleware::rate_limit::Limiter;

/// Everything that is served.
#[derive(Debug, Default)]
pub(crate) struct Table {
    /// The routes of each host name, with those of the highest priority first.
    exact: HashMap<String, Vec<Rule>>,
    /// The rules for `*.example.org`, by `example.org`. Rules for all other names are under the empty key.
    wildcard: HashMap<String, Vec<Rule>>,
    /// Whether containers terminate TLS for some names.
    pub(crate) has_passthrough: bool,
    /// The proxies that at least one site trusts.
    pub(crate) proxies: BTreeSet<IpNet>,
    /// Whether some routes have a rank.
    has_ranks: bool,
}

/// A route for one path.
#[derive(Debug)]
struct Rule {
    path: Option<Pattern>,
    priority: u32,
    site: Arc<Site>,
}

/// A route with all that is needed to serve it.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) app: AppName,
    pub(crate) service: ServiceName,
    pub(crate) route: Route,
    /// Ready replicas by number.
    pub(crate) replicas: Vec<(u32, SocketAddr)>,
    /// See [`SiteRoute::sleeps`].
    pub(crate) sleeps: bool,
    /// Whether requests pass the queue of the service.
    pub(crate) is_queued: bool,
    /// The checks of the site's middlewares, followed by the site's own checks.
    pub(crate) layers: Vec<Layer>,
    /// Headers of the request to set, or to remove.
    pub(crate) request_headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// Headers of the response to set, or to remove.
    pub(crate) response_headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// See [`ProxyRule::redirects`](muster_model::ProxyRule::redirects).
    pub(crate) redirects: Vec<UrlRedirect>,
    /// The condition that replaces the paths of the route.
    matcher: Option<Condition>,
    /// The proxies that may name the client for `matcher`.
    proxies: BTreeSet<IpNet>,
    /// The counters of the service.
    pub(crate) counters: Arc<Counters>,
}

/// The checks of a middleware or a route.
#[derive(Debug)]
pub(crate) struct Layer {
    pub(crate) filters: Filters,
    /// The ready replicas of the layer's login server; `None` if the server is not a service.
    pub(crate) servers: Option<Vec<SocketAddr>>,
    pub(crate) limiter: Option<Arc<Limiter>>,
    /// See [`Guard::is_default`](muster_model::Guard::is_default).
    pub(crate) is_default: bool,
}

impl Layer {
    /// Returns the layers of a site.
    fn all(site: &SiteRoute, counters: &CounterRegistry) -> Vec<Self> {
        let SiteRoute { app, service, route, others, .. } = site;
        let guards = route.filters.guards.iter().map(|guard| {
            (
                guard.name.clone(),
                &guard.middleware.filters,
                guard.servers.as_ref(),
                guard.is_default,
            )
        });
        let url =
            route.filters.forward_auth.as_ref().and_then(|auth| HttpUrl::parse(&auth.address).ok());
        let servers = url.and_then(|url| others.get(&format!("{}:{}", url.host, url.port)));
        let own = (
            format!("{:?}", (&route.hosts, &route.paths, route.matcher())),
            &route.filters,
            servers,
            false,
        );
        let layers = guards.chain([own]).map(|(name, filters, servers, is_default)| Self {
            filters: filters.clone(),
            servers: servers.map(|all| all.iter().copied().map(SocketAddr::V4).collect()),
            limiter: filters
                .rate_limit
                .map(|limit| counters.limiters.get(format!("{app}/{service}/{name}"), limit)),
            is_default,
        });
        layers.collect()
    }
}

/// What happens to a request.
#[derive(Debug)]
pub(crate) enum RouteMatch<'t> {
    /// The site serves the request.
    Site(&'t Arc<Site>),
    /// The client has to use HTTPS.
    HttpsRequired,
    /// No site has this host name, or this path.
    NotFound,
}

impl Table {
    /// Prepares the routes. Also returns what is wrong with them; a part with an error is left out.
    pub(crate) fn new(sites: Sites, counters: &CounterRegistry) -> (Self, Vec<String>) {
        let (mut table, mut problems) = (Self::default(), Vec::new());
        let proxies = KnownProxies::new(&sites);
        for route in sites.routes {
            let site = Arc::new(Site::new(route, &proxies, counters, &mut problems));
            table.has_passthrough |= site.route.tls == RouteTls::Passthrough;
            table.proxies.extend(&site.route.filters.trusted);
            table.has_ranks |= site.route.rule.is_some();
            for host in &site.route.hosts {
                let (map, key) = match host.strip_prefix('*') {
                    Some(parent) => (&mut table.wildcard, parent.trim_start_matches('.')),
                    None => (&mut table.exact, host.as_str()),
                };
                let rules = map.entry(key.to_owned()).or_default();
                let mut add = |path: Option<&PathMatch>| {
                    let priority = site.route.priority_of(path);
                    let path = path.map(|path| Pattern::new(path, &site.route));
                    rules.push(Rule { path, priority, site: Arc::clone(&site) });
                };
                match &site.route.paths[..] {
                    [] => add(None),
                    paths if site.matcher.is_some() => {
                        add(paths.iter().max_by_key(|path| path.text().len()))
                    }
                    paths => paths.iter().for_each(|path| add(Some(path))),
                }
            }
        }
        for rules in table.exact.values_mut().chain(table.wildcard.values_mut()) {
            rules.sort_by_key(|rule| Reverse((rule.priority, rule.site.route.is_protected())));
        }
        (table, problems)
    }

    /// Returns the site for a request.
    pub(crate) fn find(&self, lookup: Lookup<'_>, spelling: PathComparison) -> RouteMatch<'_> {
        let path = for_routing(lookup.path);
        let matches = |rule: &&Rule| rule.matches(Lookup { path: &path, ..lookup }, spelling);
        let is_secure = lookup.is_secure;
        let winners =
            self.has_ranks.then(|| self.best_label_routes(lookup.host, is_secure, matches));
        let is_outranked = |rule: &Rule| {
            let mut winners = winners.iter().flatten().flatten();
            rule.rank().is_some() && !winners.any(|winner| std::ptr::eq(*winner, rule))
        };
        // Protected routes that match, but are for the other scheme.
        let mut bypassed: Vec<(usize, &Rule)> = Vec::new();
        for (level, rules) in self.rules(lookup.host).enumerate() {
            let mut only_https = false;
            for rule in rules {
                let Some(is_for_https) = rule.is_secure() else { continue };
                if is_for_https == is_secure && is_outranked(rule) || !matches(&rule) {
                    continue;
                }
                if is_for_https != is_secure {
                    only_https |= is_for_https && !rule.site.route.is_closed();
                    bypassed.extend(rule.guards_both_schemes().then_some((level, rule)));
                    continue;
                }
                let guard = bypassed.iter().find(|(at, guard)| {
                    (*at < level || guard.priority > rule.priority)
                        && guard.site.is_same_service(&rule.site)
                });
                return match guard {
                    None => RouteMatch::Site(&rule.site),
                    Some((_, guard)) if is_secure => RouteMatch::Site(&guard.site),
                    Some(_) => RouteMatch::HttpsRequired,
                };
            }
            if only_https {
                return RouteMatch::HttpsRequired;
            }
        }
        RouteMatch::NotFound
    }

    /// Returns the routes that Traefik and Caddy would choose among the routes from their labels. Only the chosen
    /// routes compete with other routes.
    fn best_label_routes<'t>(
        &'t self,
        host: &str,
        is_secure: bool,
        matches: impl Fn(&&'t Rule) -> bool + Copy,
    ) -> [Option<&'t Rule>; 2] {
        let is_of = |origin| {
            move |rule: &&Rule| {
                rule.rank().is_some()
                    && rule.site.route.origin == origin
                    && rule.is_secure() == Some(is_secure)
            }
        };
        let precedence = |rule: &&Rule| Reverse((rule.rank(), rule.site.route.is_protected()));
        // Traefik ranks all routers together, but Caddy first chooses the site with the most specific name.
        let routers = self.rules(host).flatten().filter(is_of(RouteOrigin::Traefik));
        let is_of_caddy = is_of(RouteOrigin::Caddy);
        let site = self.rules(host).find(|rules| rules.iter().any(|rule| is_of_caddy(&rule)));
        let branches = site.into_iter().flatten().filter(is_of_caddy);
        [
            routers.filter(matches).min_by_key(precedence),
            branches.filter(matches).min_by_key(precedence),
        ]
    }

    /// Returns true if the path of a request decides which route of a host it gets.
    pub(crate) fn routes_by_path(&self, host: &str) -> bool {
        self.rules(host).flatten().any(|rule| rule.path.is_some() || rule.site.matcher.is_some())
    }

    /// Returns the site whose container terminates TLS for a name, unless the name has a more specific route for HTTPS.
    pub(crate) fn passthrough(&self, host: &str) -> Option<Arc<Site>> {
        if !self.has_passthrough {
            return None;
        }
        let has_tls = |rule: &Rule| rule.site.route.tls != RouteTls::Http;
        let rules = self.rules(host).find(|rules| rules.iter().any(has_tls))?;
        let found = rules.iter().find(|rule| rule.site.route.tls == RouteTls::Passthrough);
        found.map(|rule| Arc::clone(&rule.site))
    }

    /// Returns the rules for a name, the most specific ones first.
    fn rules(&self, host: &str) -> impl Iterator<Item = &Vec<Rule>> {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        let below = parent.into_iter().chain([""]).filter_map(|parent| self.wildcard.get(parent));
        self.exact.get(host).into_iter().chain(below)
    }

    /// Returns the present state of a site, which may have other replicas or settings now.
    pub(crate) fn refresh(&self, site: &Site) -> Option<Arc<Site>> {
        let mut all = self
            .sites()
            .filter(|other| other.is_same_service(site) && other.route.server == site.route.server);
        let exact = all.clone().find(|other| other.route == site.route);
        exact.or_else(|| all.next()).cloned()
    }

    /// Returns the addresses of all replicas.
    pub(crate) fn addresses(&self) -> BTreeSet<SocketAddr> {
        let addresses_of = |site: &Arc<Site>| {
            let replicas = site.replicas.iter().map(|(_, address)| *address);
            let servers = site.layers.iter().flat_map(|layer| &layer.servers).flatten();
            replicas.chain(servers.copied()).collect::<Vec<_>>()
        };
        self.sites().flat_map(addresses_of).collect()
    }

    /// Returns all sites. One with several names appears several times.
    pub(crate) fn sites(&self) -> impl Iterator<Item = &Arc<Site>> + Clone {
        self.exact.values().chain(self.wildcard.values()).flatten().map(|rule| &rule.site)
    }
}

impl Rule {
    /// Returns true if a request matches whose path has the form of [`for_routing`].
    fn matches(&self, lookup: Lookup<'_>, spelling: PathComparison) -> bool {
        match &self.site.matcher {
            Some(matcher) => matcher.matches(lookup, &self.site.proxies),
            None => self.path.as_ref().is_none_or(|path| path.matches(lookup.path, spelling)),
        }
    }

    fn rank(&self) -> Option<i64> {
        self.site.route.rule.as_ref().map(|rule| rule.rank)
    }

    /// Returns whether the rule is for HTTPS or for HTTP. `None` if the container terminates TLS.
    fn is_secure(&self) -> Option<bool> {
        match self.site.route.tls {
            RouteTls::Https | RouteTls::Local => Some(true),
            RouteTls::Http => Some(false),
            RouteTls::Passthrough => None,
        }
    }

    /// Returns true if a less specific route of the same service must not serve its paths over the other scheme.
    fn guards_both_schemes(&self) -> bool {
        let route = &self.site.route;
        route.origin == RouteOrigin::Extension
            && route.is_protected()
            && route.filters.redirect.is_none()
    }
}

impl Site {
    /// Returns true if another site leads to the same service.
    fn is_same_service(&self, other: &Self) -> bool {
        (&self.app, &self.service) == (&other.app, &other.service)
    }

    fn new(
        mut from: SiteRoute,
        proxies: &KnownProxies,
        counters: &CounterRegistry,
        problems: &mut Vec<String>,
    ) -> Self {
        if !from.route.filters.middlewares.is_empty() {
            // Nobody has resolved the middlewares.
            from.route.filters = Filters::deny_all();
        }
        let (matcher, redirects) = compile(&from.route).unwrap_or_else(|reason| {
            let SiteRoute { service, route, .. } = &mut from;
            problems.push(format!("`{service}` is closed, because its rule is invalid: {reason}"));
            route.filters = Filters::deny_all();
            (None, Vec::new())
        });
        let (layers, proxies) = (Layer::all(&from, counters), proxies.of(&from));
        let SiteRoute { app, service, route, replicas, sleeps, requests_max, others: _ } = from;
        let counters = counters.for_service(&app, &service);
        if let Some(max) = requests_max {
            counters.queue.set_capacity(replicas.len(), max as usize);
        }
        let mut headers = |all: &std::collections::BTreeMap<String, String>| {
            let parsed = all.iter().filter_map(|(name, value)| {
                let parsed = header(name, value);
                if parsed.is_none() {
                    problems.push(format!("`{service}` sets the invalid header `{name}`"));
                }
                parsed
            });
            parsed.collect()
        };
        Self {
            request_headers: headers(&route.filters.request_headers),
            response_headers: headers(&route.filters.response_headers),
            counters,
            is_queued: requests_max.is_some(),
            replicas: replicas.into_iter().map(|(n, at)| (n, SocketAddr::V4(at))).collect(),
            layers,
            redirects,
            matcher,
            proxies,
            app,
            service,
            route,
            sleeps,
        }
    }
}

fn header(name: &str, value: &str) -> Option<(HeaderName, Option<HeaderValue>)> {
    let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
    let value = (!value.is_empty()).then(|| HeaderValue::from_str(value)).transpose().ok()?;
    Some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::middleware::client::Client;

    fn route(host: &str, paths: &[&str], tls: RouteTls) -> Route {
        let paths = paths.iter().map(|path| PathMatch::Prefix((*path).to_owned())).collect();
        Route { hosts: [host.to_owned()].into(), paths, tls, ..Route::default() }
    }

    fn table(routes: Vec<(&str, Route)>) -> Table {
        let routes = routes.into_iter().map(|(service, route)| SiteRoute {
            app: "shop".into(),
            service: service.into(),
            route,
            replicas: <_>::default(),
            sleeps: false,
            requests_max: None,
            others: <_>::default(),
        });
        Table::new(Sites { routes: routes.collect() }, &CounterRegistry::default()).0
    }

    fn found(table: &Table, url: &str) -> String {
        let (scheme, rest) = url.split_once("://").unwrap();
        let (host, path) = rest.split_once('/').unwrap();
        let request = &hyper::Request::new(()).into_parts().0;
        let client = &Client::new([127, 0, 0, 1].into(), false, Arc::default());
        let is_secure = scheme == "https";
        let lookup = Lookup { host, path: &format!("/{path}"), request, client, is_secure };
        match table.find(lookup, PathComparison::Exact) {
            RouteMatch::Site(site) => site.service.to_string(),
            RouteMatch::HttpsRequired => "https".to_owned(),
            RouteMatch::NotFound => "-".to_owned(),
        }
    }

    #[test]
    fn longest_path_and_most_specific_host_win() {
        let table = table(vec![
            ("any", route("*.example", &[], RouteTls::Https)),
            ("web", route("a.example", &[], RouteTls::Https)),
            ("api", route("a.example", &["/api"], RouteTls::Https)),
            ("v2", route("a.example", &["/api/v2"], RouteTls::Local)),
        ]);
        for (url, service) in [
            ("https://a.example/", "web"),
            ("https://a.example/apis", "web"),
            ("https://a.example/api/v1", "api"),
            ("https://a.example/api/v2/x", "v2"),
            ("https://b.example/api", "any"),
            ("https://b.b.example/", "-"),
            ("https://example/", "-"),
            ("http://a.example/", "https"),
        ] {
            assert_eq!(found(&table, url), service, "{url}");
        }
    }

    #[test]
    fn http_is_redirected_unless_the_route_allows_it() {
        let table = table(vec![
            ("web", route("a.example", &[], RouteTls::Https)),
            ("old", route("a.example", &["/old"], RouteTls::Http)),
            ("all", route("*", &[], RouteTls::Http)),
        ]);
        for (url, service) in [
            ("http://a.example/old/x", "old"),
            ("https://a.example/old", "web"),
            ("http://a.example/new", "https"),
            ("http://b.c.example/", "all"),
            ("https://b.c.example/", "-"),
        ] {
            assert_eq!(found(&table, url), service, "{url}");
        }
    }

    #[test]
    fn priority_overrides_path_length() {
        let first = Route { priority: Some(100), ..route("a.example", &[], RouteTls::Https) };
        let api = route("a.example", &["/api"], RouteTls::Https);
        let table = table(vec![("first", first), ("api", api)]);
        assert_eq!(found(&table, "https://a.example/api"), "first");
    }

    #[test]
    fn passthrough_route_is_found_by_server_name() {
        let table = table(vec![("db", route("db.example", &[], RouteTls::Passthrough))]);
        assert!(table.has_passthrough && table.passthrough("db.example").is_some());
        assert!(table.passthrough("a.example").is_none());
        assert_eq!(found(&table, "https://db.example/"), "-");
    }

    #[test]
    fn wildcard_passthrough_does_not_capture_a_name_with_its_own_route() {
        let table = table(vec![
            ("db", route("*.example", &[], RouteTls::Passthrough)),
            ("admin", route("admin.example", &[], RouteTls::Https)),
        ]);
        assert!(table.passthrough("db.example").is_some());
        assert!(table.passthrough("admin.example").is_none());
    }
}
