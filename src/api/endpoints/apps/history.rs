//! API for the history of apps and their updates.

use std::fmt;

use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::redact::{REDACTED, alias, are_hidden_from, credentials};
use crate::{ApiError, Backend, ErrorKind, Permissions, RevisionSnapshot};
use muster_model::{AppName, Intent, RevisionId, RolloutOrder, SealedRevision, ServiceName, Stage};

/// Minimum number of digits by which users can name a revision.
const ID_DIGITS_MIN: usize = 4;

endpoints! {
    impl Backend {
        /// Returns the current revision of an app.
        fn revision(app: &AppName) -> SealedRevision {
            GET "/v1/apps/{app}/revision", LookApp, timeout: LOCAL_TIMEOUT, handler: revision;
        }
        /// Returns all stored revisions of an app, newest first.
        fn history(app: &AppName) -> Vec<RevisionView> {
            GET "/v1/apps/{app}/history", LookApp, timeout: LOCAL_TIMEOUT, handler: history;
        }
        /// Returns a revision by its sequence, by a prefix of its id, or as `previous` for the target of `muster
        /// rollback`.
        fn revision_at(app: &AppName, which: &str) -> SealedRevision {
            GET "/v1/apps/{app}/revisions/{which}", LookApp, timeout: LOCAL_TIMEOUT, handler: revision_at;
        }
        /// Returns the differences between two revisions. Each is a sequence, a prefix of an id, or `previous`.
        fn diff(app: &AppName, from: &str, to: &str) -> Vec<Difference> {
            GET "/v1/apps/{app}/diff/{from}/{to}", LookApp, timeout: LOCAL_TIMEOUT, handler: diff;
        }
    }
}

/// Progress of a service's update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutView {
    /// Stage of the update.
    pub stage: Stage,
    /// Sequence number of the previous revision, which a rollback restores; `None` if it is unknown here.
    pub from: Option<u64>,
    /// Number of replicas with the new spec.
    pub updated: u32,
    /// Total number of replicas.
    pub total: u32,
    /// Number of replicas that failed.
    pub failed: u32,
    /// Why it was paused or rolled back.
    pub reason: Option<String>,
    /// Id of the first new container that failed. After a rollback, its output is among that of removed containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_container: Option<String>,
}

/// A decision about a rollout: `muster rollout promote` or `abort`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Decided")]
pub struct RolloutDecision {
    /// Service name.
    pub service: ServiceName,
    /// The decision.
    pub order: RolloutOrder,
}

/// A revision in `muster history`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionView {
    /// Its id.
    pub revision: RevisionId,
    /// Its sequence.
    pub sequence: u64,
    /// Whether the app should run or be removed.
    pub intent: Intent,
    /// Whether it is the current revision.
    pub counts: bool,
    /// Whether `muster rollback` restores it.
    pub previous: bool,
    /// Time of its creation in seconds since 1970, by the clock of the host that received the request.
    pub at: u64,
    /// Name of the host that received the request.
    pub host: String,
    /// The remote operator who submitted it; `None` for a local user.
    #[serde(default)]
    pub by: Option<String>,
    /// The command.
    pub command: String,
    /// Which parts were rolled back and why; `None` if nothing was.
    #[serde(default)]
    pub undone: Option<String>,
    /// The newest snapshot of the data on which it ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<RevisionSnapshot>,
    /// Changes compared with the previous revision, by service and key.
    pub changes: Vec<Difference>,
}

/// A difference between two revisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// Service name; `None` if it concerns the whole app.
    pub service: Option<ServiceName>,
    /// The key, similar to the Compose file; empty if the whole service was added or removed.
    pub key: String,
    /// The old value; `None` if there was none. Never contains secrets.
    pub before: Option<String>,
    /// The new value; `None` if it was removed.
    pub after: Option<String>,
}

impl fmt::Display for Difference {
    /// Formats it like `web: image nginx:1 -> nginx:2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, key, before, after } = self;
        if let Some(service) = service {
            write!(f, "{service}: ")?;
        }
        match (before, after) {
            (None, Some(after)) if key.is_empty() => write!(f, "new, {after}"),
            (Some(_), None) if key.is_empty() => write!(f, "gone"),
            (Some(before), Some(after)) if before == after => write!(f, "{key} changed"),
            (Some(before), Some(after)) => write!(f, "{key} {before} -> {after}"),
            (None, Some(after)) => write!(f, "{key} {after}"),
            (Some(_), None) => write!(f, "{key} gone"),
            (None, None) => write!(f, "{key}"),
        }
    }
}

async fn revision(cx: RequestContext, Path(app): Path<String>) -> Response {
    json(
        cx.backend
            .revision(&AppName::new(app))
            .await
            .map(|revision| cx.permissions.redact(revision)),
    )
}

async fn history(cx: RequestContext, Path(app): Path<String>) -> Response {
    let app = AppName::new(app);
    json(cx.backend.history(&app).await.map(|mut history| {
        redact_history(&cx.permissions, &app, &mut history);
        history
    }))
}

async fn revision_at(cx: RequestContext, Path((app, which)): Path<(String, String)>) -> Response {
    let app = AppName::new(app);
    let revision = async {
        let which = resolve(&cx.permissions, &*cx.backend, &app, which).await?;
        Ok(cx.permissions.redact(cx.backend.revision_at(&app, &which).await?))
    };
    json(revision.await)
}

async fn diff(
    cx: RequestContext,
    Path((app, from, to)): Path<(String, String, String)>,
) -> Response {
    let app = AppName::new(app);
    let differences = async {
        let from = resolve(&cx.permissions, &*cx.backend, &app, from).await?;
        let to = resolve(&cx.permissions, &*cx.backend, &app, to).await?;
        let mut differences = cx.backend.diff(&app, &from, &to).await?;
        redact_differences(&cx.permissions, &app, &mut differences);
        Ok(differences)
    };
    json(differences.await)
}

fn redact_history(me: &Permissions, app: &AppName, history: &mut [RevisionView]) {
    for revision in history.iter_mut().filter(|_| are_hidden_from(me, app)) {
        revision.revision = alias(app, revision.sequence);
        redact_differences(me, app, &mut revision.changes);
    }
}

/// The content of secret files is already hidden from everybody.
fn redact_differences(me: &Permissions, app: &AppName, all: &mut [Difference]) {
    for Difference { key, before, after, .. } in all.iter_mut().filter(|_| are_hidden_from(me, app))
    {
        let values = before.iter_mut().chain(after);
        let hidden = values.filter(|value| credentials::is_in_setting(key, value));
        hidden.for_each(|value| REDACTED.clone_into(value));
    }
}

/// Returns the backend's name for the revision that a client calls `which`. Viewers cannot use the start of a real id,
/// or they could find it digit by digit.
///
/// # Errors
///
/// If a viewer names a revision that does not exist.
async fn resolve(
    me: &Permissions,
    backend: &dyn Backend,
    app: &AppName,
    which: String,
) -> Result<String, ApiError> {
    if !are_hidden_from(me, app) || which == "previous" {
        return Ok(which);
    }
    let is_meant = |revision: &RevisionView| {
        let alias = alias(app, revision.sequence);
        which.parse() == Ok(revision.sequence)
            || which.len() >= ID_DIGITS_MIN && alias.as_str().starts_with(&which)
    };
    let found = backend.history(app).await?.into_iter().find(is_meant);
    found.map(|revision| revision.revision.to_string()).ok_or_else(|| ApiError {
        kind: ErrorKind::NotFound,
        message: format!("app `{app}` has no revision `{which}`"),
        hint: Some(format!("run `muster history -p {app}` to see the stored revisions")),
    })
}
