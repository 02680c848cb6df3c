//! Runs requested by users on this host: checks and stores the request, then waits for the coordinator's response. Does
//! not start runs itself.

use std::time::{Duration, Instant};

use async_trait::async_trait;

use super::submit::check_extras;
use crate::access::audit::AuditChange;
use crate::access::projects::{confine, limits};
use crate::cluster::Cluster;
use crate::errors::not_found;
use crate::handle::Agent;
use muster_api::edits::check_running;
use muster_api::{
    ApiError, ForgetRun, JobView, Jobs, Principal, RunName, RunView, ScheduleView, SkippedRunView,
    StartRun, one_of,
};
use muster_logic::core::{Core, Event};
use muster_logic::plan::runs::OPEN_MAX;
use muster_logic::revisions::next::check_restored;
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::{
    AppName, Cause, Extras, MountSource, Plan, ReplicaId, Run, RunAction, RunRequest, Runs,
    SealedRevision, ServiceName, Variant,
};
use muster_views::{revision_error, too_old};

/// Timeout for the coordinator's response. Long enough for another host to take over if it has just died.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Polling interval for the response.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[async_trait]
impl Jobs for Agent {
    async fn jobs(&self, app: &AppName) -> Result<Vec<JobView>, ApiError> {
        let app = app.clone();
        self.cluster()?.core.query(move |core| jobs(core, &app)).await?
    }

    async fn start_run(
        &self,
        principal: &Principal,
        request: StartRun,
    ) -> Result<RunName, ApiError> {
        let cluster = self.cluster()?;
        let what = format!("run {} {}", request.app, request.of);
        let result = self.submit_run(&cluster, principal, request).await;
        let new = result.as_ref().map(|run| format!("{}/{}", run.name, run.run));
        let changed = AuditChange::to(what, new.unwrap_or_default());
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    async fn forget_run(
        &self,
        principal: &Principal,
        request: ForgetRun,
    ) -> Result<RunName, ApiError> {
        let cluster = self.cluster()?;
        self.handle_delete_run(&cluster, principal, request).await
    }
}

impl Agent {
    /// Starts a run of a job, or a one-off container of a service.
    async fn submit_run(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        request: StartRun,
    ) -> Result<RunName, ApiError> {
        let StartRun {
            app,
            of,
            command,
            entrypoint,
            environment,
            user,
            working_dir,
            attended,
            extras,
        } = request;
        let extras = Box::new(extras);
        let variant =
            Variant { command, entrypoint, environment, user, working_dir, attended, extras };
        let (name, service, changes) = (app.clone(), of.clone(), variant.clone());
        cluster
            .confine(principal, move |state, _| {
                confine::check_run(state, &name, &service, &changes)
            })
            .await?;
        let (name, service, changes) = (app.clone(), of.clone(), variant.extras.clone());
        let name = cluster.core.query(move |core| {
            check_overrides(core, &name, &changes)?;
            check_runnable(core, &name, &service)
        });
        let name = name.await??;
        cluster.check_run_ports(&app, &of, &variant.extras).await?;
        let number =
            self.call_coordinator(cluster, principal, &app, RunAction::Run { of, variant }).await?;
        let me = cluster.host.clone();
        let found = cluster.core.query(move |core| {
            let runs = core.state().plan(&app)?.runs.get(&name)?;
            let is_requested = |run: &Run| match &run.cause {
                Cause::Asked { host, number: asked, by: _ } => *host == me && *asked == number,
                Cause::Clock { .. } => false,
            };
            let (run, _) = runs.runs.iter().find(|(_, run)| is_requested(run))?;
            Some(RunName { name, run: *run })
        });
        found.await?.ok_or_else(|| {
            ApiError::cluster(
                "the app's coordinator did not start the run because the app was changed in the \
                 meantime",
            )
            .hint("check `muster job ls`, then try again")
        })
    }

    /// Stops and deletes a run.
    async fn handle_delete_run(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        request: ForgetRun,
    ) -> Result<RunName, ApiError> {
        let ForgetRun { app, name, run } = request;
        let what = format!("job rm {app} {name}/{run}");
        let job = (app.clone(), name.clone());
        let known = cluster.core.query(move |core| has_run(core, &job.0, &job.1, run)).await?;
        let result = match known {
            Ok(()) => {
                let action = RunAction::Forget { name: name.clone(), run };
                self.call_coordinator(cluster, principal, &app, action)
                    .await
                    .map(|_| RunName { name, run })
            }
            Err(error) => Err(error),
        };
        self.audited(principal, what, result).await
    }

