//! Gang scheduling: deployments whose replicas run all together or not at all, such as the processes of a distributed
//! training. Timeouts are part of the view.
//!
//! Either all workers are placed in one plan, or none. If one fails or its host dies, all are removed, and placed again
//! once no live host has any of them left, so that workers of two attempts never meet.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Planner;
use super::targets::Target;
use muster_model::{
    Assignment, Deployment, Filter, Gang, GangStage, GangState, Phase, ReplicaId, Replicas,
    RestartPolicy, ServiceName, Waiting,
};

/// Number of failed attempts to create a container after which a worker counts as failed; takes about half a minute.
const CREATE_ATTEMPTS_MAX: u32 = 8;

/// Index under which a gang's waiting time is recorded. No replica has this number.
pub(crate) const GANG_INDEX: u32 = 0;

/// Returns the gang of a deployment and its number of workers.
pub fn gang_of(deployment: &Deployment) -> Option<(&Gang, u32)> {
    match (deployment.gang.as_ref(), deployment.replicas) {
        (Some(gang), Replicas::Count(size)) => Some((gang, size)),
        // The translator rejects gangs with global services, because their number of workers is unknown.
        (Some(_), Replicas::Global) | (None, _) => None,
    }
}

/// Returns the additional environment variables that describe a worker and the others.
pub fn environment(
    deployment: &Deployment,
    replica: &ReplicaId,
    master: &str,
) -> BTreeMap<String, String> {
    let Some((gang, size)) = gang_of(deployment) else { return BTreeMap::new() };
    let rank = replica.index.saturating_sub(1).to_string();
    let (size, port) = (size.to_string(), gang.port.to_string());
    let all = [
        ("RANK", rank.as_str()),
        ("WORLD_SIZE", &size),
        ("MASTER_ADDR", master),
        ("MASTER_PORT", &port),
    ];
    let pairs = all.into_iter().flat_map(|(name, value)| {
        [(name.to_owned(), value.to_owned()), (format!("MUSTER_{name}"), value.to_owned())]
    });
    pairs.collect()
}

enum WorkerState {
    Healthy,
    Finished,
    /// The member has failed, with the reason.
    Failed(String),
    /// The member was lost for external reasons.
    Lost(String),
}

