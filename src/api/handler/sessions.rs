//! Interactive sessions and file copies: the request body carries the input, and the response carries the output at the
//! same time.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::revocation::{Needed, while_allowed};
use super::{ApiState, RequestContext};
use crate::console::{CONSOLE_HEADER, Frame, Frames, decode_frames, from_header};
use crate::{ApiError, Backend, Principal};
use muster_model::{AppName, ProjectRole};

/// Maximum time to read the rest of the input after a program has ended.
const LINGER: Duration = Duration::from_secs(5);

/// Opens a session in the backend.
type Open<T> = for<'a> fn(
    &'a dyn Backend,
    &'a Principal,
    T,
    Frames,
) -> BoxFuture<'a, Result<Frames, ApiError>>;

/// Returns the handler for one kind of session, which requires the role `deployer` in the app of its request.
pub(crate) fn session<T: DeserializeOwned + Send + 'static>(
    app_of: fn(&T) -> &AppName,
    open: Open<T>,
) -> MethodRouter<ApiState> {
    post(move |cx: RequestContext, headers: HeaderMap, body: Body| async move {
        let (input, rest) = input_frames(body);
        let open = async |request: T| {
            cx.permissions.require(app_of(&request), ProjectRole::Deployer)?;
            let needed = Needed::from([(app_of(&request).clone(), ProjectRole::Deployer)]);
            // Both directions, because a client that reads nothing could still type.
            let input = while_allowed(&cx, needed.clone(), input);
            let output = open(&*cx.backend, &cx.principal, request, input).await?;
            Ok(while_allowed(&cx, needed, output))
        };
        answer(parse_request(&headers), open, rest, cx.stop.clone()).await
    })
}

fn parse_request<T: DeserializeOwned>(headers: &HeaderMap) -> Result<T, ApiError> {
    match headers.get(CONSOLE_HEADER) {
        Some(value) => from_header(value.as_bytes()),
        None => Err(ApiError::user(format!("the `{CONSOLE_HEADER}` header is missing"))),
    }
}

/// The body of a request. When dropped, passes the rest of it to [`discard`].
struct InputBody {
    body: Option<BodyDataStream>,
    rest: Option<oneshot::Sender<BodyDataStream>>,
}

impl Stream for InputBody {
    type Item = Result<Bytes, String>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        body.poll_next_unpin(context).map_err(|error| error.to_string())
    }
}

impl Drop for InputBody {
    fn drop(&mut self) {
        if let (Some(body), Some(rest)) = (self.body.take(), self.rest.take()) {
            // Without a response, the client is not waiting.
            let _ = rest.send(body);
        }
    }
}

fn input_frames(body: Body) -> (Frames, oneshot::Receiver<BodyDataStream>) {
    let (rest, later) = oneshot::channel();
    let input_body = InputBody { body: Some(body.into_data_stream()), rest: Some(rest) };
    (decode_frames(input_body), later)
}

/// Reads the rest of the input. If the connection were closed first, the client could lose the end of the response.
async fn discard(rest: oneshot::Receiver<BodyDataStream>) {
    let all = async {
        let Ok(mut rest) = rest.await else { return };
        while let Some(Ok(_)) = rest.next().await {}
    };
    // If this takes longer, the client has received the response or is gone.
    let _ = tokio::time::timeout(LINGER, all).await;
}

async fn answer<T>(
    request: Result<T, ApiError>,
    open: impl AsyncFnOnce(T) -> Result<Frames, ApiError>,
    rest: oneshot::Receiver<BodyDataStream>,
    stop: CancellationToken,
) -> Response {
    let request = match request {
        Ok(request) => request,
        Err(error) => return error.into_response(),
    };
    let frames = match open(request).await {
        Ok(frames) => frames,
        Err(error) => return error.into_response(),
    };
    let pieces = stream::unfold(Some((frames, stop)), |state| async {
        let (mut frames, stop) = state?;
        // Both branches are cancel-safe: dropping `next` loses no item.
        let frame = tokio::select! {
            frame = frames.next() => frame?.unwrap_or_else(Frame::Failed),
            () = stop.cancelled() => Frame::Failed(ApiError::cluster("the agent is stopping")),
        };
        let rest = (!frame.is_last()).then_some((frames, stop));
        Some((Ok::<_, Infallible>(frame.encode()), rest))
    });
    let end = stream::once(discard(rest)).filter_map(async |()| None);
    let pieces = pieces.chain(end);
    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    (kind, Body::from_stream(pieces)).into_response()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use http_body_util::BodyExt;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn response_stays_open_until_the_request_ends() {
        let (input_tx, input) = mpsc::channel::<Result<Bytes, Infallible>>(1);
        let (input, rest) = input_frames(Body::from_stream(muster_docker::stream_of(input)));
        let open = async |()| {
            drop(input);
            Ok(stream::iter([Ok(Frame::Ended(0))]).boxed())
        };
        let answer = answer(Ok(()), open, rest, CancellationToken::new()).await;
        let mut answer = answer.into_body();
        let last_frame = answer.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(last_frame, Frame::Ended(0).encode());
        assert!(answer.frame().now_or_never().is_none(), "the other side is still sending");
        drop(input_tx);
        assert!(answer.frame().await.is_none());
    }
}
