//! Ingresses, or routes of a Gateway, from `--ingress`, variables of nginx-proxy, and the addresses that
//! `muster_translate` reads from `x-ingress` and labels.

use std::collections::BTreeSet;

use super::{filters, gateway, services};
use crate::draft::{Draft, list};
use crate::object::{
    Backend, BackendPort, BackendService, Body, IngressPath, IngressPaths, IngressRule,
    IngressSpec, IngressTls, ServicePort,
};
use crate::unit::Unit;
use crate::workloads::task::Task;
use muster_compose::project::Service;
use muster_model::{PathMatch, Route, RouteTls};
use muster_translate::extensions::ingress::{Address, Reader, is_host};
use muster_translate::{Notes, Verdict};

/// What to do about settings that neither an Ingress nor a Gateway has.
const CONTROLLER_HINT: &str = "add it with the annotations or policies of your controller";

/// A route of the command line: `host=service` or `host/path=service:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteArg {
    /// The host name.
    pub host: String,
    /// The prefix of paths.
    pub path: String,
    /// The key of the service.
    pub service: String,
    /// The port of the container; none means its first.
    pub port: Option<u16>,
}

impl std::str::FromStr for RouteArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid =
            || format!("invalid route `{text}`: use one such as `shop.example.org=web:8080`");
        let (from, to) = text.split_once('=').ok_or_else(invalid)?;
        let (host, path) = match from.find('/') {
            Some(at) => from.split_at(at),
            None => (from, "/"),
        };
        let (service, port) = match to.split_once(':') {
            Some((service, port)) => (service, Some(port.parse().map_err(|_| invalid())?)),
            None => (to, None),
        };
        if host == "*" || !is_host(host) || service.is_empty() {
            return Err(invalid());
        }
        Ok(Self { host: host.to_owned(), path: path.to_owned(), service: service.to_owned(), port })
    }
}

/// Adds the Ingress of a unit that has addresses.
pub(crate) fn add(draft: &mut Draft<'_>, unit: &Unit, reader: &Reader<'_>) {
    if unit.task != Task::LongRunning {
        return;
    }
    let mut found = from_file(draft, unit, reader);
    found.extend(from_nginx_proxy(&unit.service));
    drop_unsupported(draft, unit, &mut found);
    // Routes of the command line are wanted as they are.
    let mut addresses = from_options(draft, unit);
    addresses.extend(found);
    let routed = addresses.iter().filter_map(|address| address.route.port);
    draft.references.entry(unit.key.clone()).or_default().ports.extend(routed);
    let ports = services::ports(draft, unit);
    let mut spec = IngressSpec {
        ingress_class_name: draft.options.ingress_class.clone(),
        ..IngressSpec::default()
    };
    for address in addresses {
        add_address(draft, unit, (&address, &ports), &mut spec);
    }
    if spec.rules.is_empty() {
        return;
    }
    match &draft.options.gateway {
        Some(gateway) => gateway::add(draft, unit, gateway, &spec.rules),
        None => draft.add(unit, &unit.name, Body::Ingress { spec }),
    }
}

/// Removes the addresses that would be wrong or unprotected, and those that would serve the same pages.
fn drop_unsupported(draft: &mut Draft<'_>, unit: &Unit, addresses: &mut Vec<Address>) {
    let has_gateway = draft.options.gateway.is_some();
    let mut note = |route: &Route, reason: &str| {
        let hosts: Vec<String> = route.hosts.iter().cloned().collect();
        let reason = format!("{}: left out, because {reason}", list(&hosts));
        draft.ignored(unit, routing_key(unit), reason, CONTROLLER_HINT);
    };
    let mut protected: Vec<Route> = Vec::new();
    addresses.retain(|Address { route, .. }| {
        let Some(key) = filters::blocking_setting(route, has_gateway) else { return true };
        match route.is_closed() {
            true => note(route, "its requests are refused"),
            false => note(route, &format!("the export has no equivalent of {key}")),
        }
        if route.is_protected() || route.tls == RouteTls::Passthrough {
            protected.push(route.clone());
        }
        false
    });
    addresses.retain(|Address { route, .. }| {
        let is_shared = protected.iter().any(|other| other.shares_host_with(route));
        if is_shared {
            note(route, "it would also serve what another address protects");
        }
        !is_shared
    });
}

