//! Sends messages, requests and streams to hosts by id, over one UDP port for both directions. A peer is dialled on
//! demand, and its connection is kept open.
//!
//! Does not interpret the data, and does not choose the recipients.

pub(crate) mod congestion;
pub(crate) mod connection;
pub(crate) mod connection_limits;
pub(crate) mod dial;
pub(crate) mod endpoint;
pub(crate) mod operator_connections;
pub(crate) mod peer;
pub(crate) mod thread;
#[cfg(target_os = "linux")]
mod udp;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use rustls::pki_types::CertificateDer;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;

use self::connection::{HEADER_MAX, Link, LinkError, Reader};
use self::connection_limits::ConnectionSet;
use self::endpoint::INCOMING_MAX;
use self::peer::{Outgoing, Peer};
use self::thread::PacketThread;
use super::clock::WallClock;
use super::codes::{MESSAGE_MAX, NOT_A_MEMBER, REFUSED, STOPPING, is_rejection, is_removal};
use super::identity::Identity;
use super::incoming::Incoming;
use super::join::Issuer;
use super::paths::Paths;
use super::stream::{RecvStream, SendStream};
use super::tls::{self, ALPN_MEMBER, Bearer, CertifiedKeys, Members, Protocol, TlsContext, Trust};
use super::tokens::Tokens;
use super::tunnel;
use muster_model::HostId;
use muster_runtime::supervisor::Supervisor;

/// Capacity of the queue to the agent. When it is full, peers have to wait.
const QUEUE_LEN: usize = 1024;
/// Timeout of an incoming handshake. A client considers it complete one round trip earlier, and then waits for as long
/// as [`endpoint::IDLE_TIMEOUT`]. On a slow line, a few lost packets take more than half of that.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of concurrent handshakes above which clients have to validate their address first.
const UNVALIDATED_MAX: usize = 32;
/// Timeout of [`Transport::open`].
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for closing connections when the agent stops.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a request to another host failed.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The UDP address cannot be bound.
    #[error("cannot listen on UDP {address}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// Why.
        #[source]
        cause: std::io::Error,
    },
    /// The identity cannot be used for TLS.
    #[error("invalid TLS identity of this host")]
    Identity(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// No response. Nothing was sent.
    #[error("no response from UDP {address}")]
    Unreachable {
        /// Where.
        address: SocketAddr,
    },
    /// A host answered, but one side rejected the other. Nothing was sent.
    #[error("the host at {address} was rejected, or rejected this one")]
    Refused {
        /// Where.
        address: SocketAddr,
        /// Why.
        #[source]
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The connection broke after the request was sent. It may have been executed.
    #[error("the connection to {address} broke")]
    Lost {
        /// Where.
        address: SocketAddr,
        /// Why.
        #[source]
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The host received the request but did not respond in time.
    #[error("no response from the host at {address} within {} s", limit.as_secs_f32())]
    Late {
        /// Where.
        address: SocketAddr,
        /// The timeout.
        limit: Duration,
    },
    /// The host does not support the request, or could not respond.
    #[error("the host at {address} did not respond to this request")]
    NoAnswer {
        /// Where.
        address: SocketAddr,
    },
    /// The message exceeds [`MESSAGE_MAX`] bytes and was not sent.
    #[error("the message exceeds {MESSAGE_MAX} bytes")]
    TooLarge,
}

impl TransportError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Bind { .. } => Some(
                "check whether another program uses the port (`ss -lunp`), or choose another one \
                 with `--listen`"
                    .to_owned(),
            ),
            Self::Unreachable { address } => Some(format!(
                "check that the agent is running there and that no firewall blocks UDP port {}",
                address.port()
            )),
            Self::Identity(_)
            | Self::Refused { .. }
            | Self::Lost { .. }
            | Self::Late { .. }
            | Self::NoAnswer { .. }
            | Self::TooLarge => None,
        }
    }
}

/// Parameters of a transport.
#[derive(Debug)]
pub struct TransportStart {
    /// Identity of this host.
    pub identity: Identity,
    /// UDP address to listen on.
    pub listen: SocketAddr,
    /// Tokens with which hosts can join.
    pub tokens: Tokens,
    /// Clock for checking certificates.
    pub clock: WallClock,
}

