//! Why this host cannot deliver alerts or logs, and when it tries again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_model::StoredName;

/// First and longest pause before another attempt.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The last failure of each channel and sink, with the number of failures in a row.
#[derive(Debug, Default)]
pub struct Failures(Mutex<BTreeMap<StoredName, (String, u32)>>);

impl Failures {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<StoredName, (String, u32)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a failure, and logs it unless it repeats the last one. Returns the backoff.
    pub fn add(&self, name: &StoredName, reason: String) -> Duration {
        let mut all = self.lock();
        let (last, count) = all.entry(name.clone()).or_default();
        if *last != reason {
            tracing::warn!(reason, "cannot send to {name}");
        }
        let pause = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(*count));
        (*last, *count) = (reason, count.saturating_add(1));
        pause.min(BACKOFF_MAX)
    }

    /// Forgets the failures of those for which `is_over` returns true.
    pub fn clear(&self, is_over: impl Fn(&StoredName) -> bool) {
        self.lock().retain(|name, _| !is_over(name));
    }

    /// Returns all failures.
    pub fn all(&self) -> Vec<(StoredName, String)> {
        self.lock().iter().map(|(name, (reason, _))| (name.clone(), reason.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::StoredKind;

    #[test]
    fn backoff_doubles_up_to_a_minute_and_resets_on_success() {
        let (failures, name) = (Failures::default(), StoredName::new(StoredKind::Sink, "loki"));
        let fail = || failures.add(&name, "refused".to_owned()).as_secs();
        let pauses: Vec<u64> = (0..40).map(|_| fail()).collect();
        assert_eq!(pauses[..7], [1, 2, 4, 8, 16, 32, 60]);
        assert_eq!(pauses[39], 60);
        failures.clear(|_| true);
        assert_eq!((failures.all(), fail()), (Vec::new(), 1));
    }
}
