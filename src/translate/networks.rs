//! Networks of an app, and how services join them.

pub(crate) mod addresses;
pub(crate) mod lan;
pub(crate) mod names;
pub(crate) mod ports;

use std::collections::{BTreeMap, BTreeSet};

use super::extensions::egress;
use super::pods;
use super::scope::Scope;
use super::service::{is_shared, local_network_mode};
use super::verdict::{Notes, Verdict};
use muster_compose::project::{Network, Project};
use muster_model::{Attachment, Deployment, Job, NetworkName, NetworkSpec, Replicas, ServiceName};

/// Network of services that name none.
const DEFAULT_NETWORK: &str = "default";
/// Drivers that attach containers to the hosts' own network. Another kind of network would not be a
/// replacement.
const UNDERLAY_DRIVERS: [&str; 2] = ["host", "none"];

/// Returns the networks that a service joins.
pub(super) fn attachments(scope: &mut Scope<'_>) -> BTreeMap<NetworkName, Attachment> {
    if local_network_mode(scope.service).is_some() {
        return BTreeMap::new();
    }
    match scope.service.network_mode.as_deref() {
        None | Some("" | "default") => {}
        Some("bridge") => scope.approximated(
            "network_mode",
            "projects do not share a bridge; the service joins its project's `default` network",
            "",
        ),
        Some(mode) if is_shared(mode) => {
            if !pods::check(scope) {
                pods::refuse(scope, mode);
            }
            return BTreeMap::new();
        }
        Some(mode) => scope.refused(
            "network_mode",
            format!("`{mode}` is not a supported network mode"),
            "use `host` or `none`, or list networks under `networks`",
        ),
    }
    let container_name = container_name(scope);
    let mut joined: BTreeMap<NetworkName, Attachment> = BTreeMap::new();
    for (key, attachment) in &scope.service.networks {
        let aliases = attachment.aliases.iter().chain(&container_name);
        let (fixed, ipv6) = (addresses::static_address(attachment), has_ipv6(scope.project, key));
        let attached = Attachment { aliases: unique(aliases), fixed, ipv6 };
        joined.insert(NetworkName::new(key), attached);
    }
    if joined.is_empty() {
        let aliases = unique(container_name.iter());
        let ipv6 = has_ipv6(scope.project, DEFAULT_NETWORK);
        joined.insert(NetworkName::new(DEFAULT_NETWORK), Attachment { aliases, fixed: None, ipv6 });
    }
    joined
}

fn has_ipv6(project: &Project, network: &str) -> bool {
    project.networks.get(network).is_some_and(|network| network.enable_ipv6 == Some(true))
}

fn unique<'a>(aliases: impl Iterator<Item = &'a String>) -> Vec<String> {
    let aliases: BTreeSet<&String> = aliases.collect();
    aliases.into_iter().cloned().collect()
}

/// Returns the container's name as an alias, unless a service has that name.
fn container_name(scope: &mut Scope<'_>) -> Option<String> {
    let name = scope.service.container_name.as_ref().filter(|name| *name != scope.key)?;
    if scope.project.services.contains_key(name) {
        let reason = format!("`{name}` resolves to the service of that name");
        scope.approximated("container_name", reason, "");
        return None;
    }
    Some(name.clone())
}

