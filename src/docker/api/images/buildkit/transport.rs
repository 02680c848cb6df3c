//! Connects to BuildKit. Newer engines serve gRPC directly on the socket, with the session tunnelled over a stream.
//! Older engines need an HTTP upgrade on `/grpc` and `/session`.

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;

use super::messages::BytesMessage;
use super::rpc::{self, Status};
use super::session::{self, SessionData};
use crate::EngineError;
use crate::api::hijack::{Hijacked, http2};
use crate::api::session::{ApiVersion, Daemon};

/// The version that deprecates `/grpc` and `/session`.
const NATIVE_GRPC_SINCE: ApiVersion = ApiVersion::minor(53);
const SESSION_METHOD: &str = "/moby.buildkit.v1.Control/Session";
/// Buffer size for each direction of a tunnelled session.
const TUNNEL_BUFFER_SIZE: usize = 256 * 1024;

/// A raw connection, before the HTTP/2 handshake.
pub(super) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// The connection on which BuildKit calls muster.
pub(super) enum SessionConnection {
    Upgraded(Hijacked),
    Tunnelled(UnixStream),
}

/// Returns the connections for the session and for the build itself.
pub(super) async fn open(
    daemon: &Daemon,
    session_id: &str,
) -> Result<(SessionConnection, Box<dyn Connection>), EngineError> {
    if daemon.session().await?.api >= NATIVE_GRPC_SINCE {
        let session = SessionConnection::Tunnelled(dial(daemon).await?);
        return Ok((session, Box::new(dial(daemon).await?)));
    }
    let action = "connect to BuildKit";
    let session = http2(daemon, action, "/session", &headers(session_id)).await?;
    Ok((SessionConnection::Upgraded(session), Box::new(http2(daemon, action, "/grpc", &[]).await?)))
}

async fn dial(daemon: &Daemon) -> Result<UnixStream, EngineError> {
    UnixStream::connect(daemon.socket()).await.map_err(|error| daemon.unreachable(&error))
}

fn headers(session_id: &str) -> Vec<(&str, &str)> {
    let mut headers = vec![
        ("x-docker-expose-session-uuid", session_id),
        ("x-docker-expose-session-name", "muster"),
    ];
    headers.extend(session::METHODS.map(|method| ("x-docker-expose-session-grpc-method", method)));
    headers
}

impl SessionConnection {
    /// Answers BuildKit's calls until the connection closes.
    pub(super) async fn serve(self, session_id: &str, data: &SessionData) -> Result<(), Status> {
        match self {
            Self::Upgraded(connection) => Ok(session::serve(Box::new(connection), data).await?),
            Self::Tunnelled(socket) => {
                let (server_end, tunnel_end) = tokio::io::duplex(TUNNEL_BUFFER_SIZE);
                tokio::select! {
                    served = session::serve(Box::new(server_end), data) => Ok(served?),
                    closed = tunnel(Box::new(socket), session_id, tunnel_end) => closed,
                }
            }
        }
    }
}

/// Copies bytes between `local` and the messages of a `Session` call, until either ends.
async fn tunnel(
    socket: Box<dyn Connection>,
    session_id: &str,
    local: impl Connection,
) -> Result<(), Status> {
    let (client, connection) = h2::client::handshake(socket).await?;
    let (response, mut outbox) = rpc::start(&client, SESSION_METHOD, &headers(session_id)).await?;
    let (mut reader, mut writer) = tokio::io::split(local);
    let send = async {
        loop {
            let mut data = BytesMut::with_capacity(TUNNEL_BUFFER_SIZE);
            let Ok(1..) = reader.read_buf(&mut data).await else { return Ok(()) };
            outbox.send(&BytesMessage { data: data.freeze() }).await?;
        }
    };
    let receive = async {
        let mut inbox = rpc::receive(response).await?;
        while let Some(BytesMessage { data }) = inbox.next().await? {
            let Ok(()) = writer.write_all(&data).await else { return Ok(()) };
        }
        inbox.end().await
    };
    tokio::select! {
        sent = send => sent,
        received = receive => received,
        closed = connection => Ok(closed?),
    }
}
