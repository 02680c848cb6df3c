//! Rolling updates and rollbacks: decides which replica is replaced next, and when its old copy is removed.
//! [`super::rollout_health`] decides beforehand whether to continue, pause or roll back.
//!
//! A new replica has to be healthy before the old replica is removed and the next is replaced. Without a health check,
//! healthy means running for a while. After a restart, the replica has to run for longer, and until then no further
//! replica of its deployment is removed.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Planner;
use super::reload::{has_current_files, reload_monitor_period};
use super::rollout_health::cap;
use super::targets::{Target, pod_containers};
use crate::host::backoff::STABLE_PERIOD;
use crate::placement::hardware::device_paths;
use muster_model::{
    Assignment, Deployment, Health, Liveness, Phase, PortMode, ReplicaId, Replicas, ServiceName,
    Stage, Waiting,
};

/// How long a replica without a health check has to run. Most misconfigured programs exit sooner.
pub(super) const MONITOR_PERIOD: Duration = Duration::from_secs(3);

impl<'a> Planner<'a> {
    /// Replaces replicas with an outdated spec, a few at a time.
    pub(super) fn update(&mut self) {
        self.assignments.values_mut().for_each(|assignment| assignment.pulls = None);
        for (service, target) in self.targets {
            self.mark_outdated(service);
            let assignments = self.of_service(service);
            let (current, old): (Vec<Assignment>, Vec<Assignment>) = assignments
                .cloned()
                .partition(|a| a.spec_hash == target.spec_hash && !self.stale.contains(&a.replica));
            // The update of a stopped service continues once it is started.
            let is_held = self.revision.deployments[*service].held.is_some();
            if old.is_empty() || is_held && self.rollouts.contains_key(*service) {
                continue;
            }
            if let Some(waiting) = self.blocking_dependency(&target.deployment) {
                let names = old.iter().map(|old| old.replica.to_string());
                self.waiting.extend(names.map(|name| (name, waiting.clone())));
                continue;
            }
            // Replicas that are allowed to fail do not delay others.
            let awaited: Vec<_> = current.iter().filter(|a| !self.tolerates_failure(a)).collect();
            let delay = target.policy.delay();
            let unready = awaited.into_iter().filter(|a| !self.is_proven(a, delay)).count();
            let mut budget = match target.policy.parallelism {
                0 => usize::MAX,
                parallelism => (parallelism as usize).saturating_sub(unready),
            };
            let mut room = self.update_budget(service, current.len() + old.len(), current.len());
            let (up, down): (Vec<_>, Vec<_>) = old.into_iter().partition(|a| self.view.is_up(a));
            // Replicas that do not serve are replaced immediately; serving replicas wait for these replacements.
            budget = budget.saturating_sub(down.len());
            for assignment in down {
                // An unreachable host may return soon with all its replicas.
                let is_alive = self.view.liveness(&assignment.host) == Liveness::Alive;
                // The current host must report a single writer first, or the writer's successor would not wait for it.
                let is_unreported = self.view.status(&assignment).is_none()
                    && target.is_single_writer(assignment.replica.index);
                if is_alive && !is_unreported {
                    self.try_replace(&assignment, target, &mut room);
                } else {
                    let name = assignment.replica.to_string();
                    self.waiting.entry(name).or_insert(Waiting::RollingUpdate);
                }
            }
            for assignment in up {
                if budget > 0 && self.try_replace(&assignment, target, &mut room) {
                    budget -= 1;
                } else {
                    self.waiting.insert(assignment.replica.to_string(), Waiting::RollingUpdate);
                }
            }
        }
    }

    /// Replaces a replica if another replica with the new spec is allowed. A replica that only moves keeps its spec.
    /// Returns whether it was this replica's turn.
    fn try_replace(
        &mut self,
        old: &Assignment,
        target: &'a Target<'a>,
        budget: &mut usize,
    ) -> bool {
        if self.stale.contains(&old.replica)
            && let Some(kept) = self.target_for(&old.replica)
            && kept.spec_hash == old.spec_hash
        {
            self.replace(old, kept);
            return true;
        }
        if *budget == 0 {
            return false;
        }
        *budget -= 1;
        if self.stale.contains(&old.replica) {
            self.replace(old, target);
        } else if !self.reload(old, target) {
            self.pull_and_replace(old, target);
        }
        true
    }

