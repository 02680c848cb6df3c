//! Reads the JSON of requests, and writes results, streams and errors as responses.

use std::time::Duration;

use axum::Extension;
use axum::body::{Body, HttpBody};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::BytesMut;
use futures_util::StreamExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::admission::{SMALL_BODY_MAX, Ticket};
use crate::wire::{STOPPING, encode_item};
use crate::{ApiError, ErrorKind, FollowItem};
use muster_docker::BoxStream;
use muster_model::Revision;
use muster_model::limits::{self, BYTES_MAX, Footprint, Limit};

/// Maximum size of a JSON body without a revision, in bytes. The largest bodies have a config or a Compose file of 1
/// MiB, which JSON may escape.
const BODY_MAX: usize = 8 * 1024 * 1024;

/// Timeout for the next part of a request body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a whole body, which other requests may be waiting for. The largest app needs 0.6 Mbit/s.
const BODY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

pub(crate) async fn with_body<T, A, F>(body: Body, call: F) -> Response
where
    T: DeserializeOwned,
    A: Serialize,
    F: AsyncFnOnce(T) -> Result<A, ApiError>,
{
    match read(body).await {
        Ok(request) => json(call(request).await),
        Err(error) => error.into_response(),
    }
}

pub(crate) async fn stream_with_body<T, A, F>(
    body: Body,
    call: F,
    stop: CancellationToken,
) -> Response
where
    T: DeserializeOwned,
    A: Serialize + Send + 'static,
    F: AsyncFnOnce(T) -> Result<BoxStream<Result<FollowItem<A>, ApiError>>, ApiError>,
{
    let query = match read(body).await {
        Ok(query) => query,
        Err(error) => return error.into_response(),
    };
    call(query).await.map(|items| stream(items, stop)).into_response()
}

pub(crate) async fn read<T: DeserializeOwned>(body: Body) -> Result<T, ApiError> {
    let bytes = collect(BODY_MAX, body).await?.ok_or_else(|| too_large(BODY_MAX))?;
    if Footprint::of_json(&bytes).check().is_err() {
        return Err(read_error(&"it has too many values"));
    }
    parse(&bytes)
}

pub(crate) async fn read_up_to<T: DeserializeOwned>(
    limit: usize,
    body: Body,
) -> Result<T, ApiError> {
    parse(&collect(limit, body).await?.ok_or_else(|| too_large(limit))?)
}

/// Reads a request with a revision, which `revision_of` extracts. Checks the limits for apps first, because a sealed
/// revision takes several times as much memory as its JSON.
pub(crate) async fn read_with_revision<T: DeserializeOwned + Send + 'static>(
    body: Body,
    revision_of: fn(&[u8]) -> Result<Revision, ApiError>,
) -> Result<T, ApiError> {
    let bytes = collect(BYTES_MAX as usize, body).await?.ok_or(Limit::Bytes)?;
    let ticket = Ticket::current();
    let work = move || {
        let _ticket = ticket;
        Footprint::of_json(&bytes).check()?;
        limits::check(&revision_of(&bytes)?, 1)?;
        parse(&bytes)
    };
    let parsed = tokio::task::spawn_blocking(work).await;
    parsed.map_err(|error| ApiError::cluster(format!("bug: cannot parse the request: {error}")))?
}

/// Returns the bytes of a body, or `None` if it has more than `limit`.
async fn collect(limit: usize, body: Body) -> Result<Option<BytesMut>, ApiError> {
    let ticket = Ticket::current().ok_or_else(|| ApiError::cluster("bug: no access check"))?;
    let length = body.size_hint().exact().map(|n| usize::try_from(n).unwrap_or(usize::MAX));
    // A body that is too large is read up to the limit, because many clients only read a response after sending it.
    let mut room = length.unwrap_or(SMALL_BODY_MAX).min(limit);
    ticket.reserve(room).await?;
    let (mut pieces, mut bytes) = (body.into_data_stream(), BytesMut::new());
    let deadline = Instant::now() + BODY_TIMEOUT;
    loop {
        let piece = timeout_at(deadline.min(Instant::now() + READ_TIMEOUT), pieces.next()).await;
        let piece = match piece.map_err(|_| read_error(&"timed out"))? {
            None => return Ok(Some(bytes)),
            Some(piece) => piece.map_err(|error| read_error(&error))?,
        };
        if bytes.len() + piece.len() > limit {
            return Ok(None);
        }
        if bytes.len() + piece.len() > room {
            ticket.reserve(limit).await?;
            room = limit;
        }
        bytes.extend_from_slice(&piece);
    }
}

pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(bytes)
        .map_err(|error| ApiError::user(format!("invalid request: {error}")))
}

fn too_large(limit: usize) -> ApiError {
    read_error(&format!("too large, the limit is {} MiB", limit >> 20))
}

fn read_error(why: &dyn std::fmt::Display) -> ApiError {
    ApiError::user(format!("cannot read the request: {why}"))
}

pub(crate) fn json<T: Serialize>(answer: Result<T, ApiError>) -> Response {
    answer.map(axum::Json).into_response()
}

/// Converts the plain text with which axum rejects a path or a query to an error of the API.
pub(crate) async fn rejection_as_error(response: Response) -> Response {
    if !response.status().is_client_error() || response.extensions().get::<ApiError>().is_some() {
        return response;
    }
    let text = axum::body::to_bytes(response.into_body(), BODY_MAX).await.unwrap_or_default();
    ApiError::user(format!("invalid request: {}", String::from_utf8_lossy(&text))).into_response()
}

pub(crate) fn stream<T: Serialize + Send + 'static>(
    items: BoxStream<Result<FollowItem<T>, ApiError>>,
    stop: CancellationToken,
) -> Response {
    let lines = futures_util::stream::unfold(Some((items, stop)), |state| async {
        let (mut items, stop) = state?;
        // Both branches are cancel-safe: dropping `next` loses no item. Streams also end when the agent stops, which
        // clients must not mistake for the end of the output.
        let item = tokio::select! {
            biased;
            () = stop.cancelled() => Err(ApiError::cluster(STOPPING)),
            item = items.next() => item?,
        };
        let rest = item.is_ok().then_some((items, stop));
        Some((encode_item(item), rest))
    });
    let body = Body::from_stream(lines.map(Ok::<_, std::convert::Infallible>));
    ([(header::CONTENT_TYPE, "application/jsonl")], body).into_response()
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = match self.kind {
            ErrorKind::User => StatusCode::BAD_REQUEST,
            ErrorKind::Forbidden => StatusCode::FORBIDDEN,
            ErrorKind::Conflict => StatusCode::CONFLICT,
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::NotInCluster => StatusCode::PRECONDITION_FAILED,
            ErrorKind::Cluster => StatusCode::SERVICE_UNAVAILABLE,
        };
        // The extension lets the access check record refusals by handlers.
        (status, Extension(self.clone()), axum::Json(self)).into_response()
    }
}