impl Planner<'_> {
    /// Keeps running gangs, and removes failed ones.
    pub(super) fn keep_gangs(&mut self) {
        for (service, target) in self.targets {
            if let Some((_, size)) = gang_of(&target.deployment) {
                let state = self.next_gang(service, target, size);
                self.gangs.insert((*service).clone(), state);
            }
        }
    }

    fn next_gang(&mut self, service: &ServiceName, target: &Target<'_>, size: u32) -> GangState {
        let deployment = &*target.deployment;
        let known = self.previous.and_then(|plan| plan.gangs.get(service));
        let is_same = |known: &&GangState| {
            let GangState { spec_hash, size: of, attempt, .. } = known;
            spec_hash == target.spec_hash && *of == size && *attempt == deployment.attempt
        };
        let Some(known) = known.filter(is_same) else {
            return GangState {
                spec_hash: target.spec_hash.to_owned(),
                size,
                attempt: deployment.attempt,
                failures: 0,
                stage: GangStage::Waiting,
                reason: None,
            };
        };
        let mut state = known.clone();
        let before = self.previous.into_iter().flat_map(|plan| &plan.assignments);
        let before = before.filter(|a| a.replica.service == *service && !a.outgoing);
        let workers: Vec<Assignment> = before.cloned().collect();
        match state.stage {
            GangStage::Waiting | GangStage::TimedOut => {}
            GangStage::Failed | GangStage::Done => {
                for worker in workers.into_iter().filter(Assignment::is_over) {
                    self.keep_worker(worker, target);
                }
            }
            GangStage::Running => self.check_gang(&mut state, workers, target),
        }
        state
    }

    /// Checks the workers of a running gang.
    fn check_gang(&mut self, state: &mut GangState, workers: Vec<Assignment>, target: &Target<'_>) {
        let fates: Vec<WorkerState> =
            workers.iter().map(|worker| self.worker_state(worker, target)).collect();
        let failed = fates.iter().find_map(|fate| match fate {
            WorkerState::Failed(message) => Some(message.clone()),
            WorkerState::Healthy | WorkerState::Finished | WorkerState::Lost(_) => None,
        });
        let lost = fates.iter().find_map(|fate| match fate {
            WorkerState::Lost(message) => Some(message.clone()),
            WorkerState::Healthy | WorkerState::Finished | WorkerState::Failed(_) => None,
        });
        let n_over = fates.iter().filter(|fate| matches!(fate, WorkerState::Finished)).count();
        if let Some(message) = failed {
            state.failures += 1;
            state.reason = Some(message);
            let most = match target.deployment.restart {
                RestartPolicy::OnFailure { max_attempts } => max_attempts,
                RestartPolicy::Never => Some(0),
                RestartPolicy::Always => None,
            };
            if most.is_none_or(|most| state.failures <= most) {
                state.stage = GangStage::Waiting;
                return;
            }
            state.stage = GangStage::Failed;
            for (worker, fate) in workers.into_iter().zip(&fates) {
                // A completed worker is kept for its logs; the others cannot continue without it.
                let (done, failed) =
                    (matches!(fate, WorkerState::Finished), matches!(fate, WorkerState::Failed(_)));
                if done || failed {
                    self.keep_worker(Assignment { done, failed, ..worker }, target);
                }
            }
            return;
        }
        if let Some(message) = lost {
            (state.stage, state.reason) = (GangStage::Waiting, Some(message));
            return;
        }
        let is_done = n_over == workers.len();
        if is_done {
            (state.stage, state.reason) = (GangStage::Done, None);
        }
        for worker in workers {
            let done = is_done || worker.done;
            self.keep_worker(Assignment { done, ..worker }, target);
        }
    }

    fn worker_state(&self, worker: &Assignment, target: &Target<'_>) -> WorkerState {
        let name = format!("rank {}", worker.replica.index.saturating_sub(1));
        let status = self.view.last_status(worker);
        if worker.done || status.is_some_and(|status| status.phase == Phase::Completed) {
            return WorkerState::Finished;
        }
        if let Some(status) = status {
            let cannot = status.failures >= CREATE_ATTEMPTS_MAX;
            if status.phase == Phase::Failed && (status.exit_code.is_some() || cannot) {
                let why = status.reason.as_deref().unwrap_or("it ended");
                return WorkerState::Failed(format!("{name} failed: {why}"));
            }
        }
        if self.view.is_gone(&worker.host) {
            return WorkerState::Lost(format!("the host of {name} is dead"));
        }
        if self.is_superseded(worker, target) {
            return WorkerState::Lost(format!("the data of {name} is on another host"));
        }
        let highest = self.highest.get(&worker.replica).copied().unwrap_or_default();
        if highest > worker.generation {
            return WorkerState::Lost(format!(
                "{name} was started on the other side of a partition"
            ));
        }
        WorkerState::Healthy
    }

    fn keep_worker(&mut self, mut worker: Assignment, target: &Target<'_>) {
        if worker.spec_hash == target.spec_hash {
            worker.revision = target.revision.id().clone();
        }
        self.load.add(&worker.host, &worker.replica, &target.deployment, &worker.devices);
        self.assignments.insert(worker.replica.clone(), worker);
    }

    /// Places all workers of a gang, or none.
    pub(super) fn fill_gang(&mut self, service: &ServiceName, target: &Target<'_>, size: u32) {
        let Some(mut state) = self.gangs.get(service).cloned() else { return };
        let replicas: Vec<ReplicaId> =
            (1..=size).map(|index| self.replica(service, index)).collect();
        match state.stage {
            GangStage::Running | GangStage::Done => return,
            GangStage::Failed => {
                let reason = state.reason.clone().unwrap_or_default();
                self.mark_all_waiting(&replicas, &Waiting::GangFailed { reason });
                return;
            }
            GangStage::Waiting | GangStage::TimedOut => {}
        }
        let unmet = self.unmet(&target.deployment.depends_on, None);
        if let Some(waiting) = unmet.or_else(|| self.over_limit(&replicas, target)) {
            return self.mark_all_waiting(&replicas, &waiting);
        }
        let mut statuses = self.view.statuses();
        let is_left = statuses.any(|(_, status)| {
            status.replica.app == *self.app && status.replica.service == *service
        });
        if is_left {
            return self.mark_all_waiting(&replicas, &Waiting::GangLeaves);
        }
        let waiting = match state.stage {
            GangStage::TimedOut => Err((0, BTreeMap::new())),
            GangStage::Waiting | GangStage::Running | GangStage::Failed | GangStage::Done => {
                self.place_all(&replicas, target)
            }
        };
        let (fit, rejected) = match waiting {
            Ok(()) => {
                state.stage = GangStage::Running;
                self.gangs.insert(service.clone(), state);
                return;
            }
            Err(found) => found,
        };
        let limit = gang_of(&target.deployment).and_then(|(gang, _)| gang.timeout_ms);
        if let Some(limit) = limit.map(Duration::from_millis) {
            let whole = self.replica(service, GANG_INDEX);
            let left = limit.saturating_sub(self.view.waited_for(&whole));
            if left.is_zero() {
                state.stage = GangStage::TimedOut;
            } else {
                self.replan_after(left);
            }
            if state.stage == GangStage::TimedOut {
                let seconds = limit.as_secs();
                self.mark_all_waiting(&replicas, &Waiting::GangTimedOut { seconds });
                self.gangs.insert(service.clone(), state);
                return;
            }
        }
        self.mark_all_waiting(&replicas, &Waiting::Gang { fit, of: size, rejected });
    }

    fn mark_all_waiting(&mut self, replicas: &[ReplicaId], waiting: &Waiting) {
        for replica in replicas.iter().filter(|id| !self.assignments.contains_key(*id)) {
            self.waiting.insert(replica.to_string(), waiting.clone());
        }
    }

    /// # Errors
    ///
    /// Returns how many workers fit, and why the next one does not; then none is placed.
    fn place_all(
        &mut self,
        replicas: &[ReplicaId],
        target: &Target<'_>,
    ) -> Result<(), (u32, BTreeMap<Filter, u32>)> {
        let (load, pins, quota_usage) = (self.load.clone(), self.pins.clone(), self.quota.clone());
        for (placed, replica) in replicas.iter().enumerate() {
            if self.assign(replica, target, None) {
                continue;
            }
            let rejected = match self.waiting.remove(&replica.to_string()) {
                Some(Waiting::NoHostFits { rejected, .. }) => rejected,
                Some(_) | None => BTreeMap::new(),
            };
            for placed in &replicas[..placed] {
                self.assignments.remove(placed);
            }
            (self.load, self.pins, self.quota) = (load, pins, quota_usage);
            // The cached ranking includes the load that was just reverted.
            self.ranking = None;
            return Err((placed as u32, rejected));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
