//! What this host does for data on file servers: finds single writers that another host still runs,
//! reports its own writers, and notes when the writers of silent hosts have stopped. See [`crate::volumes::shares`].

use std::collections::{BTreeMap, BTreeSet};

use super::{Core, Effect};
use crate::host::operation::{Failure, Observation};
use crate::host::{Desired, HostMachine};
use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use crate::volumes::shares::{SingleWriter, host_path, other_writer, time_until_fenced, writer_of};
use crate::volumes::standby::written_groups;
use muster_model::{ContainerState, Generation, Liveness, Moment, ReplicaId, RestartPolicy};

/// Returns what only this replica may write to, unless it has ended for good.
pub(super) fn writer(
    view: &ClusterView<'_>,
    seen: &Observation,
    item: &Desired<'_>,
) -> Option<SingleWriter> {
    let replica = &item.assignment.replica;
    let revision = view.state.revision(&replica.app, &item.assignment.revision)?;
    let writer = writer_of(revision, replica)?;
    // After a hold, a completed replica would run again.
    let has_completed = item.deployment.restart != RestartPolicy::Always
        && item.deployment.is_one_shot()
        && states(seen, item).any(|state| state.exit_code() == Some(0));
    // Standby copies decide where a service with copies continues.
    let has_copies = !written_groups(view, item.assignment, &item.deployment).is_empty();
    (!item.assignment.is_over() && !has_completed && !has_copies).then_some(writer)
}

fn states<'s>(
    seen: &'s Observation,
    item: &'s Desired<'_>,
) -> impl Iterator<Item = &'s ContainerState> {
    let own = seen.containers.iter().filter(|container| {
        container.replica == item.assignment.replica
            && container.generation == item.assignment.generation
    });
    own.map(|container| &container.state)
}

/// Returns this host's single writers that are still terminating. They stay fenced until their containers exit.
pub(super) fn terminating_writers(
    view: &ClusterView<'_>,
    seen: &Observation,
    desired: &[Desired<'_>],
) -> BTreeSet<ReplicaId> {
    let own = view.state.standbys_of(view.me).into_iter();
    own.flat_map(|own| seen.terminating_containers(&own.writers, desired))
        .map(|c| c.replica.clone())
        .collect()
}

/// Returns true for a single writer that has not started here, and that another host may still run.
pub(super) fn awaits_other_writer(
    view: &ClusterView<'_>,
    seen: &Observation,
    item: &Desired<'_>,
) -> bool {
    let runs = |state| matches!(state, &ContainerState::Running | &ContainerState::Paused);
    writer(view, seen, item).is_some()
        && !states(seen, item).any(runs)
        && other_writer(view, &item.assignment.replica, view.me).is_some()
}

/// Returns the single writers that this host fences.
pub(super) fn fenced_writers(
    desired: &[Desired<'_>],
    view: &ClusterView<'_>,
    machine: &HostMachine,
) -> BTreeSet<ReplicaId> {
    // A start can outlast its assignment, and has no status then.
    let before = view.state.standbys_of(view.me).into_iter().flat_map(|own| &own.writers);
    let starting = before.filter(|replica| machine.starting(replica).next().is_some());
    let is_movable =
        |item: &&Desired<'_>| writer(view, machine.seen(), item).is_some_and(|it| it.is_movable);
    let movable = desired.iter().filter(is_movable).map(|item| &item.assignment.replica);
    starting
        .chain(movable)
        .cloned()
        .chain(terminating_writers(view, machine.seen(), desired))
        .collect()
}

impl Core {
    /// Returns the paths that have to be on a file server before a container of a replica starts.
    ///
    /// # Errors
    ///
    /// Those of [`Self::may_start`].
    pub fn shares_of(
        &self,
        replica: &ReplicaId,
        generation: Generation,
    ) -> Result<BTreeSet<String>, Failure> {
        self.may_start(replica, generation)?;
        let (state, app) = (&self.state, &replica.app);
        let assigned = state.plan(app).and_then(|plan| {
            let mut all = plan.of_replica(replica).iter();
            let own = all.find(|assignment| {
                assignment.host == self.me && assignment.generation == generation
            })?;
            Some((state.revision(app, &own.revision)?, spec_of(state, plan, own)?))
        });
        // A rollout can go back to a revision from before the share was known.
        let revisions = state.winner(app).into_iter().chain(assigned.as_ref().map(|(own, _)| *own));
        let deployments = revisions.flat_map(|revision| revision.all_deployments());
        let known: BTreeSet<&String> =
            deployments.flat_map(|(_, one)| one.placement.shared.keys()).collect();
        let Some((revision, deployment)) = assigned.filter(|_| !known.is_empty()) else {
            return Ok(BTreeSet::new());
        };
        let values = deployment.template_values(app, replica.index, Some((&self.me, &self.facts)));
        let mounts = deployment.mounts();
        let paths = mounts.filter_map(|mount| host_path(revision, &mount.source, values.as_ref()));
        Ok(paths.filter(|path| known.contains(path)).collect())
    }

    /// Reports silent hosts that have stopped what they fence. This is a record, because an agent that starts later
    /// cannot measure the silence any more.
    pub(super) fn report_lost_hosts(&mut self, now: Moment, out: &mut Vec<Effect>) {
        let known = self.state.standbys_of(&self.me).map(|own| &own.lost);
        let silent = self.state.standbys().filter(|(host, report)| {
            !(report.writers.is_empty() && report.voters.is_empty())
                && self.membership.liveness(host) == Liveness::Dead
        });
        let (mut lost, mut again) = (BTreeMap::new(), None);
        let mut view = None;
        for (host, _) in silent {
            let last = self.state.last_version(host);
            let is_known = known.and_then(|known| known.get(host)) == Some(&last);
            let left = || time_until_fenced(view.get_or_insert_with(|| self.view()), host);
            match (!is_known).then(left) {
                Some(None) => {}
                Some(Some(left)) if !left.is_zero() => {
                    again = again.into_iter().chain([now + left]).min();
                }
                Some(Some(_)) | None => _ = lost.insert(host.clone(), last),
            }
        }
        if let Some(again) = again {
            self.replan_at(again);
        }
        if !self.state.is_removed(&self.me) {
            self.update_standbys(out, |report| report.lost = lost);
        }
    }
}
