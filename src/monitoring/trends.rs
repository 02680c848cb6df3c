//! Resource usage over the last day. Each host keeps its own [`history`]; this file merges those of all hosts.

pub mod connections;
pub mod history;
mod ring;
pub mod sample;
pub mod shared;

use std::collections::BTreeMap;

use self::history::{Window, accumulate};
use self::ring::rounded;
use muster_api::{Series, TrendsView};

/// Sums series with the same name. The result has a gap only where all of them do.
pub fn merge(
    window: Window,
    expected: &[String],
    parts: impl Iterator<Item = Series>,
    missing: Vec<String>,
) -> TrendsView {
    let unknown = |name: &String| Series::unknown(name.clone(), window.n_steps());
    let mut sums: BTreeMap<_, _> =
        expected.iter().map(|name| (name.clone(), unknown(name))).collect();
    for mut part in parts {
        let sum = sums.entry(part.name.clone()).or_insert_with_key(unknown);
        sum.machine = part.machine.take();
        for (sums, values) in sum.lists().into_iter().zip(part.lists()) {
            accumulate(sums, values);
        }
    }
    let mut series: Vec<Series> = sums.into_values().collect();
    for value in series.iter_mut().flat_map(Series::lists).flatten().flatten() {
        *value = rounded(*value);
    }
    TrendsView { start: window.start(), step_seconds: window.step_seconds(), series, missing }
}

/// Returns the steps that cover the last `seconds`.
pub fn last(mut view: TrendsView, window: Window, seconds: u32) -> TrendsView {
    let n_older = window.n_steps().saturating_sub(seconds.div_ceil(view.step_seconds) as usize);
    view.start += n_older as u64 * u64::from(view.step_seconds);
    for list in view.series.iter_mut().flat_map(Series::lists) {
        list.drain(..n_older);
    }
    view
}

#[cfg(test)]
mod tests;
