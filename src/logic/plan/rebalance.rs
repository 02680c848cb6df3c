//! Rebalances running replicas after a host has joined or returned: moves one replica per app at a time, starting the
//! new one before the old one stops. Never moves replicas that have data, run to completion, or are unhealthy. Never
//! reverts its own moves, so it always terminates.
//!
//! There are two reasons for a move. First, a deployment has at least two more replicas on a host (or on hosts with the
//! same value of its spread attribute) than it would have on another one; each such move reduces the sum of squares.
//! Second, one host has much more reserved than another; then, only a replica that is small compared to the difference
//! moves, so that even several coordinators that move replicas at the same time cannot reverse it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Planner;
use super::gang::gang_of;
use super::targets::Target;
use crate::placement::schedule::{self, Ranking, Request};
use muster_model::{Assignment, HostId, Liveness, ReplicaId, Replicas, ServiceName};

/// How long everything of an app must be ready before a move, and again before the next one, as a new host may
/// disappear again.
const SETTLE_PERIOD: Duration = Duration::from_secs(60);
/// The same if all replicas of a deployment are on one host, which is then a single point of failure.
const SINGLE_HOST_SETTLE_PERIOD: Duration = Duration::from_secs(5);
/// Minimum difference in reservations between two hosts, in thousandths of their resources.
const IMBALANCE_MIN: u64 = 250;
/// A replica that moves for this reason uses at most this fraction of the difference.
const IMBALANCE_DIVISOR: u64 = 4;

struct Move<'a> {
    replica: ReplicaId,
    target: &'a Target<'a>,
    to: HostId,
    /// How long all replicas of the app must be ready before the move.
    settle: Duration,
}

impl<'a> Planner<'a> {
    /// Moves at most one replica, if no other change is in progress.
    pub(super) fn rebalance(&mut self) {
        if !self.is_stable() {
            return;
        }
        let found = self.move_for_spread().or_else(|| self.move_for_load());
        let Some(Move { replica, target, to, settle }) = found else { return };
        let ready = self.assignments.values().filter(|assignment| !assignment.done);
        let ready = ready.map(|assignment| self.view.ready_for(assignment)).min();
        let left = settle.saturating_sub(ready.unwrap_or(Duration::MAX));
        if !left.is_zero() {
            return self.replan_after(left);
        }
        let Some(old) = self.assignments.remove(&replica) else { return };
        let deployment = &*target.deployment;
        self.load.remove(&old.host, &replica, deployment, &old.devices);
        self.load.hold(&old.host, &old.devices);
        self.assign_to(&replica, target, to);
        self.outgoing.push(Assignment { outgoing: true, ..old });
    }

    /// Returns true if this app and all hosts are stable.
    fn is_stable(&self) -> bool {
        let moving = self.rollouts.values().any(|rollout| rollout.stage.is_moving());
        let hosts = self.view.hosts.iter();
        let mut doubtful = hosts.filter(|(id, host)| match host.liveness {
            Liveness::Alive => false,
            Liveness::Suspect => true,
            Liveness::Dead => !self.view.is_gone(id),
        });
        let unchanged =
            self.n_placed == 0 && self.concurrent_plans.is_empty() && self.stale.is_empty();
        unchanged
            && !moving
            && self.failover_budget.is_none()
            && self.outgoing.is_empty()
            && self.waiting.is_empty()
            && !self
                .stranded
                .iter()
                .any(|assignment| self.view.liveness(&assignment.host) == Liveness::Alive)
            && doubtful.next().is_none()
            && self.assignments.values().all(|assignment| self.view.is_up(assignment))
    }

    /// Returns deployments whose replicas may be moved, with their hosts.
    fn movable(&self) -> Vec<(&'a ServiceName, &'a Target<'a>)> {
        let targets = self.targets.iter().map(|(service, target)| (*service, target));
        let targets = targets.filter(|(service, target)| {
            matches!(target.deployment.replicas, Replicas::Count(1..))
                && !target.deployment.is_one_shot()
                && gang_of(&target.deployment).is_none()
                && !self.rollouts.contains_key(*service)
                && self.pins_of(target).is_empty()
                && !target.is_single_writer(1)
                && target.deployment.container.lans.is_empty()
                && !self.load.has_preference(&self.replica(service, 1))
                && target.revision.replica_data(&target.deployment, 1).is_empty()
                && !self
                    .of_service(service)
                    .any(|assignment| assignment.done || self.has_anonymous_volumes(assignment))
        });
        targets.collect()
    }