    /// Replaces a replica. A replica that has to stop first keeps running until its host has the new images.
    fn pull_and_replace(&mut self, old: &Assignment, target: &'a Target<'a>) {
        if !self.needs_pull(old, target) {
            return self.replace(old, target);
        }
        let old = Assignment { pulls: Some(target.revision.id().clone()), ..old.clone() };
        match self.view.pull_status(&old).is_some_and(|pull| pull.done) {
            true => self.replace(&old, target),
            false => drop(self.assignments.insert(old.replica.clone(), old)),
        }
    }

    /// Returns true if a running replica would be down while its host fetches other images.
    fn needs_pull(&self, old: &Assignment, target: &Target<'_>) -> bool {
        let runs = self.view.status(old).is_some_and(|status| status.phase == Phase::Running);
        let can_pull = self
            .view
            .hosts
            .get(&old.host)
            .is_some_and(|host| host.facts.pulls_first && host.liveness == Liveness::Alive);
        let deployment = &target.deployment;
        let may_overlap = self.starts_first(old, target)
            && !self.has_anonymous_volumes(old)
            && !has_host_ports(deployment)
            && old.devices.is_empty();
        let images = |revision| -> Vec<_> {
            let containers = pod_containers(revision, &old.replica.service);
            containers.map(|container| (&container.image, container.image_pin())).collect()
        };
        let own = || self.view.state.revision(self.app, &old.revision);
        runs && can_pull && !may_overlap && own().map(images) != Some(images(target.revision))
    }

    /// Returns how many more replicas may get the new spec: limited for a canary, and none while a decision by a user
    /// is pending.
    fn update_budget(&self, service: &ServiceName, total: usize, current: usize) -> usize {
        let Some(rollout) = self.rollouts.get(service) else { return usize::MAX };
        match rollout.stage {
            Stage::Canary | Stage::Paused | Stage::RollbackPaused => 0,
            Stage::Rolling => {
                let deployment = &self.revision.deployments[service];
                cap(deployment, total).map_or(usize::MAX, |cap| cap.saturating_sub(current))
            }
            Stage::RollingBack | Stage::RolledBack => usize::MAX,
        }
    }

    /// Returns the spec for a new or lost replica: the old one until a replica with the new one is healthy, unless this
    /// is the test for it.
    pub(super) fn target_for(&self, replica: &ReplicaId) -> Option<&'a Target<'a>> {
        let target = self.targets.get(&replica.service)?;
        let Some(former) = self.old_targets.get(&replica.service) else { return Some(target) };
        let rollout = self.rollouts.get(&replica.service)?;
        let before = self.previous.into_iter().flat_map(|plan| plan.of_replica(replica));
        let mut before = before.filter(|a| a.replica == *replica && !a.outgoing);
        let was_new = before.any(|a| a.spec_hash == target.spec_hash);
        let is_open = rollout.stage == Stage::Rolling
            && !rollout.passed.is_empty()
            && self.may_update(replica, target);
        Some(if was_new || is_open { target } else { former })
    }

    /// Returns true if another replica may get the new spec.
    fn may_update(&self, replica: &ReplicaId, target: &Target<'_>) -> bool {
        let assignments = self.of_service(&replica.service);
        let (mut total, mut current) = (1, 0);
        for assignment in assignments.filter(|a| a.replica != *replica) {
            total += 1;
            current += usize::from(assignment.spec_hash == target.spec_hash);
        }
        self.update_budget(&replica.service, total, current) > 0
    }

    /// Returns true if a failed replica is within the allowed number of failures, so that other replicas do not wait
    /// for it.
    fn tolerates_failure(&self, assignment: &Assignment) -> bool {
        let rollout = self.rollouts.get(&assignment.replica.service);
        rollout.is_some_and(|rollout| rollout.failed.contains_key(&assignment.replica.index))
    }