/// Communicates with other hosts. Cheap to clone.
#[derive(Clone)]
pub struct Transport {
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) local_id: HostId,
    pub(super) endpoint: quinn::Endpoint,
    pub(super) paths: Arc<Paths>,
    pub(super) thread: PacketThread,
    pub(super) client_config: quinn::ClientConfig,
    pub(super) supervisor: Supervisor,
    incoming: mpsc::Sender<Incoming>,
    peers: Mutex<BTreeMap<HostId, Arc<Peer>>>,
    members: watch::Sender<Members>,
    identity: watch::Sender<Identity>,
    certificates: watch::Sender<Arc<CertifiedKeys>>,
    issuer: Issuer,
    pub(super) operators: ConnectionSet,
    pub(super) tunnels: ConnectionSet,
    pub(super) tunnel_client_config: quinn::ClientConfig,
    tunnel_server_config: Arc<quinn::ServerConfig>,
    alias_server_config: Arc<quinn::ServerConfig>,
    handshakes: Arc<Semaphore>,
    trust: watch::Sender<Trust>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("me", &self.shared.local_id).finish_non_exhaustive()
    }
}

impl Transport {
    /// Binds the UDP socket and starts the server tasks.
    ///
    /// # Errors
    ///
    /// `Bind` if the address is in use; `Identity` if TLS rejects the key.
    pub fn bind(
        start: TransportStart,
        supervisor: &Supervisor,
    ) -> Result<(Self, mpsc::Receiver<Incoming>), TransportError> {
        Self::with_socket(start, None, supervisor)
    }

    /// Like [`Self::bind`], but uses the socket of the previous agent if there is one.
    ///
    /// # Errors
    ///
    /// See [`Self::bind`].
    pub fn with_socket(
        start: TransportStart,
        socket: Option<UdpSocket>,
        supervisor: &Supervisor,
    ) -> Result<(Self, mpsc::Receiver<Incoming>), TransportError> {
        let TransportStart { identity, listen, tokens, clock } = start;
        let (members, watched) = watch::channel(Members::default());
        let certified = tls::certified_keys(&identity).map_err(unusable)?;
        let (certificates, watched_shown) = watch::channel(certified);
        let (current, watched_identity) = watch::channel(identity.clone());
        let trust = identity.trust().map_err(unusable)?;
        let (trust, watched_trust) = watch::channel(trust);
        let context = TlsContext {
            trust: watched_trust,
            certificates: watched_shown,
            members: watched,
            clock: clock.clone(),
        };
        let server = tls::server(&context).map_err(unusable)?;
        let take_aliases = endpoint::server(server.clone(), true).map_err(unusable)?;
        let server = endpoint::server(server, false).map_err(unusable)?;
        let client_config = tls::client(&context, ALPN_MEMBER).map_err(unusable)?;
        let tunnel_client_config = tls::tunnel_client(&context).map_err(unusable)?;
        let take_tunnels = tls::tunnel_server(&context).map_err(unusable)?;
        let client_config = endpoint::client_config(client_config).map_err(unusable)?;
        let tunnel_client_config =
            endpoint::tunnel_client(tunnel_client_config).map_err(unusable)?;
        let take_tunnels = endpoint::tunnel_server(take_tunnels).map_err(unusable)?;
        let thread = PacketThread::start();
        let bound = thread.and_then(|thread| {
            let socket = socket.map_or_else(|| endpoint::bind(listen), Ok)?;
            Ok((endpoint::start(&identity, server, socket, &thread)?, thread))
        });
        let ((endpoint, paths), thread) =
            bound.map_err(|cause| TransportError::Bind { address: listen, cause })?;
        let (incoming, inbox) = mpsc::channel(QUEUE_LEN);
        let shared = Arc::new(Shared {
            local_id: identity.host().clone(),
            endpoint,
            paths,
            thread,
            client_config,
            supervisor: supervisor.clone(),
            incoming: incoming.clone(),
            peers: Mutex::default(),
            members,
            identity: current,
            certificates,
            issuer: Issuer::new(watched_identity, tokens, clock, incoming),
            operators: ConnectionSet::default(),
            tunnels: ConnectionSet::default(),
            tunnel_client_config,
            tunnel_server_config: Arc::new(take_tunnels),
            alias_server_config: Arc::new(take_aliases),
            handshakes: Arc::new(Semaphore::new(INCOMING_MAX)),
            trust,
        });
        supervisor.keep_running_with("accept", &shared, Shared::accept);
        supervisor.keep_running_with("outdated connections", &shared, Shared::close_outdated);
        supervisor.keep_running_with("losses", &shared, Shared::rotate_loss_periods);
        {
            // On that thread, probes are not delayed by a busy agent.
            let _on = shared.thread.handle().enter();
            supervisor.keep_running_with("paths", &shared.paths, Paths::run);
        }
        let stop = supervisor.stop_token();
        let ending = shared.endpoint.clone();
        supervisor.spawn("farewell", async move {
            stop.cancelled().await;
            // Peers notice at once that this agent stops, without waiting for a timeout.
            ending.close(STOPPING, b"the agent is stopping");
            // A peer that does not acknowledge is dead.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, ending.wait_idle()).await;
        });
        Ok((Self { shared }, inbox))
    }

