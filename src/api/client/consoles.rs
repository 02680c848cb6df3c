//! Interactive requests: the request body carries the input while the response carries the output.

use std::io;

use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame as Piece;
use hyper::{Method, Request};
use serde::Serialize;

use super::{Client, ClientError, WORK, pieces};
use crate::console::{CONSOLE_HEADER, decode_frames, to_header};
use crate::{AttachRequest, CopyRequest, ExecRequest, FillVolume, ForwardRequest, Frame, Frames};
use muster_docker::BoxStream;

impl Client {
    /// [`crate::Consoles::exec`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn exec(
        &self,
        request: &ExecRequest,
        input: BoxStream<Frame>,
    ) -> Result<Frames, ClientError> {
        self.open("/v1/exec", request, input).await
    }

    /// [`crate::Consoles::attach`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn attach(
        &self,
        request: &AttachRequest,
        input: BoxStream<Frame>,
    ) -> Result<Frames, ClientError> {
        self.open("/v1/attach", request, input).await
    }

    /// [`crate::Consoles::copy`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn copy(
        &self,
        request: &CopyRequest,
        input: BoxStream<Frame>,
    ) -> Result<Frames, ClientError> {
        self.open("/v1/copy", request, input).await
    }

    /// [`crate::Consoles::forward`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn forward(
        &self,
        request: &ForwardRequest,
        input: BoxStream<Frame>,
    ) -> Result<Frames, ClientError> {
        self.open("/v1/forward", request, input).await
    }

    /// [`crate::Consoles::fill`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn fill(
        &self,
        request: &FillVolume,
        input: BoxStream<Frame>,
    ) -> Result<Frames, ClientError> {
        self.open("/v1/volumes/fill", request, input).await
    }

    async fn open(
        &self,
        path: &str,
        question: &impl Serialize,
        input: BoxStream<Frame>,
    ) -> Result<Frames, ClientError> {
        let header = to_header(question).map_err(ClientError::Refused)?;
        let typed = input.map(|frame| Ok::<_, io::Error>(Piece::data(frame.encode())));
        let request = Request::builder()
            .method(Method::POST)
            .uri(path)
            .header(CONSOLE_HEADER, header)
            .body(BodyExt::boxed_unsync(StreamBody::new(typed)))
            .expect("base64 is valid in a header");
        // The response headers arrive once the program has started.
        let response = self.send(request, Some(WORK)).await?;
        Ok(decode_frames(pieces(response)))
    }
}
