//! Determines the names for this host's DNS resolver, and which containers may see them.
//!
//! A container sees the names of its own app on the networks that it has joined, and those of other apps on shared
//! networks.

mod srv;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use self::srv::add_srv_records;
use super::common::{AppNetwork, Previous, common_networks, compact, is_internal};
use super::egress::restrict_name_servers;
use super::endpoints::{ipv6_addresses, ready};
use crate::plan::targets::{deployments_of, spec_of};
use crate::view::ClusterView;
use muster_model::hostnames::dns_safe_name;
pub use muster_model::hostnames::{host_form, host_forms, unresolvable};
use muster_model::{
    AppName, Attachment, Deployment, Fact, HostId, Liveness, NameTable, NetworkName, Phase, Plan,
    RecordKey, ReplicaId, ReplicaStatus, Scope, ServiceAddress, ServiceName,
};

/// Suffix of full names, after the app's name.
const SUFFIX: &str = "internal";
/// Domain for muster's own names, which no app has.
const SYSTEM_SUFFIX: &str = "muster.internal";
/// Domain below which every name is repeated, for clients that append a search domain.
pub const SEARCH_DOMAIN: &str = "names.muster.internal";

type Deployments<'a> = BTreeMap<&'a ServiceName, &'a Deployment>;

/// Returns the names for this host's resolver.
pub fn name_table(view: &ClusterView<'_>) -> NameTable {
    update_names(view, ipv6_addresses(view), &Previous(None))
}

pub(crate) fn update_names(
    view: &ClusterView<'_>,
    ipv6: BTreeMap<Ipv4Addr, Ipv6Addr>,
    previous: &Previous<'_, NameTable>,
) -> NameTable {
    let mut visible = BTreeSet::new();
    let blocks = view.hosts.get(view.me).into_iter().flat_map(|host| &host.facts.blocks);
    let isolated = blocks.filter(|block| is_internal(view, block)).map(|block| block.subnet);
    let mut table = NameTable { ipv6, isolated: isolated.collect(), ..NameTable::default() };
    table.suffixes.insert(SYSTEM_SUFFIX.to_owned());
    let common = common_networks(view);
    let local: BTreeMap<&AppName, &Vec<ReplicaStatus>> =
        view.state.facts_of(view.me).filter_map(replicas).collect();
    for (app, plan) in &view.plans {
        let deployments = deployments_of(view.state, plan);
        table.suffixes.extend(suffixes(app, &deployments));
        add_clients(view, app, plan, &deployments, &mut table);
        let local = local.get(*app).into_iter().flat_map(|statuses| statuses.iter());
        add_terminating(local, app, plan, &deployments, &mut table);
        let scopes: Vec<Scope> = table.views.keys().filter(|s| s.app == **app).cloned().collect();
        for scope in scopes {
            let neighbours = neighbours(&common, &scope);
            visible.extend(neighbours.iter().chain([&scope]).map(|scope| scope.app.clone()));
            let same = previous
                .of(app)
                .filter(|_| neighbours.iter().all(|it| previous.of(&it.app).is_some()));
            if let Some((names, ports)) =
                same.and_then(|it| it.views.get(&scope).zip(it.listening.get(&scope)))
            {
                table.listening.insert(scope.clone(), ports.clone());
                table.views.insert(scope, names.clone());
                continue;
            }
            let mut own = names(view, &scope, plan, &deployments);
            let mut own_ports = add_srv_records(view, &scope, &deployments);
            let (mut others, mut their_ports) = (BTreeMap::new(), BTreeMap::new());
            for theirs in neighbours {
                let Some(plan) = view.plans.get(&theirs.app) else { continue };
                let deployments = deployments_of(view.state, plan);
                join(&mut others, names(view, &theirs, plan, &deployments));
                join(&mut their_ports, add_srv_records(view, &theirs, &deployments));
            }
            // A name that is specific to a service takes precedence. Otherwise, services with the same name share it,
            // as in Docker.
            others.append(&mut own);
            their_ports.append(&mut own_ports);
            table.listening.insert(scope.clone(), their_ports);
            table.views.insert(scope, compact(others));
        }
    }
    restrict_name_servers(view, &mut table);
    // Containers only get connections from the apps whose names they see.
    for assignment in
        visible.iter().filter_map(|app| view.plans.get(app)).flat_map(|plan| &plan.assignments)
    {
        let ReplicaId { app, service, index } = &assignment.replica;
        let addresses =
            view.status(assignment).into_iter().flat_map(|status| status.addresses.values());
        table
            .reverse
            .extend(addresses.map(|address| (*address, replica_name(app, service, *index))));
    }
    NameTable { reverse: compact(table.reverse), ..table }
}