    /// Returns the bound address, with the actual port if it was bound to port 0.
    ///
    /// # Errors
    ///
    /// `Bind` if the system does not return it.
    pub fn local_address(&self) -> Result<SocketAddr, TransportError> {
        self.shared.endpoint.local_addr().map_err(|cause| TransportError::Bind {
            address: SocketAddr::from(([0, 0, 0, 0], 0)),
            cause,
        })
    }

    /// Sends an unreliable message, in a datagram if it fits. Never blocks.
    pub fn send_datagram(&self, to: &HostId, address: SocketAddr, bytes: Bytes) {
        let peer = self.shared.peer(to);
        let bytes = match peer.link() {
            Some(link) => match link.send_datagram(bytes) {
                Ok(()) => return,
                Err(bytes) => bytes,
            },
            None => bytes,
        };
        self.shared.enqueue(&peer, address, Outgoing::datagram(bytes));
    }

    /// Sends a heartbeat to a connected member. Returns false if the probe has to go over QUIC instead. Never blocks.
    pub fn send_heartbeat(&self, to: &HostId, sequence: u64) -> bool {
        self.shared.peer(to).link().is_some() && self.shared.paths.send_heartbeat(to, sequence)
    }

    /// Sends a message on a stream. It is dropped if the host is unreachable for ten seconds or its queue is full.
    /// Never blocks. Messages may arrive out of order.
    pub fn send(&self, to: &HostId, address: SocketAddr, bytes: Bytes) {
        if bytes.len() > MESSAGE_MAX {
            tracing::error!(%to, bytes = bytes.len(), "bug: a message is too large to send");
            return;
        }
        let peer = self.shared.peer(to);
        self.shared.enqueue(&peer, address, Outgoing::message(bytes));
    }

    /// Sends a request and waits for the response, for at most `limit` in total.
    ///
    /// # Errors
    ///
    /// See [`TransportError`]. The request can only have been executed after `Lost` and `Late`.
    pub async fn request(
        &self,
        to: &HostId,
        address: SocketAddr,
        bytes: Bytes,
        limit: Duration,
    ) -> Result<Bytes, TransportError> {
        if bytes.len() > MESSAGE_MAX {
            return Err(TransportError::TooLarge);
        }
        let deadline = Instant::now() + limit;
        loop {
            let link = self.shared.get_or_dial(to, address, deadline).await?;
            let answer = tokio::time::timeout_at(deadline, link.request(bytes.clone())).await;
            match answer {
                Ok(Ok(answer)) => return Ok(answer),
                // The peer no longer knew the connection, so it cannot have read the request.
                Ok(Err(LinkError::Lost(quinn::ConnectionError::Reset))) => {}
                Ok(Err(error)) => return Err(failed(address, error)),
                Err(_) => return Err(TransportError::Late { address, limit }),
            }
        }
    }

    /// Opens a long-lived stream to a host, which first receives `header` (at most 64 KiB).
    ///
    /// # Errors
    ///
    /// If the host cannot be reached within ten seconds.
    pub async fn open(
        &self,
        to: &HostId,
        address: SocketAddr,
        header: Bytes,
    ) -> Result<(SendStream, RecvStream), TransportError> {
        if header.len() > HEADER_MAX {
            return Err(TransportError::TooLarge);
        }
        let deadline = Instant::now() + OPEN_TIMEOUT;
        loop {
            let link = self.shared.get_or_dial(to, address, deadline).await?;
            match tokio::time::timeout_at(deadline, link.open(header.clone())).await {
                Ok(Ok(streams)) => return Ok(streams),
                Ok(Err(LinkError::Lost(quinn::ConnectionError::Reset))) => {}
                Ok(Err(error)) => return Err(failed(address, error)),
                Err(_) => return Err(TransportError::Late { address, limit: OPEN_TIMEOUT }),
            }
        }
    }

