//! Limits how fast the remaining hosts take over replicas after a mass failure.

use crate::view::ClusterView;
use muster_model::{Liveness, Waiting};

/// While more than half of all hosts are dead, each live one starts at most this many of their replicas at a time.
/// Together with [`Load::brake`](crate::placement::schedule::Load::brake), this prevents overload.
const FAILOVER_STARTS_MAX: usize = 2;

/// Returns the number of dead hosts, and of all hosts.
fn host_counts(view: &ClusterView<'_>) -> (usize, usize) {
    let dead = view.hosts.values().filter(|host| host.liveness == Liveness::Dead).count();
    (dead, view.hosts.len())
}

/// Returns why a replica may not start yet.
pub(super) fn mass_failure(view: &ClusterView<'_>) -> Waiting {
    let (dead, known) = host_counts(view);
    Waiting::MassFailure { dead: dead as u32, known: known as u32 }
}

/// Returns how many replicas may start now after a mass failure, or `None` without one.
pub(super) fn starts_left(view: &ClusterView<'_>) -> Option<usize> {
    let (dead, known) = host_counts(view);
    if dead * 2 <= known {
        return None;
    }
    // A prediction shows the end of the takeover.
    if view.outage.is_some() {
        return Some(usize::MAX);
    }
    let assignments = view.plans.values().flat_map(|plan| &plan.assignments);
    let starting = assignments
        .filter(|a| !a.outgoing && view.liveness(&a.host) != Liveness::Dead && !view.is_up(a));
    Some(((known - dead) * FAILOVER_STARTS_MAX).saturating_sub(starting.count()))
}
