//! Sends pings as heartbeats while membership is stable, because they are cheaper than QUIC. The core sees
//! ordinary pings and acks.
//!
//! An ack lets its receiver keep writing to volumes that others may take over. So the transport only acknowledges
//! heartbeats under a lease, which ends as soon as the core suspects a member or misses a timer.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;

use super::clock::Clock;
use super::counters::GossipCounters;
use crate::rpc::encode;
use muster_logic::core::{Effect, Event};
use muster_logic::membership::Membership;
use muster_logic::{Message, Probe, ProbeKind};
use muster_swarm::wire::HEARTBEAT_LEN;
use muster_swarm::{HeartbeatReply, Transport};

/// How late the core may be for its next timer before the lease expires.
const GRACE_PERIOD: Duration = Duration::from_millis(100);
/// One ping in this many goes over QUIC, which can fail while heartbeats get through.
const QUIC_STRIDE: u64 = 241;

pub(super) struct Heartbeats {
    transport: Transport,
    counters: Arc<GossipCounters>,
    replies: broadcast::Receiver<HeartbeatReply>,
    /// Membership version at which the lease's member set was last rebuilt.
    leased_version: Option<u64>,
    n_pings: u64,
}

impl Heartbeats {
    pub(super) fn new(transport: Transport, counters: Arc<GossipCounters>) -> Self {
        let replies = transport.paths().heartbeat_replies();
        Self { transport, counters, replies, leased_version: None, n_pings: 0 }
    }

    /// Extends the lease to the core's next timer, or revokes it.
    pub(super) fn update_lease(&mut self, membership: &Membership, clock: Clock) {
        let (is_stable, version) = (membership.is_stable(), membership.changes());
        self.transport.paths().update_heartbeat_lease(|lease| {
            lease.until =
                is_stable.then(|| clock.instant(membership.next_deadline()) + GRACE_PERIOD);
            if is_stable && self.leased_version.replace(version) != Some(version) {
                lease.members = membership.members().keys().cloned().collect();
            }
        });
    }

    /// Returns true if the effect was a ping without updates, and went out as a heartbeat.
    pub(super) fn try_send(&mut self, effect: &Effect) -> bool {
        let Effect::Send { to, message: Message::Probe(probe), .. } = effect else { return false };
        if probe.kind != ProbeKind::Ping || !probe.news.is_empty() {
            return false;
        }
        self.n_pings += 1;
        let is_sent = !self.n_pings.is_multiple_of(QUIC_STRIDE)
            && self.transport.send_heartbeat(to, probe.sequence);
        if is_sent {
            self.counters.probes_sent.add(HEARTBEAT_LEN);
        }
        is_sent
    }

    /// Returns the next ack, and resends declined pings over QUIC. Cancel-safe.
    pub(super) async fn next_ack(&mut self) -> Event {
        loop {
            // `self.transport` keeps the channel open, so an error only means that replies were dropped.
            let Ok(HeartbeatReply { from, address, sequence, is_ack }) = self.replies.recv().await
            else {
                continue;
            };
            let probe = |kind| Message::Probe(Probe { kind, sequence, news: Vec::new() });
            if is_ack {
                self.counters.received.add(HEARTBEAT_LEN - 1);
                let message = probe(ProbeKind::Ack { subject: from.clone() });
                return Event::Received { from, address, message };
            }
            let ping = encode(&probe(ProbeKind::Ping));
            self.counters.probes_sent.add(ping.len());
            self.transport.send_datagram(&from, address, ping);
        }
    }
}
