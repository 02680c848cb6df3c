//! Changes of an app for clients that cannot build a revision themselves, such as the dashboard. The agent builds the
//! revision.

mod draft;
mod editor;
mod images;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::draft::{Draft, open_running, request};
use crate::handler::RequestContext;
use crate::handler::bodies::with_body;
use crate::redact::ids::resolve;
use crate::{
    Action, ApiError, Backend, Change, ErrorKind, PlanPreview, PlanQuery, RevisionReader,
    SubmitRequest, edits,
};
use muster_model::{AppName, Held, Hold, Intent, RevisionId, ServiceName};
pub use muster_translate::replay::{FileProblem, ProblemSeverity};

endpoints! {
    routes {
        /// Returns what an action on an app would change.
        POST "/v1/apps/{app}/preview", ChangeApp, handler: preview,
            request: [Json(AppAction)], response: Json(ActionPreview);
        /// Deploys, edits, updates, restarts, stops, starts, scales, rolls back or removes an app.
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
        /// The service's number of replicas.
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
    /// Like `muster up`, after changes to the stored files of the app.
    Edit {
        /// `hash` of the files that were edited. If they have changed since, the request fails with `conflict`.
        base: String,
        /// The new text of files, by path.
        #[serde(default)]
        files: BTreeMap<String, String>,
        /// Replaces the variables from the shell, in the format of `.env`.
        #[serde(default)]
        variables: Option<String>,
    },
    /// Like `muster up --pull always`, for the tags that had moved at the last `POST /v1/images/check`.
    UpdateImages,
    /// Like `muster stop`.
    Stop,
    /// Like `muster start`.
    Start,
    /// Like `muster down`.
    Remove {
        /// Also delete the app's volumes. Requires the role `admin` for members.
        #[serde(default)]
        volumes: bool,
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

impl AppAction {
    /// Builds the revision. Changes nothing, except that it pulls images if `is_confirmed`.
    async fn draft(
        self,
        cx: &RequestContext,
        app: &AppName,
        is_confirmed: bool,
    ) -> Result<Draft, ApiError> {
        let backend: &dyn Backend = &*cx.backend;
        let mut unplanned = Vec::new();
        let mut list = |action, service: &ServiceName, reason: &str| {
            let (subject, reason) = (format!("service {service}"), reason.to_owned());
            unplanned.push(Change { action, subject, host: String::new(), reason, reload: false });
        };
        let request = match self {
            Self::Deploy { compose, env } => return editor::paste(cx, app, &compose, &env).await,
            Self::Edit { base, files, variables } => {
                return editor::edit(cx, app, &base, files, variables).await;
            }
            Self::UpdateImages => return images::update(cx, app, is_confirmed).await,
            Self::Stop => {
                let (current, mut revision) = open_running(backend, app).await?;
                for (service, deployment) in &mut revision.deployments {
                    edits::hold(deployment, Hold { state: Held::Stopped, timeout: None });
                    if deployment.held != current.hold(service) {
                        list(
                            Action::Stay,
                            service,
                            "its containers stop, and are kept with their data",
                        );
                    }
                }
                request(revision, Some(&current), "stop")
            }
            Self::Start => {
                let (current, mut revision) = open_running(backend, app).await?;
                let stopped = edits::manually_stopped(&backend.app(app).await?);
                for (service, deployment) in &mut revision.deployments {
                    if edits::start(deployment, stopped.contains(service))
                        && current.hold(service).is_none()
                    {
                        list(
                            Action::Create,
                            service,
                            "it was stopped with Docker, and starts again",
                        );
                    }
                }
                request(revision, Some(&current), "start")
            }
            Self::Remove { volumes } => {
                let current = backend.revision(app).await?;
                let removal = edits::removal(&current, volumes, current.origin.at);
                cx.permissions.require_submit(&removal)?;
                request(removal, Some(&current), "down")
            }
            Self::Restart { services } => {
                let (current, mut revision) = open_running(backend, app).await?;
                for service in edits::restart(&mut revision, edits::select(&current, &services)?) {
                    list(Action::Replace, &service, "its containers restart");
                }
                let command = format!("restart {}", services.join(" "));
                request(revision, Some(&current), command.trim_end())
            }
            Self::Scale { service, replicas } => {
                let (current, mut revision) = open_running(backend, app).await?;
                edits::scale(&mut revision, &service, replicas)?;
                request(revision, Some(&current), "scale")
            }
            Self::Rollback { revision } => {
                let which = resolve(&cx.permissions, backend, app, revision).await?;
                let old = backend.revision_at(app, &which).await?;
                // As from the command line, so that no check sees a value that the client may not read.
                let old = RevisionReader::of(&cx.permissions, backend, app).await?.show(old);
                let mut revision = edits::open(&old)?;
                edits::start_all(&mut revision);
                request(revision, None, &format!("rollback to {}", old.sequence)).retrying()
            }
        };
        Ok(Draft { problems: Vec::new(), request: Some(request), unplanned })
    }
}

async fn preview(cx: RequestContext, Path(app): Path<String>, body: Body) -> Response {
    with_body(body, async |action: AppAction| {
        let draft = action.draft(&cx, &AppName::new(app), false).await?;
        let Draft { problems, request, unplanned } = draft;
        let Some(SubmitRequest { revision, retry, .. }) = request else {
            return Ok(ActionPreview { problems, plan: None });
        };
        let mut plan =
            cx.backend.plan(&cx.principal, revision, PlanQuery { retry, folder: None }).await?;
        plan.changes.extend(unplanned);
        Ok(ActionPreview { problems, plan: Some(plan) })
    })
    .await
}

async fn apply(cx: RequestContext, Path(app): Path<String>, body: Body) -> Response {
    with_body(body, async |ApplyAction { action, expected }| {
        let app = AppName::new(app);
        let request = action.draft(&cx, &app, true).await?.into_request()?;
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