/// Returns the suffixes for which the resolver is authoritative. Excludes `internal` and the apps' names, because cloud
/// providers use the former, and `app` and `dev` are public top-level domains.
fn suffixes(app: &AppName, deployments: &Deployments<'_>) -> impl Iterator<Item = String> {
    let names = deployments.iter().flat_map(|(service, deployment)| {
        let aliases = deployment.networks.values().flat_map(|attachment| &attachment.aliases);
        let further = aliases.chain(&deployment.container.hostname).map(String::as_str);
        further.chain([service.as_str()])
    });
    let names = names.filter(|name| unresolvable(name).is_none());
    let names = names.map(move |name| [&name.to_ascii_lowercase(), ".", app.as_str()].concat());
    std::iter::once([app.as_str(), ".", SUFFIX].concat()).chain(names)
}

/// Returns the full name of a replica.
pub fn replica_name(app: &AppName, service: &ServiceName, index: u32) -> String {
    [index.to_string().as_str(), &dns_safe_name(service), app.as_str(), SUFFIX].join(".")
}

/// Returns the other apps on the networks of a scope, with these networks.
fn neighbours(common: &BTreeMap<&str, BTreeSet<AppNetwork<'_>>>, scope: &Scope) -> Vec<Scope> {
    let mut found: BTreeMap<&AppName, BTreeSet<NetworkName>> = BTreeMap::new();
    for places in common.values() {
        let joined = |(app, network): &AppNetwork<'_>| {
            **app == scope.app && scope.networks.contains(*network)
        };
        if places.iter().any(joined) {
            for (app, network) in places.iter().filter(|(app, _)| **app != scope.app) {
                found.entry(app).or_default().insert((*network).clone());
            }
        }
    }
    let scopes = found.into_iter();
    scopes.map(|(app, networks)| Scope { app: app.clone(), networks }).collect()
}

fn join<T: Ord>(all: &mut BTreeMap<String, BTreeSet<T>>, more: BTreeMap<String, BTreeSet<T>>) {
    for (name, found) in more {
        all.entry(name).or_default().extend(found);
    }
}

/// Adds every address of the replicas on this host as a client with access to the networks of its deployment.
fn add_clients(
    view: &ClusterView<'_>,
    app: &AppName,
    plan: &Plan,
    deployments: &Deployments<'_>,
    table: &mut NameTable,
) {
    for assignment in plan.assignments.iter().filter(|a| a.host == *view.me) {
        let Some(status) = view.status(assignment) else { continue };
        let Some(deployment) = spec_of(view.state, plan, assignment) else { continue };
        add_client(status, (app, plan), &deployment, deployments, table);
    }
}

/// Replicas that are no longer in the plan finish pending work before they are stopped, and need DNS in the meantime.
fn add_terminating<'s>(
    local: impl Iterator<Item = &'s ReplicaStatus>,
    app: &AppName,
    plan: &Plan,
    deployments: &Deployments<'_>,
    table: &mut NameTable,
) {
    for status in local {
        let is_known = status.addresses.values().any(|address| table.askers.contains_key(address));
        let deployment = deployments.get(&status.replica.service);
        if let Some(deployment) = deployment.filter(|_| !is_known) {
            add_client(status, (app, plan), deployment, deployments, table);
        }
    }
}

fn add_client(
    status: &ReplicaStatus,
    (app, plan): (&AppName, &Plan),
    deployment: &Deployment,
    deployments: &Deployments<'_>,
    table: &mut NameTable,
) {
    let networks: BTreeSet<NetworkName> = deployment.networks.keys().cloned().collect();
    let scope = Scope { app: app.clone(), networks };
    let is_internal = |address: &&Ipv4Addr| table.isolated.iter().any(|it| it.contains(*address));
    let internal: Vec<Ipv4Addr> = status.addresses.values().filter(is_internal).copied().collect();
    let has_egress =
        internal.len() < status.addresses.len() || !deployment.container.lans.is_empty();
    let servers = deployment.name_servers.iter().filter_map(|server| {
        let service = service_address(plan, deployment, deployments, *server);
        service.or(has_egress.then_some(*server))
    });
    let servers: Vec<IpAddr> = servers.collect();
    if has_egress || !servers.is_empty() {
        table.exempt.extend(internal);
    }
    for address in status.addresses.values() {
        table.askers.insert(*address, scope.clone());
        if !servers.is_empty() {
            table.servers.insert(*address, servers.clone());
        }
    }
    table.views.entry(scope).or_default();
}

