//! Forwarded TCP connections. One session carries many of them as HTTP/2 streams inside [frames](super::console), so
//! that each has its own flow control and can be half-closed. The request path of a stream is the port.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::{Method, Request, Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_util::io::StreamReader;
use tokio_util::sync::PollSender;

use super::console::FRAME_MAX;
use super::{ApiError, Frame, Frames};
pub use crate::deprecated::tunnel::*;
use muster_docker::BoxStream;
use muster_model::{AppName, ServiceName};

/// Maximum number of concurrent connections in a session.
const CONNECTIONS_MAX: u32 = 1024;
/// Flow-control window of one connection in bytes. Limits the speed on links with a high latency.
const CONNECTION_WINDOW: u32 = 1024 * 1024;
/// The same for all connections of a session.
const SESSION_WINDOW: u32 = 8 * 1024 * 1024;
/// Read buffer size in bytes.
const READ_BUFFER_SIZE: usize = 32 * 1024;
/// Maximum size of an error in bytes.
const ERROR_MAX: usize = 64 * 1024;

/// `muster forward`: a session that forwards connections to one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForwardRequest {
    /// App name.
    pub app: AppName,
    /// Name of the service.
    pub service: ServiceName,
    /// Number of the replica. By default, any ready one, chosen as in [`ExecRequest`](super::ExecRequest).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
}

/// Converts received frames and a sender of frames to a byte stream.
pub fn bytes_over<T, F>(
    received: Frames,
    sender: mpsc::Sender<T>,
    frame: F,
) -> impl AsyncRead + AsyncWrite + Send + Unpin
where
    T: Send + 'static,
    F: Fn(Bytes) -> T + Send + Unpin + 'static,
{
    let writer = Writer { sender: PollSender::new(sender), frame };
    tokio::io::join(StreamReader::new(content(received)), writer)
}

/// Sends data as frames.
struct Writer<T, F> {
    sender: PollSender<T>,
    frame: F,
}

impl<T: Send + 'static, F: Fn(Bytes) -> T + Unpin> AsyncWrite for Writer<T, F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
        ready!(self.sender.poll_reserve(context)).map_err(gone)?;
        let length = bytes.len().min(FRAME_MAX);
        let frame = (self.frame)(Bytes::copy_from_slice(&bytes[..length]));
        self.sender.send_item(frame).map_err(gone)?;
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.close();
        Poll::Ready(Ok(()))
    }
}

/// Returns the data in frames until they end.
fn content(frames: Frames) -> BoxStream<io::Result<Bytes>> {
    Box::pin(stream::unfold(Some(frames), |state| async {
        let mut frames = state?;
        loop {
            match frames.next().await? {
                Ok(Frame::Input(bytes) | Frame::Output(bytes)) => {
                    return Some((Ok(bytes), Some(frames)));
                }
                Ok(Frame::InputEnd | Frame::Ended(_)) => return None,
                Ok(Frame::Failed(error)) | Err(error) => {
                    return Some((Err(io::Error::other(error)), None));
                }
                Ok(Frame::Begun | Frame::Alive | Frame::Errors(_) | Frame::Resize(_)) => {}
            }
        }
    }))
}

/// Accepts connections until the other side closes the session. `connect` opens one to a port.
///
/// # Errors
///
/// If the other side violates the protocol or disappears.
pub async fn serve<F>(
    session: impl AsyncRead + AsyncWrite + Unpin,
    connect: impl Fn(u16) -> F,
) -> Result<(), h2::Error>
where
    F: Future<Output = Result<TcpStream, ApiError>>,
{
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(CONNECTION_WINDOW)
        .initial_connection_window_size(SESSION_WINDOW)
        .max_concurrent_streams(CONNECTIONS_MAX);
    let mut session = builder.handshake::<_, Bytes>(session).await?;
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            request = session.accept() => match request {
                Some(request) => {
                    let (request, response) = request?;
                    connections.push(handle_connection(request, response, &connect));
                }
                None => return Ok(()),
            },
            Some(()) = connections.next() => {}
        }
    }
}

async fn handle_connection<F>(
    request: Request<RecvStream>,
    mut response: SendResponse<Bytes>,
    connect: impl Fn(u16) -> F,
) where
    F: Future<Output = Result<TcpStream, ApiError>>,
{
    let port = request.uri().path().trim_start_matches('/').parse();
    let connected = match port {
        Ok(port) => connect(port).await,
        Err(_) => Err(ApiError::user("the request has no valid port")),
    };
    let status = if connected.is_ok() { StatusCode::OK } else { StatusCode::BAD_GATEWAY };
    let mut head = Response::new(());
    *head.status_mut() = status;
    // Ignore errors: they only mean that the other side has closed this connection.
    let Ok(mut stream) = response.send_response(head, false) else { return };
    match connected {
        Ok(tcp) => relay_stream(tcp, request.into_body(), stream).await,
        Err(error) => {
            let json = serde_json::to_vec(&error).expect("errors contain only strings");
            let _ = stream.send_data(json.into(), true);
        }
    }
}

