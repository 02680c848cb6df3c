//! Monotonic and wall clock of this host.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use muster_logic::core::Now;
use muster_model::{Moment, WallSeconds};

/// The monotonic clock and the wall clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    started: Instant,
}

impl Clock {
    /// Starts a monotonic clock.
    pub(crate) fn new() -> Self {
        Self { started: Instant::now() }
    }

    /// Returns the time on both clocks.
    pub(crate) fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let millis = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Now { moment: Moment(millis), wall: WallSeconds(wall) }
    }

    /// Converts a time on the monotonic clock for timers.
    pub(crate) fn instant(&self, moment: Moment) -> Instant {
        self.started + Duration::from_millis(moment.0)
    }
}

/// Returns the milliseconds since 1970.
pub(crate) fn wall_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
