//! Runs of jobs: decides which are due or requested, which continue, and which are over. The time is part of the view.
//!
//! A run is a replica with a unique, increasing number. The plan contains which schedules and requests were processed,
//! so the next coordinator does not repeat them. A scheduled run is announced to the other hosts before it starts, so
//! that a coordinator that dies either leaves this information to its successor or has not started the run. During a
//! partition, two coordinators may each start a run for the same time; for a job with local data, only the side with
//! the data does.

mod dependencies;
mod merge;
mod outcome;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use self::merge::merge_runs;
use self::outcome::mark_completed;
use super::Planner;
use super::targets::{Target, Targets, run_of};
use crate::cron;
use crate::volumes::handover::moved_to;
use muster_model::{
    Assignment, Cause, Concurrency, Deployment, HostId, Job, Liveness, MissedFires, ReplicaId, Run,
    RunAction, RunRequest, RunState, Runs, Schedule, ServiceName, SkipReason, SkippedRun, Variant,
    Waiting, WallSeconds,
};
pub use muster_model::{is_run_name, run_name};

/// Number of completed runs to keep per name, with their containers and logs.
pub const HISTORY: usize = 10;
/// Maximum number of unfinished runs per name. Further requests are rejected.
pub const OPEN_MAX: usize = 50;
/// How long a scheduled run is announced to other hosts before it starts.
const ANNOUNCE_PERIOD: Duration = Duration::from_millis(500);
/// Maximum interval between checks of the wall clock, which may be changed at any time.
const CLOCK_POLL_SECS: u64 = 30;

fn begin(
    runs: &mut Runs,
    service: &ServiceName,
    cause: Cause,
    state: RunState,
    at: WallSeconds,
) -> u32 {
    runs.latest += 1;
    let run = Run {
        of: service.clone(),
        cause,
        state,
        variant: Variant::default(),
        at,
        began: None,
        ended: None,
        host: None,
        exit_code: None,
        reason: None,
    };
    runs.runs.insert(runs.latest, run);
    runs.latest
}

/// Removes the oldest completed runs.
fn trim(runs: &mut Runs) {
    let over = runs.runs.iter().filter(|(_, run)| run.state.is_over());
    let over: Vec<u32> = over.map(|(number, _)| *number).collect();
    for number in over.iter().take(over.len().saturating_sub(HISTORY)) {
        runs.runs.remove(number);
    }
}

impl<'a> Planner<'a> {
    /// Loads runs from the previous plan and the plans from other sides of a partition.
    pub(super) fn load_runs(&mut self) {
        for plan in self.previous.into_iter().chain(self.concurrent_plans.iter().copied()) {
            for (host, number) in &plan.asked {
                let known = self.handled_requests.entry(host.clone()).or_default();
                *known = (*number).max(*known);
            }
            for (name, theirs) in &plan.runs {
                match self.runs.get_mut(name) {
                    Some(ours) => merge_runs(ours, theirs),
                    None => {
                        self.runs.insert(name.clone(), theirs.clone());
                    }
                }
            }
        }
    }

    /// The app is being removed, including requests for runs.
    pub(super) fn clear_runs(&mut self) {
        self.runs.clear();
        for (host, request) in self.view.requests(self.app) {
            self.mark_handled(host, request);
        }
    }

    fn mark_handled(&mut self, host: &HostId, request: &RunRequest) {
        let known = self.handled_requests.entry(host.clone()).or_default();
        *known = request.number.max(*known);
    }

