//! What a Compose file or the cluster asks of standby copies.

use serde::{Deserialize, Serialize};

/// How other hosts keep copies of a volume (`x-standby`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyRules {
    /// Number of copies, each on another host.
    pub copies: u32,
    /// Seconds between updates of a copy.
    pub every: u64,
    /// Whether a copy takes over by itself when the volume's host has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto: bool,
    /// Whether PostgreSQL confirms a commit only once the host of a copy has it, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sync: bool,
}

impl Default for StandbyRules {
    fn default() -> Self {
        Self { copies: 1, every: 300, auto: false, sync: false }
    }
}

impl StandbyRules {
    /// Returns the seconds by which an update may be late: five intervals, but long enough for a retry, and no more than
    /// ten minutes.
    pub fn tolerance(self) -> u64 {
        self.every.saturating_mul(5).clamp(60, 600)
    }

    /// Returns the age in seconds above which a copy is overdue.
    pub fn age_max(self) -> u64 {
        self.every.saturating_add(self.tolerance())
    }
}
