//! The server: sockets, limits, counters, and a [`Handle`] to replace the zone.
//!
//! Passes queries to [`answer`](crate::answer::answer()) or to the [`Forwarder`](crate::forward::Forwarder) and sends
//! the responses. Only answers allowed networks. All its tasks end with [`Server::run`].
//!
//! Uses hickory's message types but not `hickory-server`, which spawns a task for each packet before limits can apply,
//! does not limit TCP connections, and does not allow a handler to choose the response size.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::forward::{ForwardError, ForwardOptions};
use crate::forwarders::Forwarders;
use crate::network::Network;
use crate::shared::Shared;
pub use crate::shared::{Counts, Limits};
use crate::zone::Zone;
use crate::{tcp, udp};

/// Time for pending responses to complete when the server stops.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Maximum number of attempts to find a port that is free for both UDP and TCP.
const BIND_ATTEMPTS_MAX: u32 = 16;

/// Configuration of a server.
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses to listen on, for UDP and TCP. With port 0, the system chooses one port for both.
    pub listen: Vec<SocketAddr>,
    /// Source networks that are allowed. Other clients receive REFUSED over UDP, and a closed connection over TCP. An
    /// empty list allows nobody.
    pub allowed: Vec<Network>,
    /// Resolvers for other names, in order of preference. Addresses of this server itself are ignored with a warning.
    /// If empty, such queries are refused.
    pub upstreams: Vec<SocketAddr>,
    /// Settings for forwarding.
    pub forward: ForwardOptions,
    /// Limits for clients.
    pub limits: Limits,
}

impl Config {
    /// Answers `allowed` clients on `listen` with default limits and without forwarding.
    #[must_use]
    pub fn new(listen: Vec<SocketAddr>, allowed: Vec<Network>) -> Self {
        Self {
            listen,
            allowed,
            upstreams: Vec::new(),
            forward: ForwardOptions::default(),
            limits: Limits::default(),
        }
    }
}

/// Transport protocol of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// UDP.
    Udp,
    /// TCP.
    Tcp,
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Udp => "UDP",
            Self::Tcp => "TCP",
        })
    }
}

/// Why the server cannot start. No socket stays open.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// An address cannot be bound: it is in use, not local, or not permitted.
    #[error("failed to listen on {address} ({transport})")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The transport.
        transport: Transport,
        /// The error of the system.
        #[source]
        source: io::Error,
    },
    /// The upstream resolvers cannot be set up.
    #[error(transparent)]
    Forward(#[from] ForwardError),
}

/// The bound sockets of one address.
#[derive(Debug)]
pub struct Sockets {
    /// For queries over UDP.
    pub udp: std::net::UdpSocket,
    /// For queries over TCP.
    pub tcp: std::net::TcpListener,
}

/// A server with open sockets. It answers queries while [`run`](Self::run) is running.
#[derive(Debug)]
pub struct Server {
    sockets: Vec<(Arc<UdpSocket>, TcpListener)>,
    addresses: Vec<SocketAddr>,
    shared: Arc<Shared>,
}

impl Server {
    /// Opens sockets on every address of `config`, for UDP and TCP, with `zone` as initial zone.
    ///
    /// # Errors
    /// [`BindError::Listen`] with the address that failed. All other sockets are closed.
    pub async fn bind(config: Config, zone: Zone) -> Result<Self, BindError> {
        let mut sockets = Vec::with_capacity(config.listen.len());
        let mut addresses = Vec::with_capacity(config.listen.len());
        for address in &config.listen {
            let (udp, tcp, bound) = bind_both(*address).await?;
            sockets.push((Arc::new(udp), tcp));
            addresses.push(bound);
        }
        Ok(Self::new(config, zone, sockets, addresses)?)
    }

    /// Serves on the sockets of another server, instead of [`Config::listen`]. While both run, each query is answered
    /// by one of them.
    ///
    /// # Errors
    /// If the sockets or the upstream resolvers cannot be set up.
    pub fn from_sockets(config: Config, zone: Zone, sockets: Sockets) -> io::Result<Self> {
        let Sockets { udp, tcp } = sockets;
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        let addresses = vec![udp.local_addr()?];
        let sockets = vec![(Arc::new(UdpSocket::from_std(udp)?), TcpListener::from_std(tcp)?)];
        Self::new(config, zone, sockets, addresses).map_err(io::Error::other)
    }

