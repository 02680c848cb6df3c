//! Converts the agent's state into the API's view of networks. Pure.

use std::collections::BTreeMap;

use muster_api::{FloatingAddressView, NetworkReplica, NetworkService, NetworkView};
use muster_logic::core::Core;
use muster_logic::network::floating::is_allowed;
use muster_logic::view::ClusterView;
use muster_model::{
    AppName, Attachment, FloatingAddress, FloatingRole, Intent, Liveness, NetworkName, Plan,
    SealedRevision, ServiceName,
};

/// Returns a floating address with the reports of its hosts.
pub fn floating_address(view: &ClusterView<'_>, settings: FloatingAddress) -> FloatingAddressView {
    let (mut holders, mut standbys, mut draining) = (Vec::new(), Vec::new(), Vec::new());
    let mut unavailable = BTreeMap::new();
    for (id, host) in &view.hosts {
        let name = &host.facts.name;
        let reason = match host.facts.floating.get(&settings.address) {
            _ if host.liveness == Liveness::Dead => "the host is down",
            None => "its agent does not know the address, and may need an upgrade",
            Some(status) if status.role == FloatingRole::Holding => {
                holders.push((status.term, id, name, &status.problem));
                continue;
            }
            Some(status) => {
                draining.extend((status.role == FloatingRole::Draining).then(|| name.clone()));
                if status.priority.is_candidate() && status.problem.is_none() {
                    standbys.push(name.clone());
                    continue;
                }
                status.problem.as_deref().unwrap_or("its agent is starting or stopping")
            }
        };
        if is_allowed(&settings, name) {
            unavailable.insert(name.clone(), reason.to_owned());
        }
    }
    standbys.sort();
    draining.sort();
    let (holder, problem) = match holders.into_iter().max() {
        Some((_, _, name, problem)) => (Some(name.clone()), problem.clone()),
        None => (None, Some(format!("no host holds it{}", host_reasons(&unavailable)))),
    };
    FloatingAddressView { settings, holder, standbys, draining, unavailable, problem }
}

/// Formats reasons by host name as the end of a message, with each reason once.
pub fn host_reasons(reasons: &BTreeMap<String, String>) -> String {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    reasons.iter().for_each(|(host, reason)| hosts.entry(reason).or_default().push(host));
    let parts = hosts.iter().map(|(reason, hosts)| format!("{reason} (`{}`)", hosts.join("`, `")));
    if hosts.is_empty() { String::new() } else { format!(": {}", Vec::from_iter(parts).join("; ")) }
}

/// Returns every network of every running app, by app and name.
pub fn networks(core: &Core) -> Vec<NetworkView> {
    let view = core.view();
    let mut all = Vec::new();
    for app in core.state().apps() {
        let revision = core.state().winner(app).filter(|winner| winner.intent == Intent::Run);
        let Some(revision) = revision else { continue };
        let plan = view.plans.get(app).copied();
        let names = revision.networks.keys();
        all.extend(names.map(|network| network_view(&view, app, revision, plan, network)));
    }
    all
}

fn network_view(
    view: &ClusterView<'_>,
    app: &AppName,
    revision: &SealedRevision,
    plan: Option<&Plan>,
    network: &NetworkName,
) -> NetworkView {
    let spec = revision.networks.get(network).cloned().unwrap_or_default();
    let blocks = view.hosts.values().flat_map(|host| {
        let of_it = host.facts.blocks.iter();
        let of_it = of_it.filter(|block| block.app == *app && block.network == *network);
        of_it.map(|block| (host.facts.name.clone(), block.subnet))
    });
    let attached = revision.deployments.iter().filter_map(|(service, deployment)| {
        let attachment = deployment.networks.get(network)?;
        Some(network_service(view, plan, network, service, attachment))
    });
    NetworkView {
        app: app.clone(),
        network: network.clone(),
        name: spec.name,
        shared: spec.shared,
        internal: spec.internal,
        blocks: blocks.collect(),
        services: attached.collect(),
    }
}

fn network_service(
    view: &ClusterView<'_>,
    plan: Option<&Plan>,
    network: &NetworkName,
    service: &ServiceName,
    attachment: &Attachment,
) -> NetworkService {
    let addresses = plan.map(|plan| plan.addresses.as_slice()).unwrap_or_default();
    let address = addresses.iter().find(|a| a.service == *service && a.network == *network);
    let assignments = plan.map(|plan| plan.assignments.as_slice()).unwrap_or_default();
    let own = assignments.iter().filter(|a| a.replica.service == *service);
    let replicas = own.filter_map(|assignment| {
        Some(NetworkReplica {
            replica: assignment.replica.clone(),
            host: view.host_name(&assignment.host),
            address: *view.status(assignment)?.addresses.get(network)?,
            ready: view.serves(assignment),
        })
    });
    NetworkService {
        service: service.clone(),
        address: address.map(|address| address.address),
        fixed: attachment.fixed,
        aliases: attachment.aliases.clone(),
        replicas: replicas.collect(),
    }
}
