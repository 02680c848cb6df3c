//! Container packets between two members. Each tunnel has its own QUIC connection, so that its packets neither delay
//! core messages nor wait behind image transfers.
//!
//! [`sealed`] sends the packets beside that connection, encrypted by [`cipher`]. With older agents, [`datagrams`] sends
//! them through it. Does not inspect packets or choose routes.

mod cipher;
mod datagrams;
mod no_congestion;
mod sealed;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;

use self::datagrams::Datagrams;
pub(super) use self::no_congestion::NoCongestionControl;
use self::sealed::SealedChannel;
use super::codes::DUPLICATE;
use super::paths::Paths;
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
    carrier: Carrier,
}

/// How packets travel, as agreed in the handshake.
#[derive(Clone)]
enum Carrier {
    Sealed(Arc<SealedChannel>),
    Datagrams(Arc<Datagrams>),
}

/// What happened to the packets given to [`Tunnel::send`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    /// Packets sent. They may still get lost.
    pub packets: usize,
    /// Their bytes.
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
    /// Sets up a tunnel on a new connection. Returns `None` if its session id is taken; a redial gets a new one.
    pub(super) fn new(peer: HostId, connection: Connection, paths: &Arc<Paths>) -> Option<Self> {
        let carrier = match tls::alpn_of(&connection).as_deref() {
            Some(ALPN_TUNNEL) => Carrier::Sealed(Arc::new(SealedChannel::new(&connection, paths)?)),
            _ => Carrier::Datagrams(Arc::default()),
        };
        Some(Self { peer, connection, carrier })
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

    /// Sends packets, and waits briefly if there is no space for them. `buffer` is scratch space, which callers reuse.
    pub async fn send(&self, packets: &[&[u8]], buffer: &mut Vec<u8>) -> Sent {
        if !self.is_open() {
            return Sent { closed: packets.len(), ..Sent::default() };
        }
        match &self.carrier {
            Carrier::Sealed(sealed) => sealed.send(&self.connection, packets, buffer).await,
            Carrier::Datagrams(datagrams) => datagrams.send(&self.connection, packets).await,
        }
    }

    /// Waits for packets, and replaces the content of `packets` with them. Returns false when the tunnel is closed.
    /// Cancel-safe.
    pub async fn receive(&self, packets: &mut Vec<Bytes>) -> bool {
        packets.clear();
        match &self.carrier {
            Carrier::Sealed(sealed) => sealed.receive(&self.connection, packets).await,
            Carrier::Datagrams(_) => datagrams::receive(&self.connection, packets).await,
        }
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