    /// Returns the largest packet in bytes known to reach a host, or `None` without a connection. It is determined in
    /// the first seconds of a connection.
    pub fn mtu(&self, to: &HostId) -> Option<u16> {
        let link = self.shared.peer(to).link()?;
        Some(link.connection.stats().path.current_mtu)
    }

    /// Rejects these hosts from now on despite their valid certificates, and closes their connections. Hosts missing in
    /// `hosts` are accepted again.
    pub fn set_refused(&self, hosts: BTreeSet<HostId>) {
        // Update the list first, so that a host cannot reconnect in between.
        self.shared.members.send_modify(|members| members.revoked = hosts.clone());
        for host in &hosts {
            let peer = self.shared.peers().get(host).cloned();
            if let Some(peer) = peer {
                peer.close(REFUSED, b"removed from the cluster");
            }
            self.shared.operators.close(host, REFUSED, b"removed from the cluster");
            self.shared.tunnels.close(host, REFUSED, b"removed from the cluster");
        }
    }
}

impl Transport {
    /// Sets the known members, which are accepted whatever the dates of their certificates.
    pub fn set_known(&self, hosts: BTreeSet<HostId>) {
        self.shared.members.send_modify(|members| members.known = hosts);
    }

    /// Returns the identity of this host, with its current certificate.
    pub fn identity(&self) -> Identity {
        self.shared.identity.borrow().clone()
    }

    /// Replaces the certificate and CA of this host. Connections stay open.
    ///
    /// # Errors
    ///
    /// `Identity` if TLS rejects it; the old one stays in use.
    pub fn set_identity(&self, identity: Identity) -> Result<(), TransportError> {
        let certified = tls::certified_keys(&identity).map_err(unusable)?;
        let trust = identity.trust().map_err(unusable)?;
        self.shared.trust.send_replace(trust);
        self.shared.certificates.send_replace(certified);
        self.shared.identity.send_replace(identity);
        Ok(())
    }
}

