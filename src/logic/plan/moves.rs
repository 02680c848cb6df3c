//! Cancels failed moves. If the replacement on the new host does not become ready, it is removed, and the old replica
//! keeps serving. For a while, no other replica of the service moves to that host.
//! Does not handle updates; see [`super::rollout_health`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Planner;
use super::replica_failure::failure;
use super::targets::Target;
use muster_model::{
    Assignment, Generation, HostId, Liveness, MoveBackoff, ReplicaId, ServiceName, Waiting,
};

/// Time limit for a move: the same as the progress deadline of a Kubernetes Deployment.
const MOVE_TIMEOUT: Duration = Duration::from_secs(600);

impl<'a> Planner<'a> {
    /// Loads failed moves from the previous plan. Drops the moves that no longer apply: the service runs there now, has
    /// another spec, or the host is gone.
    pub(super) fn load_move_backoffs(&mut self) {
        let Some(previous) = self.previous else { return };
        for (service, hosts) in &previous.setbacks {
            let Some(target) = self.targets.get(service) else { continue };
            let runs_on = |host: &HostId| {
                let mut existing = previous.of_service(service).iter();
                existing.any(|a| a.host == *host && !a.outgoing && self.view.is_up(a))
            };
            let mut kept = hosts.clone();
            kept.retain(|host, setback| {
                let is_there = self.view.hosts.contains_key(host);
                is_there && setback.spec_hash == target.spec_hash && !runs_on(host)
            });
            if !kept.is_empty() {
                self.move_backoffs.insert(service.clone(), kept);
            }
        }
        self.abandoned = previous.given_up.clone();
    }

    /// Removes the copies of failed moves. Returns their replicas.
    pub(super) fn cancel_failed_moves(&mut self) -> BTreeSet<&'a ReplicaId> {
        let mut given_up = BTreeSet::new();
        for (new, old) in self.previous.into_iter().flat_map(|plan| plan.moves()) {
            let is_alone = self.previous.is_some_and(|p| p.of_replica(&new.replica).len() == 2);
            let serves = self.view.serves(old) && self.targets.contains_key(&new.replica.service);
            if !is_alone || !serves || self.view.is_up(new) {
                continue;
            }
            let Some(reason) = self.move_failure(new) else { continue };
            let companions: Vec<Assignment> = self.view.companions(new).collect();
            for assignment in companions.iter().chain([new]) {
                let of_service =
                    self.abandoned.entry(assignment.replica.service.clone()).or_default();
                of_service.insert(assignment.replica.index, assignment.generation);
            }
            let hosts = self.move_backoffs.entry(new.replica.service.clone()).or_default();
            let before = hosts.get(&new.host).map_or(0, |backoff| backoff.times);
            let backoff = MoveBackoff {
                index: new.replica.index,
                spec_hash: new.spec_hash.clone(),
                times: before.saturating_add(1),
                reason,
            };
            hosts.insert(new.host.clone(), backoff);
            given_up.insert(&new.replica);
        }
        self.apply_move_backoffs();
        given_up
    }

    /// Returns why a moved replica or a companion has failed, or `None` if it may still become ready.
    fn move_failure(&mut self, new: &Assignment) -> Option<String> {
        // Failures of a dead host do not count, as its replicas move anyway.
        if self.view.liveness(&new.host) == Liveness::Dead {
            return None;
        }
        let companions = self.view.companions(new);
        let statuses: Vec<_> =
            companions.filter_map(|assignment| self.view.status(&assignment)).collect();
        let mut statuses = self.view.status(new).into_iter().chain(statuses);
        if let Some(reason) = statuses.find_map(failure) {
            return Some(reason);
        }
        let left = MOVE_TIMEOUT.saturating_sub(self.view.moving_for(new));
        if left.is_zero() {
            return Some(format!("was not ready after {} min", MOVE_TIMEOUT.as_secs() / 60));
        }
        self.replan_after(left);
        None
    }

    /// Makes hosts with a failed move the last choice for the duration of their pause.
    fn apply_move_backoffs(&mut self) {
        let mut soonest: Option<Duration> = None;
        for (service, hosts) in &self.move_backoffs {
            for (host, backoff) in hosts {
                let since = self.view.set_back_for(self.app, service, host, backoff.times);
                let left = backoff.pause().saturating_sub(since);
                if left.is_zero() {
                    continue;
                }
                self.load.shun(&self.replica(service, 0), host);
                soonest = Some(soonest.map_or(left, |soonest| soonest.min(left)));
            }
        }
        if let Some(left) = soonest {
            self.replan_after(left);
        }
    }

    /// Returns true if a service may currently not move to a host.
    pub(super) fn in_move_backoff(&self, service: &ServiceName, host: &HostId) -> bool {
        self.load.shuns(&self.replica(service, 0), host)
    }

    /// Reverts the assignment of a replica to a host if the replica is healthy elsewhere and failed to start on that
    /// host before. Returns whether the assignment was reverted.
    pub(super) fn revert_blocked_move(&mut self, old: &Assignment, target: &Target<'_>) -> bool {
        let Some(new) = self.assignments.get(&old.replica) else { return false };
        let service = &old.replica.service;
        let is_move = new.spec_hash == old.spec_hash && new.host != old.host;
        if !is_move || !self.in_move_backoff(service, &new.host) {
            return false;
        }
        let new = new.clone();
        let backoff = self.move_backoffs.get(service).and_then(|hosts| hosts.get(&new.host));
        let reason = backoff.map(|backoff| backoff.reason.clone()).unwrap_or_default();
        let host = self.view.host_name(&new.host);
        self.load.remove(&new.host, &new.replica, &target.deployment, &new.devices);
        self.assignments.remove(&new.replica);
        let waiting = Waiting::DidNotComeUp { host, reason };
        self.waiting.insert(old.replica.to_string(), waiting);
        true
    }

    /// Returns the generation of a cancelled move if it is higher than the current generation.
    pub(super) fn cancelled_generation(&self, replica: &ReplicaId) -> Generation {
        let of_service = self.abandoned.get(&replica.service);
        let generation = of_service.and_then(|of_service| of_service.get(&replica.index));
        generation.copied().unwrap_or_default()
    }
}

/// Drops the generations of cancelled moves once their replicas have higher generations or were removed.
pub(super) fn prune_cancelled(
    given_up: &mut BTreeMap<ServiceName, BTreeMap<u32, Generation>>,
    existing: &[Assignment],
) {
    let now = |service: &ServiceName, index: u32| {
        let mut active = existing.iter().filter(|a| !a.outgoing);
        active.find(|a| a.replica.service == *service && a.replica.index == index)
    };
    for (service, of_service) in given_up.iter_mut() {
        of_service.retain(|index, generation| {
            now(service, *index).is_some_and(|a| a.generation < *generation)
        });
    }
    given_up.retain(|_, of_service| !of_service.is_empty());
}
