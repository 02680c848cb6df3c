//! The files in a volume or managed folder, read-only.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ApiError;
use crate::handler::RequestContext;
use crate::handler::bodies::{read, with_body};
use muster_docker::BoxStream;

/// A file or folder in one host's copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumePath {
    /// Name in Docker, or the path of a managed folder.
    pub volume: String,
    /// Name or id of the host.
    pub host: String,
    /// Path in the volume, without `..` and symbolic links. Empty for the volume itself.
    #[serde(default)]
    pub path: String,
}

/// A request to list a folder or preview a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrowseVolume {
    /// The folder or file.
    #[serde(flatten)]
    pub at: VolumePath,
    /// Only list names that contain this text, ignoring case.
    #[serde(default)]
    pub filter: String,
}

/// What is at a path in a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum VolumeContent {
    /// A folder.
    Folder {
        /// Its entries by name, folders first.
        entries: Vec<VolumeEntry>,
        /// Whether it has more entries.
        truncated: bool,
    },
    /// A regular file.
    File {
        /// Size in bytes.
        size: u64,
        /// Time of the last change in seconds since 1970.
        modified: i64,
        /// Its beginning, if that is UTF-8 text.
        text: Option<String>,
        /// Whether the file is longer than a preview.
        truncated: bool,
    },
}

/// An entry of a folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeEntry {
    /// Its name.
    pub name: String,
    /// Its type.
    pub kind: VolumeEntryKind,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change in seconds since 1970.
    pub modified: i64,
}

/// Type of a [`VolumeEntry`]. Only folders and files can be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VolumeEntryKind {
    /// A folder.
    Folder,
    /// A regular file.
    File,
    /// A symbolic link.
    Link,
    /// A socket, pipe or device.
    Special,
    /// Anything whose name is not UTF-8.
    InvalidName,
}

/// The content of a file.
pub struct VolumeDownload {
    /// Size in bytes.
    pub size: u64,
    /// Exactly that many bytes, or an error.
    pub chunks: BoxStream<Result<Bytes, ApiError>>,
}

pub(super) async fn browse(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request| {
        cx.permissions.require_deployer()?;
        cx.backend.browse_volume(&cx.principal, request).await
    })
    .await
}

pub(super) async fn download(cx: RequestContext, body: Body) -> Result<Response, ApiError> {
    cx.permissions.require_deployer()?;
    let VolumeDownload { size, chunks } =
        cx.backend.download_file(&cx.principal, read(body).await?).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, "attachment".to_owned()),
        // Lets clients detect an incomplete download.
        (header::CONTENT_LENGTH, size.to_string()),
    ];
    Ok((headers, Body::from_stream(chunks.take_until(cx.stop.cancelled_owned()))).into_response())
}
