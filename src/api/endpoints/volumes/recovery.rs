//! Restores of whole apps, and of single files, from backups.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::handler::RequestContext;
use crate::handler::bodies::read;
use crate::{ApiError, Refusal, RestoredVolume};
use muster_docker::BoxStream;
use muster_model::AppName;

/// `muster restore --all`, or `muster restore APP` for an app that the cluster does not run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RestoreApps {
    /// The apps; empty means all of them, and the cluster's settings.
    #[serde(default)]
    pub apps: BTreeSet<AppName>,
    /// Restore a single app under this name, without its sites and ports.
    #[serde(default)]
    pub name: Option<AppName>,
    /// Id of the cluster whose backups to use. Needed if the repository has several.
    #[serde(default)]
    pub from: Option<String>,
    /// The start of a snapshot's id, or a time as the user wrote it. If set, doubtful backups are accepted.
    #[serde(default)]
    pub at: Option<String>,
    /// `at` parsed as a time, in seconds since 1970.
    #[serde(default)]
    pub until: Option<u64>,
    /// Restore apps despite their `problems`.
    #[serde(default)]
    pub force: bool,
    /// Only return the plan.
    #[serde(default)]
    pub dry_run: bool,
}

/// The plan or the result of [`RestoreApps`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct AppsRestored {
    /// Id of the cluster that made the backups.
    pub cluster: String,
    /// Time of the newest snapshot in the plan. As `until`, it keeps later backups out of a confirmed restore.
    pub until: u64,
    /// The apps, by name.
    pub apps: Vec<RestoredApp>,
    /// Describes each setting that is restored.
    pub settings: Vec<String>,
    /// What is not restored, and what the user has to do about it.
    pub notes: Vec<String>,
}

/// An app that was or would be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredApp {
    /// The app's name in this cluster.
    pub app: AppName,
    /// What happens to the app.
    pub state: RestoreState,
    /// When the app's definition was saved, in seconds since 1970.
    pub saved: Option<u64>,
    /// The app's data and built images. `host` is empty until the app has been placed.
    pub volumes: Vec<RestoredVolume>,
    /// How the app differs from the original, and what its backups leave out.
    pub notes: Vec<String>,
    /// Why the app is refused, or has failed.
    pub problems: Vec<Refusal>,
}

/// What a restore does with an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestoreState {
    /// The app would be restored.
    Planned,
    /// The cluster already runs the app, which is left as it is.
    Present,
    /// The app has its data, and its services may start.
    Restored,
    /// The app cannot be restored, or was not. None of its services starts.
    Failed,
}

/// A file or folder in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupPath {
    /// The start of a snapshot's id.
    pub snapshot: String,
    /// Path in the volume, without `..`. Empty for the volume itself.
    #[serde(default)]
    pub path: String,
}

/// `muster restore --volume VOLUME/PATH`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreFiles {
    /// The app with the volume.
    pub app: AppName,
    /// The file or folder.
    #[serde(flatten)]
    pub at: BackupPath,
}

/// Result of [`RestoreFiles`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FilesRestored {
    /// Name of the volume in Docker, or the path of a managed folder.
    pub volume: String,
    /// Name of the host.
    pub host: String,
    /// The volume that holds what was replaced, if the path existed.
    pub set_aside: Option<String>,
}

/// The content of a file or folder in a backup.
pub struct BackupDownload {
    /// All bytes of the download, or an error.
    pub chunks: BoxStream<Result<Bytes, ApiError>>,
}

pub(super) async fn download(cx: RequestContext, body: Body) -> Result<Response, ApiError> {
    let BackupDownload { chunks } =
        cx.backend.download_backup(&cx.principal, read(body).await?).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment"),
    ];
    // Without a `Content-Length`, clients can only detect a truncated download if the stream fails.
    let stop = cx.stop.clone();
    let end = stream::once(async move {
        stop.is_cancelled().then(|| Err(ApiError::cluster("the agent is stopping")))
    });
    let chunks =
        chunks.take_until(cx.stop.cancelled_owned()).chain(end.filter_map(async |end| end));
    Ok((headers, Body::from_stream(chunks)).into_response())
}