/// The client side of a session.
#[derive(Clone)]
pub struct Session(SendRequest<Bytes>);

impl Session {
    /// Starts a session. The returned future must run as long as there are connections.
    ///
    /// # Errors
    ///
    /// If the other side does not respond as expected.
    pub async fn start(
        session: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<(Self, impl Future<Output = ()> + Send), ApiError> {
        let mut builder = h2::client::Builder::new();
        builder
            .initial_window_size(CONNECTION_WINDOW)
            .initial_connection_window_size(SESSION_WINDOW)
            .enable_push(false);
        let (requests, session) =
            builder.handshake(session).await.map_err(|error| connection_error(&error))?;
        let run = async move {
            // Each connection reports the same error.
            let _ = session.await;
        };
        Ok((Self(requests), run))
    }

    /// Opens a connection to a port of the replica.
    ///
    /// # Errors
    ///
    /// The error of the other side. Returns `NotFound` if the replica accepts no more connections.
    pub async fn connect(&self, port: u16) -> Result<(RecvStream, SendStream<Bytes>), ApiError> {
        let request = Request::builder().method(Method::POST);
        let request = request.uri(format!("http://replica/{port}")).body(());
        let request = request.expect("a number is valid in an address");
        let broke = |error: h2::Error| connection_error(&error);
        let mut requests = self.0.clone().ready().await.map_err(broke)?;
        let (response, to) = requests.send_request(request, false).map_err(broke)?;
        let response = response.await.map_err(broke)?;
        let is_connected = response.status() == StatusCode::OK;
        let mut from = response.into_body();
        if is_connected {
            return Ok((from, to));
        }
        let mut json = BytesMut::new();
        while let Some(piece) = from.data().await {
            json.extend_from_slice(&piece.map_err(broke)?);
            if json.len() > ERROR_MAX {
                break;
            }
        }
        let unread = |error| ApiError::cluster(format!("the agent sent an invalid error: {error}"));
        Err(serde_json::from_slice(&json).unwrap_or_else(unread))
    }
}

fn connection_error(error: &h2::Error) -> ApiError {
    ApiError::cluster(format!("the connection to the agent broke: {error}"))
}

/// Copies between a TCP connection and a stream until both directions have ended. If one fails, both are reset.
pub async fn relay_stream(mut tcp: TcpStream, mut from: RecvStream, mut to: SendStream<Bytes>) {
    let copied = {
        let (mut read, mut write) = tcp.split();
        let incoming = async {
            while let Some(piece) = from.data().await {
                let piece = piece.map_err(io::Error::other)?;
                write.write_all(&piece).await?;
                // Let the other side send more only after this data was written.
                from.flow_control().release_capacity(piece.len()).map_err(io::Error::other)?;
            }
            write.shutdown().await
        };
        let outgoing = async {
            loop {
                let mut piece = BytesMut::with_capacity(READ_BUFFER_SIZE);
                let length = tokio::select! {
                    length = read.read_buf(&mut piece) => length?,
                    _ = poll_fn(|context| to.poll_reset(context)) => {
                        return Err(io::ErrorKind::ConnectionReset.into());
                    }
                };
                if length == 0 {
                    return to.send_data(Bytes::new(), true).map_err(io::Error::other);
                }
                send(&mut to, piece.freeze()).await?;
            }
        };
        tokio::try_join!(incoming, outgoing)
    };
    if copied.is_err() {
        to.send_reset(Reason::CANCEL);
        // A normal end would make incomplete data look complete.
        let _ = tcp.set_zero_linger();
    }
}

/// Sends data as fast as the other side reads it.
async fn send(to: &mut SendStream<Bytes>, mut bytes: Bytes) -> io::Result<()> {
    while !bytes.is_empty() {
        // Reserved capacity is not available to other connections, so reserve no more than needed.
        to.reserve_capacity(bytes.len());
        while to.capacity() == 0 {
            match poll_fn(|context| to.poll_capacity(context)).await {
                Some(capacity) => capacity.map_err(io::Error::other)?,
                None => return Err(io::ErrorKind::BrokenPipe.into()),
            };
        }
        let piece = bytes.split_to(to.capacity().min(bytes.len()));
        to.send_data(piece, false).map_err(io::Error::other)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
