//! Sites in a cluster: gives them to deployments, and reports those that the ingress cannot serve.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::Budget;
use super::{KEY, Reader, extension_of, labels};
use crate::verdict::{Notes, Verdict};
use muster_compose::project::{Project, Service};
use muster_model::{
    Deployment, Filters, HttpUrl, Life, PathMatch, Protocol, Route, RouteOrigin, RouteTls,
    ServiceName, Upstream,
};

/// Ports of the ingress.
const PORTS: [u16; 2] = [80, 443];
/// Images of programs that read labels of containers.
const PROXY_IMAGES: [&str; 2] = ["traefik", "caddy-docker-proxy"];

/// Adds the routes of all services.
pub(crate) fn add(
    project: &Project,
    deployments: &mut BTreeMap<ServiceName, Deployment>,
    notes: &mut Notes,
) {
    for (key, _) in project.jobs.iter().filter(|(_, job)| job.get(KEY).is_some()) {
        let path = format!("jobs.{key}.{KEY}");
        notes.add(path, Verdict::Ignored, "jobs have no sites", "use a service");
    }
    let wants_ingress = |service: &Service| {
        extension_of(service).is_some() || labels::all(service).any(|(key, _)| is_proxy_label(key))
    };
    if !project.services.values().any(wants_ingress) {
        return;
    }
    let reader = Reader::of(project);
    let offers = Budget::default();
    let proxy = Proxy::find(project, deployments);
    for (key, service) in project.services.iter().filter(|(_, service)| wants_ingress(service)) {
        let Some(deployment) = deployments.get_mut(&ServiceName::new(key)) else { continue };
        let path = format!("services.{key}");
        deployment.middlewares = reader.traefik.offered(service, &reader.names, &offers);
        let mut own_notes = Notes::default();
        let found = reader.read(&path, service, &mut own_notes);
        if found.is_empty() && own_notes.all().is_empty() {
            continue;
        }
        let is_extension = extension_of(service).is_some();
        let key_path = match is_extension {
            true => KEY,
            false if service.labels.keys().any(|key| is_proxy_label(key)) => "labels",
            false => "deploy.labels",
        };
        let key_path = format!("{path}.{key_path}");
        if let Some(proxy) = proxy.as_ref().filter(|proxy| !is_extension || proxy.port.is_some()) {
            proxy.add_note(key, key_path, is_extension, notes);
            continue;
        }
        let mut routes: Vec<Route> = found.into_iter().map(|address| address.route).collect();
        if let Some((reason, remedy)) = unreachable_reason(deployment, &routes) {
            let reason = format!("{reason}, so it has no site");
            notes.add(key_path, Verdict::Ignored, reason, &remedy);
            // Routers of other services must not serve what these protect.
            let protected =
                routes.into_iter().filter(|route| !is_extension && route.is_protected());
            deployment.routes =
                protected.map(|route| Route { filters: Filters::deny_all(), ..route }).collect();
            continue;
        }
        for route in routes.iter_mut().filter(|route| route.server.is_none()) {
            route.port = route.port.or_else(|| port(deployment, route.upstream));
        }
        if own_notes.all().iter().all(|note| note.verdict != Verdict::Refused) {
            announce(key_path, &routes, notes);
        }
        notes.extend(own_notes);
        deployment.routes = routes;
    }
    note_conflicts(deployments, notes);
}

/// Returns true for the label of a reverse proxy.
fn is_proxy_label(key: &str) -> bool {
    ["traefik.", "caddy"].iter().any(|prefix| labels::starts_with(key, prefix))
}

/// The reverse proxy of a project. It serves the sites instead of the ingress.
struct Proxy {
    service: ServiceName,
    /// The port of the ingress that it publishes. `None` if it only reads labels.
    port: Option<u16>,
}

