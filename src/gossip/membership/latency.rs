//! Measures how long members take to answer probes, so that timeouts can grow under overload.
//!
//! Each false suspicion makes every host probe the suspect and update its rules. On overloaded hosts, that work causes
//! further suspicions, and the cluster never recovers. Only acks are sampled, so dead hosts have no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_model::Moment;

/// Maximum number of outstanding probes to track (about 15 s worth).
const PENDING_MAX: usize = 64;
/// Limits the effect of a single paused host.
const SAMPLE_MAX: Duration = Duration::from_secs(2);
/// Inverse weight of a new sample, as in TCP (RFC 6298).
const SMOOTHING: u32 = 8;
/// Timeout as a multiple of the smoothed RTT.
const TIMEOUT_FACTOR: u32 = 4;

#[derive(Debug, Clone, Default)]
pub(super) struct Latency {
    /// When probes were sent, by sequence number.
    pending: BTreeMap<u64, Moment>,
    average: Duration,
}

impl Latency {
    pub(super) fn record_probe(&mut self, now: Moment, sequence: u64) {
        self.pending.insert(sequence, now);
        if self.pending.len() > PENDING_MAX {
            self.pending.pop_first();
        }
    }

    pub(super) fn record_ack(&mut self, now: Moment, sequence: u64) {
        if let Some(sent) = self.pending.remove(&sequence) {
            let sample = now.since(sent).min(SAMPLE_MAX);
            self.average = (self.average * (SMOOTHING - 1) + sample) / SMOOTHING;
        }
    }

    /// Returns the time within which nearly all answers arrive.
    pub(super) fn timeout(&self) -> Duration {
        self.average * TIMEOUT_FACTOR
    }
}