    fn new(
        config: Config,
        zone: Zone,
        sockets: Vec<(Arc<UdpSocket>, TcpListener)>,
        addresses: Vec<SocketAddr>,
    ) -> Result<Self, ForwardError> {
        let forwarders = Forwarders::new(&config.upstreams, config.forward, addresses.clone())?;
        let shared = Arc::new(Shared::new(zone, config.allowed, config.limits, forwarders));
        Ok(Self { sockets, addresses, shared })
    }

    /// Duplicates the sockets of the first address, for [`from_sockets`](Self::from_sockets).
    ///
    /// # Errors
    /// If there is no address, or no free file descriptor.
    #[cfg(unix)]
    pub fn clone_sockets(&self) -> io::Result<Sockets> {
        use std::os::fd::AsFd;

        let (udp, tcp) = self.sockets.first().ok_or(io::ErrorKind::NotFound)?;
        let (udp, tcp) = (udp.as_fd().try_clone_to_owned()?, tcp.as_fd().try_clone_to_owned()?);
        Ok(Sockets { udp: udp.into(), tcp: tcp.into() })
    }

    /// Returns the addresses it listens on, with the actual ports.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns a handle to replace the zone and read the counters. It may outlive the server.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle { shared: self.shared.clone() }
    }

    /// Answers queries until `stop` completes, then waits up to a second for pending responses. Dropping the future
    /// stops immediately. In both cases, all sockets are closed and all tasks end.
    pub async fn run(self, stop: impl Future<Output = ()> + Send) {
        let (stopping, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for (socket, listener) in self.sockets {
            tasks.spawn(udp::serve(socket, self.shared.clone(), stopped.clone()));
            tasks.spawn(tcp::serve(listener, self.shared.clone(), stopped.clone()));
        }
        drop(stopped);
        stop.await;
        // An error means that every task has already ended.
        let _ = stopping.send(true);
        let drained = async { while tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(STOP_GRACE_PERIOD, drained).await.is_err() {
            tracing::debug!("cancelling pending responses");
            tasks.shutdown().await;
        }
    }
}

/// Replaces the zone and resolvers of a running server, and reads its counters. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    shared: Arc<Shared>,
}

impl Handle {
    /// Uses `zone` from the next query on.
    pub fn swap(&self, zone: Zone) {
        self.shared.swap(zone);
    }

    /// Replaces [`Config::upstreams`], starting with the next query. Pending queries whose resolvers fail are sent to
    /// the new ones.
    ///
    /// # Errors
    /// [`ForwardError::Setup`]; the previous ones stay in use.
    pub fn set_upstreams(&self, upstreams: &[SocketAddr]) -> Result<(), ForwardError> {
        self.shared.forwarders.replace(upstreams)
    }

    /// Returns the current zone.
    #[must_use]
    pub fn zone(&self) -> Arc<Zone> {
        self.shared.zone()
    }

    /// Returns the counters since the start.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.shared.counters.read()
    }

    /// Returns the number of sources with their own rate limit: at most [`SOURCES_MAX`](crate::SOURCES_MAX) besides
    /// those in the zone, and one for all disallowed clients together.
    #[must_use]
    pub fn n_sources(&self) -> usize {
        self.shared.n_sources()
    }
}

/// Opens a UDP and a TCP socket on one address with the same port.
async fn bind_both(address: SocketAddr) -> Result<(UdpSocket, TcpListener, SocketAddr), BindError> {
    let mut tries = 0;
    loop {
        tries += 1;
        let fail = |transport| move |source| BindError::Listen { address, transport, source };
        let socket = UdpSocket::bind(address).await.map_err(fail(Transport::Udp))?;
        let bound = socket.local_addr().map_err(fail(Transport::Udp))?;
        match TcpListener::bind(bound).await {
            Ok(tcp) => {
                udp::grow_recv_buffer(&socket);
                return Ok((socket, tcp, bound));
            }
            // The port that the system chose for UDP may be in use for TCP.
            Err(_) if address.port() == 0 && tries < BIND_ATTEMPTS_MAX => {}
            Err(source) => return Err(fail(Transport::Tcp)(source)),
        }
    }
}