fn unusable(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> TransportError {
    TransportError::Identity(cause.into())
}

fn failed(address: SocketAddr, error: LinkError) -> TransportError {
    match error {
        LinkError::Lost(cause) if is_rejection(&cause) => {
            TransportError::Refused { address, cause: cause.into() }
        }
        LinkError::Lost(cause) => TransportError::Lost { address, cause: cause.into() },
        LinkError::Rejected => TransportError::NoAnswer { address },
        LinkError::TooLarge => TransportError::TooLarge,
    }
}

impl Shared {
    pub(super) fn peers(&self) -> std::sync::MutexGuard<'_, BTreeMap<HostId, Arc<Peer>>> {
        // A panic leaves no partial state in the map.
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn peer(&self, host: &HostId) -> Arc<Peer> {
        let mut peers = self.peers();
        if let Some(peer) = peers.get(host) {
            return Arc::clone(peer);
        }
        let peer = Arc::new(Peer::new(host.clone()));
        peers.insert(host.clone(), Arc::clone(&peer));
        peer
    }

    /// Starts to use a connection: reads from it, and sends on it. An incoming one is only used for sending after the
    /// peer has used it, because a peer that dials several times keeps only one.
    pub(super) fn register(self: &Arc<Self>, link: &Arc<Link>) {
        let peer = self.peer(&link.peer);
        peer.add_link(link);
        // Check only now: whoever rejects the host from here on also closes the registered connections.
        if self.is_refused(&link.peer) {
            link.connection.close(REFUSED, b"removed from the cluster");
            return;
        }
        if link.dialled_by == self.local_id {
            self.adopt(&peer, link);
        }
        let shared = Arc::clone(self);
        let reader = Reader {
            link: Arc::clone(link),
            paths: Arc::clone(&self.paths),
            incoming: self.incoming.clone(),
            supervisor: self.supervisor.clone(),
        };
        let link = Arc::clone(link);
        self.supervisor.spawn_until_stop("connection", async move {
            let adopting = (Arc::clone(&shared), Arc::clone(&peer), Arc::clone(&link));
            let reason = reader.run(move || adopting.0.adopt(&adopting.1, &adopting.2)).await;
            tracing::debug!(peer = %link.peer, %reason, "connection ended");
            peer.remove_link(&link);
            if reason == quinn::ConnectionError::Reset {
                shared.probe_tunnels(&link.peer);
            }
            if is_removal(&reason) {
                // This only fails when the agent is stopping.
                let _ = shared.incoming.send(Incoming::Removed { by: link.peer.clone() }).await;
            }
        });
    }

    async fn accept(self: Arc<Self>) {
        while let Some(incoming) = self.endpoint.accept().await {
            // Operators only try the next member if the handshake fails.
            let is_removed = self.members.borrow().revoked.contains(&self.local_id);
            let permit = Arc::clone(&self.handshakes).try_acquire_owned();
            let (Ok(permit), false) = (permit, is_removed) else {
                incoming.refuse();
                continue;
            };
            let under_way = INCOMING_MAX - self.handshakes.available_permits();
            if under_way > UNVALIDATED_MAX && incoming.may_retry() {
                // This cannot fail after `may_retry`. If it did, the client would retry.
                let _ = incoming.retry();
                continue;
            }
            let task = Arc::clone(&self).handshake(incoming, permit);
            self.supervisor.spawn_until_stop("handshake", task);
        }
    }

    async fn handshake(self: Arc<Self>, incoming: quinn::Incoming, permit: OwnedSemaphorePermit) {
        let address = incoming.remote_address();
        // Candidate addresses get the long timeouts too, because the client may already use an alias. If it does not,
        // it negotiates a short idle timeout and sends its own keep-alives.
        let is_monitored = self.paths.is_monitored(address);
        let accepted = if tunnel::is_marked(&incoming) {
            let path = endpoint::TunnelPath { is_monitored, ..self.tunnel_path(address) };
            incoming.accept_with(endpoint::for_incoming_tunnel(&self.tunnel_server_config, path))
        } else if is_monitored {
            incoming.accept_with(Arc::clone(&self.alias_server_config))
        } else {
            incoming.accept()
        };
        let connection = match accepted {
            Ok(connecting) => tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await,
            Err(error) => Ok(Err(error)),
        };
        drop(permit);
        let connection = match connection {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => {
                tracing::debug!(%address, %error, "connection refused");
                return;
            }
            Err(_) => return,
        };
        match tls::protocol(tls::alpn_of(&connection).as_deref(), bearer(&connection)) {
            Some(Protocol::Member(host)) if host != self.local_id => {
                self.accept_member(connection, host)
            }
            Some(Protocol::Tunnel(host)) if host != self.local_id => {
                self.accept_tunnel(connection, host).await;
            }
            Some(Protocol::Api(bearer)) => self.serve_operator(connection, bearer).await,
            Some(Protocol::Join) => self.issuer.serve(connection).await,
            Some(Protocol::Member(_) | Protocol::Tunnel(_)) | None => {
                tracing::debug!(
                    %address,
                    "connection rejected: the certificate does not allow this protocol"
                );
                connection.close(NOT_A_MEMBER, b"the certificate does not allow this protocol");
            }
        }
    }

    /// Passes something to the agent, and waits while its queue is full.
    pub(super) async fn send_to_agent(
        &self,
        incoming: Incoming,
    ) -> Result<(), mpsc::error::SendError<()>> {
        self.incoming.reserve().await.map(|permit| permit.send(incoming))
    }

    /// Returns true if the host or operator was removed.
    pub(super) fn is_refused(&self, id: &HostId) -> bool {
        self.members.borrow().revoked.contains(id)
    }

    /// Accepts a member's connection. TLS has verified the certificate.
    fn accept_member(self: &Arc<Self>, connection: quinn::Connection, host: HostId) {
        endpoint::set_member_limits(&connection);
        let link = Link::new(connection, host.clone(), host);
        self.register(&link);
    }
}

/// Returns the bearer of the peer's certificate.
fn bearer(connection: &quinn::Connection) -> Option<Bearer> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    tls::bearer_of(chain.first()?, None).ok()
}

#[cfg(test)]
mod tests;
