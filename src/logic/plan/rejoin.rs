//! Handles hosts that return after others have taken over their replicas. If a host was only disconnected, its replicas
//! are still running: they stay, and their replacements are removed. Does not affect replicas with data, which were
//! never replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Planner;
use super::gang::gang_of;
use super::targets::Target;
use crate::placement::schedule;
use muster_model::{Assignment, Generation, HostId, Liveness, ReplicaId, Replicas};

/// How long a host has to report a surviving replica as ready before its replacement is removed. Right after a reboot,
/// it may still report the old status.
const CONFIRM_PERIOD: Duration = Duration::from_secs(3);

impl<'a> Planner<'a> {
    /// Returns the oldest ready copy of each replica on a returned host or from another side of a healed partition.
    pub(super) fn survivors(&self) -> BTreeMap<&'a ReplicaId, &'a Assignment> {
        let mut oldest: BTreeMap<&ReplicaId, &Assignment> = BTreeMap::new();
        for copy in self.unplanned_copies() {
            let Some(target) = self.targets.get(&copy.replica.service) else { continue };
            let host = self.view.hosts.get(&copy.host);
            let fits = host.is_some_and(|host| {
                host.liveness == Liveness::Alive
                    && schedule::unfit(&target.deployment, &copy.host, host).is_none()
            });
            let is_usable = fits && self.is_desired(copy, target) && self.view.is_up(copy);
            if !is_usable || self.has_index_conflict(copy, target) {
                continue;
            }
            let known = oldest.entry(&copy.replica).or_insert(copy);
            if copy.generation < known.generation {
                *known = copy;
            }
        }
        oldest
    }

    /// Returns copies that the previous plan does not contain: on hosts that were dead, or planned on another side of a
    /// partition.
    fn unplanned_copies(&self) -> impl Iterator<Item = &'a Assignment> {
        let left = self.previous.into_iter().flat_map(|plan| &plan.away);
        let theirs =
            self.concurrent_plans.iter().flat_map(|plan| plan.assignments.iter().chain(&plan.away));
        left.chain(theirs).filter(|copy| !copy.outgoing)
    }

    /// Returns true if the deployment wants this copy, and it may run on another host.
    fn is_desired(&self, copy: &Assignment, target: &Target<'_>) -> bool {
        let deployment = &target.deployment;
        let is_counted = match deployment.replicas {
            Replicas::Count(count) => {
                copy.replica.index <= count && self.pins_for(&copy.replica, target).is_empty()
            }
            Replicas::Global => true,
        };
        is_counted
            && copy.spec_hash == target.spec_hash
            && !copy.is_over()
            && !target.is_single_writer(copy.replica.index)
            && !deployment.is_one_shot()
            && gang_of(deployment).is_none()
    }

    /// Returns true if a surviving copy replaces the current one.
    pub(super) fn replaces(
        &mut self,
        survivor: &Assignment,
        ours: &Assignment,
        target: &Target<'_>,
    ) -> bool {
        if survivor.generation == ours.generation && survivor.host == ours.host {
            return false;
        }
        if ours.spec_hash != target.spec_hash || !self.view.is_up(ours) {
            return true;
        }
        if survivor.generation >= ours.generation {
            return false;
        }
        let left = CONFIRM_PERIOD.saturating_sub(self.view.ready_for(survivor));
        if !left.is_zero() {
            self.replan_after(left);
        }
        left.is_zero()
    }

    /// Restores surviving copies of replicas that run nowhere else.
    pub(super) fn restore_survivors(
        &mut self,
        survivors: &BTreeMap<&'a ReplicaId, &'a Assignment>,
    ) {
        for (replica, survivor) in survivors {
            let Some(target) = self.targets.get(&replica.service) else { continue };
            if self.assignments.contains_key(*replica) {
                continue;
            }
            self.drop_newer_copies(survivor);
            let revision = target.revision.id().clone();
            let survivor = Assignment { revision, ..(*survivor).clone() };
            self.load.add(&survivor.host, replica, &target.deployment, &survivor.devices);
            self.assignments.insert((*replica).clone(), survivor);
        }
    }

    /// Removes the copies of a replica that were started after one that stays.
    pub(super) fn drop_newer_copies(&mut self, kept: &Assignment) {
        let companions: Vec<Assignment> = self.view.companions(kept).collect();
        for assignment in companions.iter().chain([kept]) {
            let highest = self.highest.get(&assignment.replica).copied().unwrap_or_default();
            if highest > assignment.generation.max(self.cancelled_generation(&assignment.replica)) {
                let of_service =
                    self.abandoned.entry(assignment.replica.service.clone()).or_default();
                of_service.insert(assignment.replica.index, highest);
            }
        }
    }

    /// Records which copies may still be running on dead hosts, or on returned ones that have not confirmed them.
    pub(super) fn record_unreachable(
        &mut self,
        survivors: &BTreeMap<&'a ReplicaId, &'a Assignment>,
    ) {
        let mut away = std::mem::take(&mut self.stranded);
        away.extend(self.unplanned_copies().cloned());
        away.retain_mut(|copy| {
            let Some(target) = self.targets.get(&copy.replica.service) else { return false };
            let Some(host) = self.view.hosts.get(&copy.host) else { return false };
            let counts = self.assignments.get(&copy.replica);
            let is_there = counts.is_some_and(|assignment| {
                assignment.host == copy.host && assignment.generation >= copy.generation
            });
            // It replaces the later copy once it is confirmed.
            let is_awaited = counts
                .is_some_and(|assignment| copy.generation < assignment.generation)
                && survivors
                    .get(&copy.replica)
                    .is_some_and(|assignment| copy_key(assignment) == copy_key(copy));
            let may_run = host.liveness != Liveness::Alive || is_awaited;
            copy.revision = target.revision.id().clone();
            !is_there && may_run && self.is_desired(copy, target)
        });
        away.sort_by(|a, b| copy_key(a).cmp(&copy_key(b)));
        away.dedup_by(|a, b| copy_key(a) == copy_key(b));
        self.stranded = away;
    }
}

fn copy_key(copy: &Assignment) -> (&ReplicaId, Generation, &HostId) {
    (&copy.replica, copy.generation, &copy.host)
}
