//! The sessions with one host, and which of them to send on. Pure.
//!
//! A session outlives the QUIC connection that set it up, because the connection ends with either agent. A new session
//! only replaces the old session once a packet shows that the other side has the keys too, so the switch loses nothing.

use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::bundle::{self, Bundle};
use super::cipher::{OVERHEAD, Opener, Sealer};
use super::frame::Frame;
use muster_swarm::TunnelKeys;
use muster_swarm::wire::{Hop, Session as SessionId, Tag};

/// How long packets flow without an agent at either end. A host that is removed meanwhile is locked out by then.
pub(super) const ORPHAN_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a session that has been replaced still accepts packets.
const REPLACED_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum age of a key for sending, as in WireGuard.
const REKEY_INTERVAL: Duration = Duration::from_secs(120);
/// Twice the maximum number of tunnels with a host.
const SESSIONS_MAX: usize = 8;
/// Minimum interval between two [`Frame::Active`].
const NOTICE_INTERVAL: Duration = Duration::from_millis(100);
/// Packets up to this size fit through every path that QUIC works on.
const SAFE_PACKET_SIZE: usize = 1200 - OVERHEAD;
/// Contents that confirm a session. No IP packet is that short.
pub(super) const PING: &[u8] = &[0];
pub(super) const PONG: &[u8] = &[1];
/// Sent after each ping and pong. Announces that the sender can split bundles. Older hosts ignore it.
pub(super) const ACCEPTS_BUNDLES: &[u8] = &[2];
/// Only paths that carry more than this get bundles. On other paths, a container's packets fill the frames by
/// themselves.
const ETHERNET_MTU: usize = 1500;

/// Traffic counters of one host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Packets sent.
    pub sent: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Packets received.
    pub received: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// Packets dropped because there was no tunnel.
    pub no_tunnel: u64,
    /// Packets dropped because the send buffer was full.
    pub full: u64,
    /// Packets dropped because they were too large for the tunnel.
    pub too_large: u64,
    /// Received packets that were dropped because they were not from the peer's subnet to ours.
    pub foreign: u64,
}

/// What the agent knows about another host. Where it knows nothing, the last value stays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerConfig {
    pub(crate) tag: Tag,
    pub(crate) subnet: Ipv4Net,
    pub(crate) hop: Option<Hop>,
    pub(crate) packet_max: Option<usize>,
    /// Whether the peer accepts replies to clients outside the cluster.
    pub(crate) preserves_client_ip: bool,
    /// Whether the peer needs [`Frame::Plain`].
    pub(crate) is_legacy: bool,
    /// The incoming sessions whose connections are open.
    pub(crate) connected: Vec<SessionId>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) sealer: Sealer,
    pub(super) opener: Opener,
    pub(super) is_confirmed: bool,
    #[serde(default)]
    pub(super) accepts_bundles: bool,
    #[serde(skip, default = "Instant::now")]
    rekeyed_at: Instant,
    #[serde(skip)]
    disconnected_at: Option<Instant>,
}

