//! Advances an order to take or restore a snapshot ([`crate::volumes::snapshots`]).
//!
//! All containers stop, and the hosts with data copy it. Then the new version starts, while published ports and sites
//! do not lead to the app. If the new version fails before it is ready, no client has seen a write that the snapshot
//! lacks, so the coordinator rolls back with the data.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Planner;
use super::replica_failure::failure;
use crate::network::common::common_networks;
use crate::volumes::aside::SNAPSHOTS_MAX;
use crate::volumes::snapshots::{check_in_place, other_users, result_of};
use muster_model::{
    Assignment, Condition, Deployment, Health, HostId, Intent, Life, Liveness, Phase,
    ReplicaStatus, Replicas, RevisionId, SealedRevision, ServiceName, SnapshotOrder,
    SnapshotProgress, SnapshotStage, Stage,
};

/// Time in which a new version has to become ready. Some migrations take many minutes.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(3600);

/// The result of a stage.
enum Verdict {
    Pending,
    Passed,
    Failed(String),
}

/// Returns a failed order with its summary, which names each changed service as a rollout's summary does.
pub(super) fn undone(progress: &SnapshotProgress) -> Option<(RevisionId, String)> {
    let reason = progress.failure.as_ref().filter(|_| progress.stage == SnapshotStage::Failing)?;
    let each: Vec<_> =
        progress.changed.iter().map(|service| format!("`{service}`: {reason}")).collect();
    Some((progress.order.clone(), if each.is_empty() { reason.clone() } else { each.join("; ") }))
}

impl<'a> Planner<'a> {
    /// Loads the furthest progress of all plans, or begins a newer order, and advances it by at most one stage.
    pub(super) fn advance_snapshot(&mut self) {
        let plans = || self.previous.into_iter().chain(self.concurrent_plans.iter().copied());
        let mut snapshots: Vec<_> = plans().flat_map(|plan| plan.snapshots.clone()).collect();
        let known = plans().filter_map(|plan| plan.snapshot.as_ref());
        let known = known.max_by_key(|one| (one.sequence, &one.order, one.stage)).cloned();
        self.snapshot = match self.new_order(known.as_ref()) {
            Some(begun) => Some(begun),
            None => known.map(|mut progress| {
                let before = progress.stage;
                self.advance(&mut progress);
                let is_complete =
                    before == SnapshotStage::Copying && progress.stage == SnapshotStage::Trial;
                snapshots.extend(is_complete.then(|| progress.snapshot.clone()));
                progress
            }),
        };
        snapshots.sort_by_key(|snapshot| snapshot.at);
        snapshots.dedup();
        self.snapshots = snapshots.split_off(snapshots.len().saturating_sub(SNAPSHOTS_MAX));
    }

