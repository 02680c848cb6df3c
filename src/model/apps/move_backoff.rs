//! Failed moves of replicas to another host.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A replica of a service failed to start on the host to which it should move. Further moves there are blocked for a
/// while, but replicas that run nowhere else may still be placed on that host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveBackoff {
    /// Index of the last replica.
    pub index: u32,
    /// Hash of the spec it has.
    pub spec_hash: String,
    /// Number of consecutive failures.
    pub times: u32,
    /// Reason of the last failure, for users.
    pub reason: String,
}

impl MoveBackoff {
    /// Initial pause, sufficient for temporary problems.
    const BACKOFF_MIN: Duration = Duration::from_secs(60);
    /// Maximum pause, so that a repaired host is used within an hour.
    const BACKOFF_MAX: Duration = Duration::from_secs(3_600);

    /// Returns how long moves of the service to this host are blocked, starting when this was written.
    pub fn pause(&self) -> Duration {
        let doubled = 2_u32.saturating_pow(self.times.saturating_sub(1));
        Self::BACKOFF_MIN.saturating_mul(doubled).min(Self::BACKOFF_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_an_hour() {
        let pause = |times| {
            let (spec_hash, reason) = Default::default();
            MoveBackoff { index: 1, spec_hash, times, reason }.pause().as_secs()
        };
        assert_eq!([1, 2, 3, 6, 7, u32::MAX].map(pause), [60, 120, 240, 1_920, 3_600, 3_600]);
    }
}
