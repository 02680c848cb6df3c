//! Stabilization window: the highest or lowest recommendation within a period. Only keeps a few relevant
//! recommendations.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::time::Duration;

use muster_model::{Advised, Moment};

/// Maximum number of stored recommendations. When exceeded, the two oldest are merged and kept for as long as the later
/// one.
const ENTRIES_MAX: usize = 16;

/// Recommendations, oldest first. Each requests a smaller change than those after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Window {
    /// How a relevant recommendation compares to later ones.
    ordering: Ordering,
    samples: VecDeque<(Moment, u32)>,
}

impl Window {
    /// Returns the highest recommendation.
    pub(super) fn highest() -> Self {
        Self { ordering: Ordering::Greater, samples: VecDeque::new() }
    }

    /// Returns the lowest recommendation.
    pub(super) fn lowest() -> Self {
        Self { ordering: Ordering::Less, samples: VecDeque::new() }
    }

    /// Restores stored recommendations.
    pub(super) fn restore(mut self, kept: &[Advised], now: Moment) -> Self {
        for one in kept.iter().take(ENTRIES_MAX) {
            let at = Moment(now.0.saturating_sub(one.age_ms));
            self.add(at, one.replicas);
        }
        self
    }

    /// Adds a recommendation, and returns the one that applies within the last `window`.
    pub(super) fn push(&mut self, now: Moment, replicas: u32, window: Duration) -> u32 {
        while self.samples.front().is_some_and(|(at, _)| now.since(*at) >= window) {
            self.samples.pop_front();
        }
        self.add(now, replicas);
        self.samples.front().map_or(replicas, |(_, kept)| *kept)
    }

    /// Ignores everything before this point.
    pub(super) fn restart(&mut self, now: Moment, replicas: u32) {
        self.samples.clear();
        self.add(now, replicas);
    }

    fn add(&mut self, at: Moment, replicas: u32) {
        while self.samples.back().is_some_and(|(_, kept)| kept.cmp(&replicas) != self.ordering) {
            self.samples.pop_back();
        }
        self.samples.push_back((at, replicas));
        if self.samples.len() > ENTRIES_MAX {
            let most = self.samples.pop_front().map(|(_, replicas)| replicas);
            if let (Some(next), Some(most)) = (self.samples.front_mut(), most) {
                next.1 = most;
            }
        }
    }

    /// Returns the recommendations to store.
    pub(super) fn recommendations(&self, now: Moment) -> Vec<Advised> {
        let age = |at: Moment| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
        let kept = self.samples.iter();
        kept.map(|(at, replicas)| Advised { replicas: *replicas, age_ms: age(*at) }).collect()
    }
}
