//! Plans that put data on the target of a move before it has arrived.

use std::net::SocketAddr;

use crate::view::ClusterView;
use crate::volumes::handover::{is_takeover_target, moved_to};
use crate::volumes::may_mount;
use crate::volumes::moves::records::is_list_stale;
use crate::volumes::moves::{Move, incoming, is_accepted, ordered, ordering_revision};
use muster_model::{AppName, Liveness, Plan, ReplicaId};

/// Returns the ordered moves whose data the plan of an app has on their target.
pub fn planned(view: &ClusterView<'_>, app: &AppName) -> Vec<Move> {
    let Some(plan) = view.plans.get(app) else { return Vec::new() };
    let mut moves = ordering_revision(view, plan).map(ordered).unwrap_or_default();
    moves.retain(|one| plan.pins.get(&one.spec.name) == Some(&one.to));
    moves
}

/// Returns the moves for which a plan is ahead of the data.
pub(crate) fn premature(view: &ClusterView<'_>, plan: &Plan) -> Vec<Move> {
    let mut moves = planned(view, &plan.app);
    moves.retain(|one @ Move { spec, from, to, .. }| {
        let name = &spec.name;
        let is_incomplete = view.has_volume(to, &incoming(name))
            || !view.has_volume(to, name) && view.has_volume(from, name);
        // Otherwise, the plan is right to have the volume there.
        let has_arrived = is_accepted(view, plan, one)
            || moved_to(view, name, from).is_some()
            || is_list_stale(view, to)
            || is_takeover_target(view, name, to);
        is_incomplete && !has_arrived
    });
    moves
}

/// Returns true if a plan has a volume on this host before it has arrived.
pub(crate) fn is_awaited(view: &ClusterView<'_>, volume: &str) -> bool {
    let pinning = view.plans.values().filter(|plan| plan.pins.get(volume) == Some(view.me));
    pinning.flat_map(|plan| premature(view, plan)).any(|one| one.spec.name == volume)
}

/// Returns the premature moves to this host whose source has stopped using the data, with the address of the source
/// unless it was removed.
pub fn arrivals(view: &ClusterView<'_>) -> Vec<(Move, Option<SocketAddr>)> {
    let all = view.plans.values().flat_map(|plan| premature(view, plan));
    let ready = all.filter(|one| one.to == *view.me).filter_map(|one| {
        if view.state.is_removed(&one.from) {
            return Some((one, None));
        }
        let address = view.hosts.get(&one.from)?.facts.address;
        one.is_released(view).then_some((one, Some(address)))
    });
    ready.collect()
}

impl Move {
    /// Returns true if the old host has no container left that could write to the volume, and will get none.
    pub fn is_released(&self, view: &ClusterView<'_>) -> bool {
        let Some(plan) = view.plans.get(&self.app) else { return false };
        let uses = |replica: &ReplicaId| {
            let service = plan.run(replica).map_or(&replica.service, |run| &run.of);
            replica.app == self.app
                && self.services.contains(service)
                && self.replica.is_none_or(|index| index == replica.index)
        };
        // A replica that has ended for good stays in the plan, and one with an earlier revision may not have the
        // volume.
        let assignments = plan
            .assignments
            .iter()
            .chain(&plan.away)
            .filter(|assignment| assignment.host == self.from);
        let (active, others): (Vec<_>, Vec<_>) = assignments.partition(|assignment| {
            !assignment.is_over() && may_mount(view, assignment, &self.spec.name)
        });
        let mut reported = view.statuses_of(&self.from).filter(|status| {
            !others.iter().any(|assignment| {
                assignment.replica == status.replica && assignment.generation == status.generation
            })
        });
        view.liveness(&self.from) == Liveness::Alive
            && !active.iter().any(|assignment| uses(&assignment.replica))
            && !reported.any(|status| uses(&status.replica))
    }
}
