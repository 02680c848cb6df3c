//! Image builds. The agent requests files and secrets for the builder, and the client sends them in the body of its
//! request.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::bodies::stream as respond;
use super::{PermissionsExt, PrincipalExt, SharedState};
use crate::builds::{BUILD_HEADER, BuildOptions, decode_answers, serve};
use crate::{ApiError, FollowItem};
use muster_docker::steps::Steps;
use muster_docker::{Answer, BoxStream, BuildEvent, BuildInput, BuildInputRequest};

fn options(headers: &HeaderMap) -> Result<BuildOptions, ApiError> {
    match headers.get(BUILD_HEADER) {
        Some(value) => BuildOptions::from_header(value.as_bytes()),
        None => Err(ApiError::user(format!("the header `{BUILD_HEADER}` is missing"))),
    }
}

/// Builds from the tar in the request's body, and returns the output as text.
pub(super) async fn plain(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    me.require_deployer()?;
    let build = options(&headers)?.image;
    let events = shared.backend.build(&asker, build, None, context(body)).await?;
    Ok(respond(text(events), shared.stop))
}

/// Returns the tar stream with the build context. If the client disconnects, a partial context must not be mistaken for
/// a complete one, so the stream stays open until the build is dropped with its connection.
fn context(body: Body) -> BoxStream<Bytes> {
    Box::pin(stream::unfold(body.into_data_stream(), |mut pieces| async move {
        match pieces.next().await? {
            Ok(piece) => Some((piece, pieces)),
            Err(error) => {
                tracing::debug!(%error, "a build context was not completely received");
                std::future::pending().await
            }
        }
    }))
}

fn text(
    events: BoxStream<Result<BuildEvent, ApiError>>,
) -> BoxStream<Result<FollowItem<String>, ApiError>> {
    let mut steps = Steps::default();
    let lines = events.flat_map(move |event| {
        let lines = match event {
            Ok(BuildEvent::Output(words)) => vec![Ok(words)],
            Ok(BuildEvent::Progress(message)) => {
                let changes = steps.read(&message);
                changes.iter().filter_map(|change| steps.line(change)).map(Ok).collect()
            }
            Ok(BuildEvent::Ask(BuildInputRequest { wanted, input: _, output })) => {
                let answer = match wanted {
                    // The client has no logins, but the build may not need one.
                    BuildInput::Login(_) => Answer::End,
                    other => Answer::Failed(format!("the client cannot provide {other}")),
                };
                // Cannot fail: the channel is new and has room.
                let _ = output.try_send(answer);
                Vec::new()
            }
            Err(error) => vec![Err(error)],
        };
        stream::iter(lines)
    });
    Box::pin(lines.map(|line| line.map(FollowItem::Line)))
}

/// Builds an image, and requests files and secrets from the client.
pub(super) async fn interactive(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    me.require_deployer()?;
    let BuildOptions { image, host } = options(&headers)?;
    let (context, output) = serve::context(&image);
    let events = shared.backend.build(&asker, image, host, context).await?;
    let lines = serve::lines(events, decode_answers(body.into_data_stream()), output);
    Ok(respond(Box::pin(lines.map(|line| Ok(FollowItem::Line(line)))), shared.stop))
}