impl Proxy {
    fn find(project: &Project, deployments: &BTreeMap<ServiceName, Deployment>) -> Option<Self> {
        let published = deployments.iter().flat_map(|(service, deployment)| {
            let ports = deployment.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
            ports.map(move |port| (service, port.published))
        });
        let mut published = published.filter(|(_, port)| PORTS.contains(port));
        if let Some((service, port)) = published.next() {
            return Some(Self { service: service.clone(), port: Some(port) });
        }
        let is_reader = |service: &Service| {
            let image = service.image.as_deref().unwrap_or_default();
            let name = image.rsplit('/').next().unwrap_or(image);
            PROXY_IMAGES.contains(&name.split([':', '@']).next().unwrap_or(name))
        };
        let (key, _) = project.services.iter().find(|(_, service)| is_reader(service))?;
        Some(Self { service: ServiceName::new(key), port: None })
    }

    /// Notes that it takes the place of the ingress for a service.
    fn add_note(&self, key: &str, path: String, is_extension: bool, notes: &mut Notes) {
        let Self { service, port } = self;
        let cause = match port {
            Some(port) => format!("service `{service}` publishes port {port}"),
            None => format!("service `{service}` reads the labels itself"),
        };
        if !is_extension {
            let reason = format!("muster does not serve the addresses in them: {cause}");
            let remedy = match port {
                Some(_) => format!("to let muster serve them, remove this port from `{service}`"),
                None => format!("to let muster serve them, remove `{service}`"),
            };
            return notes.add(path, Verdict::Done, reason, &remedy);
        }
        let reason = format!("{cause}, which muster's ingress needs");
        let remedy = match service.as_str() == key {
            true => {
                "remove the published port: the ingress connects to the container itself".into()
            }
            false => format!("remove this port from `{service}`, or `{KEY}` from `{key}`"),
        };
        notes.add(path, Verdict::Ignored, reason, &remedy);
    }
}

/// Returns why the ingress cannot reach a service, and what to do.
fn unreachable_reason(deployment: &Deployment, routes: &[Route]) -> Option<(String, String)> {
    let own = || routes.iter().filter(|route| route.server.is_none());
    if !routes.is_empty() && own().next().is_none() {
        return None;
    }
    if let Some(main) = &deployment.joins {
        let remedy = format!("set `{KEY}` on `{main}`, with the `port` of this service");
        return Some((format!("it shares the network of `{main}`"), remedy));
    }
    if deployment.life == Life::OneShot {
        return Some(("it runs to completion".to_owned(), "use a service".to_owned()));
    }
    let mode = deployment.container.network_mode.as_deref().unwrap_or("none");
    if mode == "host" {
        let mut ports =
            own().filter_map(|route| route.port.or_else(|| port(deployment, route.upstream)));
        let port = ports.find(|port| PORTS.contains(port))?;
        let reason = format!("it listens on port {port} of its host, which the ingress needs");
        return Some((reason, "let it listen on another port".to_owned()));
    }
    let remedy = "remove `network_mode`".to_owned();
    deployment.networks.is_empty().then(|| (format!("it has `network_mode: {mode}`"), remedy))
}

/// Returns the port that a container probably serves. `None` if the file does not say.
fn port(deployment: &Deployment, upstream: Upstream) -> Option<u16> {
    let usual: &[u16] = match upstream {
        Upstream::Http | Upstream::H2c => &[80, 8080, 3000, 8000],
        Upstream::Https => &[443, 8443],
    };
    let exposed = deployment.container.expose.iter();
    let exposed = exposed.filter_map(|text| text.strip_suffix("/tcp")?.parse().ok());
    let published = deployment.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let all: BTreeSet<u16> = exposed.chain(published.map(|port| port.target)).collect();
    match all.len() {
        0 | 1 => all.first().copied(),
        _ => usual.iter().copied().find(|port| all.contains(port)),
    }
}

/// Formats a host and path of a route.
fn url(route: &Route, host: &str, path: Option<&PathMatch>) -> String {
    let scheme = match route.tls {
        RouteTls::Http => "http",
        RouteTls::Https | RouteTls::Local | RouteTls::Passthrough => "https",
    };
    format!("{scheme}://{host}{}", path.map_or("", PathMatch::text))
}

