//! Selects one host for several services. Evaluates each host with their total requirements, as if all replicas were
//! placed there.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::load::service_key;
use super::ranking::Rank;
use super::{Load, Rejections, reject, reject_static};
use crate::membership::coordinator::weight;
use crate::view::{ClusterView, HostView};
use muster_model::{Deployment, Filter, HostId, Liveness, ReplicaId};

/// Maximum number of replicas per service to simulate. More would not change which host is best.
const SIMULATED_MAX: u32 = 100;

/// One of the services to place together.
#[derive(Debug, Clone, Copy)]
pub struct Part<'a> {
    /// One of the service's replicas.
    pub replica: &'a ReplicaId,
    /// The service's deployment.
    pub deployment: &'a Deployment,
    /// Desired number of replicas; 0 for a job, which has none until it runs.
    pub count: u32,
}

/// Returns the best host for all parts, or which hosts each filter rejected. A host with enough resources for all
/// replicas is preferred to one for a single replica of each, which is the minimum. `bound` restricts the search to one
/// host. `running` contains the current number of replicas on each host, whose load is not counted again.
pub fn place_together<'a>(
    parts: &[Part<'_>],
    bound: Option<&HostId>,
    running: &BTreeMap<&HostId, u32>,
    view: &ClusterView<'a>,
    load: &Load,
) -> Result<&'a HostId, Rejections> {
    let best = |most| best_host(parts, most, (bound, running), view, load);
    if let Some(host) = best(SIMULATED_MAX).or_else(|| best(1)) {
        return Ok(host);
    }
    let mut rejections = Rejections::default();
    for (host, host_view) in view.hosts.iter().filter(|(_, it)| it.liveness == Liveness::Alive) {
        if let Some(filter) = rejected(parts, 1, (host, host_view), (bound, running), load) {
            rejections.add(filter, &host_view.facts.name);
        }
    }
    Err(rejections)
}

/// Like [`place_together`], but only accepts a host with enough resources for all replicas.
pub(crate) fn place_all<'a>(
    parts: &[Part<'_>],
    bound: Option<&HostId>,
    running: &BTreeMap<&HostId, u32>,
    view: &ClusterView<'a>,
    load: &Load,
) -> Option<&'a HostId> {
    best_host(parts, SIMULATED_MAX, (bound, running), view, load)
}

fn best_host<'a>(
    parts: &[Part<'_>],
    most: u32,
    (bound, running): (Option<&HostId>, &BTreeMap<&HostId, u32>),
    view: &ClusterView<'a>,
    load: &Load,
) -> Option<&'a HostId> {
    let fits = view.hosts.iter().filter(|(host, host_view)| {
        host_view.liveness == Liveness::Alive
            && rejected(parts, most, (host, host_view), (bound, running), load).is_none()
    });
    let ranks = fits.map(|(host, host_view)| {
        let n_running = running.get(*host).copied().unwrap_or_default();
        (rank(parts, (host, host_view), n_running, load), *host)
    });
    ranks.min().map(|(_, host)| host)
}

/// Returns the first filter that rejects a host with this many replicas of each part.
fn rejected(
    parts: &[Part<'_>],
    most: u32,
    (host, view): (&HostId, &HostView<'_>),
    (bound, running): (Option<&HostId>, &BTreeMap<&HostId, u32>),
    load: &Load,
) -> Option<Filter> {
    if bound.is_some_and(|bound| bound != host) {
        return Some(Filter::Data);
    }
    // A replica with data on a drained host is replaced there, but no other replica starts there.
    let held = bound.is_some() && running.contains_key(host);
    if !view.is_schedulable() && !held {
        return Some(Filter::Availability);
    }
    if let Some(filter) = parts.iter().find_map(|part| reject_static(part.deployment, host, view)) {
        return Some(filter);
    }
    let mut load = load.of_host(host);
    for part in parts {
        let key = service_key(part.replica);
        for _ in 0..part.count.min(most) {
            if let Some(filter) = reject((part.deployment, &key), host, view, &load) {
                return Some(filter);
            }
            let devices = load.grant(host, part.deployment, view).unwrap_or_default();
            load.add(host, part.replica, part.deployment, &devices);
        }
    }
    None
}

/// Returns the score; lower is better. The number of replicas to move comes first, then the rank for the first service.
fn rank(
    parts: &[Part<'_>],
    (host, view): (&HostId, &HostView<'_>),
    running: u32,
    load: &Load,
) -> (bool, Reverse<u32>, Option<Rank>) {
    let shuns = |part: &Part<'_>| load.avoids(&service_key(part.replica), host);
    let is_last = view.facts.disk_full || parts.iter().any(shuns);
    let first = parts.first().map(|part| {
        let key = service_key(part.replica);
        Rank::new(&key, weight(&key, host), view, load.on(host))
    });
    (is_last, Reverse(running), first)
}
