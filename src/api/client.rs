//! Client for an agent's API, over its Unix socket or as a remote operator. Uses one connection per request.
//! The methods for the calls are in [`crate::endpoints`].

mod download;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, BodyStream, Full};
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::{ApiError, ErrorKind};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;
use muster_runtime::unix_socket;

/// Timeout for requests that the agent answers by itself.
pub(crate) const LOCAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for requests that involve other hosts or a registry.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(120);

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Nobody is listening on the socket.
    #[error("no agent is running on `{}`", socket.display())]
    NoAgent {
        /// The socket.
        socket: PathBuf,
    },
    /// The user has no permission to use the socket.
    #[error("permission denied for the agent's socket `{}`", socket.display())]
    Denied {
        /// The socket.
        socket: PathBuf,
    },
    /// The request timed out. The agent may still complete it.
    #[error("no response from {agent} within {} s", limit.as_secs())]
    TimedOut {
        /// Describes the agent.
        agent: String,
        /// The timeout.
        limit: Duration,
    },
    /// The connection broke. The agent may still complete the request.
    #[error("the connection to {agent} broke: {detail}")]
    Broken {
        /// Describes the agent.
        agent: String,
        /// Details of the failure.
        detail: String,
    },
    /// No cluster member accepts this operator. The request may have been executed if a connection broke.
    #[error("{way}: {detail}")]
    Away {
        /// Describes the connection.
        way: String,
        /// The cause.
        detail: String,
        /// Hint for users.
        hint: Option<String>,
        /// Whether the user can fix the problem.
        is_ours: bool,
    },
    /// The agent returned an error.
    #[error("{0}")]
    Refused(ApiError),
}

impl ClientError {
    /// Returns true if the agent reports that the object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused(error) if error.kind == ErrorKind::NotFound)
    }

    /// Returns true if the agent is too old to know the request.
    pub fn is_unsupported(&self) -> bool {
        // Released agents have no error kind for this.
        self.is_not_found() && self.to_string() == "the agent does not support this request"
    }

    /// Returns true if the role of the client does not allow the request.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Refused(error) if error.kind == ErrorKind::Forbidden)
    }
}

/// A bidirectional byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A connection to an agent other than through the local socket.
#[async_trait]
pub trait Connect: fmt::Debug + Send + Sync {
    /// Describes the agent.
    fn agent(&self) -> String;
    /// Opens a connection for one request.
    async fn connect(&self) -> Result<Box<dyn Duplex>, ClientError>;
    /// Returns why the last connection ended, if that explains more than the HTTP error.
    fn end(&self) -> Option<ClientError>;
}

#[derive(Debug, Clone)]
enum Transport {
    Socket(PathBuf),
    Remote(Arc<dyn Connect>),
}

/// Sends requests to one agent. They fail if there is no response, or if the agent returns an error.
#[derive(Debug, Clone)]
pub struct Client {
    transport: Transport,
    connections: Supervisor,
}

