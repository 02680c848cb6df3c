//! Wall clock for checking certificates and tokens. Tests can set it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

use muster_model::WallSeconds;

/// 2026-01-01. No agent is older than its source code, so an earlier time is wrong. Boards without a battery-backed
/// clock boot in 1970.
const EARLIEST: u64 = 1_767_225_600;

/// A wall clock. Clones share the same time.
#[derive(Debug, Clone, Default)]
pub struct WallClock {
    set: Option<Arc<AtomicU64>>,
}

impl WallClock {
    /// Returns the system clock.
    pub fn system() -> Self {
        Self::default()
    }

    /// Returns a clock that only advances when it is set.
    #[cfg(test)]
    pub(super) fn manual(now: WallSeconds) -> Self {
        Self { set: Some(Arc::new(AtomicU64::new(now.0))) }
    }

    /// Sets the time of a manual clock.
    #[cfg(test)]
    pub(super) fn set(&self, now: WallSeconds) {
        self.set
            .as_ref()
            .expect("this clock was created by `standing`")
            .store(now.0, Ordering::Relaxed);
    }

    /// Returns the current time, or 1970 if the system clock is earlier.
    pub fn now(&self) -> WallSeconds {
        match &self.set {
            Some(set) => WallSeconds(set.load(Ordering::Relaxed)),
            None => {
                let since = SystemTime::now().duration_since(UNIX_EPOCH);
                WallSeconds(since.map_or(0, |since| since.as_secs()))
            }
        }
    }

    /// Returns the current time, or `None` if the clock is certainly wrong.
    pub fn known(&self) -> Option<WallSeconds> {
        plausible_time(self.now())
    }
}

/// Returns `now`, or `None` if a clock that shows it is certainly wrong.
pub(super) fn plausible_time(now: WallSeconds) -> Option<WallSeconds> {
    (now.0 >= EARLIEST).then_some(now)
}

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_secs(self.now().0)))
    }
}
