//! API for the history of apps and their updates.

use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::redact::ids::resolve;
use crate::redact::reader::viewer_settings;
use crate::redact::{REDACTED, alias, are_hidden_from, credentials, has_aliases};
use crate::{ApiError, Permissions, RevisionReader, RevisionSnapshot};
use muster_model::{AppName, Intent, RevisionId, Role, SealedRevision, Stage};
pub use muster_model::{Difference, RolloutDecision};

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
        /// Like `history`, with the changes that a viewer or member may read.
        fn history_for(reader: RevisionReader, app: &AppName) -> Vec<RevisionView>, unsupported: "hide values" {}
        /// Like `diff`, with the differences that a viewer or member may read.
        fn diff_for(
            reader: RevisionReader, app: &AppName, from: &str, to: &str
        ) -> Vec<Difference>, unsupported: "hide values" {}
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
    /// Why the update was paused or rolled back.
    pub reason: Option<String>,
    /// Id of the first new container that failed. After a rollback, its output is part of the output of removed
    /// containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_container: Option<String>,
}

/// A revision in `muster history`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionView {
    /// The revision's id.
    pub revision: RevisionId,
    /// The revision's sequence.
    pub sequence: u64,
    /// Whether the app should run or be removed.
    pub intent: Intent,
    /// Whether this is the current revision.
    pub counts: bool,
    /// Whether `muster rollback` restores the revision.
    pub previous: bool,
    /// Time of creation in seconds since 1970, by the clock of the host that received the request.
    pub at: u64,
    /// Name of the host that received the request.
    pub host: String,
    /// The remote operator who submitted the revision; `None` for a local user.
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

async fn revision(cx: RequestContext, Path(app): Path<String>) -> Response {
    let revision = async {
        let current = cx.backend.revision(&AppName::new(app)).await?;
        let viewers = viewer_settings(&*cx.backend).await;
        Ok(RevisionReader::new(&cx.permissions, &current, viewers).show(current))
    };
    json(revision.await)
}

async fn history(cx: RequestContext, Path(app): Path<String>) -> Response {
    let (app, me) = (AppName::new(app), &cx.permissions);
    let history = async {
        if me.role == Role::Operator {
            return cx.backend.history(&app).await;
        }
        let reader = RevisionReader::of(me, &*cx.backend, &app).await?;
        let mut history = cx.backend.history_for(reader, &app).await?;
        for revision in &mut history {
            if has_aliases(me) {
                revision.revision = alias(&app, revision.sequence);
            }
            redact_sites(me, &app, &mut revision.changes);
        }
        Ok(history)
    };
    json(history.await)
}

async fn revision_at(cx: RequestContext, Path((app, which)): Path<(String, String)>) -> Response {
    let app = AppName::new(app);
    let revision = async {
        let which = resolve(&cx.permissions, &*cx.backend, &app, which).await?;
        let revision = cx.backend.revision_at(&app, &which).await?;
        Ok(RevisionReader::of(&cx.permissions, &*cx.backend, &app).await?.show(revision))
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
        readable_diff(&cx, &app, &from, &to).await
    };
    json(differences.await)
}

/// Returns the differences that the client may read.
pub(crate) async fn readable_diff(
    cx: &RequestContext,
    app: &AppName,
    from: &str,
    to: &str,
) -> Result<Vec<Difference>, ApiError> {
    if cx.permissions.role == Role::Operator {
        return cx.backend.diff(app, from, to).await;
    }
    let reader = RevisionReader::of(&cx.permissions, &*cx.backend, app).await?;
    let mut differences = cx.backend.diff_for(reader, app, from, to).await?;
    redact_sites(&cx.permissions, app, &mut differences);
    Ok(differences)
}

/// A redacted route has defaults in some hidden fields, which a difference would show as their values.
fn redact_sites(me: &Permissions, app: &AppName, all: &mut [Difference]) {
    for Difference { key, before, after, .. } in all.iter_mut().filter(|_| are_hidden_from(me, app))
    {
        let values = before.iter_mut().chain(after);
        let hidden = values.filter(|value| credentials::is_in_setting(key, value));
        hidden.for_each(|value| REDACTED.clone_into(value));
    }
}
