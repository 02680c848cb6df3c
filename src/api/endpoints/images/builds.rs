//! Image builds. The agent requests files and secrets for the builder, and the client sends them in the body of its
//! request.

use std::io;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame as Piece;
use hyper::{Method, Request};
use tokio::sync::mpsc;

use crate::builds::{BUILD_HEADER, BuildOptions, decode_answers, follow, serve};
use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, pieces};
use crate::handler::RequestContext;
use crate::handler::bodies::stream as respond;
use crate::wire::{decode_items, lines};
use crate::{ApiError, FollowItem};
use muster_docker::steps::Steps;
use muster_docker::{
    Answer, BoxStream, BuildEvent, BuildImage, BuildInput, BuildInputRequest, stream_of,
};
use muster_model::HostId;

/// Number of buffered frames.
const QUEUE_CAPACITY: usize = 2;

endpoints! {
    impl Backend {
        /// Builds an image on `host` or this one. The context is a tar stream.
        fn build(
            principal: &Principal, build: BuildImage, host: Option<HostId>, context: BoxStream<Bytes>
        ) -> BoxStream<Result<BuildEvent, ApiError>> {
            /// Builds an image from a tar stream.
            POST "/v1/build", ChangeNamed, handler: plain,
                request: [Build(BuildOptions), Tar], response: Stream(String);
            /// Builds an image. The agent requests the build context, secrets and SSH agents from the client.
            POST "/v1/builds", ChangeNamed, handler: interactive,
                request: [Build(BuildOptions), Frames], response: Stream(crate::builds::BuildLine);
        }
    }
}

/// Builds from the tar in the request's body, and returns the output as text.
async fn plain(cx: RequestContext, headers: HeaderMap, body: Body) -> Result<Response, ApiError> {
    cx.permissions.require_deployer()?;
    let build = options(&headers)?.image;
    let events = cx.backend.build(&cx.principal, build, None, context(body)).await?;
    Ok(respond(text(events), cx.stop))
}

/// Builds an image, and requests files and secrets from the client.
async fn interactive(
    cx: RequestContext,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    cx.permissions.require_deployer()?;
    let BuildOptions { image, host } = options(&headers)?;
    let (context, output) = serve::context(&image);
    let events = cx.backend.build(&cx.principal, image, host, context).await?;
    let lines = serve::lines(events, decode_answers(body.into_data_stream()), output);
    Ok(respond(Box::pin(lines.map(|line| Ok(FollowItem::Line(line)))), cx.stop))
}

fn options(headers: &HeaderMap) -> Result<BuildOptions, ApiError> {
    match headers.get(BUILD_HEADER) {
        Some(value) => BuildOptions::from_header(value.as_bytes()),
        None => Err(ApiError::user(format!("the `{BUILD_HEADER}` header is missing"))),
    }
}

/// Returns the tar stream with the build context. If the client disconnects, a partial context must not be mistaken for
/// a complete one, so the stream stays open until the build is dropped with its connection.
fn context(body: Body) -> BoxStream<Bytes> {
    Box::pin(stream::unfold(body.into_data_stream(), |mut pieces| async move {
        match pieces.next().await? {
            Ok(piece) => Some((piece, pieces)),
            Err(error) => {
                tracing::debug!(%error, "a build context was only partially received");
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

fn request(path: &str, options: BuildOptions) -> hyper::http::request::Builder {
    Request::builder().method(Method::POST).uri(path).header(BUILD_HEADER, options.to_header())
}

impl Client {
    /// Builds an image with an older agent, which cannot request secrets or SSH agents from the client. See
    /// [`Client::build`].
    pub async fn build_plainly(
        &self,
        build: BuildImage,
        context: BoxStream<io::Result<Bytes>>,
    ) -> Result<BoxStream<Result<String, ApiError>>, ClientError> {
        let body = StreamBody::new(context.map(|piece| piece.map(Piece::data)));
        // The agent may not respond before it has received the whole context.
        let request = request("/v1/build", BuildOptions { image: build, host: None })
            .body(BodyExt::boxed_unsync(body));
        let response = self.send(request.expect("base64 is valid in a header"), None).await?;
        Ok(lines(decode_items(pieces(response))))
    }

    /// [`crate::Backend::build`], on `host` or the agent's own host. The build also requests its context. If it
    /// fails, the last item is the error.
    ///
    /// # Errors
    ///
    /// Older agents respond with "not found": use [`Client::build_plainly`] for them.
    pub async fn build(
        &self,
        build: BuildImage,
        host: Option<HostId>,
    ) -> Result<BoxStream<Result<BuildEvent, ApiError>>, ClientError> {
        let (frames, body) = mpsc::channel(QUEUE_CAPACITY);
        let body =
            StreamBody::new(stream_of(body).map(|frame| Ok::<_, io::Error>(Piece::data(frame))));
        let request = request("/v1/builds", BuildOptions { image: build, host })
            .body(BodyExt::boxed_unsync(body));
        let request = request.expect("base64 is valid in a header");
        let response = self.send(request, Some(CLUSTER_TIMEOUT)).await?;
        let lines = lines(decode_items(pieces(response)));
        Ok(follow::events(lines, frames))
    }
}
