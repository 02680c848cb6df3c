//! The addresses that stop answering when a host fails.

use std::collections::BTreeMap;

use super::outage::{Outage, minor, severe};
use muster_api::{Impact, ImpactKind};
use muster_logic::network::floating;
use muster_logic::plan::targets::deployments_of;
use muster_logic::view::ClusterView;
use muster_model::{Assignment, FloatingRole, HostId, Liveness, PortRange, ReplicaId, Route};

/// Returns the impacts on the host's own address, and on the floating ones that it holds.
pub(super) fn of_cluster(view: &ClusterView<'_>, host: &HostId) -> Vec<Impact> {
    let Some(facts) = view.hosts.get(host).map(|host| host.facts) else { return Vec::new() };
    let mut impacts = Vec::new();
    for (address, _) in
        facts.floating.iter().filter(|(_, status)| status.role == FloatingRole::Holding)
    {
        let others = view
            .hosts
            .iter()
            .filter(|(id, other)| **id != host && other.liveness == Liveness::Alive);
        let mut statuses = others.filter_map(|(_, other)| other.facts.floating.get(address));
        impacts.push(match statuses.any(|status| status.priority.is_candidate()) {
            true => {
                minor(ImpactKind::AddressMove, address, "another host takes this floating address")
            }
            false => severe(
                ImpactKind::Unreachable,
                address,
                "no other host can hold this floating address",
                "allow a second host in its subnet; see `muster network address ls`",
            ),
        });
    }
    let mut deployments =
        view.plans.values().flat_map(|plan| deployments_of(view.state, plan).into_values());
    if deployments.any(|deployment| !deployment.ports.is_empty() || !deployment.routes.is_empty()) {
        let remedy = floating::addresses(view.state).is_empty().then(|| {
            "give clients a floating address with `muster network address add`".to_owned()
        });
        impacts.push(Impact {
            remedy,
            ..minor(
                ImpactKind::Unreachable,
                facts.address.ip(),
                "all ports and sites on the host's own address",
            )
        });
    }
    impacts
}

/// Returns the sites, ports and LAN addresses of the services that lose their last replica.
pub(super) fn of_app(outage: &Outage<'_>, replicas: &BTreeMap<ReplicaId, Impact>) -> Vec<Impact> {
    let Outage { view, before, .. } = *outage;
    let is_down = |one: &Assignment| replicas.get(&one.replica).is_some_and(|impact| impact.severe);
    let mut impacts = Vec::new();
    for (service, deployment) in deployments_of(view.state, before) {
        let all = before.of_service(service);
        if !all.iter().any(is_down) || all.iter().any(|one| !is_down(one) && view.serves(one)) {
            continue;
        }
        let sites =
            deployment.routes.iter().filter(|route| route.server.is_none()).flat_map(Route::urls);
        let ports = PortRange::group(&deployment.ports)
            .into_iter()
            .map(|range| format!("port {}/{}", range.published(), range.first.protocol.as_str()));
        let on_lan =
            deployment.container.lans.values().filter_map(|lan| Some(lan.ipv4?.to_string()));
        let detail = format!("`{}/{service}` has no replica left", before.app);
        impacts.extend(sites.chain(ports).chain(on_lan).map(|address| Impact {
            severe: true,
            ..minor(ImpactKind::Unreachable, address, &detail)
        }));
    }
    impacts
}