    /// Returns true if a replica keeps running while its successor starts, wherever the successor is placed.
    fn starts_first(&self, old: &Assignment, target: &Target<'_>) -> bool {
        let deployment = &target.deployment;
        let pinned = match deployment.replicas {
            Replicas::Count(_) => !self.pins_for(&old.replica, target).is_empty(),
            Replicas::Global => target.revision.has_local_volume(deployment),
        };
        // A replica that cannot run in parallel with its old copy stops first, as does one that is not running.
        // One-shot programs may rely on being the only writer to a file server.
        // Most devices, such as a serial port, serve one program at a time.
        let owns_device =
            deployment.replicas == Replicas::Count(1) && device_paths(deployment).next().is_some();
        let start_first =
            target.policy.start_first.unwrap_or(!target.writes_alone() && !owns_device);
        let start_first = start_first && !deployment.container.has_static_lan_address();
        let start_first = start_first && !target.is_single_writer(old.replica.index);
        let is_fallback = self.view.is_up(old) || self.may_recover(old, target);
        is_fallback && !pinned && start_first
    }

    fn replace(&mut self, old: &Assignment, target: &'a Target<'a>) {
        let deployment = &target.deployment;
        let start_first = self.starts_first(old, target);
        self.assignments.remove(&old.replica);
        self.load.remove(&old.host, &old.replica, deployment, &old.devices);
        // To run beside its old copy, the new replica needs other devices. If none are free, the old copy stops first
        // and its devices are reused.
        if start_first {
            self.load.hold(&old.host, &old.devices);
        }
        let mut placed = self.assign(&old.replica, target, Some(&old.host));
        if !placed && start_first && !old.devices.is_empty() {
            self.load.release(&old.host, &old.devices);
            placed = self.assign(&old.replica, target, Some(&old.host));
            if placed {
                self.waiting.remove(&old.replica.to_string());
            }
        }
        placed = placed && !(start_first && self.revert_blocked_move(old, target));
        // The new copy gets the data of the old copy, and has to be the only writer.
        let new = self.assignments.get(&old.replica);
        let start_first = start_first
            && !(new.is_some_and(|new| new.host == old.host) && self.has_anonymous_volumes(old));
        if !placed {
            self.load.add(&old.host, &old.replica, deployment, &old.devices);
            self.assignments.insert(old.replica.clone(), old.clone());
        } else if start_first && !self.clashes(old, deployment) {
            self.load.hold(&old.host, &old.devices);
            self.outgoing.push(Assignment { outgoing: true, ..old.clone() });
        }
    }

    /// Returns true if an unready replica should be kept as a fallback during an update. A brief database outage can
    /// fail every readiness check at once, and stopping the replicas would add their drain and startup time to the
    /// outage.
    fn may_recover(&self, old: &Assignment, target: &Target<'_>) -> bool {
        let has_come_up = self.view.status(old).is_some_and(|status| {
            status.phase == Phase::Running
                && status.held.is_none()
                && !status.past.never_ready
                && (status.ready || status.health == Health::Unhealthy)
        });
        let mut copies = self.previous.into_iter().flat_map(|plan| plan.of_replica(&old.replica));
        has_come_up
            && old.spec_hash != target.spec_hash
            && !self.is_rolling_back(&old.replica.service)
            && !copies.any(|copy| copy.outgoing)
    }

    fn is_rolling_back(&self, service: &ServiceName) -> bool {
        self.rollouts.get(service).is_some_and(|rollout| rollout.stage.is_back())
    }

    /// Returns true if both copies would use the same host port or device.
    fn clashes(&self, old: &Assignment, deployment: &Deployment) -> bool {
        let new = self.assignments.get(&old.replica).filter(|new| new.host == old.host);
        let Some(new) = new else { return false };
        let of_old: BTreeSet<&String> = old.devices.iter().flatten().collect();
        has_host_ports(deployment) || new.devices.iter().flatten().any(|id| of_old.contains(id))
    }