    /// Returns a replica of a deployment that is distributed unevenly. Deployments on a single host come first.
    fn move_for_spread(&mut self) -> Option<Move<'a>> {
        let mut found = None;
        let live = self.view.hosts.values().filter(|host| host.liveness == Liveness::Alive);
        let n_live = live.count();
        for (service, target) in self.movable() {
            let deployment = &*target.deployment;
            // The last one on each host, and their number.
            let mut on: BTreeMap<HostId, (u32, ReplicaId)> = BTreeMap::new();
            for assignment in self.of_service(service) {
                let replica = assignment.replica.clone();
                let one = on.entry(assignment.host.clone()).or_insert((0, replica.clone()));
                *one = (one.0 + 1, replica);
            }
            let counts = || on.values().map(|(count, _)| *count);
            let most = counts().max().unwrap_or_default();
            let is_even = most < 2 || on.len() == n_live && counts().all(|n| n + 1 >= most);
            let is_exposed = most >= 2 && on.len() == 1;
            if is_even && deployment.placement.spread.is_empty() || found.is_some() && !is_exposed {
                continue;
            }
            let Some((_, first)) = on.values().next() else { continue };
            let mut ranking = Ranking::new(self.view, first, deployment, &self.load);
            let by_evenness = |(host, _): &(&HostId, _)| ranking.evenness(host);
            let Some((from, (_, replica))) = on.iter().max_by_key(by_evenness) else { continue };
            let devices = self.assignments.get(replica).map(|a| a.devices.clone());
            let devices = devices.unwrap_or_default();
            self.load.remove(from, replica, deployment, &devices);
            self.load.hold(from, &devices);
            let best = ranking.best(self.view, deployment, &self.load, None);
            let best = best.filter(|best| ranking.evenness(best) < ranking.evenness(from));
            self.load.release(from, &devices);
            self.load.add(from, replica, deployment, &devices);
            let best = best.filter(|best| !self.in_move_backoff(service, best));
            if let Some(to) = best.filter(|best| self.accepts_moves(best)) {
                let settle = if is_exposed { SINGLE_HOST_SETTLE_PERIOD } else { SETTLE_PERIOD };
                found = Some(Move { replica: replica.clone(), target, to: to.clone(), settle });
                if is_exposed {
                    break;
                }
            }
        }
        found
    }

    /// Returns a small replica on a host that has much more reserved than the least used one.
    fn move_for_load(&mut self) -> Option<Move<'a>> {
        let hosts = self.view.hosts.keys().filter(|host| self.accepts_moves(host));
        let to = hosts.min_by_key(|host| (self.share(host), **host)).copied()?;
        let least = self.share(to);
        let is_crowded = |host: &&HostId| self.share(host) >= least.saturating_add(IMBALANCE_MIN);
        let crowded: BTreeSet<_> = self.view.hosts.keys().copied().filter(is_crowded).collect();
        if crowded.is_empty() {
            return None;
        }
        for (service, target) in self.movable() {
            if self.in_move_backoff(service, to) {
                continue;
            }
            let deployment = &*target.deployment;
            for assignment in self.of_service(service).filter(|a| crowded.contains(&a.host)) {
                let gap = self.share(&assignment.host).saturating_sub(least);
                let sizes = [&assignment.host, to].map(|host| self.share_of(host, target));
                let is_small =
                    sizes.iter().all(|size| size.saturating_mul(IMBALANCE_DIVISOR) <= gap);
                // Moving a replica without reservations changes nothing.
                if !is_small || sizes[0] == 0 || !deployment.placement.spread.is_empty() {
                    continue;
                }
                let replica = &assignment.replica;
                let load_on = |host| self.load.of_service(host, replica);
                let request = Request { replica, deployment, pinned: None, current: None };
                let view = &self.view.hosts[to];
                if load_on(to) < load_on(&assignment.host)
                    && schedule::fits(request, to, view, &self.load)
                {
                    let (replica, to) = (replica.clone(), to.clone());
                    return Some(Move { replica, target, to, settle: SETTLE_PERIOD });
                }
            }
        }
        None
    }

    /// Returns true if a host may receive replicas from others.
    fn accepts_moves(&self, host: &HostId) -> bool {
        self.view.hosts.get(host).is_some_and(|view| {
            view.liveness == Liveness::Alive
                && view.is_schedulable()
                && !view.facts.engine_version.is_empty()
                && !view.facts.disk_full
                && !schedule::is_strained(view)
        })
    }

    /// Returns the reserved fraction of a host's CPU or memory, whichever is higher, in thousandths.
    fn share(&self, host: &HostId) -> u64 {
        let Some(view) = self.view.hosts.get(host) else { return 0 };
        let (all, reserved) = (view.facts.capacity, self.load.reserved(host));
        let cpu = permille(reserved.cpu_millis, all.cpu_millis);
        cpu.max(permille(reserved.memory, all.memory))
    }

    /// Returns the same for the reservation of one replica.
    fn share_of(&self, host: &HostId, target: &Target<'_>) -> u64 {
        let Some(view) = self.view.hosts.get(host) else { return 0 };
        let (all, wanted) = (view.facts.capacity, &target.deployment.container.resources);
        let cpu = permille(wanted.cpu_reserved_millis, all.cpu_millis);
        cpu.max(permille(wanted.memory_reserved, all.memory))
    }
}

fn permille(part: u64, all: u64) -> u64 {
    part.saturating_mul(1000) / all.max(1)
}

#[cfg(test)]
mod tests;