    /// Returns the first stage of an order that no plan knows. A later revision may already have replaced its own.
    fn new_order(&self, known: Option<&SnapshotProgress>) -> Option<SnapshotProgress> {
        let previous = self.previous.filter(|_| self.revision.intent == Intent::Run)?;
        let parent = |revision: &&'a SealedRevision| {
            self.view.state.revision(self.app, revision.parents.first()?)
        };
        let planned = self.view.state.revision(self.app, &previous.revision);
        let since = planned.map_or(self.revision.sequence, SealedRevision::sequence);
        let mut unplanned = std::iter::successors(Some(self.revision), parent)
            .take_while(|one| *one.id() != previous.revision && one.sequence >= since);
        let ordered = unplanned.find(|one| one.origin.snapshot.is_some())?;
        if known
            .is_some_and(|known| (known.sequence, &known.order) >= (ordered.sequence, ordered.id()))
        {
            return None;
        }
        let (snapshot, stage) = match ordered.origin.snapshot.clone()? {
            SnapshotOrder::Take(snapshot) => (snapshot, SnapshotStage::Stopping),
            SnapshotOrder::Restore(snapshot) => (snapshot, SnapshotStage::StoppingToRestore),
        };
        let changed = self.targets.iter().filter(|(service, target)| {
            let before = previous.of_service(service);
            before.is_empty() || before.iter().any(|one| one.spec_hash != target.spec_hash)
        });
        Some(SnapshotProgress {
            order: ordered.id().clone(),
            sequence: ordered.sequence,
            is_isolated: other_users(self.view, self.app, &snapshot).is_empty(),
            snapshot,
            stage,
            changed: changed.map(|(service, _)| (*service).clone()).collect(),
            failure: None,
        })
    }

    fn advance(&mut self, progress: &mut SnapshotProgress) {
        use SnapshotStage::{
            Copying, Done, Failing, Restoring, Stopping, StoppingToRestore, Trial,
        };
        let is_current = *self.revision.id() == progress.order;
        // Only the revision with the order is rolled back. A later one is what a user wants instead.
        let failed = if is_current { Failing } else { Done };
        let (verdict, passed, failed) = match progress.stage {
            Done => return,
            Restoring => (self.hosts_verdict(progress), Done, Done),
            Trial if self.revision.intent != Intent::Run => {
                (Verdict::Failed("the app was taken down".to_owned()), Done, Done)
            }
            _ if self.revision.intent != Intent::Run => (Verdict::Passed, Done, Done),
            Stopping => (self.hosts_verdict(progress), Copying, failed),
            Copying => (self.hosts_verdict(progress), Trial, failed),
            StoppingToRestore => (self.hosts_verdict(progress), Restoring, Done),
            Trial | Failing if !is_current => (Verdict::Passed, Done, Done),
            Trial => (self.trial_verdict(progress), Done, Failing),
            Failing => return,
        };
        match verdict {
            Verdict::Pending => {}
            Verdict::Passed => progress.stage = passed,
            Verdict::Failed(reason) => (progress.stage, progress.failure) = (failed, Some(reason)),
        }
    }

    /// Returns the combined result of the hosts that take part in a stage. Hosts with data are awaited even if they are
    /// dead: on the other side of a partition, the order may go on.
    fn hosts_verdict(&self, progress: &SnapshotProgress) -> Verdict {
        let is_stop =
            matches!(progress.stage, SnapshotStage::Stopping | SnapshotStage::StoppingToRestore);
        let assignments = self.previous.into_iter().flat_map(|plan| &plan.assignments);
        let running = assignments
            .map(|assignment| &assignment.host)
            .filter(|host| is_stop && self.view.liveness(host) != Liveness::Dead);
        let hosts: BTreeSet<&HostId> = progress.snapshot.data.keys().chain(running).collect();
        let results: Vec<_> = hosts
            .iter()
            .map(|host| (host, result_of(self.view, host, self.app, progress)))
            .collect();
        let is_copy = matches!(progress.stage, SnapshotStage::Stopping | SnapshotStage::Copying);
        let failed = |reason: String| {
            let action = if is_copy { "take" } else { "restore" };
            Verdict::Failed(format!("cannot {action} the snapshot: {reason}"))
        };
        let moved = self.previous.map(|plan| check_in_place(self.view, plan, &progress.snapshot));
        if let Some(Err(error)) = moved {
            return failed(error.to_string());
        }
        if results.iter().any(|(_, result)| result.is_none()) {
            return Verdict::Pending;
        }
        let failure = results.iter().find_map(|(host, result)| Some((host, (*result)?.err()?)));
        failure.map_or(Verdict::Passed, |(host, reason)| {
            failed(format!("host `{}`: {reason}", self.view.host_name(host)))
        })
    }

    fn trial_verdict(&mut self, progress: &mut SnapshotProgress) -> Verdict {
        let data = &progress.snapshot;
        // A takeover decided in this pass is not in the previous plan yet.
        let is_taken_over = |(host, name): (&HostId, &String)| {
            self.pins.get(name).is_some_and(|pinned| pinned != host)
        };
        if data.parts().any(is_taken_over)
            || self.previous.is_some_and(|plan| check_in_place(self.view, plan, data).is_err())
        {
            // The new version must not run on the only copy that is left.
            return Verdict::Failed("a host with its data was lost".to_owned());
        }
        // Without its data, any version fails.
        if data.data.keys().any(|host| self.view.liveness(host) != Liveness::Alive) {
            return Verdict::Pending;
        }
        progress.is_isolated &= !self.is_reachable_directly();
        if let Some(reason) = self.trial_failure(&progress.changed) {
            return Verdict::Failed(reason);
        }
        let mut is_ready = true;
        for service in &progress.changed {
            is_ready &= self.has_come_up(service);
        }
        if is_ready {
            return Verdict::Passed;
        }
        let elapsed =
            self.view.wall().map_or(0, |now| now.0.saturating_sub(progress.snapshot.at.0));
        match TRIAL_TIMEOUT.checked_sub(Duration::from_secs(elapsed)).filter(|left| !left.is_zero())
        {
            Some(left) => self.replan_after(left),
            None => {
                return Verdict::Failed("the new version was not ready within an hour".to_owned());
            }
        }
        Verdict::Pending
    }

    /// Returns why the changed services, or the services on which they depend, cannot run.
    fn trial_failure(&self, changed: &BTreeSet<ServiceName>) -> Option<String> {
        let mut ended = self.rollouts.iter().filter(|(service, rollout)| {
            changed.contains(*service) && !matches!(rollout.stage, Stage::Rolling | Stage::Canary)
        });
        if let Some((_, rollout)) = ended.next() {
            return Some(rollout.reason.clone().unwrap_or_else(|| "it has failed".to_owned()));
        }
        let mut needed: Vec<&ServiceName> = changed.iter().collect();
        let mut seen: BTreeSet<&str> = changed.iter().map(ServiceName::as_str).collect();
        let mut next = 0;
        while let Some(service) = needed.get(next) {
            let own = self.revision.deployments.get(*service).into_iter();
            let required = own.flat_map(|one| &one.depends_on).filter(|(_, how)| how.required);
            let new: Vec<_> =
                required.map(|(on, _)| on).filter(|on| seen.insert(on.as_str())).collect();
            needed.extend(new);
            next += 1;
        }
        let waiting = self.previous.into_iter().flat_map(|plan| &plan.waiting);
        let mut stuck = waiting.filter(|(name, waiting)| {
            waiting.needs_somebody()
                && name.split('/').nth(1).is_some_and(|service| seen.contains(service))
        });
        if let Some((name, waiting)) = stuck.next() {
            return Some(format!("replica `{name}` cannot run: {waiting}"));
        }
        needed.iter().flat_map(|service| self.current_pods(service)).find_map(|one| {
            let reason = self.view.status(&one).and_then(start_failure)?;
            Some(format!("replica `{}/{}` {reason}", one.replica.service, one.replica.index))
        })
    }

    /// Returns the replicas of a service that have its desired spec, with their companions.
    fn current_pods(&self, service: &ServiceName) -> Vec<Assignment> {
        let hash = self.targets.get(service).map(|target| target.spec_hash);
        let current = self.of_service(service).filter(|one| Some(one.spec_hash.as_str()) == hash);
        current.flat_map(|one| self.view.companions(one).chain([one.clone()])).collect()
    }

    /// Returns true if all new replicas of a service have passed a check, or have stayed up for a moment.
    fn has_come_up(&mut self, service: &ServiceName) -> bool {
        let own = self.revision.deployments.get(service).filter(|own| own.held.is_none());
        let Some((own, target)) = own.zip(self.targets.get(service)) else { return true };
        let replicas = self.current_pods(service);
        // A migration has to end.
        let has_completed = |one: &Assignment| {
            one.done || self.view.status(one).is_some_and(|status| status.phase == Phase::Completed)
        };
        let is_awaited = self.revision.deployments.values().any(|other| {
            let how = other.depends_on.get(service);
            how.is_some_and(|how| how.condition == Condition::CompletedSuccessfully)
        });
        if is_awaited || own.life == Life::OneShot && own.gang.is_none() {
            return !replicas.is_empty() && replicas.iter().all(has_completed)
                || target.deployment.replicas == Replicas::Count(0);
        }
        let mut is_up = !replicas.is_empty() || target.deployment.replicas == Replicas::Count(0);
        for one in &replicas {
            is_up &= self.view.has_answered(one) || self.is_proven(one, Duration::ZERO);
        }
        is_up
    }

    /// Returns true if a replica is ready that clients can reach without a published port or a site.
    fn is_reachable_directly(&self) -> bool {
        let common = common_networks(self.view);
        let shared = common.values().filter(|all| all.iter().any(|(app, _)| *app != self.app));
        let shared: BTreeSet<_> = shared
            .flatten()
            .filter(|(app, _)| *app == self.app)
            .map(|(_, network)| *network)
            .collect();
        let is_exposed = |deployment: &Deployment| {
            deployment.container.uses_host_network()
                || !deployment.container.lans.is_empty()
                || deployment.networks.keys().any(|network| shared.contains(network))
        };
        let mut exposed = self.targets.iter().filter(|(_, target)| is_exposed(&target.deployment));
        exposed.any(|(service, _)| {
            let mut statuses = self.of_service(service).filter_map(|one| self.view.status(one));
            statuses.any(|status| status.ready)
        })
    }

    /// Returns the stage of the last order.
    pub(super) fn snapshot_stage(&self) -> SnapshotStage {
        self.snapshot.as_ref().map_or(SnapshotStage::Done, |progress| progress.stage)
    }

    /// Returns true if a changed service stays stopped until the unchanged services with data are back. In an ordinary
    /// update they keep running, so files often omit `depends_on` for a database.
    pub(super) fn awaits_data_services(&self, service: &ServiceName) -> bool {
        let progress = self.snapshot.as_ref().filter(|one| one.order == *self.revision.id());
        let Some(SnapshotProgress { changed, .. }) = progress else { return false };
        let mut providers = self.revision.deployments.iter().filter(|(name, one)| {
            !changed.contains(*name)
                && one.held.is_none()
                && one.depends_on.is_empty()
                && !self.revision.mounted_data(one).is_empty()
        });
        let is_starting = |one: &Assignment| {
            let status = self.view.status(one);
            !one.is_over()
                && status.is_some_and(|status| {
                    !status.ready && !status.past.stopped_by_hand && start_failure(status).is_none()
                })
        };
        changed.contains(service)
            && providers.any(|(name, _)| self.of_service(name).any(is_starting))
    }
}

/// Returns why a replica has failed to start. Docker reports stopped containers as unhealthy, which is not a failure.
fn start_failure(status: &ReplicaStatus) -> Option<String> {
    let is_stale = status.phase != Phase::Running && status.health == Health::Unhealthy;
    match is_stale {
        _ if status.held.is_some() => None,
        true => failure(&ReplicaStatus { health: Health::None, ..status.clone() }),
        false => failure(status),
    }
}
