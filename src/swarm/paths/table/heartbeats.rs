//! Sends and answers [heartbeats](crate::paths::heartbeat).

use std::net::IpAddr;
use std::time::Instant;

use super::{Member, Outbox, Table};
use crate::paths::heartbeat::HeartbeatReply;
use crate::paths::peer::PathAddress;
use crate::paths::wire::Probe;
use muster_model::{HostId, NEARBY};

impl Table {
    /// Sends a heartbeat if the path is direct and has a low RTT. Falling back to QUIC costs an extra round trip, which
    /// could exceed the probe timeout on a slow path.
    pub(in crate::paths) fn send_heartbeat(
        &mut self,
        now: Instant,
        host: &HostId,
        sequence: u64,
        out: &mut Outbox,
    ) -> Option<()> {
        let index = self.index(host)?;
        let Member { peer, heartbeats, .. } = &mut self.members[index];
        let path @ PathAddress::Direct(_) = peer.working()? else { return None };
        let number = self.last_ping.wrapping_add(1);
        if peer.round_trip()? >= NEARBY || !heartbeats.try_start(now, number, sequence) {
            return None;
        }
        self.last_ping = number;
        if peer.needs_keep_alive_soon(now) {
            peer.record_ping(now, path, number);
        }
        let local = self.outgoing(now, index)?.from;
        self.send(index, (path, local), Probe::Heartbeat { number }, out);
        Some(())
    }

    /// Handles a heartbeat or its reply. Returns `None` if path discovery should handle the probe instead.
    pub(super) fn handle_heartbeat(
        &mut self,
        now: Instant,
        index: usize,
        (path, local): (PathAddress, Option<IpAddr>),
        probe: Probe,
        out: &mut Outbox,
    ) -> Option<()> {
        let PathAddress::Direct(address) = path else { return None };
        let Member { host, peer, heartbeats, .. } = &mut self.members[index];
        let (number, is_ack) = match probe {
            Probe::Heartbeat { number }
                if self.lease.covers(now, host) && peer.owns(now, address) =>
            {
                self.send(index, (path, local), Probe::HeartbeatAck { number }, out);
                return Some(());
            }
            Probe::Heartbeat { .. } | Probe::Ping { .. } => return None,
            Probe::HeartbeatAck { number } => (number, true),
            Probe::Pong { number, .. } => (number, false),
        };
        let sequence = heartbeats.complete(number, is_ack)?;
        peer.record_received();
        if is_ack && peer.working() == Some(path) {
            peer.handle_pong(now, (path, local), number, peer.observed_address());
        }
        self.replies.push(HeartbeatReply { from: host.clone(), address, sequence, is_ack });
        Some(())
    }
}
