//! Heartbeats: liveness probes that bypass QUIC, and that the receiver answers without waking its core. Pure.
//!
//! A heartbeat is a path ping with a flag. Older agents and hosts without a lease reply with an ordinary pong, and the
//! sender falls back to QUIC until the backoff expires.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use muster_model::HostId;

/// Per-member backoff after a lost or declined heartbeat.
pub(super) const BACKOFF: Duration = Duration::from_secs(10);

/// A member's reply to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// The member.
    pub from: HostId,
    /// Where the reply came from.
    pub address: SocketAddr,
    /// The sequence number that the heartbeat was sent with.
    pub sequence: u64,
    /// False if the member declined the heartbeat, which says nothing about its liveness.
    pub is_ack: bool,
}

/// Whose heartbeats this host may acknowledge, and for how long.
#[derive(Debug, Default)]
pub struct HeartbeatLease {
    /// The members.
    pub members: BTreeSet<HostId>,
    /// When it expires, or `None` if it was revoked.
    pub until: Option<Instant>,
}

impl HeartbeatLease {
    pub(super) fn covers(&self, now: Instant, host: &HostId) -> bool {
        self.until.is_some_and(|until| now < until) && self.members.contains(host)
    }
}

/// Sender state for one member. At most one heartbeat is in flight at a time.
#[derive(Debug, Default)]
pub(super) struct HeartbeatState {
    /// Ping number and sequence number of the one in flight.
    pending: Option<(u64, u64)>,
    paused_until: Option<Instant>,
}

impl HeartbeatState {
    /// Records an outgoing heartbeat. Returns false if one is in flight, or during backoff.
    pub(super) fn try_start(&mut self, now: Instant, number: u64, sequence: u64) -> bool {
        if self.paused_until.is_some_and(|until| now < until) {
            return false;
        }
        *self = Self { pending: Some((number, sequence)), paused_until: Some(now + BACKOFF) };
        true
    }

    /// Returns the sequence number if a reply is for the heartbeat in flight.
    pub(super) fn complete(&mut self, number: u64, is_ack: bool) -> Option<u64> {
        let (_, sequence) = self.pending.take_if(|(pending, _)| *pending == number)?;
        if is_ack {
            self.paused_until = None;
        }
        Some(sequence)
    }
}
