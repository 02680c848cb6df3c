//! The agent's interface to [heartbeats](crate::paths::heartbeat).

use std::time::Instant;

use tokio::sync::broadcast;

use super::Paths;
use crate::paths::heartbeat::{HeartbeatLease, HeartbeatReply};
use crate::paths::table::Outbox;
use muster_model::HostId;

/// Maximum number of unread replies. Older ones are dropped, like lost packets.
pub(super) const REPLIES_MAX: usize = 64;

impl Paths {
    /// Subscribes to heartbeat replies.
    pub fn heartbeat_replies(&self) -> broadcast::Receiver<HeartbeatReply> {
        self.replies.subscribe()
    }

    /// Changes which heartbeats this host acknowledges. Takes effect immediately.
    pub fn update_heartbeat_lease(&self, update: impl FnOnce(&mut HeartbeatLease)) {
        self.with_table(|table| update(&mut table.lease));
    }

    pub(crate) fn send_heartbeat(&self, to: &HostId, sequence: u64) -> bool {
        let mut out = Outbox::new();
        let sent =
            self.with_table(|table| table.send_heartbeat(Instant::now(), to, sequence, &mut out));
        self.send_probes(out);
        sent.is_some()
    }
}