impl Session {
    /// Returns the maximum size of a bundle on a path, or 0 if packets are sent one by one.
    pub(super) fn bundle_max(&self, packet_max: Option<usize>) -> usize {
        packet_max.filter(|max| self.accepts_bundles && *max > ETHERNET_MTU).unwrap_or_default()
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Link {
    /// Oldest first.
    #[expect(clippy::vec_box, reason = "moving a session would leave a copy of its keys")]
    pub(super) sessions: Vec<Box<Session>>,
    pub(super) counts: Counts,
    /// Packets sent since the last notice or the last received packet.
    #[serde(skip)]
    pub(super) n_unanswered: usize,
    #[serde(skip)]
    largest: usize,
    #[serde(skip)]
    noticed_at: Option<Instant>,
}

impl Link {
    pub(super) fn add(&mut self, now: Instant, keys: TunnelKeys) {
        if self.sessions.len() >= SESSIONS_MAX {
            let disconnected = self.sessions.iter().position(|old| old.disconnected_at.is_some());
            self.sessions.remove(disconnected.unwrap_or_default());
        }
        self.sessions.push(Box::new(Session {
            sealer: Sealer::new(keys.outgoing),
            opener: Opener::new(keys.incoming),
            is_confirmed: false,
            accepts_bundles: false,
            rekeyed_at: now,
            disconnected_at: None,
        }));
    }

    /// Returns the session to send on.
    pub(super) fn current(&mut self, now: Instant) -> Option<&mut Session> {
        let all = self.sessions.iter_mut();
        let best = all.max_by_key(|one| (one.is_confirmed, one.disconnected_at.is_none()))?;
        if now - best.rekeyed_at >= REKEY_INTERVAL {
            best.sealer.rekey();
            best.rekeyed_at = now;
        }
        Some(best)
    }

    pub(super) fn set_connected(&mut self, now: Instant, connected: &[SessionId]) {
        for session in &mut self.sessions {
            let is_closed = !connected.contains(&session.opener.session());
            session.disconnected_at = is_closed.then(|| session.disconnected_at.unwrap_or(now));
        }
    }

    /// Erases sessions that have timed out. Returns true if other sessions will time out later.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let is_replaced =
            self.sessions.iter().any(|one| one.is_confirmed && one.disconnected_at.is_none());
        let timeout = if is_replaced { REPLACED_TIMEOUT } else { ORPHAN_TIMEOUT };
        self.sessions.retain(|one| one.disconnected_at.is_none_or(|at| now - at < timeout));
        self.sessions.iter().any(|one| one.disconnected_at.is_some())
    }

    /// Records sent packets. Returns the notice for the agent, if one is due.
    pub(super) fn record_sent(
        &mut self,
        now: Instant,
        subnet: Ipv4Net,
        bundles: &[Bundle<'_>],
    ) -> Option<Frame> {
        self.n_unanswered += 1;
        self.largest = bundles.iter().copied().map(bundle::size).fold(self.largest, usize::max);
        self.noticed_at.is_none_or(|at| now - at >= NOTICE_INTERVAL).then(|| {
            self.noticed_at = Some(now);
            Frame::Active {
                subnet,
                is_large: std::mem::take(&mut self.largest) > SAFE_PACKET_SIZE,
                // The response to this packet is still to come.
                n_unanswered: (std::mem::replace(&mut self.n_unanswered, 1) - 1)
                    .try_into()
                    .unwrap_or(u8::MAX),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_swarm::{Cipher, SessionKey};

    fn link(now: Instant, confirmed: &[bool]) -> Link {
        let mut link = Link::default();
        for (n, is_confirmed) in confirmed.iter().enumerate() {
            let (session, cipher) = (SessionId(n as u32), Cipher::Aes256Gcm);
            let key = || SessionKey { session, cipher, secret: [7; 32] };
            link.add(now, TunnelKeys { outgoing: key(), incoming: key() });
            link.sessions[n].is_confirmed = *is_confirmed;
        }
        link
    }

    #[test]
    fn sender_prefers_confirmed_then_connected_then_new_sessions() {
        let now = Instant::now();
        for (confirmed, connected, chosen) in [
            ([true, false], vec![1], 0),
            ([true, true], vec![0, 1], 1),
            ([true, true], vec![0], 0),
            ([false, false], vec![], 1),
        ] {
            let mut link = link(now, &confirmed);
            link.set_connected(now, &connected.into_iter().map(SessionId).collect::<Vec<_>>());
            assert_eq!(link.current(now).unwrap().opener.session(), SessionId(chosen));
        }
    }

    #[test]
    fn disconnected_session_expires_sooner_if_it_was_replaced() {
        let now = Instant::now();
        for (is_replaced, timeout) in [(true, REPLACED_TIMEOUT), (false, ORPHAN_TIMEOUT)] {
            let mut link = link(now, &[true, is_replaced]);
            link.set_connected(now, &[SessionId(1)]);
            assert!(link.expire(now + timeout / 2));
            assert!(!link.expire(now + timeout));
            assert_eq!(link.sessions.len(), 1);
        }
    }

    #[test]
    fn bundles_need_jumbo_frames_and_a_host_that_accepts_them() {
        let mut link = link(Instant::now(), &[true]);
        for (accepts_bundles, packet_max, expected) in [
            (true, Some(6500), 6500),
            (true, Some(1420), 0),
            (true, None, 0),
            (false, Some(6500), 0),
        ] {
            link.sessions[0].accepts_bundles = accepts_bundles;
            assert_eq!(link.sessions[0].bundle_max(packet_max), expected);
        }
    }

    #[test]
    fn successor_neither_reuses_a_nonce_nor_accepts_a_replay() {
        let mut old = link(Instant::now(), &[true]);
        let (mut first, mut second) = (Vec::new(), Vec::new());
        old.sessions[0].sealer.seal(&[b"same"], &mut first);
        assert!(old.sessions[0].opener.open(&mut first.clone()).is_some());
        let mut new: Link = serde_json::from_str(&serde_json::to_string(&old).unwrap()).unwrap();
        new.sessions[0].sealer.seal(&[b"same"], &mut second);
        assert_eq!(new.sessions[0].opener.open(&mut first), None);
        assert_eq!(new.sessions[0].opener.open(&mut second), Some(&b"same"[..]));
    }
}
