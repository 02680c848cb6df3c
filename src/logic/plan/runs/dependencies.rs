//! `depends_on` between jobs: a run first starts the jobs that it depends on, and waits for their result. These runs
//! have the same cause, so a job that several others depend on runs once.

use std::collections::BTreeMap;

use super::{Planner, begin};
use muster_model::{Cause, ReplicaId, RunState, ServiceName, Waiting};

impl Planner<'_> {
    /// Starts the dependencies of runs that have no host yet, and fails those whose dependency has failed. Returns the
    /// runs that have to wait.
    pub(super) fn start_dependencies(&mut self) -> BTreeMap<ReplicaId, Waiting> {
        let mut pending = self.unplaced_runs();
        let (jobs, mut blocked) = (&self.revision.jobs, BTreeMap::new());
        while let Some((replica, cause)) = pending.pop() {
            let Some(job) = jobs.get(&replica.service) else { continue };
            for (name, dependency) in
                job.deployment.depends_on.iter().filter(|(name, _)| jobs.contains_key(*name))
            {
                let mut runs = self.runs.get(name).into_iter().flat_map(|runs| runs.runs.values());
                match runs.find(|run| run.cause == cause).map(|run| run.state) {
                    None => pending.push((self.start_dependency(name, &cause), cause.clone())),
                    Some(RunState::Failed) if dependency.required => {
                        self.fail_dependent(&replica, name)
                    }
                    Some(RunState::Succeeded | RunState::Failed) => continue,
                    Some(RunState::Announced | RunState::Queued | RunState::Open) => {}
                }
                let (service, until) = (name.clone(), "has completed".to_owned());
                blocked.insert(
                    replica.clone(),
                    Waiting::Dependency { service, until, over_limit: false },
                );
            }
        }
        blocked
    }

    /// Fails the runs that wait for one that a user has removed. They would start it again.
    pub(super) fn cancel_dependents(&mut self, job: &ServiceName, cause: &Cause) {
        for (replica, _) in self.unplaced_runs().into_iter().filter(|(_, own)| own == cause) {
            let dependent = self.revision.jobs.get(&replica.service);
            if dependent.is_some_and(|it| it.deployment.depends_on.contains_key(job)) {
                self.fail_dependent(&replica, job);
            }
        }
    }

    fn unplaced_runs(&self) -> Vec<(ReplicaId, Cause)> {
        let mut pending = Vec::new();
        for (name, runs) in &self.runs {
            let unplaced = runs.open().filter(|(_, run)| run.host.is_none());
            pending.extend(
                unplaced.map(|(number, run)| (self.replica(name, number), run.cause.clone())),
            );
        }
        pending
    }

    fn start_dependency(&mut self, job: &ServiceName, cause: &Cause) -> ReplicaId {
        let runs = self.runs.entry(job.clone()).or_default();
        let state =
            if runs.open().next().is_some() { RunState::Queued } else { RunState::Announced };
        let number = begin(runs, job, cause.clone(), state, self.view.wall().unwrap_or_default());
        self.replica(job, number)
    }

    fn fail_dependent(&mut self, replica: &ReplicaId, dependency: &ServiceName) {
        let runs = self.runs.get_mut(&replica.service);
        if let Some(run) = runs.and_then(|runs| runs.runs.get_mut(&replica.index)) {
            (run.state, run.ended) = (RunState::Failed, self.view.wall());
            run.reason =
                Some(format!("did not start because job `{dependency}` failed or was removed"));
        }
    }
}
