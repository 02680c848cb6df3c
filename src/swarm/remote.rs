//! The operator's side of a connection: connects to the first member that answers, and opens streams for the API.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quinn::{Connection, ConnectionError, VarInt};
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;

use super::clock::WallClock;
use super::codes::{BUSY, REFUSED, is_rejection};
use super::identity::{Credentials, HostKey, Identity, IdentityError};
use super::stream::CallStream;
use super::tls::{self, ALPN_API, Members, TlsContext, Trust};
use crate::transport::endpoint;
use muster_model::{HostId, Role};

/// Delay before the next member is tried in parallel, in case the previous one is dead.
const FALLBACK_DELAY: Duration = Duration::from_millis(1500);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
/// Timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of members to look for at other members' addresses. Each costs a handshake.
const MOVED_MAX: usize = 64;
/// How long to wait for the first answer of a host that may be dead: enough for a few lost packets.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why no member accepts this operator.
#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    /// No address answered.
    #[error("no response from UDP {}", list(.0))]
    Unreachable(Vec<SocketAddr>),
    /// The operator's certificate has expired.
    #[error("the certificate has expired")]
    Expired,
    /// The operator was removed.
    #[error("your access to the cluster was removed")]
    Removed,
    /// The member has too many operator connections.
    #[error("too many client connections to the host at {0}")]
    Busy(SocketAddr),
    /// A host answered, but one side rejected the other.
    #[error("the host at {address} was rejected, or rejected your key")]
    Refused {
        /// Where.
        address: SocketAddr,
        /// Why.
        #[source]
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The connection broke.
    #[error("the connection to {address} broke")]
    Lost {
        /// Where.
        address: SocketAddr,
        /// Why.
        #[source]
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The key is invalid, or no socket could be opened.
    #[error("cannot connect to the cluster")]
    Own(#[source] Box<dyn std::error::Error + Send + Sync>),
}

fn list(addresses: &[SocketAddr]) -> String {
    let parts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    parts.join(" or ")
}

/// A connection to one member.
#[derive(Debug, Clone)]
pub struct Remote {
    connection: Connection,
    host: HostId,
    endpoint: quinn::Endpoint,
}

impl Remote {
    /// Reaches one of `members`: the first one, and the next each time that none has answered for a
    /// moment. Accepts only members with known keys. If another host answers at an address, tries the keys of all
    /// other members there, as one of them may have moved.
    ///
    /// # Errors
    ///
    /// See [`RemoteError`].
    pub async fn reach(
        credentials: &Credentials,
        members: &[(HostId, SocketAddr)],
    ) -> Result<Self, RemoteError> {
        let config = config(credentials, members).map_err(RemoteError::Own)?;
        let mut taken = Vec::new();
        let error = match Self::connect_first(&config, members, &mut taken).await {
            Err(error @ RemoteError::Refused { .. }) => error,
            reached => return reached,
        };
        let moved = taken.iter().flat_map(|address| {
            let others = members.iter().filter(move |(_, before)| before != address);
            others.map(|(host, _)| (host.clone(), *address))
        });
        let moved: Vec<_> = moved.take(MOVED_MAX).collect();
        let reached = Self::connect_first(&config, &moved, &mut taken).await;
        // The error for the host's own address is more helpful.
        reached.map_err(|_| error)
    }

    /// Connects to the first of `members` that answers. Adds addresses where another host answers to `taken`.
    async fn connect_first(
        config: &quinn::ClientConfig,
        members: &[(HostId, SocketAddr)],
        taken: &mut Vec<SocketAddr>,
    ) -> Result<Self, RemoteError> {
        let addresses = || members.iter().map(|(_, address)| *address).collect();
        let (mut waiting, mut attempts) = (members.iter(), FuturesUnordered::new());
        let mut failure = None;
        loop {
            if let Some((host, address)) = waiting.next() {
                attempts.push(try_connect(config.clone(), host.clone(), *address));
            } else if attempts.is_empty() {
                return Err(failure.unwrap_or_else(|| RemoteError::Unreachable(addresses())));
            }
            let pause = if waiting.len() > 0 { FALLBACK_DELAY } else { CONNECT_TIMEOUT };
            // An attempt stays in the set until it has ended.
            match tokio::time::timeout(pause, attempts.next()).await {
                Ok(Some(Ok(remote))) => return Ok(remote),
                // If a member rejects the operator, the others would too.
                Ok(Some(Err(error @ (RemoteError::Removed | RemoteError::Expired)))) => {
                    return Err(error);
                }
                Ok(Some(Err(RemoteError::Unreachable(_))) | None) | Err(_) => {}
                // Another host may have its address now.
                Ok(Some(Err(error))) => {
                    if let RemoteError::Refused { address, .. } = &error {
                        taken.push(*address);
                    }
                    failure = Some(error);
                }
            }
        }
    }

    /// Returns the id of the connected member.
    pub fn host(&self) -> &HostId {
        &self.host
    }

    /// Returns true if the member uses another CA than these credentials, so they should be renewed.
    pub fn has_other_authority(&self, credentials: &Credentials) -> bool {
        let shown = self.connection.peer_identity();
        let shown = shown.and_then(|shown| shown.downcast::<Vec<CertificateDer<'static>>>().ok());
        !shown.is_some_and(|shown| shown.contains(credentials.authority()))
    }

    /// Returns true if the connection is still open.
    pub fn is_live(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    /// Returns why the connection was closed, or `None` if it is open.
    pub fn end(&self) -> Option<RemoteError> {
        let address = self.connection.remote_address();
        self.connection.close_reason().map(|reason| connection_error(address, reason))
    }

    /// Closes the connection, so that it no longer counts towards the member's limit.
    pub async fn close(self) {
        self.connection.close(VarInt::from_u32(0), b"done");
        // Only the close packet has to be sent; there is no need to wait for a response.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.endpoint.wait_idle()).await;
    }

    /// Opens a stream for one API request.
    ///
    /// # Errors
    ///
    /// If the connection is closed. The member may have rejected the operator only now, because a TLS client can send
    /// before the server has verified its certificate.
    pub async fn open(&self) -> Result<CallStream, RemoteError> {
        let address = self.connection.remote_address();
        let opened = self.connection.open_bi().await;
        let (send, receive) = opened.map_err(|error| connection_error(address, error))?;
        Ok(CallStream::new(send, receive, Arc::new(self.clone())))
    }
}

/// Returns the `members` that are alive. For a host that is not a member yet.
///
/// # Errors
///
/// If the keys of `identity` are invalid.
pub async fn reachable_members(
    identity: &Identity,
    members: &[(HostId, SocketAddr)],
) -> Result<Vec<HostId>, IdentityError> {
    // Connects as an operator, so that the members do not mistake this host for a new member.
    let key = HostKey::generate()?;
    let public_key = key.public_key().try_into().expect("an Ed25519 key has 32 bytes");
    let now = WallClock::system().now();
    let grant = identity.grant(public_key, "cluster-restore", Role::Viewer, now)?;
    let credentials = Credentials::new(key, grant).expect("the grant is for this key");
    let credentials = &credentials;
    let calls = members.iter().map(|member| async move {
        let reached = Remote::reach(credentials, std::slice::from_ref(member));
        match tokio::time::timeout(RESPONSE_TIMEOUT, reached).await {
            Ok(Ok(remote)) => {
                remote.close().await;
                Some(member.0.clone())
            }
            // It is alive but has too many connections.
            Ok(Err(RemoteError::Busy(_))) => Some(member.0.clone()),
            Ok(Err(_)) | Err(_) => None,
        }
    });
    Ok(join_all(calls).await.into_iter().flatten().collect())
}

fn config(
    credentials: &Credentials,
    members: &[(HostId, SocketAddr)],
) -> Result<quinn::ClientConfig, Box<dyn std::error::Error + Send + Sync>> {
    let known = members.iter().map(|(host, _)| host.clone()).collect();
    // These settings do not change while a command runs.
    let (_, members) = watch::channel(Members { known, ..Members::default() });
    let (_, trust) = watch::channel(Trust::new(
        credentials.cluster(),
        credentials.authority(),
        &[],
        BTreeSet::new(),
    )?);
    let (_, certificates) = watch::channel(Arc::new(credentials.certified_key()?.into()));
    let context = TlsContext { trust, certificates, members, clock: WallClock::system() };
    Ok(endpoint::client_config(tls::client(&context, ALPN_API)?)?)
}

async fn try_connect(
    config: quinn::ClientConfig,
    host: HostId,
    address: SocketAddr,
) -> Result<Remote, RemoteError> {
    let local: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let endpoint = quinn::Endpoint::client((local, 0).into())
        .map_err(|error| RemoteError::Own(error.into()))?;
    let unreachable = || RemoteError::Unreachable(vec![address]);
    let connecting = endpoint.connect_with(config, address, &tls::server_name_for(&host));
    let connecting = connecting.map_err(|error| {
        tracing::debug!(%address, %error, "cannot dial");
        unreachable()
    })?;
    match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
        Ok(Ok(connection)) => Ok(Remote { connection, host, endpoint }),
        Ok(Err(ConnectionError::TimedOut)) | Err(_) => Err(unreachable()),
        Ok(Err(error)) => Err(connection_error(address, error)),
    }
}

fn connection_error(address: SocketAddr, error: ConnectionError) -> RemoteError {
    // TLS alerts as QUIC carries them (RFC 9001, 4.8; RFC 8446, 6).
    const REVOKED: u64 = 0x100 + 44;
    const EXPIRED: u64 = 0x100 + 45;
    match &error {
        ConnectionError::ConnectionClosed(close) if u64::from(close.error_code) == REVOKED => {
            RemoteError::Removed
        }
        ConnectionError::ConnectionClosed(close) if u64::from(close.error_code) == EXPIRED => {
            RemoteError::Expired
        }
        ConnectionError::ApplicationClosed(close) if close.error_code == REFUSED => {
            RemoteError::Removed
        }
        ConnectionError::ApplicationClosed(close) if close.error_code == BUSY => {
            RemoteError::Busy(address)
        }
        error if is_rejection(error) => {
            RemoteError::Refused { address, cause: error.clone().into() }
        }
        error => RemoteError::Lost { address, cause: error.clone().into() },
    }
}
