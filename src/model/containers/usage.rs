//! Resource usage of a container.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Counters of a running container as reported by the engine. CPU time and network bytes only increase while it runs,
/// and are reset when it restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// CPU time in nanoseconds.
    pub cpu_nanos: u64,
    /// Memory usage in bytes, without inactive file cache.
    pub memory: u64,
    /// Memory limit in bytes: its own, or else the host's memory.
    pub memory_limit: u64,
    /// Bytes received on all networks.
    pub received: u64,
    /// Bytes sent on all networks.
    pub sent: u64,
    /// Number of processes and threads.
    pub pids: u64,
}
