//! Jobs of the fake agent. A run continues until it is queried once, then ends as its command specifies.

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{
    ApiError, ForgetRun, JobView, Jobs, Principal, RunName, RunView, ScheduleView, StartRun,
};
use muster_model::{AppName, RunState, ServiceName, run_name};

/// Creation time of all runs.
const CREATED_AT: u64 = 1_800_000_000;

#[async_trait]
impl Jobs for FakeBackend {
    async fn jobs(&self, app: &AppName) -> Result<Vec<JobView>, ApiError> {
        let mut state = self.require_cluster()?;
        let (revision, _) = state.app(app)?.clone();
        let mut all: Vec<JobView> = Vec::new();
        for (name, job) in &revision.jobs {
            let one = |text: String| ScheduleView { text, next: Some(CREATED_AT + 600) };
            let schedules = job.schedule.iter().map(|schedule| one(schedule.to_string()));
            all.push(JobView {
                name: name.clone(),
                of: None,
                manual: job.manual,
                schedules: schedules.collect(),
                runs: state.runs.get(name).cloned().unwrap_or_default(),
                left_out: None,
            });
        }
        for service in revision.deployments.keys() {
            let name = run_name(service);
            let Some(runs) = state.runs.get(&name).cloned() else { continue };
            let (of, schedules) = (Some(service.clone()), Vec::new());
            all.push(JobView { name, of, manual: true, schedules, runs, left_out: None });
        }
        for run in state.runs.values_mut().flatten().filter(|run| !run.state.is_over()) {
            finish_run(run);
        }
        Ok(all)
    }

    async fn start_run(
        &self,
        principal: &Principal,
        request: StartRun,
    ) -> Result<RunName, ApiError> {
        let mut state = self.require_cluster()?;
        let (revision, _) = state.app(&request.app)?.clone();
        let name = match revision.jobs.get(&request.of) {
            Some(job) if job.manual => request.of.clone(),
            Some(_) => return Err(ApiError::user("it is not run by hand")),
            None if revision.deployments.contains_key(&request.of) => run_name(&request.of),
            None => return Err(ApiError::not_found(format!("there is no `{}`", request.of))),
        };
        state.askers.push(principal.clone());
        let runs = state.runs.entry(name.clone()).or_default();
        let run = runs.first().map_or(0, |newest| newest.run) + 1;
        runs.insert(0, new_run(run, request.command.clone()));
        state.started.push(request);
        Ok(RunName { name, run })
    }

    async fn forget_run(
        &self,
        principal: &Principal,
        request: ForgetRun,
    ) -> Result<RunName, ApiError> {
        let mut state = self.record_change(principal)?;
        let ForgetRun { app: _, name, run } = request;
        let runs = state.runs.entry(name.clone()).or_default();
        let before = runs.len();
        runs.retain(|known| known.run != run);
        if runs.len() == before {
            return Err(ApiError::not_found(format!("there is no run {run} of `{name}`")));
        }
        Ok(RunName { name, run })
    }
}

fn new_run(run: u32, command: Option<Vec<String>>) -> RunView {
    RunView {
        run,
        state: RunState::Open,
        due: None,
        asked_by: Some(HOSTS[0].to_owned()),
        command,
        at: CREATED_AT,
        began: Some(CREATED_AT + 1),
        ended: None,
        host: HOSTS[1].to_owned(),
        exit_code: None,
        reason: None,
    }
}

/// `exit 3` returns 3, and everything else 0.
fn finish_run(run: &mut RunView) {
    let args = run.command.as_deref().unwrap_or_default();
    let code = match args {
        [first, code] if first == "exit" => code.parse().unwrap_or_default(),
        _ => 0,
    };
    (run.exit_code, run.ended) = (Some(code), Some(CREATED_AT + 4));
    run.state = if code == 0 { RunState::Succeeded } else { RunState::Failed };
    run.reason = (code != 0).then(|| format!("exited with code {code}"));
}

/// Helpers for tests.
impl FakeBackend {
    /// Returns the runs with this name, newest first.
    pub fn runs(&self, name: &str) -> Vec<RunView> {
        self.state().runs.get(&ServiceName::from(name)).cloned().unwrap_or_default()
    }
}
