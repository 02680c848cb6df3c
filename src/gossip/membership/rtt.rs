//! Measures how long members take to answer probes, so that timeouts can grow under overload.
//!
//! Each false suspicion makes every host probe the suspect and update its rules. On overloaded hosts, that work causes
//! further suspicions, and the cluster never recovers. Most answers are fast even then, so the estimate follows the
//! slowest ones instead of the average. Only acks are sampled, so dead hosts have no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_model::{HostId, Moment};

/// Maximum number of outstanding probes to track (about 15 s worth).
const PENDING_MAX: usize = 64;
/// Limits the delay that overload adds to a failover.
const SAMPLE_MAX: Duration = Duration::from_secs(2);
/// Samples expire after one to two windows.
const WINDOW: Duration = Duration::from_secs(15);
/// Timeout as a multiple of the estimate.
const TIMEOUT_FACTOR: u32 = 3;

#[derive(Debug, Clone, Default)]
pub(super) struct RttEstimator {
    /// When probes were sent, by sequence number.
    pending: BTreeMap<u64, Moment>,
    window_start: Moment,
    /// The slowest answer in this window.
    slowest: Option<(HostId, Duration)>,
    /// The slowest answer of any other member, in the previous window and in this one. A single slow member says
    /// nothing about the rest, and must not delay their failover.
    runner_up: [Duration; 2],
}

impl RttEstimator {
    /// `sequence` must not be used for a retry, or a lost packet would count as a slow answer (Karn's algorithm).
    pub(super) fn record_probe(&mut self, now: Moment, sequence: u64) {
        if now.since(self.window_start) >= WINDOW {
            (self.window_start, self.slowest) = (now, None);
            self.runner_up = [self.runner_up[1], Duration::ZERO];
        }
        self.pending.insert(sequence, now);
        if self.pending.len() > PENDING_MAX {
            self.pending.pop_first();
        }
    }

    pub(super) fn record_ack(&mut self, now: Moment, from: &HostId, sequence: u64) {
        let Some(sent) = self.pending.remove(&sequence) else { return };
        let sample = now.since(sent).min(SAMPLE_MAX);
        let (host, peak) = self.slowest.get_or_insert_with(|| (from.clone(), sample));
        if host != from {
            self.runner_up[1] = self.runner_up[1].max(sample.min(*peak));
        }
        if sample > *peak {
            (*host, *peak) = (from.clone(), sample);
        }
    }

    /// Returns the time within which nearly all answers arrive.
    pub(super) fn timeout(&self) -> Duration {
        self.runner_up[0].max(self.runner_up[1]) * TIMEOUT_FACTOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one `(member, RTT in ms)` sample per second to an estimator, and returns its timeout.
    fn timeout_ms(answers: &[&[(&str, u64)]]) -> u128 {
        let mut estimator = RttEstimator::default();
        for (second, (host, rtt)) in (0..).zip(answers.concat()) {
            estimator.record_probe(Moment(second * 1000), second);
            estimator.record_ack(Moment(second * 1000 + rtt), &HostId::new(host), second);
        }
        estimator.timeout().as_millis()
    }

    #[test]
    fn timeout_follows_the_second_slowest_member_until_its_sample_expires() {
        let (slow, fast) = ([("a", 900), ("b", 400)], [("c", 1), ("d", 1)]);
        assert_eq!(timeout_ms(&[&fast, &slow, &fast.repeat(10)]), 1200);
        assert_eq!(timeout_ms(&[&fast, &slow, &fast.repeat(15)]), 3);
        assert_eq!(timeout_ms(&[&fast, &[("a", 400), ("a", 900), ("a", 800)]]), 3);
        assert_eq!(timeout_ms(&[&[("a", 9000), ("b", 9000)]]), 6000);
    }
}