    /// Stores a request here and on another host, and waits for the coordinator's response. Returns the request's
    /// number.
    async fn call_coordinator(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        app: &AppName,
        wish: RunAction,
    ) -> Result<u64, ApiError> {
        let by = principal.name();
        let app_name = app.clone();
        let applied = cluster.changes.apply_with(move |core| {
            let number = core.next_request(&app_name);
            Ok((Some(Event::Asked(app_name, RunRequest { number, wish, by })), number))
        });
        let (number, delta) = applied.await?;
        cluster.replicate(delta).await?;
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let (name, me) = (app.clone(), cluster.host.clone());
            let answered = cluster.core.query(move |core| {
                core.state().plan(&name).and_then(|plan| plan.asked.get(&me)).copied()
            });
            if answered.await?.is_some_and(|answered| answered >= number) {
                return Ok(number);
            }
            if Instant::now() >= deadline {
                let message = format!("no response from the coordinator of app `{app}` yet");
                return Err(ApiError::cluster(message).hint(
                    "the request is stored and will be processed later; check it with `muster job \
                     ls`",
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

pub(crate) fn running<'c>(state: &'c State, app: &AppName) -> Result<&'c SealedRevision, ApiError> {
    let revision = state.winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    check_running(revision)?;
    Ok(revision)
}

pub(crate) fn runs_of<'c>(state: &'c State, app: &AppName, name: &ServiceName) -> Option<&'c Runs> {
    state.plan(app)?.runs.get(name)
}

/// Checks that a run can have these changes.
///
/// # Errors
///
/// If a host runs a version without support for them, or a mount does not exist.
fn check_overrides(core: &Core, app: &AppName, extras: &Extras) -> Result<(), ApiError> {
    if extras.is_empty() {
        return Ok(());
    }
    if let Some((_, facts)) = core.state().hosts().find(|(_, facts)| !facts.holds) {
        return Err(too_old(&facts.name));
    }
    check_extras(core, extras)?;
    let revision = running(core.state(), app)?;
    limits::check_run(core.state(), revision, extras)?;
    for mount in &extras.mounts {
        match &mount.source {
            MountSource::Volume { name, .. } if !revision.volumes.contains_key(name) => {
                let known = revision.volumes.keys().map(String::as_str);
                let message = format!("no service of app `{app}` uses a volume `{name}`");
                return Err(not_found(message, one_of(name, known)));
            }
            MountSource::Bind { path, .. } if revision.origin.host != *core.me() => {
                let host = core.view().host_name(&revision.origin.host);
                let message =
                    format!("cannot mount `{path}`: the files of app `{app}` are on `{host}`");
                return Err(ApiError::user(message).hint("run the command there, or use a volume"));
            }
            MountSource::Volume { .. }
            | MountSource::Bind { .. }
            | MountSource::Tmpfs { .. }
            | MountSource::Anonymous => {}
        }
    }
    Ok(())
}

/// Returns the name for runs of `service`.
///
/// # Errors
///
/// If it cannot be run.
fn check_runnable(
    core: &Core,
    app: &AppName,
    service: &ServiceName,
) -> Result<ServiceName, ApiError> {
    let revision = running(core.state(), app)?;
    check_restored(revision).map_err(revision_error)?;
    let name = match revision.jobs.get(service) {
        Some(job) if job.manual => service.clone(),
        Some(_) => {
            let message =
                format!("job `{service}` cannot be started manually: it has `manual: false`");
            return Err(ApiError::user(message));
        }
        None if revision.deployments.contains_key(service) => revision.run_name(service),
        None => {
            let known = revision.all_deployments().map(|(name, _)| name.as_str());
            let message = format!("app `{app}` has no job or service `{service}`");
            return Err(not_found(message, one_of(service.as_str(), known)));
        }
    };
    let joins = revision.deployments.get(service).and_then(|deployment| deployment.joins.as_ref());
    if let Some(main) = joins {
        let message =
            format!("`{service}` shares the network of `{main}` and cannot run on its own");
        return Err(ApiError::user(message).hint(format!("use `muster run {main}` instead")));
    }
    let open = runs_of(core.state(), app, &name).map_or(0, |runs| runs.open().count());
    if open >= OPEN_MAX {
        let message = format!("`{service}` has reached the limit of {open} unfinished runs");
        return Err(ApiError::user(message).hint(format!("run `muster job ls {name}` to see them")));
    }
    Ok(name)
}

fn has_run(core: &Core, app: &AppName, name: &ServiceName, run: u32) -> Result<(), ApiError> {
    running(core.state(), app)?;
    let runs = runs_of(core.state(), app, name);
    if runs.is_some_and(|runs| runs.runs.contains_key(&run)) {
        return Ok(());
    }
    let message = format!("app `{app}` has no run {run} of `{name}`");
    Err(not_found(message, "run `muster job ls` to see all runs"))
}

/// Returns every job of an app, and one-off runs of its services.
///
/// # Errors
///
/// If the app does not exist.
fn jobs(core: &Core, app: &AppName) -> Result<Vec<JobView>, ApiError> {
    let revision = core.state().winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    let view = core.view();
    let plan = core.state().plan(app);
    let runs_of = |name: &ServiceName| plan.and_then(|plan| plan.runs.get(name));
    let mut all: Vec<JobView> = Vec::new();
    for (name, job) in &revision.jobs {
        let runs = runs_of(name);
        let next = |text: &String| runs.and_then(|runs| runs.clock.get(text)?.next);
        let schedules = job.schedule.iter().map(ToString::to_string);
        let schedules = schedules.map(|text| {
            let next = next(&text).map(|next| next.0);
            ScheduleView { text, next }
        });
        let schedules = schedules.collect();
        all.push(job_view(&view, plan, name, runs, (None, job.manual, schedules)));
    }
    let others = plan.into_iter().flat_map(|plan| &plan.runs);
    let others = others.filter(|(_, runs)| !runs.runs.is_empty());
    for (name, runs) in others.filter(|(name, _)| !revision.jobs.contains_key(*name)) {
        let service = runs.runs.values().next().map(|run| run.of.clone());
        all.push(job_view(&view, plan, name, Some(runs), (service, true, Vec::new())));
    }
    Ok(all)
}

fn job_view(
    view: &ClusterView<'_>,
    plan: Option<&Plan>,
    name: &ServiceName,
    runs: Option<&Runs>,
    (of, manual, schedules): (Option<ServiceName>, bool, Vec<ScheduleView>),
) -> JobView {
    let one = |(number, run): (&u32, &Run)| run_view(view, plan, name, *number, run);
    JobView {
        name: name.clone(),
        of,
        manual,
        schedules,
        runs: runs.iter().flat_map(|runs| runs.runs.iter().rev()).map(one).collect(),
        left_out: runs
            .and_then(|runs| runs.left_out.as_ref())
            .map(|left_out| SkippedRunView { at: left_out.at.0, why: left_out.why.to_string() }),
    }
}

fn run_view(
    view: &ClusterView<'_>,
    plan: Option<&Plan>,
    name: &ServiceName,
    number: u32,
    run: &Run,
) -> RunView {
    let (due, asked_by) = match &run.cause {
        Cause::Clock { due } => (Some(due.0), None),
        Cause::Asked { host, number: _, by } => {
            (None, Some(by.clone().unwrap_or_else(|| view.host_name(host))))
        }
    };
    let reason = || {
        let plan = plan?;
        let replica = ReplicaId { app: plan.app.clone(), service: name.clone(), index: number };
        if let Some(waiting) = plan.waiting.get(&replica.to_string()) {
            return Some(muster_views::waiting_reason(view, waiting));
        }
        let assignment = plan.assignments.iter().find(|a| a.replica == replica)?;
        view.status(assignment)?.reason.clone()
    };
    let is_over = run.state.is_over();
    RunView {
        run: number,
        state: run.state,
        due,
        asked_by,
        command: run.variant.command.clone(),
        at: run.at.0,
        began: run.began.map(|at| at.0),
        ended: run.ended.map(|at| at.0),
        host: run.host.as_ref().map(|host| view.host_name(host)).unwrap_or_default(),
        exit_code: run.exit_code,
        reason: run.reason.clone().or_else(|| if is_over { None } else { reason() }),
    }
}
