//! Decides when restic may remove stale locks. restic only compares the time in a lock with its own clock, so the lock
//! of a machine whose clock is behind looks stale although it is being renewed. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// restic replaces its lock with a new one every five minutes.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(6 * 60);

/// The locks of a repository by id, and when each was first seen.
#[derive(Debug, Default)]
pub(super) struct Locks(BTreeMap<String, Instant>);

impl Locks {
    /// Takes the output of `restic list locks`. Returns true if there are locks, and none of them is being renewed.
    pub(super) fn are_stale(&mut self, listed: &str, now: Instant) -> bool {
        let since = |id: &str| (id.to_owned(), self.0.get(id).copied().unwrap_or(now));
        self.0 = listed.split_whitespace().map(since).collect();
        self.0
            .values()
            .max()
            .is_some_and(|newest| now.duration_since(*newest) >= RENEWAL_INTERVAL_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks after how many minutes the locks count as abandoned, if they do within 40.
    #[track_caller]
    fn check(listed: impl Fn(u64) -> String, expected: Option<u64>) {
        let (start, mut locks) = (Instant::now(), Locks::default());
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        let found = (0..40).find(|minute| locks.are_stale(&listed(*minute), at(*minute)));
        assert_eq!(found, expected);
    }

    #[test]
    fn locks_are_not_stale_while_one_is_renewed() {
        check(|_| "dead\n".to_owned(), Some(6));
        check(|_| String::new(), None);
        check(|minute| format!("live{}\n", minute / 5), None);
        check(|minute| format!("dead\nlive{}\n", minute / 5), None);
        check(|minute| format!("dead\nlive{}\n", minute.min(20) / 5), Some(26));
    }
}
