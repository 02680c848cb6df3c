//! Connects a WebSocket to a command in a container. Browsers cannot use `/v1/exec`, because they do not read a
//! response while they send the request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{Message, WebSocket};
use futures_util::stream::SplitStream;
use futures_util::{SinkExt, StreamExt, future, stream};
use serde::Deserialize;
use tokio::time::timeout;

use super::session::{self, Sessions, api_error, no_session};
use muster_api::console::{FRAME_MAX, decode_frames};
use muster_api::{ApiError, ExecRequest, Frame, Frames};

/// Maximum size of a message in bytes.
pub(super) const MESSAGE_MAX: usize = 2 * FRAME_MAX;
/// Timeout for the first message.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// The first message. It carries the token, because browsers cannot set headers for a WebSocket.
#[derive(Deserialize)]
struct Hello {
    token: String,
    request: ExecRequest,
}

/// Runs a command until it ends, the browser disconnects, or the session ends.
pub(super) async fn serve(socket: WebSocket, sessions: Arc<dyn Sessions>, from: SocketAddr) {
    let (mut sink, messages) = socket.split();
    let output = start(messages, sessions, from).await;
    let mut output = output.unwrap_or_else(|error| stream::iter([Err(error)]).boxed());
    while let Some(frame) = output.next().await {
        let frame = frame.unwrap_or_else(Frame::Failed);
        if sink.send(Message::Binary(frame.encode())).await.is_err() || frame.is_last() {
            break;
        }
    }
    // The browser may be gone.
    let _ = sink.close().await;
}

async fn start(
    mut messages: SplitStream<WebSocket>,
    sessions: Arc<dyn Sessions>,
    from: SocketAddr,
) -> Result<Frames, ApiError> {
    let Ok(Some(Ok(Message::Text(hello)))) = timeout(HELLO_TIMEOUT, messages.next()).await else {
        return Err(ApiError::user("the first message must be the request, as text"));
    };
    let Hello { token, request } = serde_json::from_str(hello.as_str())
        .map_err(|error| ApiError::user(format!("invalid request: {error}")))?;
    let client = sessions.client(&token, from).await?.ok_or_else(no_session)?;
    let bytes = messages.filter_map(|message| {
        future::ready(match message {
            Ok(Message::Binary(bytes)) => Some(Ok(bytes)),
            Ok(Message::Text(_) | Message::Ping(_) | Message::Pong(_) | Message::Close(_)) => None,
            Err(error) => Some(Err(error.to_string())),
        })
    });
    // The end of the input tells the agent that the user is gone. It does not depend on the browser reading the output.
    let session_end = || session::ended(Arc::clone(&sessions), token.clone(), from);
    let input = decode_frames(bytes).filter_map(|frame| future::ready(frame.ok()));
    let output = client.exec(&request, input.take_until(session_end()).boxed()).await;
    let output = output.map_err(api_error)?.take_until(session_end());
    Ok(output.chain(stream::iter([Err(no_session())])).boxed())
}
