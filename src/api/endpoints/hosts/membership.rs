//! API types for adding and removing hosts, and for the audit log.

use serde::{Deserialize, Serialize};

use super::Change;
use muster_model::{HostId, Liveness};

/// `muster token create`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TokenRequest {
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Number of hosts that may join with it.
    #[serde(default = "one")]
    pub uses: u32,
}

fn one() -> u32 {
    1
}

/// A join token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Token {
    /// The text to pass to `muster join`.
    pub token: String,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Number of hosts that may join with it.
    #[serde(default = "one")]
    pub uses: u32,
}

/// `muster node rm`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RemoveRequest {
    /// The host's name or id.
    pub host: String,
    /// Remove the host even if it is alive or has data of apps.
    #[serde(default)]
    pub force: bool,
    /// Only return what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response to `muster node rm`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Removal {
    /// Id of the host.
    pub id: HostId,
    /// Its name.
    pub name: String,
    /// Its liveness according to this agent.
    pub liveness: Liveness,
    /// Effects on its replicas.
    pub changes: Vec<Change>,
    /// Whether it was actually removed.
    pub removed: bool,
    /// Number of hosts that have stored the removal on disk.
    pub stored: u32,
    /// Number of remaining live hosts.
    pub alive: u32,
}

/// Response to `muster audit`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLog {
    /// The latest lines, oldest first.
    pub entries: Vec<AuditEntry>,
    /// Hash of the latest line.
    pub head: String,
    /// Describes where the log was modified.
    pub broken: Option<String>,
}

/// A line of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// Line number, from 1.
    pub number: u64,
    /// Time in seconds since 1970, by the host's clock.
    pub at: u64,
    /// The requester: `local`, a host id, or an operator's name with the id of its key.
    pub who: String,
    /// Source address of the request.
    pub from: String,
    /// The operation.
    pub what: String,
    /// The state before.
    pub old: String,
    /// The state after.
    pub new: String,
    /// `done`, or the error.
    pub result: String,
}
