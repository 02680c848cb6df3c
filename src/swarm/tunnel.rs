//! Container packets between two members. Each tunnel has its own QUIC connection, so that its packets neither delay
//! core messages nor wait behind image transfers.
//!
//! Current agents use the connection to agree on [`keys`], and their datapaths send the packets beside it. With older
//! agents, [`datagrams`] sends them through it. Does not inspect packets or choose routes.

mod datagrams;
mod keys;
mod no_congestion;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;

use self::datagrams::Datagrams;
pub use self::keys::{Cipher, SessionKey, TunnelKeys};
pub(super) use self::no_congestion::NoCongestionControl;
use super::codes::DUPLICATE;
use super::paths::Paths;
use super::paths::wire::Hop;
use super::tls::{self, ALPN_TUNNEL};
use crate::random::random_bytes;
use muster_model::HostId;

/// Target batch size of [`Tunnel::receive`], in packets.
const BATCH_SIZE: usize = 128;

/// Carries packets to another member. Cheap to clone. Stays open until [`Tunnel::close`].
#[derive(Clone)]
pub struct Tunnel {
    peer: HostId,
    connection: Connection,
    datagrams: Arc<Datagrams>,
    paths: Arc<Paths>,
}

/// What happened to the packets given to [`Tunnel::send`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    /// Packets sent. They may still get lost.
    pub packets: usize,
    /// Bytes sent.
    pub bytes: usize,
    /// Packets dropped because the send buffer was full.
    pub full: usize,
    /// Packets dropped because they were larger than [`Tunnel::packet_max`].
    pub too_large: usize,
    /// Packets dropped because the tunnel is closed.
    pub closed: usize,
}

impl fmt::Debug for Tunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tunnel").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl Tunnel {
    pub(super) fn new(peer: HostId, connection: Connection, paths: &Arc<Paths>) -> Self {
        Self { peer, connection, datagrams: Arc::default(), paths: Arc::clone(paths) }
    }

    /// Returns true if the peer supports [`Tunnel::exchange_keys`].
    pub fn has_key_exchange(&self) -> bool {
        tls::alpn_of(&self.connection).as_deref() == Some(ALPN_TUNNEL)
    }

    /// Agrees on keys for packets beside the connection. Both ends must call it. Returns `None` if the tunnel closes.
    pub async fn exchange_keys(&self, preferred: Cipher) -> Option<TunnelKeys> {
        keys::exchange(&self.connection, preferred).await
    }

    /// Returns where packets beside the connection have to be sent.
    pub fn hop(&self) -> Option<Hop> {
        self.paths.hop(self.address(), self.connection.local_ip())
    }

    /// Records that `n` packets beside the connection got no response, so that the path is checked.
    pub fn record_unanswered(&self, n: u8) {
        self.paths.record_sent(self.address(), n);
    }

    /// Returns the peer's address, preferring its alias, which follows path changes. QUIC only migrates to the alias
    /// when a packet arrives, so an idle tunnel that predates the alias still has the real address.
    fn address(&self) -> SocketAddr {
        self.paths.working_alias(self.peer()).unwrap_or_else(|| self.connection.remote_address())
    }

    /// Sends an empty or a full-sized datagram of zeros, which lets QUIC measure loss and notice a smaller MTU.
    pub fn probe(&self, is_large: bool) {
        let size = if is_large { self.packet_max() } else { 0 };
        // The tunnel may have closed, or its MTU may have changed.
        let _ = self.connection.send_datagram(vec![0; size].into());
    }

    /// Returns the id of the peer, as authenticated by its certificate.
    pub fn peer(&self) -> &HostId {
        &self.peer
    }

    /// Returns the current maximum packet size in bytes. It grows during the first second while the path MTU is
    /// discovered, and may shrink when the path changes.
    pub fn packet_max(&self) -> usize {
        self.connection.max_datagram_size().unwrap_or_default()
    }

    /// Returns the smoothed round-trip time.
    pub fn round_trip(&self) -> Duration {
        self.connection.rtt()
    }

    /// Returns the number of QUIC packets sent and lost. With current agents, these are probes: a sample of the
    /// traffic.
    pub fn sent_and_lost(&self) -> (u64, u64) {
        let path = self.connection.stats().path;
        (path.sent_packets, path.lost_packets)
    }

    /// Sends packets through the connection, and waits briefly if there is no space for them.
    pub async fn send(&self, packets: &[&[u8]], _scratch: &mut Vec<u8>) -> Sent {
        if !self.is_open() {
            return Sent { closed: packets.len(), ..Sent::default() };
        }
        self.datagrams.send(&self.connection, packets).await
    }

    /// Waits for packets, and replaces the content of `packets` with them. Returns false when the tunnel is closed.
    /// Cancel-safe.
    pub async fn receive(&self, packets: &mut Vec<Bytes>) -> bool {
        packets.clear();
        datagrams::receive(&self.connection, packets).await
    }

    /// Returns true if the tunnel is open.
    pub fn is_open(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    /// Completes when the tunnel is closed.
    pub async fn ended(&self) {
        self.connection.closed().await;
    }

    /// Closes the tunnel as a duplicate.
    pub fn close(&self) {
        self.connection.close(DUPLICATE, b"there is a better tunnel");
    }
}

/// First bytes of the initial destination connection id of a tunnel. They tell the server which limits to apply before
/// anything is known about the client. They grant no rights; TLS decides what the client may do.
const ID_PREFIX: [u8; 4] = *b"mstT";

/// Returns a connection id that marks a tunnel.
pub(super) fn marked_id() -> quinn::ConnectionId {
    let mut bytes = random_bytes::<8>();
    bytes[..ID_PREFIX.len()].copy_from_slice(&ID_PREFIX);
    quinn::ConnectionId::new(&bytes)
}

/// Returns true if the client marks the connection as a tunnel.
pub(super) fn is_marked(incoming: &quinn::Incoming) -> bool {
    incoming.orig_dst_cid().starts_with(&ID_PREFIX)
}

#[cfg(test)]
mod tests;