/// Returns every host of a route with every path.
fn host_paths(route: &Route) -> impl Iterator<Item = (&str, Option<&PathMatch>)> {
    let all = route.paths.is_empty().then_some(None);
    let paths: Vec<_> = all.into_iter().chain(route.paths.iter().map(Some)).collect();
    route
        .hosts
        .iter()
        .flat_map(move |host| paths.clone().into_iter().map(move |path| (host.as_str(), path)))
}

/// Notes what the ingress serves, and what is needed for it.
fn announce(path: String, routes: &[Route], notes: &mut Notes) {
    let open = || routes.iter().filter(|route| !route.is_closed());
    let urls = open().flat_map(|route| {
        let partly = route.matcher().map_or("", |_| " where its rule matches");
        host_paths(route).map(move |(host, path)| format!("`{}`{partly}", url(route, host, path)))
    });
    let urls: BTreeSet<String> = urls.collect();
    if urls.is_empty() {
        return;
    }
    let hosts: BTreeSet<String> =
        open().flat_map(|route| &route.hosts).map(|host| format!("`{host}`")).collect();
    let list = |all: BTreeSet<String>| all.into_iter().collect::<Vec<_>>().join(", ");
    let remedy = format!("point the DNS records of {} to hosts of the cluster", list(hosts));
    notes.add(path.clone(), Verdict::Done, format!("muster serves {}", list(urls)), &remedy);
    let needed = open().flat_map(|route| {
        let auth = route.filters.forward_auth.iter().filter(|_| route.filters.foreign_auth);
        let servers = auth.filter_map(|auth| HttpUrl::parse(&auth.address).ok());
        let middlewares =
            route.filters.middlewares.iter().map(|name| format!("the middleware `{name}`"));
        middlewares.chain(servers.map(|url| format!("the login server `{}`", url.host)))
    });
    let needed: BTreeSet<String> = needed.collect();
    if !needed.is_empty() {
        let reason = format!("requests are refused unless the cluster has {}", list(needed));
        notes.add(path.clone(), Verdict::Done, reason, "run `muster plan` to see what is missing");
    }
    let looks_at_paths = |route: &Route| {
        !route.paths.is_empty()
            || route.matcher().is_some_and(|matcher| !matcher.is_host_only())
            || !route.filters.strip_prefixes.is_empty()
            || !route.filters.add_prefix.is_empty()
    };
    if routes.iter().any(|route| route.rule.is_some() && looks_at_paths(route)) {
        let reason = "unlike the proxy of these labels, muster refuses ambiguous paths such as \
                      `/a/..%2Fb` if the service could read them as protected ones";
        notes.add(path, Verdict::Done, reason, "use paths without encoded `..` segments");
    }
}

/// Reports addresses that several routes have. Only `x-ingress` is a mistake: labels ran with another program.
fn note_conflicts(deployments: &BTreeMap<ServiceName, Deployment>, notes: &mut Notes) {
    let mut seen: BTreeMap<String, (&ServiceName, &Route)> = BTreeMap::new();
    let all = deployments.iter().flat_map(|(service, deployment)| {
        // Matchers tell routes with the same address apart.
        let plain = deployment
            .routes
            .iter()
            .filter(|route| route.matcher().is_none() && !route.is_closed());
        plain.map(move |route| (service, route))
    });
    for (service, route) in all {
        for (host, path) in host_paths(route) {
            let address = url(route, host, path);
            let address = address.trim_end_matches('/');
            let key = format!("{address} {}", matches!(path, Some(PathMatch::Exact(_))));
            let Some((other, earlier)) = seen.insert(key, (service, route)) else { continue };
            let is_ours = |route: &Route| route.origin == RouteOrigin::Extension;
            let at = if is_ours(route) { service } else { other };
            let both = format!("`{other}` and `{service}` both have the address `{address}`");
            let remedy = "use another host or path for one of them";
            if is_ours(route) || is_ours(earlier) {
                let reason = match other == service {
                    true => format!("it has the address `{address}` twice"),
                    false => both,
                };
                notes.add(format!("services.{at}.{KEY}"), Verdict::Refused, reason, remedy);
            } else if other != service {
                let reason = format!("{both}, but only one of them gets its requests");
                notes.add(format!("services.{at}.labels"), Verdict::Ignored, reason, remedy);
            }
        }
    }
}