    /// Returns the desired spec for the runs of each job.
    pub(super) fn job_targets(&self) -> Targets<'a> {
        let revision = self.revision;
        let one = |(name, job): (&'a ServiceName, &'a Job)| {
            let target = Target {
                deployment: Cow::Borrowed(&job.deployment),
                revision,
                spec_hash: revision.container_hash(name).map_or("", String::as_str),
                policy: job.deployment.update,
            };
            (name, target)
        };
        revision.jobs.iter().map(one).collect()
    }

    /// Starts, continues and ends runs.
    pub(super) fn reconcile_runs(&mut self) {
        self.drop_unwanted_runs();
        self.fire();
        self.handle_run_requests();
        let blocked = self.start_dependencies();
        let mut all = std::mem::take(&mut self.runs);
        for (name, runs) in &mut all {
            trim(runs);
            let mut before: Option<u32> = None;
            for (number, run) in &mut runs.runs {
                let replica = self.replica(name, *number);
                self.advance_run(&replica, run, before, blocked.get(&replica));
                if !run.state.is_over() {
                    before = Some(*number);
                }
            }
        }
        self.runs = all;
    }

    /// Removes runs whose job or service is no longer in the Compose file.
    fn drop_unwanted_runs(&mut self) {
        let revision = self.revision;
        for (name, runs) in &mut self.runs {
            runs.runs.retain(|_, run| revision.deployment(&run.of).is_some());
            let schedule = revision.jobs.get(name).map(|job| job.schedule.as_slice());
            let texts: BTreeSet<String> =
                schedule.unwrap_or_default().iter().map(ToString::to_string).collect();
            runs.clock.retain(|text, _| texts.contains(text));
        }
        // Numbers are never reused, even if all runs were removed.
        self.runs.retain(|name, _| {
            let mut services = revision.deployments.keys();
            let is_known = revision.jobs.contains_key(name)
                || services.any(|one| revision.run_name(one) == *name);
            !revision.deployments.contains_key(name) && is_known
        });
    }

    /// Starts scheduled runs that are due.
    fn fire(&mut self) {
        let Some(now) = self.view.wall() else { return };
        for (name, job) in &self.revision.jobs {
            for schedule in &job.schedule {
                let text = schedule.to_string();
                let runs = self.runs.entry(name.clone()).or_default();
                let (fired, due) = cron::due(schedule, runs.clock.get(&text).copied(), now);
                runs.clock.insert(text, fired);
                if let Some(due) = due {
                    fire(runs, name, schedule, due, now);
                }
                let left = fired.next.map(|next| next.0.saturating_sub(now.0).min(CLOCK_POLL_SECS));
                if let Some(left) = left {
                    self.replan_after(Duration::from_secs(left.max(1)));
                }
            }
        }
    }

    /// Processes requests of users.
    fn handle_run_requests(&mut self) {
        let now = self.view.wall().unwrap_or_default();
        let requests: Vec<_> = self.view.requests(self.app).collect();
        for (host, request) in requests {
            if self.handled_requests.get(host).is_some_and(|answered| *answered >= request.number) {
                continue;
            }
            self.mark_handled(host, request);
            match &request.wish {
                RunAction::Run { of, variant } => {
                    let name = match self.revision.jobs.get(of) {
                        Some(job) if job.manual => of.clone(),
                        None if self.revision.deployments.contains_key(of) => {
                            self.revision.run_name(of)
                        }
                        Some(_) | None => continue,
                    };
                    let joins = |deployment: &Deployment| deployment.joins.is_some();
                    let is_companion = self.revision.deployments.get(of).is_some_and(joins);
                    let runs = self.runs.entry(name).or_default();
                    if is_companion || runs.open().count() >= OPEN_MAX {
                        continue;
                    }
                    let (host, number) = (host.clone(), request.number);
                    let cause = Cause::Asked { host, number, by: request.by.clone() };
                    let number = begin(runs, of, cause, RunState::Open, now);
                    if let Some(run) = runs.runs.get_mut(&number) {
                        run.variant = variant.clone();
                    }
                }
                RunAction::Forget { name, run } => {
                    let removed = self.runs.get_mut(name).and_then(|runs| runs.runs.remove(run));
                    if let Some(removed) = removed {
                        self.cancel_dependents(name, &removed.cause);
                    }
                }
            }
        }
    }

    /// Advances a run by one step. `before` is another unfinished run with the same name, and `blocked` names a job
    /// that has to end first.
    fn advance_run(
        &mut self,
        replica: &ReplicaId,
        run: &mut Run,
        before: Option<u32>,
        blocked: Option<&Waiting>,
    ) {
        let prior = self.prior(replica);
        if run.state.is_over() {
            let kept = prior.filter(|prior| {
                self.view.hosts.contains_key(&prior.host) && !self.holds_old_copy(prior, run)
            });
            if let Some(kept) = kept {
                self.keep_run(mark_completed(kept, run));
            }
            return;
        }
        if run.state == RunState::Queued {
            if let Some(run) = before {
                self.waiting.insert(replica.to_string(), Waiting::Run { run });
                return;
            }
            run.state = RunState::Open;
        }
        if run.state == RunState::Announced {
            let was = self.previous.and_then(|plan| plan.run(replica));
            let left = ANNOUNCE_PERIOD.saturating_sub(self.view.announced_for(replica));
            if self.has_live_peers() && (was.is_none() || !left.is_zero()) {
                self.replan_after(left.min(ANNOUNCE_PERIOD));
                return;
            }
            run.state = RunState::Open;
        }
        match (prior, blocked) {
            (Some(prior), _) => self.check_run(prior, run),
            (None, Some(waiting)) => {
                drop(self.waiting.insert(replica.to_string(), waiting.clone()))
            }
            (None, None) => self.place_run(replica, run),
        }
    }

    /// Returns true if a volume of a run has moved away. Docker could not replace or remove the old copy while the
    /// run's container exists.
    fn holds_old_copy(&self, assignment: &Assignment, run: &Run) -> bool {
        let own = self.view.state.revision(self.app, &assignment.revision);
        let data = own.and_then(|own| Some(own.local_data(&*run_of(own, run)?)));
        let mut hosts = data.iter().flatten().filter_map(|data| self.pins.get(&data.name));
        hosts.any(|host| *host != assignment.host)
    }

    fn has_live_peers(&self) -> bool {
        let mut hosts = self.view.hosts.iter();
        hosts.any(|(id, host)| *id != self.view.me && host.liveness == Liveness::Alive)
    }

    /// Returns the previous assignment of a run. After a partition, the higher generation takes precedence.
    fn prior(&self, replica: &ReplicaId) -> Option<Assignment> {
        let plans = self.previous.into_iter().chain(self.concurrent_plans.iter().copied());
        let all = plans.flat_map(|plan| &plan.assignments);
        let mut found: Option<&Assignment> = None;
        for assignment in all.filter(|a| a.replica == *replica && !a.outgoing) {
            if found.is_none_or(|found| found.generation < assignment.generation) {
                found = Some(assignment);
            }
        }
        found.cloned()
    }

    fn keep_run(&mut self, mut kept: Assignment) {
        let target = self.revision.container_hash(&kept.replica.service);
        if target.is_some_and(|hash| *hash == kept.spec_hash) {
            kept.revision = self.revision.id().clone();
        }
        self.assignments.insert(kept.replica.clone(), kept);
    }

    /// Checks a run that was assigned to a host.
    fn check_run(&mut self, prior: Assignment, run: &mut Run) {
        run.host = Some(prior.host.clone());
        if let Some(status) = self.view.last_status(&prior) {
            outcome::apply_status(run, status);
            if run.state.is_over() {
                return self.keep_run(mark_completed(prior, run));
            }
        }
        let highest = self.highest.get(&prior.replica).copied().unwrap_or_default();
        let is_lost = self.view.is_gone(&prior.host) || highest > prior.generation;
        let own = self.view.state.revision(self.app, &prior.revision);
        let own = own.and_then(|own| Some((own, run_of(own, run)?)));
        let Some((revision, deployment)) = own else {
            return self.place_run(&prior.replica, run);
        };
        let policy = deployment.update;
        let target = Target { deployment, revision, spec_hash: &prior.spec_hash, policy };
        let data = self.pins_of(&target);
        let volumes = self.view.hosts.get(&prior.host).map(|host| &host.facts.volumes);
        let has_moved = |name: &str| {
            let is_takeover =
                self.takeovers.get(name).is_some_and(|it| !it.moved && it.supersedes(&prior.host));
            !is_takeover && moved_to(self.view, name, &prior.host).is_some()
        };
        let is_stranded = |(name, host): &(String, HostId)| {
            // The volume left before the run could start. The run would get an empty or stale volume.
            let is_absent = self.view.volume_host(name).is_some()
                && volumes.is_some_and(|volumes| !volumes.contains(name));
            *host != prior.host && (is_absent || has_moved(name))
        };
        if data.iter().any(is_stranded) {
            return self.place_run(&prior.replica, run);
        }
        match data.into_iter().next() {
            Some((data, _)) if self.view.liveness(&prior.host) == Liveness::Dead => {
                let host = self.view.host_name(&prior.host);
                let waiting = Waiting::DataOnDeadHost { data, host };
                self.waiting.insert(prior.replica.to_string(), waiting);
            }
            None if is_lost => return self.place_run(&prior.replica, run),
            Some(_) | None => {}
        }
        self.load.add(&prior.host, &prior.replica, &target.deployment, &prior.devices);
        self.keep_run(prior);
    }

    /// Assigns a run to a host, with the spec of the current revision.
    fn place_run(&mut self, replica: &ReplicaId, run: &mut Run) {
        let revision = self.revision;
        let Some(deployment) = run_of(revision, run) else { return };
        if let Some(waiting) = self.unmet(&deployment.depends_on, None) {
            self.waiting.insert(replica.to_string(), waiting);
            return;
        }
        let own = match &deployment {
            Cow::Borrowed(_) => revision.container_hash(&run.of).cloned(),
            Cow::Owned(_) => None,
        };
        let spec_hash = own.unwrap_or_else(|| deployment.container_hash());
        let policy = deployment.update;
        let target = Target { deployment, revision, spec_hash: &spec_hash, policy };
        if self.assign(replica, &target, None) {
            run.host = self.assignments.get(replica).map(|placed| placed.host.clone());
        }
    }
}

/// Processes a due time according to the job's settings.
fn fire(
    runs: &mut Runs,
    service: &ServiceName,
    schedule: &Schedule,
    due: cron::Due,
    now: WallSeconds,
) {
    let busy = runs.open().last().map(|(number, _)| number);
    let queued = runs.open().find(|(_, run)| run.state == RunState::Queued);
    let queued = queued.map(|(number, _)| number);
    let found = match (due.missed, schedule.missed_fires, schedule.concurrency, busy, queued) {
        (true, MissedFires::Skip, _, _, _) => Err(SkipReason::Missed),
        (_, _, _, None, _) => Ok(RunState::Announced),
        (_, _, Concurrency::Forbid, Some(run), _) => Err(SkipReason::Busy { run }),
        (_, _, Concurrency::Queue, _, Some(run)) => Err(SkipReason::Queued { run }),
        (_, _, Concurrency::Queue, Some(_), None) => Ok(RunState::Queued),
    };
    match found {
        Ok(state) => {
            begin(runs, service, Cause::Clock { due: due.at }, state, now);
        }
        Err(why) => runs.left_out = Some(SkippedRun { at: due.at, why }),
    }
}

#[cfg(test)]
mod tests;
