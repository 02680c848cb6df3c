//! Recommends reservations for a replica based on actual usage: CPU that is sufficient 90 % of the time, and the
//! maximum memory usage, both with a safety margin. Modelled after the recommender of Kubernetes' Vertical Pod
//! Autoscaler. Does not measure; `vertical` uses the results.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_model::{Moment, Peak};

/// Half-life of measurements.
const HALF_LIFE: Duration = Duration::from_secs(24 * 3600);
/// Ratio between the upper limits of consecutive histogram buckets.
const BUCKET_RATIO: f64 = 1.1;
/// Upper limit of the first bucket, in CPUs.
const FIRST_BUCKET_CPUS: f64 = 0.001;
/// Fraction of the time for which the recommended CPU is sufficient.
const CPU_PERCENTILE: f64 = 0.9;
/// Minimum number of measurements for a recommendation.
const SAMPLES_MIN: f64 = 6.0;
/// Factor for the memory limit of a container that ran out of memory.
const OOM_FACTOR: f64 = 1.2;
/// Safety margin as a factor.
pub const SAFETY_FACTOR: f64 = 1.15;

/// Resource usage of a service's replicas on one host.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// Weighted CPU histogram: weight by bucket.
    cpus: BTreeMap<i32, f64>,
    /// Maximum memory usage since `since`, and in the period before.
    memory: [f64; 2],
    since: Moment,
}

impl Observed {
    /// Adds a measurement of one replica.
    pub fn add(&mut self, now: Moment, cpus: f64, memory: f64) {
        if now.since(self.since) >= HALF_LIFE {
            self.since = now;
            self.memory = [0.0, self.memory[0]];
            self.cpus.values_mut().for_each(|weight| *weight /= 2.0);
            self.cpus.retain(|_, weight| *weight > 0.01);
        }
        if cpus.is_finite() && cpus >= 0.0 {
            let bucket = (cpus.max(FIRST_BUCKET_CPUS) / FIRST_BUCKET_CPUS)
                .log(BUCKET_RATIO)
                .ceil()
                .min(1_000.0) as i32;
            *self.cpus.entry(bucket).or_default() += 1.0;
        }
        self.memory[0] = self.memory[0].max(memory);
    }

    /// Records that a replica was killed because it reached this memory limit. It needs more, but the actual amount is
    /// unknown.
    pub fn add_killed(&mut self, limit: f64) {
        self.memory[0] = self.memory[0].max(limit * OOM_FACTOR);
    }

    /// Returns the sufficient resources, or `None` without enough data.
    pub fn peak(&self) -> Option<Peak> {
        let total: f64 = self.cpus.values().sum();
        if total < SAMPLES_MIN {
            return None;
        }
        let mut seen = 0.0;
        let bucket = self.cpus.iter().find_map(|(bucket, weight)| {
            seen += weight;
            (seen >= total * CPU_PERCENTILE).then_some(*bucket)
        })?;
        let cpus = FIRST_BUCKET_CPUS * BUCKET_RATIO.powi(bucket);
        Some(Peak { cpus, memory: self.memory[0].max(self.memory[1]) })
    }
}

/// Returns the recommended reservation from the results of all hosts.
pub fn recommended<'p>(peaks: impl Iterator<Item = &'p Peak>) -> Option<Peak> {
    let most = |a: Peak, b: Peak| Peak { cpus: a.cpus.max(b.cpus), memory: a.memory.max(b.memory) };
    let peak = peaks.copied().reduce(most)?;
    Some(Peak { cpus: peak.cpus * SAFETY_FACTOR, memory: peak.memory * SAFETY_FACTOR })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3_600_000;

    #[test]
    fn peak_uses_p90_cpu_and_maximum_memory() {
        let mut observed = Observed::default();
        for n in 0..5 {
            observed.add(Moment(n * 10_000), 0.1, 50e6);
            assert_eq!(observed.peak(), None, "too little was seen");
        }
        for n in 5..100 {
            // The replica is busy in 8 % of the measurements.
            let (cpus, memory) = if n % 12 == 0 { (2.0, 80e6) } else { (0.1, 50e6) };
            observed.add(Moment(n * 10_000), cpus, memory);
        }
        let peak = observed.peak().expect("enough was seen");
        assert!((0.1..0.111).contains(&peak.cpus), "{peak:?}");
        assert_eq!(peak.memory, 80e6);
        for n in 100..110 {
            observed.add(Moment(n * 10_000), 2.0, 1.0);
        }
        let peak = observed.peak().expect("enough was seen");
        assert!((2.0..2.21).contains(&peak.cpus), "{peak:?}");
        for wrong in [f64::NAN, -1.0, f64::INFINITY] {
            observed.add(Moment(0), wrong, 1.0);
        }
        assert_eq!(observed.peak(), Some(peak));
        observed.add_killed(100e6);
        assert_eq!(observed.peak().map(|peak| peak.memory), Some(120e6));
        observed.add(Moment(0), 1e300, 1.0);
        assert!(observed.peak().is_some_and(|peak| peak.cpus.is_finite()));
    }

    #[test]
    fn old_samples_decay() {
        let mut observed = Observed::default();
        for n in 0..100 {
            observed.add(Moment(DAY + n), 4.0, 900e6);
        }
        for day in 2..14 {
            for n in 0..100 {
                observed.add(Moment(day * DAY + n), 0.1, 50e6);
            }
        }
        let peak = observed.peak().expect("enough was seen");
        assert!(peak.cpus < 0.12 && peak.memory == 50e6, "{peak:?}");
        assert!(observed.cpus.len() <= 3);
    }

    #[test]
    fn recommendation_covers_every_host() {
        let peaks = [Peak { cpus: 0.2, memory: 10.0 }, Peak { cpus: 0.1, memory: 100.0 }];
        let found = recommended(peaks.iter()).expect("there are two");
        assert!((found.cpus - 0.23).abs() < 1e-9 && (found.memory - 115.0).abs() < 1e-9);
        assert_eq!(recommended([].iter()), None);
    }
}
