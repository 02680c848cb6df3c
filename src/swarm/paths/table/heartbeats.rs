//! Sends and answers [heartbeats](crate::paths::heartbeat) on the paths of the table.

use std::net::IpAddr;
use std::time::Instant;

use super::{Member, Outbox, Table};
use crate::paths::heartbeat::HeartbeatReply;
use crate::paths::peer::PathAddress;
use crate::paths::wire::Probe;
use muster_model::{HostId, NEARBY};

impl Table {
    /// Sends a heartbeat, if the member is nearby on a direct path. On a slow one, a probe could time out during the
    /// extra round trip of a declined heartbeat.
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
        if peer.round_trip()? >= NEARBY || !heartbeats.begin(now, number, sequence) {
            return None;
        }
        self.last_ping = number;
        let local = self.outgoing(now, index)?.from;
        self.send(index, (path, local), Probe::Heartbeat { number }, out);
        Some(())
    }

    /// Acknowledges a heartbeat, or records the reply to one. Returns `None` if the probe is left to path discovery.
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
        self.replies.push(HeartbeatReply { from: host.clone(), address, sequence, is_ack });
        Some(())
    }
}
