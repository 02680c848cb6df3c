//! Image builds.

use std::io;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::{Method, Request};
use tokio::sync::mpsc;

use super::{Client, ClientError, WORK, pieces};
use crate::ApiError;
use crate::builds::{BUILD_HEADER, BuildOptions, follow};
use crate::wire::{decode_items, lines};
use muster_docker::{BoxStream, BuildEvent, BuildImage, stream_of};
use muster_model::HostId;

/// Number of buffered frames.
const WAITING_MAX: usize = 2;

impl Client {
    /// Builds an image with an older agent, which cannot request secrets or SSH agents from the client. See
    /// [`Client::build`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn build_plainly(
        &self,
        build: BuildImage,
        context: BoxStream<io::Result<Bytes>>,
    ) -> Result<BoxStream<Result<String, ApiError>>, ClientError> {
        let body = StreamBody::new(context.map(|piece| piece.map(Frame::data)));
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
    /// See [`Client::status`]. Older agents respond with "not found": use [`Client::build_plainly`] for them.
    pub async fn build(
        &self,
        build: BuildImage,
        host: Option<HostId>,
    ) -> Result<BoxStream<Result<BuildEvent, ApiError>>, ClientError> {
        let (frames, body) = mpsc::channel(WAITING_MAX);
        let body =
            StreamBody::new(stream_of(body).map(|frame| Ok::<_, io::Error>(Frame::data(frame))));
        let request = request("/v1/builds", BuildOptions { image: build, host })
            .body(BodyExt::boxed_unsync(body));
        let request = request.expect("base64 is valid in a header");
        let response = self.send(request, Some(WORK)).await?;
        let lines = lines(decode_items(pieces(response)));
        Ok(follow::events(lines, frames))
    }
}

fn request(path: &str, options: BuildOptions) -> hyper::http::request::Builder {
    Request::builder().method(Method::POST).uri(path).header(BUILD_HEADER, options.to_header())
}
