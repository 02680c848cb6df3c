//! Serves the API on a Unix socket and on streams from operators. Each listener identifies its clients; nothing in a
//! request can change that.

use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::Service;

use super::admission::PerPerson;
use super::router::router;
use super::{Backend, Principal};
pub use crate::deprecated::server::*;
use muster_runtime::supervisor::Supervisor;
use muster_swarm::Caller;

/// Socket permissions: owner and group. Administrators grant access through the group.
const SOCKET_MODE: u32 = 0o660;
/// Maximum number of concurrent local connections, which limits broken scripts.
const CONNECTIONS_MAX: usize = 256;
/// Maximum number of concurrent operator requests, which are counted separately so that they cannot lock out local
/// users.
const OPERATOR_REQUESTS_MAX: usize = 256;
/// Maximum number of concurrent requests from one person.
pub(crate) const PERSON_REQUESTS_MAX: usize = 128;
/// Timeout for receiving the request headers.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for pending requests to complete when the agent stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the client to close the connection after the response.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept, which would fail again immediately if there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why the API cannot be served. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Another agent uses the socket.
    #[error("another agent is already running on `{}`", socket.display())]
    InUse {
        /// The socket.
        socket: PathBuf,
    },
    /// The path exists but is not a socket.
    #[error("`{}` exists but is not a socket", socket.display())]
    NotASocket {
        /// The path.
        socket: PathBuf,
    },
    /// The system rejected the socket.
    #[error("cannot listen on `{}`", socket.display())]
    Listen {
        /// The socket.
        socket: PathBuf,
        /// The system's error.
        #[source]
        cause: io::Error,
    },
}

/// A bound socket that does not answer requests yet. Deletes the socket file when dropped.
#[derive(Debug)]
pub struct Listener {
    socket: PathBuf,
    listener: UnixListener,
}

impl Listener {
    /// Binds `socket`. Replaces the file left by a crashed agent.
    ///
    /// # Errors
    ///
    /// If another agent uses the socket, or the system rejects it.
    pub async fn bind(socket: &Path) -> Result<Self, ServeError> {
        let failed = |cause| ServeError::Listen { socket: socket.to_owned(), cause };
        if let Some(folder) = socket.parent().filter(|folder| !folder.as_os_str().is_empty()) {
            std::fs::create_dir_all(folder).map_err(failed)?;
        }
        remove_stale_socket(socket).await?;
        // First bind under another name, so that the socket is never visible with wider permissions.
        let mut name = socket.as_os_str().to_owned();
        name.push(format!(".{}", std::process::id()));
        let temporary = PathBuf::from(name);
        let bind = || {
            let listener = UnixListener::bind(&temporary)?;
            std::fs::set_permissions(&temporary, std::fs::Permissions::from_mode(SOCKET_MODE))?;
            std::fs::rename(&temporary, socket)?;
            Ok(listener)
        };
        let listener = bind().map_err(|cause| {
            // The file may not exist. It only matters that it is gone.
            let _ = std::fs::remove_file(&temporary);
            failed(cause)
        })?;
        Ok(Self { socket: socket.to_owned(), listener })
    }

    /// Answers requests in a separate task until `supervisor` stops.
    pub fn serve(self, backend: Arc<dyn Backend>, supervisor: &Supervisor) {
        let tasks = supervisor.clone();
        supervisor.spawn("api", self.accept(backend, tasks));
    }

    async fn accept(self, backend: Arc<dyn Backend>, supervisor: Supervisor) {
        let stop = supervisor.stop_token();
        let router = router(backend, stop.clone());
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let next = async {
                let permit = Arc::clone(&permits).acquire_owned().await;
                let permit = permit.expect("the semaphore is never closed");
                (permit, self.listener.accept().await)
            };
            let (permit, accepted) = tokio::select! {
                () = stop.cancelled() => return,
                // Cancel-safe: dropping the future releases the permit, and `accept` is cancel-safe too.
                accepted = next => accepted,
            };
            match accepted {
                Ok((stream, _)) => {
                    let service = (router.clone(), Principal::Local);
                    supervisor.spawn(
                        "api-connection",
                        serve_stream(stream, service, permit, stop.clone()),
                    );
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // Somebody may have deleted the socket already. A remaining file is replaced at the next start.
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// Deletes the socket file of a crashed agent. Returns an error if the agent is still running.
async fn remove_stale_socket(socket: &Path) -> Result<(), ServeError> {
    let failed = |cause| ServeError::Listen { socket: socket.to_owned(), cause };
    let found = match std::fs::symlink_metadata(socket) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed(error)),
    };
    if !found.file_type().is_socket() {
        return Err(ServeError::NotASocket { socket: socket.to_owned() });
    }
    match UnixStream::connect(socket).await {
        Ok(_) => Err(ServeError::InUse { socket: socket.to_owned() }),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            std::fs::remove_file(socket).map_err(failed)
        }
        Err(error) => Err(failed(error)),
    }
}

/// Serves the API on streams opened by operators.
#[derive(Debug, Clone)]
pub struct OperatorServer {
    router: Router,
    supervisor: Supervisor,
    permits: Arc<Semaphore>,
    own_permits: Arc<PerPerson>,
}

impl OperatorServer {
    /// Creates the server without any connections.
    pub fn new(backend: Arc<dyn Backend>, supervisor: &Supervisor) -> Self {
        let router = router(backend, supervisor.stop_token());
        Self {
            router,
            supervisor: supervisor.clone(),
            permits: Arc::new(Semaphore::new(OPERATOR_REQUESTS_MAX)),
            own_permits: Arc::new(PerPerson::new(PERSON_REQUESTS_MAX)),
        }
    }

    /// Serves a stream in a separate task. Resets the stream if the limit is reached, because waiting would block
    /// members.
    pub fn answer(
        &self,
        caller: Caller,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) {
        let own = self.own_permits.of(&caller.name).try_acquire_owned();
        let Ok(permit) =
            own.and_then(|own| Ok((own, Arc::clone(&self.permits).try_acquire_owned()?)))
        else {
            tracing::warn!(
                name = caller.name,
                "rejected an operator's request: too many concurrent requests"
            );
            return;
        };
        let service = (self.router.clone(), Principal::Operator(caller));
        let stop = self.supervisor.stop_token();
        self.supervisor.spawn("api-call", serve_stream(stream, service, permit, stop));
    }
}

async fn serve_stream(
    mut stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    (router, principal): (Router, Principal),
    _permit: impl Send,
    stop: CancellationToken,
) {
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(principal.clone());
        // A router is always ready.
        router.clone().call(request)
    });
    let mut connection = Box::pin(
        hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_READ_TIMEOUT)
            .serve_connection(TokioIo::new(&mut stream), service),
    );
    let result = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = stop.cancelled() => None,
    };
    let result = match result {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            match timeout(DRAIN_TIMEOUT, connection.as_mut()).await {
                Ok(ended) => ended,
                Err(_) => return tracing::debug!("a request did not complete in time"),
            }
        }
    };
    drop(connection);
    match result {
        Ok(()) => await_close(stream).await,
        Err(error) => tracing::debug!(%error, "a connection was closed early"),
    }
}

/// Waits until the client has closed the connection after the response (RFC 9112, section 9.6). If the client is still
/// sending, as in interactive sessions and rejected builds, closing the connection immediately could make it lose the
/// rest of the response.
async fn await_close(mut stream: impl AsyncRead + Unpin) {
    // After the timeout, the client has received the response or is gone.
    let _ = timeout(CLOSE_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
}