fn add_address(
    draft: &mut Draft<'_>,
    unit: &Unit,
    (Address { route, asks_for_tls }, ports): (&Address, &[ServicePort]),
    spec: &mut IngressSpec,
) {
    let known =
        |port: u16| ports.iter().any(|other| other.port == port && other.protocol.is_none());
    let first = ports.iter().find(|port| port.protocol.is_none()).map(|port| port.port);
    let port = route.port.filter(|port| known(*port)).or(first);
    let Some(number) = port else {
        let reason = "it has no port that an Ingress could use";
        draft.ignored(unit, routing_key(unit), reason, "add the port under `expose`");
        return;
    };
    if draft.options.network_policies && unit.service.ports.iter().all(|port| port.target != number)
    {
        let reason =
            format!("its NetworkPolicy does not let the ingress controller reach port {number}");
        draft.approximated(
            unit,
            routing_key(unit),
            reason,
            "add a policy that admits the controller",
        );
    }
    let service =
        BackendService { name: services::backend_name(draft, unit), port: BackendPort { number } };
    let whole = [PathMatch::Prefix("/".to_owned())];
    let paths = if route.paths.is_empty() { &whole[..] } else { &route.paths };
    let has_gateway = draft.options.gateway.is_some();
    let mut lost = BTreeSet::new();
    let paths = paths.iter().map(|path| IngressPath {
        path: path.text().to_owned(),
        path_type: match path {
            PathMatch::Prefix(_) => "Prefix",
            PathMatch::Exact(_) => "Exact",
        }
        .to_owned(),
        backend: Backend { service: service.clone() },
        filters: filters::convert(route, path, has_gateway, &mut lost),
    });
    let paths: Vec<IngressPath> = paths.collect();
    if route.matcher().is_some() {
        lost.insert("the regular expression for host names");
    }
    if route.rule.as_ref().is_some_and(|rule| !rule.redirects.is_empty()) {
        lost.insert("redirects of particular URLs");
    }
    if !lost.is_empty() {
        let lost: Vec<&str> = lost.into_iter().collect();
        let reason = format!("the export has no equivalent of {}", lost.join(", "));
        draft.ignored(unit, routing_key(unit), reason, CONTROLLER_HINT);
    }
    let mut hosts = Vec::new();
    for host in &route.hosts {
        if host == "*" || !is_host(host) {
            let reason = format!("`{host}` is not a valid host name of an Ingress");
            draft.ignored(unit, routing_key(unit), reason, "");
            continue;
        }
        hosts.push(host.clone());
        match spec.rules.iter_mut().find(|rule| rule.host.as_ref() == Some(host)) {
            Some(rule) => {
                let taken = rule.http.paths.clone();
                let new =
                    paths.iter().filter(|path| taken.iter().all(|other| other.path != path.path));
                rule.http.paths.extend(new.cloned());
            }
            None => {
                let http = IngressPaths { paths: paths.clone() };
                spec.rules.push(IngressRule { host: Some(host.clone()), http });
            }
        }
    }
    if *asks_for_tls && !hosts.is_empty() {
        add_tls(draft, unit, hosts, spec);
    }
}

fn add_tls(draft: &mut Draft<'_>, unit: &Unit, hosts: Vec<String>, spec: &mut IngressSpec) {
    if draft.options.gateway.is_some() {
        let reason = "the Gateway terminates TLS, so one of its listeners needs the certificate";
        let hosts = list(&hosts);
        draft.approximated(unit, routing_key(unit), reason, &format!("add a listener for {hosts}"));
        return;
    }
    let secret_name = format!("{}-tls", unit.name);
    draft.expected.insert(format!("Secret/{secret_name}"));
    let same = spec.tls.iter_mut().find(|other| other.secret_name.as_ref() == Some(&secret_name));
    match same {
        Some(tls) => {
            tls.hosts.extend(hosts);
            tls.hosts.dedup();
        }
        None => spec.tls.push(IngressTls { hosts, secret_name: Some(secret_name) }),
    }
    let reason = "the cluster needs the certificate as a Secret";
    let remedy = "create it, or annotate the Ingress for cert-manager";
    draft.approximated(unit, routing_key(unit), reason, remedy);
}

/// The key that notes on routes refer to.
fn routing_key(unit: &Unit) -> &'static str {
    if unit.service.other.contains_key("x-ingress") { "x-ingress" } else { "labels" }
}

fn address(hosts: impl Iterator<Item = String>, port: Option<u16>, asks_for_tls: bool) -> Address {
    let tls = if asks_for_tls { RouteTls::Https } else { RouteTls::Http };
    Address { route: Route { hosts: hosts.collect(), port, tls, ..Route::default() }, asks_for_tls }
}

fn from_options(draft: &Draft<'_>, unit: &Unit) -> Vec<Address> {
    let wanted = draft.options.ingress.iter().filter(|route| route.service == unit.key);
    let one = |wanted: &RouteArg| {
        let mut address = address([wanted.host.clone()].into_iter(), wanted.port, false);
        address.route.paths.push(PathMatch::Prefix(wanted.path.clone()));
        address
    };
    wanted.map(one).collect()
}

/// Returns the addresses in `x-ingress` or labels. An export refuses nothing, so mistakes are only reported.
fn from_file(draft: &mut Draft<'_>, unit: &Unit, reader: &Reader<'_>) -> Vec<Address> {
    let mut notes = Notes::default();
    let found = reader.read(&unit.path, &unit.service, &mut notes);
    for note in notes.all() {
        let verdict = note.verdict.min(Verdict::Ignored);
        let remedy = note.remedy.as_deref().unwrap_or_default();
        draft.notes.add(note.path.clone(), verdict, note.reason.as_str(), remedy);
    }
    found
}

fn from_nginx_proxy(service: &Service) -> Option<Address> {
    let get = |key: &str| service.environment.get(key).and_then(Option::as_deref);
    let hosts = get("VIRTUAL_HOST").filter(|hosts| !hosts.is_empty())?;
    let hosts = hosts.split(',').map(|host| host.trim().to_ascii_lowercase());
    let port = get("VIRTUAL_PORT").and_then(|port| port.parse().ok());
    Some(address(hosts, port, get("LETSENCRYPT_HOST").is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_arguments_are_parsed() {
        let route: RouteArg = "a.b/c=web:80".parse().unwrap();
        assert_eq!((route.host.as_str(), route.path.as_str(), route.port), ("a.b", "/c", Some(80)));
        for wrong in ["a.b", "=web", "a.b=", "a.b=web:x", "A b=web", "1.2.3.4=web"] {
            assert!(wrong.parse::<RouteArg>().is_err(), "{wrong}");
        }
    }
}
