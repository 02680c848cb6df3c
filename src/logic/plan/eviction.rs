//! Decides which replicas stay on their host, and which ones have to leave.

use std::time::Duration;

use super::Planner;
use super::gang::gang_of;
use super::targets::Target;
use crate::placement::hardware::lacks_device;
use crate::placement::schedule::{self, Request};
use crate::placement::shutdown;
use crate::volumes::shares::{has_stopped, single_writer};
use muster_model::{Assignment, Deployment, Liveness, Phase, Replicas, RestartPolicy, Waiting};

/// How long the engine of a live host may be unavailable before its stopped replicas move to other hosts: the same as
/// for a hanging agent.
const ENGINE_DOWN_TIMEOUT: Duration = Duration::from_secs(8);

impl Planner<'_> {
    /// Keeps replicas on their host if they may stay there.
    pub(super) fn keep(&mut self) {
        self.load_move_backoffs();
        let cancelled = self.cancel_failed_moves();
        let survivors = self.survivors();
        for assignment in self.previous.map(|plan| plan.assignments.as_slice()).unwrap_or_default()
        {
            let service = &assignment.replica.service;
            let Some(target) = self.targets.get(service) else { continue };
            if gang_of(&target.deployment).is_some() {
                continue;
            }
            if let Replicas::Count(count) = target.deployment.replicas
                && assignment.replica.index > count
            {
                continue;
            }
            let assignment = match self.is_superseded(assignment, target) {
                false => assignment,
                true => match self.successor_of(assignment, target) {
                    Some(successor) => successor,
                    None => continue,
                },
            };
            let stays = cancelled.contains(&assignment.replica);
            if stays && !assignment.outgoing {
                // The copy that failed to start.
                continue;
            }
            if assignment.outgoing && !stays {
                if self.view.liveness(&assignment.host) != Liveness::Dead {
                    self.load.hold(&assignment.host, &assignment.devices);
                    self.outgoing.push(assignment.clone());
                }
                continue;
            }
            let back = assignment.outgoing.then(|| assignment.clone());
            let back = back.map(|back| Assignment { outgoing: false, ..back });
            let assignment = back.as_ref().unwrap_or(assignment);
            let survivor = survivors.get(&assignment.replica).copied();
            let mut kept = self.resolve_conflict(assignment, survivor, target);
            self.record_exit(&mut kept, target);
            if self.must_evict(&kept, target) {
                self.stranded.push(kept);
                continue;
            }
            // A retry may have to wait for a dependency. Only the old revision shows that it is still due.
            if target.spec_hash == kept.spec_hash && !self.stale.contains(&kept.replica) {
                kept.revision = target.revision.id().clone();
            }
            // A plan of an older coordinator contains none.
            let requests = &target.deployment.container.device_requests;
            if target.spec_hash == kept.spec_hash && requests.len() != kept.devices.len() {
                self.stale.insert(kept.replica.clone());
            }
            self.load.add(&kept.host, &kept.replica, &target.deployment, &kept.devices);
            self.assignments.insert(kept.replica.clone(), kept);
        }
        self.restore_survivors(&survivors);
        self.drop_global_duplicates();
        self.record_unreachable(&survivors);
    }

    /// Records that a replica has exited permanently, so that it does not run again whatever happens to its host, and
    /// whether a user requests a retry.
    fn record_exit(&mut self, kept: &mut Assignment, target: &Target<'_>) {
        if target.deployment.restart == RestartPolicy::Always {
            (kept.done, kept.failed) = (false, false);
            return;
        }
        let last = self.view.last_status(kept);
        if self.has_pending_restart(kept, last) {
            return;
        }
        kept.done |= last.is_some_and(|status| status.phase == Phase::Completed);
        let failed = last.is_some_and(|status| {
            status.phase == Phase::Failed && status.exit_code.is_some_and(|code| code != 0)
        });
        kept.failed |= failed && target.deployment.is_one_shot();
        let own = self.view.state.revision(self.app, &kept.revision);
        let own = own.and_then(|own| own.deployments.get(&kept.replica.service));
        let is_over = kept.failed || failed;
        if is_over && own.is_some_and(|own| own.attempt < target.deployment.attempt) {
            kept.failed = false;
            self.stale.insert(kept.replica.clone());
        }
    }

    /// Resolves conflicts with a copy that has a higher generation: one that survived a partition, or was planned on
    /// its other side. If our copy serves with the current spec, it stays, and the other one is removed. Otherwise, the
    /// other one takes precedence if it has the current spec, or the replica is replaced with an even higher
    /// generation.
    fn resolve_conflict(
        &mut self,
        ours: &Assignment,
        survivor: Option<&Assignment>,
        target: &Target<'_>,
    ) -> Assignment {
        if let Some(survivor) = survivor.filter(|survivor| self.replaces(survivor, ours, target)) {
            self.drop_newer_copies(survivor);
            return survivor.clone();
        }
        let theirs = self
            .concurrent_plans
            .iter()
            .flat_map(|plan| &plan.assignments)
            .filter(|theirs| theirs.replica == ours.replica && !theirs.outgoing)
            .max_by_key(|theirs| theirs.generation);
        let highest = self.highest.get(&ours.replica).copied().unwrap_or_default();
        if ours.spec_hash == target.spec_hash && self.view.is_up(ours) && !ours.is_over() {
            self.drop_newer_copies(ours);
            return ours.clone();
        }
        if let Some(theirs) = theirs.filter(|theirs| theirs.generation > ours.generation) {
            let wanted = target.spec_hash == theirs.spec_hash;
            let is_alive = self.view.liveness(&theirs.host) != Liveness::Dead;
            let pins = self.pins_for(&ours.replica, target);
            let data = pins.iter().all(|(_, host)| *host == theirs.host);
            if wanted && is_alive && data && theirs.generation >= highest {
                return theirs.clone();
            }
        }
        let clash = theirs.is_some_and(|theirs| {
            theirs.generation == ours.generation
                && theirs.host == ours.host
                && theirs.spec_hash != ours.spec_hash
        });
        if highest > ours.generation.max(self.cancelled_generation(&ours.replica)) || clash {
            self.stale.insert(ours.replica.clone());
        }
        ours.clone()
    }

    /// Returns true if a replica has to leave its host immediately: the host is dead, no data ties the replica to it,
    /// and it cannot become a second writer. Leaving a drained host works like an update instead.
    fn must_evict(&mut self, assignment: &Assignment, target: &Target<'_>) -> bool {
        let deployment = &target.deployment;
        let host = self.view.hosts.get(&assignment.host);
        // A completed one-shot is not run again because its host died. For global services, other hosts have replicas
        // of their own.
        if assignment.is_over() {
            return deployment.replicas == Replicas::Global && host.is_none();
        }
        let dead = self.view.liveness(&assignment.host) == Liveness::Dead;
        let unfit = |host| schedule::unfit(deployment, &assignment.host, host).is_some();
        let unwanted = host.is_some_and(unfit);
        let cramped = !dead && !unwanted && self.should_relocate(assignment, deployment);
        let stranded = !dead && self.is_stranded(assignment, deployment);
        if !dead && !unwanted && !cramped && !stranded {
            return false;
        }
        if deployment.replicas == Replicas::Global {
            return unwanted || self.view.is_gone(&assignment.host);
        }
        if let Some((data, _)) = self.pins_for(&assignment.replica, target).into_iter().next() {
            if dead {
                let host = self.view.host_name(&assignment.host);
                let waiting = Waiting::DataOnDeadHost { data, host };
                self.waiting.insert(assignment.replica.to_string(), waiting);
            }
            return false;
        }
        if dead
            && let Some(writer) =
                single_writer(target.revision, deployment, assignment.replica.index)
            && !has_stopped(self.view, &assignment.host, &assignment.replica)
        {
            // Older agents could not read a plan with a reason of its own.
            let host = self.view.host_name(&assignment.host);
            let waiting = Waiting::DataOnDeadHost { data: writer.data, host };
            self.waiting.insert(assignment.replica.to_string(), waiting);
            return false;
        }
        if (unwanted || cramped) && !dead {
            self.stale.insert(assignment.replica.clone());
        }
        stranded || dead && self.view.is_gone(&assignment.host)
    }

    /// Returns true if a replica stopped with its host's engine, which has not returned, and another host can take
    /// over. Containers that keep running without their engine stay.
    fn is_stranded(&mut self, assignment: &Assignment, deployment: &Deployment) -> bool {
        let Some(host) = self.view.hosts.get(&assignment.host) else { return false };
        let phase = self.view.status(assignment).map(|status| status.phase);
        if !host.facts.engine_version.is_empty() || phase == Some(Phase::Running) {
            return false;
        }
        let left = ENGINE_DOWN_TIMEOUT.saturating_sub(self.view.engine_away_for(&assignment.host));
        if !left.is_zero() {
            self.replan_after(left);
            return false;
        }
        schedule::has_room_elsewhere(
            in_place_request(assignment, deployment),
            self.view,
            &self.load,
        )
    }

    /// Returns true if another host is suitable, and the replica's own has a full disk or a port conflict, lacks a
    /// device, or is shutting down.
    fn should_relocate(&self, assignment: &Assignment, deployment: &Deployment) -> bool {
        let host = self.view.hosts.get(&assignment.host);
        let full = host.is_some_and(|host| host.facts.disk_full);
        let lost = host.is_some_and(|host| schedule::lost_port(deployment, host).is_some());
        let fails = self.view.status(assignment).is_some_and(|status| {
            status.failures > 0 && !matches!(status.phase, Phase::Running | Phase::Completed)
        });
        let request = in_place_request(assignment, deployment);
        let is_evicted = host.is_some_and(|host| host.facts.boot.shutting_down)
            && shutdown::may_move(self.view, assignment, deployment);
        let unplugged = host.is_some_and(|host| lacks_device(deployment, host.facts));
        ((full || unplugged) && fails || lost || is_evicted)
            && schedule::has_room_elsewhere(request, self.view, &self.load)
    }
}

/// Returns a request for the replica's current host.
fn in_place_request<'a>(assignment: &'a Assignment, deployment: &'a Deployment) -> Request<'a> {
    let (replica, current) = (&assignment.replica, Some(&assignment.host));
    Request { replica, deployment, pinned: None, current }
}
