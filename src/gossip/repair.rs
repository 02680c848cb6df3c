//! Decides when a host compares its state with another one's, which repairs what the [tree](crate::tree) has missed.

use std::time::Duration;

use muster_model::Moment;

/// Interval between comparisons with a random member.
pub const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// The same while states only differ by updates in flight.
const SLOW_INTERVAL: Duration = Duration::from_secs(5);
/// Interval when idle. Missed updates are still repaired quickly, because hosts that received them sync more often.
const QUIET_INTERVAL: Duration = Duration::from_secs(30);
/// While updates are in flight, a comparison lists nearly all records, so its interval grows with the cluster.
const BUSY_INTERVAL_PER_HOST: Duration = Duration::from_millis(30);
/// Time without a change or a difference after which nothing is left to repair.
const QUIET_PERIOD: Duration = Duration::from_secs(20);
/// Time for an update to reach all hosts of a small cluster, before each checks that its successor has it.
const CHECK_DELAY: Duration = Duration::from_millis(200);

/// The timers of anti-entropy.
#[derive(Debug, Clone, Default)]
pub struct Repair {
    synced_at: Option<Moment>,
    changed_at: Moment,
    /// Time of the last update from the tree, and the number of hosts then.
    last_push: Option<(Moment, u32)>,
    next_check: Option<Moment>,
}

impl Repair {
    /// Records that the state or the membership has changed, or differs from that of another host.
    pub fn record_change(&mut self, now: Moment) {
        self.changed_at = now;
    }

    /// Records that the tree has delivered an update. Comparisons back off, or they would refetch updates in flight.
    pub fn record_push(&mut self, now: Moment, n_hosts: u32) {
        self.last_push = Some((now, n_hosts));
    }

    /// Schedules a comparison with the next host in the ring.
    pub fn check_soon(&mut self, now: Moment) {
        self.next_check.get_or_insert(now + CHECK_DELAY);
    }

    /// Like [`Self::check_soon`], but restarts the timer, so that a burst of updates triggers one comparison.
    pub fn debounce_check(&mut self, now: Moment) {
        self.next_check = Some(now + CHECK_DELAY);
    }

    /// Returns when that is due.
    pub fn next_check(&self) -> Option<Moment> {
        self.next_check
    }

    /// Returns true once it is.
    pub fn poll_check(&mut self, now: Moment) -> bool {
        self.next_check.take_if(|due| *due <= now).is_some()
    }

    /// Returns true if a comparison with a random member is due. Has no deadline: it goes out with a round of probes.
    pub fn poll_sync(&mut self, now: Moment, is_settled: bool) -> bool {
        let interval = match self.last_push.filter(|(at, _)| now.since(*at) < SYNC_INTERVAL) {
            _ if !is_settled => SYNC_INTERVAL,
            Some((_, n_hosts)) => SLOW_INTERVAL.max(BUSY_INTERVAL_PER_HOST * n_hosts),
            None if now.since(self.changed_at) >= QUIET_PERIOD => QUIET_INTERVAL,
            None => SYNC_INTERVAL,
        };
        let is_due = self.synced_at.is_none_or(|at| now.since(at) >= interval);
        if is_due {
            self.synced_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuous_updates_delay_repair_but_never_stop_it() {
        for (n_hosts, is_settled, expected) in [(50, true, 12), (1000, true, 2), (1000, false, 60)]
        {
            let mut repair = Repair::default();
            let syncs = (0..60_000).step_by(500).map(Moment).filter(|now| {
                repair.record_push(*now, n_hosts);
                repair.poll_sync(*now, is_settled)
            });
            assert_eq!(syncs.count(), expected, "{n_hosts} hosts");
        }
    }
}