/// Returns the replicas in a record, with their app.
fn replicas<'a>(
    (key, fact): (&'a RecordKey, &'a Fact),
) -> Option<(&'a AppName, &'a Vec<ReplicaStatus>)> {
    match (key, fact) {
        (RecordKey::Replicas(app), Fact::Replicas(statuses)) => Some((app, statuses)),
        _ => None,
    }
}

/// Returns the address at which this host reaches a DNS server that is a service on a network of `asker`. Containers
/// can use its static address, while the host needs the service address.
fn service_address(
    plan: &Plan,
    asker: &Deployment,
    deployments: &Deployments<'_>,
    server: IpAddr,
) -> Option<IpAddr> {
    let is_fixed = |item: &&ServiceAddress| {
        let attached = deployments.get(&item.service).and_then(|d| d.networks.get(&item.network));
        let fixed = attached.and_then(|attachment| attachment.fixed);
        asker.networks.contains_key(&item.network) && fixed.map(IpAddr::V4) == Some(server)
    };
    plan.addresses.iter().find(is_fixed).map(|item| IpAddr::V4(item.address))
}

fn names(
    view: &ClusterView<'_>,
    scope: &Scope,
    plan: &Plan,
    deployments: &Deployments<'_>,
) -> BTreeMap<String, BTreeSet<Ipv4Addr>> {
    let mut names: BTreeMap<String, BTreeSet<Ipv4Addr>> = BTreeMap::new();
    let app = &scope.app;
    let stable = plan
        .addresses
        .iter()
        .map(|address| ((&address.service, &address.network), address.address));
    let stable: BTreeMap<(&ServiceName, &NetworkName), Ipv4Addr> = stable.collect();
    let host_forms = host_forms(deployments.iter().map(|(name, deployment)| (*name, *deployment)));
    // Adds names of individual containers. A name from the Compose file takes precedence.
    let mut containers: BTreeMap<String, BTreeSet<Ipv4Addr>> = BTreeMap::new();
    for (service, deployment) in deployments {
        let Some((network, _)) = shared_networks(scope, deployment).next() else { continue };
        let all = |network: &NetworkName| -> BTreeSet<Ipv4Addr> {
            ready(view, app, service, network).map(|(_, address)| address).collect()
        };
        let answer = |network: &NetworkName| {
            let stable = stable.get(&(service, network));
            stable.map_or_else(|| all(network), |address| BTreeSet::from([*address]))
        };
        let mut add_name = |name: &str, addresses: &BTreeSet<Ipv4Addr>| {
            // A name that cannot be resolved was already reported to the user.
            if unresolvable(name).is_some() {
                return;
            }
            for full in forms(name, app) {
                names.entry(full).or_default().extend(addresses);
            }
        };
        let main = answer(network);
        let host_form = host_forms.get(service);
        let further = host_form.into_iter().chain(&deployment.container.hostname);
        for name in [service.as_str()].into_iter().chain(further.map(String::as_str)) {
            add_name(name, &main);
        }
        let mut seen = BTreeSet::new();
        for (network, attachment) in shared_networks(scope, deployment) {
            let new: Vec<&String> =
                attachment.aliases.iter().filter(|alias| seen.insert(*alias)).collect();
            if !new.is_empty() {
                let network_addresses = answer(network);
                new.into_iter().for_each(|alias| add_name(alias, &network_addresses));
            }
        }
        let spoken = dns_safe_name(service);
        let running = running(view, app, service, network);
        if deployment.container.templates.is_some() {
            // Databases whose replicas have an identity often need one another to become ready.
            let tasks = running.values().map(|(address, _)| *address).collect();
            add_name(&["tasks.", &spoken].concat(), &tasks);
            // The value of `{{.Service.Name}}`.
            let full = format!("{app}_{service}");
            add_name(&full, &main);
            add_name(&["tasks.", &full].concat(), &tasks);
        } else {
            add_name(&["tasks.", &spoken].concat(), &all(network));
        }
        for (replica, (address, host)) in running {
            let address = BTreeSet::from([address]);
            add_name(&format!("{}.{spoken}", replica.index), &address);
            for name in templated_names(view, deployment, replica, host) {
                containers.entry(name).or_default().extend(&address);
            }
            // The container's hostname, and the name that Docker Compose would give it.
            for name in [replica.hostname(), replica.container_name()] {
                if unresolvable(&name).is_none() {
                    containers.insert(name.to_ascii_lowercase(), address.clone());
                }
            }
        }
    }
    containers.extend(one_offs(view, scope, plan));
    for (name, address) in containers {
        names.entry(name).or_insert(address);
    }
    names
}

