//! API types for the history of apps and their updates.

use std::fmt;

use serde::{Deserialize, Serialize};

use muster_model::{Intent, RevisionId, RolloutOrder, ServiceName, Stage};

/// Progress of a service's update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutView {
    /// Stage of the update.
    pub stage: Stage,
    /// Sequence number of the previous revision, which a rollback restores; `None` if it is unknown here.
    pub from: Option<u64>,
    /// Number of replicas with the new spec.
    pub updated: u32,
    /// Total number of replicas.
    pub total: u32,
    /// Number of replicas that failed.
    pub failed: u32,
    /// Why it was paused or rolled back.
    pub reason: Option<String>,
}

/// A decision about a rollout: `muster rollout promote` or `abort`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutDecision {
    /// Service name.
    pub service: ServiceName,
    /// The decision.
    pub order: RolloutOrder,
}

/// A revision in `muster history`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionView {
    /// Its id.
    pub revision: RevisionId,
    /// Its sequence.
    pub sequence: u64,
    /// Whether the app should run or be removed.
    pub intent: Intent,
    /// Whether it is the current revision.
    pub counts: bool,
    /// Whether `muster rollback` restores it.
    pub previous: bool,
    /// Time of its creation in seconds since 1970, by the clock of the host that received the request.
    pub at: u64,
    /// Name of the host that received the request.
    pub host: String,
    /// The remote operator who submitted it; `None` for a local user.
    #[serde(default)]
    pub by: Option<String>,
    /// The command.
    pub command: String,
    /// Which parts were rolled back and why; `None` if nothing was.
    #[serde(default)]
    pub undone: Option<String>,
    /// Changes compared with the previous revision, by service and key.
    pub changes: Vec<Difference>,
}

/// A difference between two revisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// Service name; `None` if it concerns the whole app.
    pub service: Option<ServiceName>,
    /// The key, similar to the Compose file; empty if the whole service was added or removed.
    pub key: String,
    /// The old value; `None` if there was none. Never contains secrets.
    pub before: Option<String>,
    /// The new value; `None` if it was removed.
    pub after: Option<String>,
}

impl fmt::Display for Difference {
    /// Formats it like `web: image nginx:1 -> nginx:2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, key, before, after } = self;
        if let Some(service) = service {
            write!(f, "{service}: ")?;
        }
        match (before, after) {
            (None, Some(after)) if key.is_empty() => write!(f, "new, {after}"),
            (Some(_), None) if key.is_empty() => write!(f, "gone"),
            (Some(before), Some(after)) if before == after => write!(f, "{key} changed"),
            (Some(before), Some(after)) => write!(f, "{key} {before} -> {after}"),
            (None, Some(after)) => write!(f, "{key} {after}"),
            (Some(_), None) => write!(f, "{key} gone"),
            (None, None) => write!(f, "{key}"),
        }
    }
}
