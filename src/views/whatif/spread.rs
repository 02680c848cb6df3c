//! Apps whose data is on several hosts. Each host's part is copied at another moment, so after a failover, a database can
//! refer to files that do not exist.

use std::collections::{BTreeMap, BTreeSet};

use super::outage::{Outage, minor};
use muster_api::{Impact, ImpactKind};
use muster_logic::placement::locate::sharing;
use muster_logic::placement::peers::are_peers;
use muster_logic::placement::schedule::unfit;
use muster_logic::volumes::uses::current_on;
use muster_model::{HostId, Intent, Replicas, ServiceName};

/// Data that moves together.
struct Part<'a> {
    name: String,
    host: &'a HostId,
    services: BTreeSet<ServiceName>,
    /// Bytes in the part's standby copy, and the number of its volumes and folders. The larger part should stay.
    weight: (u64, usize),
}

/// Returns the impact on an app that has some of its data on the failed host. Omits data that is spread on purpose.
pub(super) fn impact(outage: &Outage<'_>) -> Option<Impact> {
    let Outage { view, host, revision, before, .. } = *outage;
    if before.intent != Intent::Run || current_on(view, before, host).is_empty() {
        return None;
    }
    let parts = parts(outage);
    let mut weights: BTreeMap<&HostId, (u64, usize)> = BTreeMap::new();
    for Part { host, weight: (size, count), .. } in &parts {
        let total = weights.entry(host).or_default();
        *total = (total.0 + size, total.1 + count);
    }
    if weights.len() < 2 || !weights.contains_key(host) {
        return None;
    }
    let fits_all = |to: &&HostId| {
        let services = parts.iter().flat_map(|part| &part.services);
        let mut deployments = services.filter_map(|service| revision.deployment(service));
        deployments.all(|deployment| unfit(deployment, to, &view.hosts[to]).is_none())
    };
    let to = weights.keys().copied().filter(fits_all).max_by_key(|to| weights[to])?;
    let moves = parts.iter().filter(|part| part.host != to);
    let moves =
        moves.map(|part| format!("`muster volume mv {} {}`", part.name, view.host_name(to)));
    let others = weights.keys().filter(|other| **other != host);
    let others = Vec::from_iter(others.map(|other| view.host_name(other))).join("`, `");
    let detail = format!(
        "the app also has data on `{others}`, which a copy or backup of this part will not match"
    );
    Some(Impact {
        remedy: Some(format!("join its data with {}", Vec::from_iter(moves).join(" and "))),
        ..minor(ImpactKind::DataLoss, &revision.app, detail)
    })
}

fn parts<'a>(outage: &Outage<'a>) -> Vec<Part<'a>> {
    let Outage { view, revision, before, .. } = *outage;
    let is_apart = |service: &ServiceName| {
        revision.deployment(service).is_some_and(|it| it.replicas == Replicas::Global)
            || revision.deployments.keys().any(|other| are_peers(revision, service, other))
    };
    let (mut parts, mut seen) = (Vec::new(), BTreeSet::new());
    let pinned: BTreeSet<&HostId> = before.pins.values().chain([&revision.origin.host]).collect();
    for host in pinned.into_iter().filter(|host| view.hosts.contains_key(host)) {
        for name in current_on(view, before, host) {
            if seen.contains(&name) {
                continue;
            }
            let Some(group) = sharing(revision, &name) else { continue };
            let copies = view.state.standbys().flat_map(|(_, report)| report.copies.values());
            let size =
                copies.filter(|copy| copy.volumes.contains(&name)).map(|copy| copy.size).max();
            let weight = (size.unwrap_or_default(), group.data.len());
            seen.extend(group.data.into_iter().map(|data| data.name));
            if !group.services.iter().any(is_apart) {
                parts.push(Part { name, host, services: group.services, weight });
            }
        }
    }
    parts
}
