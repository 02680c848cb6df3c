//! Snapshots from before an update, and rehearsals of updates on cloned data.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::COPY_TIMEOUT;
use crate::endpoints::apps::changes::revision_in;
use crate::handler::RequestContext;
use crate::handler::bodies::{json, read_with_revision};
use crate::{Advice, Submitted};
use muster_model::{AppName, SealedRevision, SnapshotStage};

endpoints! {
    impl Backend {
        /// Copies most of an app's data while it runs, so that a submit with a snapshot only stops the app briefly.
        /// Fails if a host has no room.
        fn prepare_snapshot(app: &AppName, request: PrepareSnapshot) -> SnapshotPlan, unsupported: "make local copies" {
            POST "/v1/apps/{app}/snapshot", Change, timeout: COPY_TIMEOUT;
        }
        /// Copies an image to the hosts that run a service, so that it is there when a snapshot has stopped the app.
        fn copy_image(app: &AppName, request: CopyImage) -> (), unsupported: "copy images in advance" {
            POST "/v1/apps/{app}/snapshot/image", Change, timeout: COPY_TIMEOUT;
        }
        /// Starts a revision as a separate, isolated app on a clone of the current data. The app itself is not changed.
        fn rehearse(principal: &Principal, request: Rehearse) -> Rehearsal, unsupported: "rehearse updates" {
            POST "/v1/rehearse", Change, timeout: COPY_TIMEOUT, handler: rehearse;
        }
    }
}

/// `muster up --snapshot`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PrepareSnapshot {
    /// Only list the data.
    #[serde(default)]
    pub dry_run: bool,
}

/// An image that a service is about to get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyImage {
    /// Name of the service.
    pub service: String,
    /// Reference of an image that a host has.
    pub image: String,
}

/// The content of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotPlan {
    /// Docker names and paths, by the name of their host. Empty if the app has no data.
    pub data: BTreeMap<String, Vec<String>>,
    /// Data that services write to but that is left out, with the reasons.
    pub left_out: BTreeMap<String, String>,
}

/// The snapshot of the data on which a revision ran.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionSnapshot {
    /// The snapshot's time in seconds since 1970.
    pub at: u64,
    /// Docker names and paths, by the name of their host.
    pub data: BTreeMap<String, Vec<String>>,
    /// Whether other apps use some of the data.
    pub is_shared: bool,
    /// Why the snapshot cannot be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Advice>,
}

/// Progress of the snapshot that the current revision takes or restores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotStatus {
    /// The current stage.
    pub stage: SnapshotStage,
    /// Why the update or the restore has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// `muster up --rehearse`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rehearse {
    /// The next revision of a running app.
    pub revision: SealedRevision,
    /// See [`SubmitRequest::folder`](crate::SubmitRequest::folder).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
}

/// A rehearsal that has started. The client removes it with its volumes; otherwise, the cluster does after an hour.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rehearsal {
    /// Name of the temporary app.
    pub app: AppName,
    /// The rehearsal's revision.
    pub submitted: Submitted,
    /// How the rehearsal differs from the real app.
    pub notes: Vec<String>,
}

async fn rehearse(cx: RequestContext, body: Body) -> Response {
    let rehearse = async {
        let request = read_with_revision(body, revision_in).await?;
        cx.backend.rehearse(&cx.principal, request).await
    };
    json(rehearse.await)
}
