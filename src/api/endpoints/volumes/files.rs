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
pub use muster_model::{VolumeContent, VolumeEntry, VolumeEntryKind, VolumePath};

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