/// Adds the aliases from `links` to the linked services.
pub(super) fn add_links(
    project: &Project,
    deployments: &mut BTreeMap<ServiceName, Deployment>,
    notes: &mut Notes,
) {
    for (key, service) in &project.services {
        let own = deployments.get(&ServiceName::new(key)).map(|deployment| &deployment.networks);
        let own: BTreeSet<NetworkName> = own.into_iter().flat_map(|n| n.keys().cloned()).collect();
        for link in &service.links {
            let (target, alias) = link.split_once(':').unwrap_or((link, link));
            let mut add_note = |verdict, reason: &str, remedy| {
                let path = format!("services.{key}.links");
                notes.add(path, verdict, format!("`{link}`: {reason}"), remedy);
            };
            let Some(deployment) = deployments.get_mut(&ServiceName::new(target)) else {
                add_note(Verdict::Refused, "the service does not exist", "");
                continue;
            };
            let shared = deployment.networks.iter_mut().filter(|(name, _)| own.contains(*name));
            let shared: Vec<&mut Attachment> = shared.map(|(_, attachment)| attachment).collect();
            if shared.is_empty() {
                let reason = "the services do not share a network";
                add_note(Verdict::Ignored, reason, "add both to the same network");
                continue;
            }
            if alias == target {
                continue;
            }
            if project.services.contains_key(alias) {
                add_note(Verdict::Ignored, "the alias resolves to the service of that name", "");
                continue;
            }
            let reason = "every service on the shared networks sees the alias";
            add_note(Verdict::Approximated, reason, "");
            for attachment in shared {
                attachment.aliases = unique(attachment.aliases.iter().chain([&alias.to_owned()]));
            }
        }
    }
}

/// Notes that services with `host-gateway` depend on the host of the services with `network_mode: host`.
pub(super) fn note_host_gateways(
    deployments: &BTreeMap<ServiceName, Deployment>,
    notes: &mut Notes,
) {
    let mut servers = deployments.iter().filter(|(_, it)| it.container.uses_host_network());
    let Some((server, _)) = servers.find(|(_, it)| it.replicas == Replicas::Count(1)) else {
        return;
    };
    let clients = deployments.iter().filter(|(_, it)| !it.container.uses_host_network());
    for (name, _) in clients.filter(|(_, it)| it.container.uses_host_gateway()) {
        let reason = format!(
            "`host-gateway` is the container's own host, so it runs beside `{server}` unless \
             data or constraints prevent that"
        );
        notes.add(format!("services.{name}.extra_hosts"), Verdict::Approximated, reason, "");
    }
}

/// Returns the networks that are in use.
pub(super) fn used_networks(
    project: &Project,
    deployments: &BTreeMap<ServiceName, Deployment>,
    jobs: &BTreeMap<ServiceName, Job>,
    notes: &mut Notes,
) -> BTreeMap<NetworkName, NetworkSpec> {
    let all = deployments.values().chain(jobs.values().map(|job| &job.deployment));
    let names: BTreeSet<&NetworkName> =
        all.flat_map(|deployment| deployment.networks.keys()).collect();
    let none = Network::default();
    let mut specs = BTreeMap::new();
    for key in names {
        let network = project.networks.get(key.as_str()).unwrap_or(&none);
        let driver = network.driver.as_deref().unwrap_or_default();
        if UNDERLAY_DRIVERS.contains(&driver) {
            notes.add(
                format!("networks.{key}.driver"),
                Verdict::Refused,
                format!(
                    "`{driver}` connects containers to the hosts' own network, which is not \
                     supported"
                ),
                "publish ports, or use `network_mode: host`",
            );
        }
        if network.enable_ipv4 == Some(false) {
            let path = format!("networks.{key}.enable_ipv4");
            notes.add(path, Verdict::Ignored, "all networks have IPv4 addresses", "remove it");
        }
        let own = format!("{}_{key}", project.name);
        let (name, shared) = match (network.external, network.name.as_str()) {
            // Each project has its own bridge on a host, and packets are forwarded between them.
            (true, "") => (own, Some(key.to_string())),
            (true, name) => (own, Some(name.to_owned())),
            (false, "") => (own, None),
            (false, name) => (name.to_owned(), None),
        };
        let (internal, labels) = (network.internal, network.labels.clone());
        let ipv6 = has_ipv6(project, key.as_str());
        let egress = egress::convert(key.as_str(), network, notes);
        specs.insert(key.clone(), NetworkSpec { name, internal, labels, shared, ipv6, egress });
    }
    specs
}
