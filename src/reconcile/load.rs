//! Load of a host, smoothed and in coarse steps, so that it rarely changes. Does not measure.

pub use crate::deprecated::busy::*;

/// Weight of a new measurement in the moving average. With a measurement every 5 s, it adapts within about a minute.
const SAMPLE_WEIGHT: f64 = 0.1;
/// Hysteresis: the average must exceed the boundary of a quarter by this much before the reported quarter changes.
const HYSTERESIS: f64 = 0.05;
/// Number of quarters from which a host counts as strained.
const HIGH_LOAD_QUARTERS: u8 = 3;

/// The moving average.
#[derive(Debug, Clone, Copy, Default)]
pub struct LoadAverage {
    average: Option<f64>,
    quarter: u8,
}

impl LoadAverage {
    /// Adds a measurement of the used fraction of CPU or memory, whichever is higher. Returns the load in quarters,
    /// from 0 to 4. Ignores NaN.
    pub fn measured(&mut self, part: f64) -> u8 {
        let part = part.clamp(0.0, 1.0);
        let before = self.average.unwrap_or(part);
        let average = before + (part - before) * SAMPLE_WEIGHT;
        if !average.is_finite() {
            return self.quarter;
        }
        self.average = Some(average);
        let border = f64::from(self.quarter) / 4.0;
        if average > border + 0.25 + HYSTERESIS || average < border - HYSTERESIS {
            self.quarter = ((average * 4.0).floor() as u8).min(4);
        }
        self.quarter
    }
}

/// Returns true if new replicas should preferably be placed on other hosts.
pub fn is_strained(quarters: u8) -> bool {
    quarters >= HIGH_LOAD_QUARTERS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_ignores_spikes_and_follows_sustained_load() {
        let mut busy = LoadAverage::default();
        assert_eq!(busy.measured(0.1), 0);
        for _ in 0..2 {
            assert_eq!(busy.measured(0.9), 0);
        }
        for _ in 0..40 {
            busy.measured(0.9);
        }
        assert_eq!(busy.measured(0.9), 3);
        assert!(is_strained(3));
    }

    #[test]
    fn level_does_not_flap_at_a_boundary() {
        let mut busy = LoadAverage::default();
        let seen: std::collections::BTreeSet<u8> =
            (0..500).map(|n| busy.measured(if n % 2 == 0 { 0.23 } else { 0.28 })).collect();
        assert_eq!(seen.len(), 1, "{seen:?}");
    }

    #[test]
    fn invalid_measurements_are_ignored() {
        let mut busy = LoadAverage::default();
        assert_eq!(busy.measured(f64::NAN), 0);
        for _ in 0..100 {
            busy.measured(1e18);
        }
        assert_eq!(busy.measured(f64::NAN), 4);
        for _ in 0..200 {
            busy.measured(-5.0);
        }
        assert_eq!(busy.measured(0.0), 0);
    }
}
