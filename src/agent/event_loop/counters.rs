//! Counters of the agent itself.

use std::sync::atomic::{AtomicU64, Ordering};

/// Messages between the cores of agents, and their bytes.
#[derive(Debug, Default)]
pub(crate) struct GossipCounters {
    /// Membership probes sent.
    pub(crate) probes_sent: MessageCounter,
    /// Other messages sent.
    pub(crate) messages_sent: MessageCounter,
    /// Messages received, including probes.
    pub(crate) received: MessageCounter,
}

#[derive(Debug, Default)]
pub(crate) struct MessageCounter {
    n: AtomicU64,
    bytes: AtomicU64,
}

impl MessageCounter {
    /// Counts a message.
    pub(crate) fn add(&self, bytes: usize) {
        self.n.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the number of messages and bytes.
    pub(crate) fn read(&self) -> (u64, u64) {
        (self.n.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }
}