    /// Removes an old copy once its successor is healthy. The old copy stays if there is no successor, or while another
    /// new replica of its deployment has problems.
    pub(super) fn drop_outgoing(&mut self) {
        let mut outgoing = std::mem::take(&mut self.outgoing);
        // The result is the same for all replicas of a spec, of which there may be thousands.
        let mut in_trouble: BTreeMap<(ServiceName, String), bool> = BTreeMap::new();
        outgoing.retain(|old| match self.assignments.get(&old.replica).cloned() {
            None => true,
            Some(new) => {
                let spec = (new.replica.service.clone(), new.spec_hash.clone());
                let trouble = !self.tolerates_failure(&new)
                    && *in_trouble.entry(spec).or_insert_with(|| self.is_unstable(&new));
                let needed = !self.is_proven(&new, Duration::ZERO) || trouble;
                new.generation > old.generation && needed && !self.is_redundant(old, &new)
            }
        });
        self.outgoing = outgoing;
    }

    /// Returns true if a rollback has started a successor with the same spec as an unready old copy. If that spec is
    /// broken, waiting for the successor to become healthy would keep both running forever.
    fn is_redundant(&self, old: &Assignment, new: &Assignment) -> bool {
        self.is_rolling_back(&old.replica.service)
            && old.spec_hash == new.spec_hash
            && self.view.status(old).is_some()
            && !self.view.is_up(old)
            && self.view.status(new).is_some_and(|status| status.phase == Phase::Running)
    }

    /// Returns true if a replica with this spec exited and has not been stable since.
    fn is_unstable(&mut self, copy: &Assignment) -> bool {
        let siblings = self.of_service(&copy.replica.service);
        let siblings = siblings.filter(|a| a.spec_hash == copy.spec_hash && !a.done);
        let siblings = siblings.filter(|a| !self.tolerates_failure(a));
        let pods = siblings.flat_map(|a| {
            std::iter::once(Cow::Borrowed(a)).chain(self.view.companions(a).map(Cow::Owned))
        });
        let statuses = pods.filter_map(|a| Some((self.view.status(&a)?, a)));
        let unsteady = statuses.filter_map(|(status, assignment)| match status.phase {
            Phase::Failed | Phase::Backoff => Some(None),
            Phase::Running | Phase::Starting if status.restarts > 0 => {
                let left = STABLE_PERIOD.saturating_sub(self.view.ready_for(&assignment));
                (!left.is_zero()).then_some(Some(left))
            }
            Phase::Running
            | Phase::Starting
            | Phase::Pending
            | Phase::Pulling
            | Phase::Stopping
            | Phase::Completed => None,
        });
        let unsteady: Vec<Option<Duration>> = unsteady.collect();
        // A failure changes the state, but becoming stable does not.
        if let Some(left) = unsteady.iter().flatten().max() {
            self.replan_after(*left);
        }
        !unsteady.is_empty()
    }

    pub(super) fn replan_after(&mut self, left: Duration) {
        self.requeue_after = Some(self.requeue_after.map_or(left, |again| again.min(left)));
    }

    /// Returns true if a new replica and its companions have been healthy for at least `delay`.
    pub(super) fn is_proven(&mut self, assignment: &Assignment, delay: Duration) -> bool {
        let companions = self.view.companions(assignment);
        self.is_replica_proven(assignment, delay)
            && companions.into_iter().all(|assignment| self.is_replica_proven(&assignment, delay))
    }

    fn is_replica_proven(&mut self, assignment: &Assignment, delay: Duration) -> bool {
        if assignment.done {
            return true;
        }
        let Some(status) = self.view.status(assignment) else { return false };
        if status.phase == Phase::Completed {
            return true;
        }
        if !status.ready || !has_current_files(assignment, status) {
            return false;
        }
        let needed = match (status.restarts, status.health) {
            (0, Health::Healthy) => Duration::ZERO,
            (0, Health::None | Health::Starting | Health::Unhealthy) => MONITOR_PERIOD,
            (1.., _) => STABLE_PERIOD,
        };
        let needed = needed.max(reload_monitor_period(self.view, assignment, status));
        let left = needed.max(delay).saturating_sub(self.view.ready_for(assignment));
        if left.is_zero() {
            return true;
        }
        self.replan_after(left);
        false
    }
}

fn has_host_ports(deployment: &Deployment) -> bool {
    deployment.ports.iter().any(|port| port.mode == PortMode::Host)
}

#[cfg(test)]
mod tests;
