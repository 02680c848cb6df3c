//! Relays TCP connections until both sides have finished. Supports half-closed connections.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::net::{Shutdown, sockopt};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::targets::Targets;
use super::{PortContext, wait_closed};
use crate::send_if_changed;

/// Maximum number of connections waiting to be accepted.
const BACKLOG: i32 = 1024;
/// Maximum number of endpoints to try per connection, as some may just have stopped.
const ATTEMPTS_MAX: usize = 3;
/// Timeout per attempt. An endpoint in the same cluster responds within milliseconds or not at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Idle time before TCP keep-alive probes, so that vanished clients do not use up the limit.
const KEEP_ALIVE_DELAY: Duration = Duration::from_secs(60);
/// Pause after an error, which might otherwise repeat in a tight loop.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// A port. While it has no endpoint, its socket stays bound and refuses connections.
#[derive(Debug)]
pub(super) struct Port {
    socket: TcpListener,
    context: PortContext,
    /// Sends endpoints to the accepting task; `None` if there is no such task.
    targets: Option<watch::Sender<Targets>>,
}

impl Port {
    pub(super) fn new(socket: OwnedFd, context: PortContext) -> Self {
        Self { socket: socket.into(), context, targets: None }
    }

    pub(super) fn set(&mut self, targets: Targets) -> io::Result<()> {
        if targets.is_empty() {
            self.stop_accepting();
            return Ok(());
        }
        if let Some(sender) = &self.targets {
            send_if_changed(sender, targets);
            return Ok(());
        }
        rustix::net::listen(&self.socket, BACKLOG)?;
        let listener = tokio::net::TcpListener::from_std(self.socket.try_clone()?)?;
        let (sender, receiver) = watch::channel(targets);
        self.targets = Some(sender);
        let taking = accept_loop(listener, receiver, self.context.clone());
        self.context.supervisor.spawn_until_stop("relay", taking);
        Ok(())
    }

    /// Stops accepting connections. Established ones continue.
    fn stop_accepting(&mut self) {
        if self.targets.take().is_some() {
            // Shutting down a listening socket ends the listening but keeps the address reserved.
            if let Err(error) = rustix::net::shutdown(&self.socket, Shutdown::Read) {
                tracing::debug!(%error, "cannot stop listening");
            }
        }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.stop_accepting();
    }
}

/// Accepts connections until the port has no endpoint or is no longer published.
async fn accept_loop(
    listener: tokio::net::TcpListener,
    mut targets: watch::Receiver<Targets>,
    context: PortContext,
) {
    let mut rotation = 0;
    let now = targets.clone();
    loop {
        let next = tokio::select! {
            // Both branches are cancel-safe: connections that are not accepted yet stay queued.
            () = wait_closed(&mut targets) => return,
            next = accept_next(&listener, &context) => next,
        };
        match next {
            Ok((client, from, permits)) => {
                rotation += 1;
                let Ok(to) = client.local_addr() else { continue };
                let order = now.borrow().at(to.port()).order(from.ip(), rotation);
                context.supervisor.spawn_until_stop("relayed", async move {
                    let _permits = permits;
                    if let Err(error) = proxy(client, &order).await {
                        tracing::debug!(%from, %error, "a relayed connection failed");
                    }
                });
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                tokio::time::sleep(ERROR_DELAY).await;
            }
        }
    }
}

/// Accepts a connection once the limit allows it.
async fn accept_next(
    listener: &tokio::net::TcpListener,
    context: &PortContext,
) -> io::Result<(TcpStream, SocketAddr, [OwnedSemaphorePermit; 2])> {
    let closed = |_| io::Error::other("the room is closed");
    let own = context.port_permits.clone().acquire_owned().await.map_err(closed)?;
    let all = context.global_permits.clone().acquire_owned().await.map_err(closed)?;
    let (client, from) = listener.accept().await?;
    Ok((client, from, [own, all]))
}

/// Copies data in both directions until both have ended.
async fn proxy(mut client: TcpStream, order: &[std::net::SocketAddrV4]) -> io::Result<()> {
    let mut failed = io::Error::from(io::ErrorKind::NotConnected);
    for endpoint in order.iter().take(ATTEMPTS_MAX) {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(endpoint)).await;
        match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(mut server) => {
                prepare(&client)?;
                prepare(&server)?;
                return copy_bidirectional(&mut client, &mut server).await.map(|_| ());
            }
            Err(error) => failed = error,
        }
    }
    // Send a reset, like a container that does not listen. A normal close would look like an empty response.
    sockopt::set_socket_linger(client.as_fd(), Some(Duration::ZERO))?;
    Err(failed)
}

fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream.as_fd(), true)?;
    Ok(sockopt::set_tcp_keepidle(stream.as_fd(), KEEP_ALIVE_DELAY)?)
}