/// Returns the names of one-off containers. They are only known by the name in Docker.
fn one_offs(
    view: &ClusterView<'_>,
    scope: &Scope,
    plan: &Plan,
) -> BTreeMap<String, BTreeSet<Ipv4Addr>> {
    let mut names = BTreeMap::new();
    for (assignment, run) in plan.open_runs() {
        let status = view.status(assignment).filter(|status| status.phase == Phase::Running);
        let addresses = status.map(|status| &status.addresses);
        let mut addresses = addresses.into_iter().flatten();
        let Some((_, address)) = addresses.find(|(name, _)| scope.networks.contains(*name)) else {
            continue;
        };
        let custom_name = run.variant.extras.name.clone();
        let name = custom_name.unwrap_or_else(|| assignment.replica.one_off_name());
        if unresolvable(&name).is_none() {
            names.insert(name.to_ascii_lowercase(), BTreeSet::from([*address]));
        }
    }
    names
}

/// Returns the hostname and aliases that templates such as `{{.Task.Slot}}` give a replica.
fn templated_names(
    view: &ClusterView<'_>,
    deployment: &Deployment,
    replica: &ReplicaId,
    host: &HostId,
) -> Vec<String> {
    let host = view.hosts.get_key_value(host).map(|(id, host)| (*id, host.facts));
    let Some(values) = deployment.template_values(&replica.app, replica.index, host) else {
        return Vec::new();
    };
    let aliases = deployment.networks.values().flat_map(|attachment| &attachment.aliases);
    let names = aliases.chain(&deployment.container.hostname);
    let names = names.filter_map(|name| values.read(name)?.ok());
    names
        .filter(|name| unresolvable(name).is_none())
        .map(|name| name.to_ascii_lowercase())
        .collect()
}

/// Returns the running replicas of a service, with their address and host. Includes unready replicas, because clients
/// of a specific replica may be waiting for it. Of two copies of a replica, returns the ready copy.
fn running<'v>(
    view: &'v ClusterView<'_>,
    app: &AppName,
    service: &ServiceName,
    network: &NetworkName,
) -> BTreeMap<&'v ReplicaId, (Ipv4Addr, &'v HostId)> {
    let assignments = view.plans.get(app).map(|plan| plan.of_service(service)).unwrap_or_default();
    let mut found: BTreeMap<&ReplicaId, (bool, Ipv4Addr, &HostId)> = BTreeMap::new();
    for assignment in assignments.iter().filter(|a| view.liveness(&a.host) == Liveness::Alive) {
        let status = view.status(assignment).filter(|status| status.phase == Phase::Running);
        let address = status.and_then(|status| status.addresses.get(network));
        let Some(address) = address else { continue };
        let copy = (view.accepts_connections(assignment), *address, &assignment.host);
        let known = found.entry(&assignment.replica).or_insert(copy);
        *known = (*known).max(copy);
    }
    found.into_iter().map(|(replica, (_, address, host))| (replica, (address, host))).collect()
}

/// Returns the networks that a scope and a deployment share. A name resolves to the address on the first one that has
/// it.
fn shared_networks<'d>(
    scope: &Scope,
    deployment: &'d Deployment,
) -> impl Iterator<Item = (&'d NetworkName, &'d Attachment)> {
    deployment.networks.iter().filter(|(name, _)| scope.networks.contains(*name))
}

/// Returns all forms of a name.
fn forms(name: &str, app: &AppName) -> [String; 3] {
    let name = name.to_ascii_lowercase();
    // Avoids `format!`, which reallocates each string; there are many of them for each change.
    let with_app = [&name, ".", app.as_str()].concat();
    let full = [&with_app, ".", SUFFIX].concat();
    [with_app, full, name]
}

#[cfg(test)]
mod tests;
