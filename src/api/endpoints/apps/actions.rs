//! Changes of an app for clients that cannot build a revision themselves, such as the dashboard. The agent builds it.

mod editor;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::stored::{secret_sources, visible_variables};
use crate::handler::RequestContext;
use crate::handler::bodies::with_body;
use crate::{
    Action, ApiError, Backend, Change, ErrorKind, PlanPreview, PlanQuery, SubmitRequest, edits,
};
use muster_model::{AppName, Intent, Revision, RevisionId, SealedRevision, WallSeconds};

endpoints! {
    routes {
        /// Returns what a restart, scale, rollback or Compose file would change.
        POST "/v1/apps/{app}/preview", ChangeApp, handler: preview,
            request: [Json(AppAction)], response: Json(ActionPreview);
        /// Restarts, scales, rolls back or deploys a Compose file.
        POST "/v1/apps/{app}/apply", ChangeApp, handler: apply,
            request: [Json(ApplyAction)], response: Json(crate::Submitted);
    }
}

/// A change of an app.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum AppAction {
    /// Like `muster restart`, but stopped services stay stopped.
    Restart {
        /// The services; empty means all.
        #[serde(default)]
        services: Vec<String>,
    },
    /// Like `muster scale`.
    Scale {
        /// The service.
        service: String,
        /// Its number of replicas.
        replicas: u32,
    },
    /// Like `muster rollback`.
    Rollback {
        /// A number in the history, the start of an id, or `previous`.
        revision: String,
    },
    /// Like `muster up`, for a Compose file that needs no other files.
    Deploy {
        /// Text of the Compose file.
        compose: String,
        /// Variables, in the format of `.env`.
        #[serde(default)]
        env: String,
    },
}

/// A request to apply a change whose plan the user has seen.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplyAction {
    /// The change.
    #[serde(flatten)]
    pub action: AppAction,
    /// `from` of the plan. If the app has changed since, the request fails with `conflict`.
    #[serde(default)]
    pub expected: Option<RevisionId>,
}

/// What a change would do.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ActionPreview {
    /// What `muster check` reports about the Compose file.
    pub problems: Vec<FileProblem>,
    /// The plan, unless a problem is an error.
    pub plan: Option<PlanPreview>,
}

/// A message about a Compose file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileProblem {
    /// How serious it is.
    pub severity: ProblemSeverity,
    /// The message.
    pub message: String,
    /// What the user can do.
    pub hint: Option<String>,
    /// Line in the Compose file, from 1.
    pub line: Option<u32>,
    /// Column in characters, from 1.
    pub column: Option<u32>,
}

/// How serious a [`FileProblem`] is.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// The file cannot be deployed.
    Error,
    /// A part of the file has no effect, or is probably a mistake.
    Warning,
    /// A key works with a difference, or needs something from the user.
    Note,
}

/// The result of an action, before it is planned or submitted.
struct Draft {
    problems: Vec<FileProblem>,
    /// `None` if a problem is an error.
    request: Option<SubmitRequest>,
    /// Changes that a plan does not list, because no container is replaced.
    restarts: Vec<Change>,
}

impl AppAction {
    /// Builds the revision. Changes nothing.
    async fn draft(self, cx: &RequestContext, app: &AppName) -> Result<Draft, ApiError> {
        let backend: &dyn Backend = &*cx.backend;
        let mut restarts = Vec::new();
        let request = match self {
            Self::Deploy { compose, env } => {
                let variables = visible_variables(&cx.permissions, backend.variables().await?);
                let secrets = secret_sources(variables);
                let (problems, revision) = editor::translate(app, compose, env, secrets).await?;
                let request = revision.map(|revision| request(revision, None, "up").retrying());
                return Ok(Draft { problems, request, restarts });
            }
            Self::Restart { services } => {
                let current = backend.revision(app).await?;
                let mut revision = edits::open(&current)?;
                for service in edits::restart(&mut revision, edits::select(&current, &services)?) {
                    restarts.push(Change {
                        action: Action::Replace,
                        subject: format!("service {service}"),
                        host: String::new(),
                        reason: "its containers restart".to_owned(),
                        reload: false,
                    });
                }
                let command = format!("restart {}", services.join(" "));
                request(revision, Some(&current), command.trim_end())
            }
            Self::Scale { service, replicas } => {
                let current = backend.revision(app).await?;
                edits::check_running(&current)?;
                let mut revision = edits::open(&current)?;
                edits::scale(&mut revision, &service, replicas)?;
                request(revision, Some(&current), "scale")
            }
            Self::Rollback { revision } => {
                let old = backend.revision_at(app, &revision).await?;
                let mut revision = edits::open(&old)?;
                edits::start_all(&mut revision);
                request(revision, None, &format!("rollback to {}", old.sequence)).retrying()
            }
        };
        Ok(Draft { problems: Vec::new(), request: Some(request), restarts })
    }
}

impl Draft {
    /// Returns the request, or the first error in the Compose file.
    fn into_request(self) -> Result<SubmitRequest, ApiError> {
        self.request.ok_or_else(|| {
            let Some(FileProblem { message, hint, line, .. }) = self.problems.first() else {
                return ApiError::user("invalid Compose file");
            };
            let location = line.map(|line| format!("line {line}: ")).unwrap_or_default();
            ApiError::user(format!("{location}{message}")).hint_if(hint.clone())
        })
    }
}

fn request(revision: Revision, base: Option<&SealedRevision>, command: &str) -> SubmitRequest {
    let now = WallSeconds(jiff::Timestamp::now().as_second().unsigned_abs());
    let expected = base.map(|base| base.id().clone());
    SubmitRequest::new(edits::with_origin(revision, command, now), expected, command)
}

async fn preview(cx: RequestContext, Path(app): Path<String>, body: Body) -> Response {
    with_body(body, async |action: AppAction| {
        let draft = action.draft(&cx, &AppName::new(app)).await?;
        let Draft { problems, request, restarts } = draft;
        let Some(SubmitRequest { revision, retry, .. }) = request else {
            return Ok(ActionPreview { problems, plan: None });
        };
        let mut plan =
            cx.backend.plan(&cx.principal, revision, PlanQuery { retry, folder: None }).await?;
        plan.changes.extend(restarts);
        Ok(ActionPreview { problems, plan: Some(plan) })
    })
    .await
}

async fn apply(cx: RequestContext, Path(app): Path<String>, body: Body) -> Response {
    with_body(body, async |ApplyAction { action, expected }| {
        let app = AppName::new(app);
        let request = action.draft(&cx, &app).await?.into_request()?;
        cx.permissions.require_submit(&request.revision)?;
        // A submit without `expected` replaces any revision, but this plan was for a new app.
        let exists =
            async || cx.backend.revision(&app).await.is_ok_and(|r| r.intent == Intent::Run);
        if expected.is_none() && exists().await {
            let message = format!("app `{app}` has changed since its plan was shown");
            let hint = Some("request a new plan, and pass its `from` as `expected`".to_owned());
            return Err(ApiError { kind: ErrorKind::Conflict, message, hint });
        }
        cx.backend.submit(&cx.principal, SubmitRequest { expected, ..request }).await
    })
    .await
}