impl Client {
    /// Creates a client for the agent on `socket`. Does not connect yet.
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self { transport: Transport::Socket(socket.into()), connections: Supervisor::new() }
    }

    /// Creates a client for a remote agent. Does not connect yet.
    pub fn elsewhere(connect: Arc<dyn Connect>) -> Self {
        Self { transport: Transport::Remote(connect), connections: Supervisor::new() }
    }

    /// Returns the socket, or `None` for a remote agent.
    pub fn socket(&self) -> Option<&Path> {
        match &self.transport {
            Transport::Socket(socket) => Some(socket),
            Transport::Remote(_) => None,
        }
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<T, ClientError> {
        match (self.read(get_request(path), limit).await, &self.transport) {
            // The member may be gone, but others may respond, and repeating a read-only request is safe.
            (Err(ClientError::Broken { .. }), Transport::Remote(_)) => {
                self.read(get_request(path), limit).await
            }
            (answer, _) => answer,
        }
    }

    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        limit: Duration,
    ) -> Result<T, ClientError> {
        self.read(post_json(path, body), limit).await
    }

    async fn read<T: DeserializeOwned>(
        &self,
        request: Request<Body>,
        limit: Duration,
    ) -> Result<T, ClientError> {
        let all = async {
            let response = self.send(request, None).await?;
            let bytes = response.into_body().collect().await;
            let bytes = bytes.map_err(|error| self.broken(&error))?.to_bytes();
            serde_json::from_slice(&bytes).map_err(|error| self.broken(&error))
        };
        timeout(limit, all).await.map_err(|_| self.timed_out(limit))?
    }

    /// Sends a request and waits for the response headers. Converts error responses into errors.
    pub(crate) async fn send(
        &self,
        request: Request<Body>,
        limit: Option<Duration>,
    ) -> Result<Response<Incoming>, ClientError> {
        let sent = async {
            let stream = self.connect().await?;
            let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
            let (mut sender, connection) = handshake.map_err(|error| self.broken(&error))?;
            // This task ends with the connection. The request reports the same error.
            self.connections.spawn("api-client", async {
                let _ = connection.await;
            });
            sender.send_request(request).await.map_err(|error| self.broken(&error))
        };
        let response = match limit {
            Some(limit) => timeout(limit, sent).await.map_err(|_| self.timed_out(limit))??,
            None => sent.await?,
        };
        if response.status() == StatusCode::OK {
            return Ok(response);
        }
        let status = response.status();
        let bytes = response.into_body().collect().await.map_err(|error| self.broken(&error))?;
        match serde_json::from_slice(&bytes.to_bytes()) {
            Ok(error) => Err(ClientError::Refused(error)),
            Err(_) => Err(ClientError::Broken {
                agent: self.agent(),
                detail: format!("HTTP status {status}"),
            }),
        }
    }

    async fn connect(&self) -> Result<Box<dyn Duplex>, ClientError> {
        let socket = match &self.transport {
            Transport::Socket(socket) => socket.clone(),
            Transport::Remote(connect) => return connect.connect().await,
        };
        match unix_socket::connect(&socket).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
                    ClientError::NoAgent { socket }
                }
                io::ErrorKind::PermissionDenied => ClientError::Denied { socket },
                // `ErrorKind` is non-exhaustive.
                _ => self.broken(&error),
            }),
        }
    }

    fn agent(&self) -> String {
        match &self.transport {
            Transport::Socket(socket) => format!("the agent on `{}`", socket.display()),
            Transport::Remote(connect) => connect.agent(),
        }
    }

    fn broken(&self, error: &dyn std::error::Error) -> ClientError {
        let end = match &self.transport {
            Transport::Socket(_) => None,
            Transport::Remote(connect) => connect.end(),
        };
        end.unwrap_or_else(|| ClientError::Broken { agent: self.agent(), detail: chain(error) })
    }

    pub(crate) fn timed_out(&self, limit: Duration) -> ClientError {
        ClientError::TimedOut { agent: self.agent(), limit }
    }
}

pub(crate) fn get_request(path: &str) -> Request<Body> {
    Request::builder().uri(path).body(full_body(Bytes::new())).expect("the path is escaped")
}

pub(crate) fn post_json(path: &str, body: &impl Serialize) -> Request<Body> {
    let json =
        serde_json::to_vec(body).expect("the API's types contain only strings, numbers and maps");
    Request::builder()
        .method(Method::POST)
        .uri(path)
        .header("content-type", "application/json")
        .body(full_body(Bytes::from(json)))
        .expect("the path is a constant")
}

fn full_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn pieces(
    response: Response<Incoming>,
) -> impl futures_util::Stream<Item = Result<Bytes, String>> + Send + Unpin + 'static {
    BodyStream::new(response.into_body()).map(|frame| match frame {
        Ok(frame) => Ok(frame.into_data().unwrap_or_default()),
        Err(error) => Err(chain(&error)),
    })
}

/// Percent-encodes special characters for use in a path or query.
pub(crate) fn escape(value: impl fmt::Display) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(&value.to_string(), RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_path_characters_are_escaped() {
        assert_eq!(escape("shop_1"), "shop_1");
        assert_eq!(escape("a/b:c@d e"), "a%2Fb%3Ac%40d%20e");
        assert_eq!(escape("ü"), "%C3%BC");
    }
}
