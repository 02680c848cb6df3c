//! API for jobs and their runs.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Principal;
use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, read_up_to, with_body};
use crate::redact::are_hidden_from;
use crate::redact::options::without_url_credentials;
use muster_model::{AppName, Attended, Extras, ProjectRole, RunState, ServiceName};

/// Maximum size of a request for a run in bytes. Its options become part of the plan, which every host stores.
const RUN_MAX: usize = 1024 * 1024;

endpoints! {
    /// API for jobs.
    pub trait Jobs {
        /// Returns every job of an app with its runs, and one-off runs of its services.
        fn jobs(app: &AppName) -> Vec<JobView> {
            GET "/v1/apps/{app}/jobs", LookApp, timeout: LOCAL_TIMEOUT, handler: jobs;
        }
        /// Starts a run of a job, or a one-off container of a service. Returns once the coordinator has created it.
        fn start_run(principal: &Principal, request: StartRun) -> RunName {
            POST "/v1/runs/start", ChangeNamed, timeout: CLUSTER_TIMEOUT, handler: start_run;
        }
        /// Stops a run if necessary, and deletes it with its logs.
        fn forget_run(principal: &Principal, request: ForgetRun) -> RunName {
            POST "/v1/runs/forget", ChangeNamed, timeout: CLUSTER_TIMEOUT, handler: forget_run;
        }
    }
}

/// A job in `muster job ls`, or the one-off runs of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobView {
    /// Name of the job or of the one-off runs.
    pub name: ServiceName,
    /// The service, for one-off runs; `None` for a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<ServiceName>,
    /// Whether users may start the job.
    pub manual: bool,
    /// The job's schedules.
    #[serde(default)]
    pub schedules: Vec<ScheduleView>,
    /// The job's known runs, newest first.
    #[serde(default)]
    pub runs: Vec<RunView>,
    /// The last scheduled time without a run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<SkippedRunView>,
}

/// A schedule of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleView {
    /// The cron expression, with its time zone if specified.
    pub text: String,
    /// The next scheduled time in seconds since 1970.
    pub next: Option<u64>,
}

/// A scheduled time without a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LeftOutView")]
pub struct SkippedRunView {
    /// The scheduled time in seconds since 1970.
    pub at: u64,
    /// Why there was no run.
    pub why: String,
}

/// A run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    /// Number of the run.
    pub run: u32,
    /// State of the run.
    pub state: RunState,
    /// The scheduled time in seconds since 1970; `None` if it was started manually.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due: Option<u64>,
    /// Who started the run: the operator, or the host on which the command was run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_by: Option<String>,
    /// The command that overrides the one in the Compose file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// Time at which the coordinator created the run, in seconds since 1970.
    pub at: u64,
    /// Start time.
    #[serde(default)]
    pub began: Option<u64>,
    /// End time.
    #[serde(default)]
    pub ended: Option<u64>,
    /// Name of the run's current or last host; empty before it starts.
    pub host: String,
    /// Exit code of the run's process.
    #[serde(default)]
    pub exit_code: Option<i64>,
    /// Why the run failed or has not started yet.
    #[serde(default)]
    pub reason: Option<String>,
}

/// `muster job run`, `muster run`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StartRun {
    /// App name.
    pub app: AppName,
    /// Name of the job or service.
    pub of: ServiceName,
    /// Overrides the command.
    #[serde(default)]
    pub command: Option<Vec<String>>,
    /// Overrides the entrypoint.
    #[serde(default)]
    pub entrypoint: Option<Vec<String>>,
    /// Additional environment variables.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Overrides the user.
    #[serde(default)]
    pub user: Option<String>,
    /// Overrides the working directory.
    #[serde(default)]
    pub working_dir: Option<String>,
    /// A user will attach to the run; see [`crate::Consoles::attach`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attended: Option<Attended>,
    /// Further changes to the container.
    #[serde(default, skip_serializing_if = "Extras::is_empty")]
    pub extras: Extras,
}

/// `muster job rm`: stops a run if necessary, and deletes it with its logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForgetRun {
    /// App name.
    pub app: AppName,
    /// Name of the job or of the one-off runs.
    pub name: ServiceName,
    /// Number of the run.
    pub run: u32,
}

/// Identifies a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunName {
    /// Service name of the run's replica.
    pub name: ServiceName,
    /// Number of the run.
    pub run: u32,
}

async fn jobs(cx: RequestContext, Path(app): Path<AppName>) -> Response {
    json(cx.backend.jobs(&app).await.map(|mut jobs| {
        let hidden = jobs.iter_mut().filter(|_| are_hidden_from(&cx.permissions, &app));
        let commands = hidden.flat_map(|job| &mut job.runs).flat_map(|run| &mut run.command);
        commands.flatten().for_each(|word| *word = without_url_credentials(word));
        jobs
    }))
}

async fn start_run(cx: RequestContext, body: Body) -> Response {
    let start = async {
        let request: StartRun = read_up_to(RUN_MAX, body).await?;
        cx.permissions.require(&request.app, ProjectRole::Deployer)?;
        cx.backend.start_run(&cx.principal, request).await
    };
    json(start.await)
}

async fn forget_run(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request: ForgetRun| {
        cx.permissions.require(&request.app, ProjectRole::Deployer)?;
        cx.backend.forget_run(&cx.principal, request).await
    })
    .await
}
