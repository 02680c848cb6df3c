//! The resource usage of one host and its services over the last day, in bounded memory. Has no clock or files.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::ring::{Ring, rounded};
use muster_api::{Series, TREND_SECONDS_MAX};
use muster_model::{AppName, ServiceName, WallSeconds};

/// Time between two samples in seconds. Slot `n` starts `n` such steps after 1970, so all hosts use the same slots.
pub const STEP_SECONDS: u32 = 15;
/// Number of samples that are kept: one hour.
const N_SAMPLES: usize = 240;
/// Number of samples in an average: five minutes.
const SAMPLES_PER_AVERAGE: u64 = 20;
/// Number of averages that are kept: one day.
const N_AVERAGES: usize =
    (TREND_SECONDS_MAX / STEP_SECONDS) as usize / SAMPLES_PER_AVERAGE as usize;
/// Seconds that hosts get to take their sample after a slot has ended, including the difference between their clocks.
const GRACE_SECONDS: u64 = 3;
/// Maximum number of services with a history on one host. Each takes up to 4.3 kB.
pub(super) const SERVICES_MAX: usize = 400;

/// CPU, memory, requests and connections in the order of [`Series::lists`]. `None` was not measured.
pub(super) type Values = [Option<f64>; 4];

/// Adds `values` to `sums` element by element. A sum is `None` only if all its inputs were.
pub(super) fn accumulate(sums: &mut [Option<f64>], values: &[Option<f64>]) {
    for (sum, value) in sums.iter_mut().zip(values) {
        *sum = value.map(|value| value + sum.unwrap_or(0.0)).or(*sum);
    }
}

/// The usage during one slot.
#[derive(Debug, Default)]
pub struct Sample {
    /// Of all replicas on this host, and its ingress.
    pub(super) host: Values,
    /// The share of each service.
    pub(super) services: BTreeMap<(AppName, ServiceName), Values>,
}

/// The last hour or day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Window {
    /// The last slot that it includes.
    pub slot: u64,
    /// Whether it has the averages of a day instead of the samples of an hour.
    is_day: bool,
    /// Whether it only has the last step. Older hosts ignore this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_latest: bool,
}

impl Window {
    /// Returns the shortest window that covers the last `seconds` for which all hosts have taken their samples.
    pub fn covering(seconds: u32, now: WallSeconds) -> Self {
        let slot = last_slot(WallSeconds(now.0.saturating_sub(GRACE_SECONDS)));
        Self { slot, is_day: seconds > STEP_SECONDS * N_SAMPLES as u32, is_latest: false }
    }

    /// Returns a window of one step, which keeps responses small.
    pub fn latest(now: WallSeconds) -> Self {
        Self { is_latest: true, ..Self::covering(1, now) }
    }

    pub(super) fn n_steps(self) -> usize {
        match (self.is_latest, self.is_day) {
            (true, _) => 1,
            (false, true) => N_AVERAGES,
            (false, false) => N_SAMPLES,
        }
    }

    pub(super) fn step_seconds(self) -> u32 {
        if self.is_day { STEP_SECONDS * SAMPLES_PER_AVERAGE as u32 } else { STEP_SECONDS }
    }

    /// Returns the start of the first step in seconds since 1970.
    pub(super) fn start(self) -> u64 {
        self.steps().start.saturating_mul(self.step_seconds().into())
    }

    fn steps(self) -> Range<u64> {
        let last = if self.is_day { self.slot / SAMPLES_PER_AVERAGE } else { self.slot };
        let first = last.saturating_sub(self.n_steps() as u64 - 1);
        first..first.saturating_add(self.n_steps() as u64)
    }
}

/// Returns the last slot that has ended.
pub fn last_slot(now: WallSeconds) -> u64 {
    (now.0 / u64::from(STEP_SECONDS)).saturating_sub(1)
}

/// The history of a host.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History {
    host: Metrics,
    services: BTreeMap<AppName, BTreeMap<ServiceName, Metrics>>,
}

/// Metrics are allocated on first use. On most hosts, a service has only a request rate, or no data.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Metrics([Option<Box<Metric>>; 4]);

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Metric {
    samples: Ring<N_SAMPLES>,
    averages: Ring<N_AVERAGES>,
}

impl History {
    /// Adds the sample of a slot, and forgets services that were last seen a day ago.
    pub(super) fn add(&mut self, slot: u64, sample: &Sample) {
        let n_samples = self.host.add(slot, sample.host, [0; 4]);
        for (app, service) in sample.services.keys() {
            self.services.entry(app.clone()).or_default().entry(service.clone()).or_default();
        }
        let mut seen = Vec::new();
        for (app, services) in &mut self.services {
            for (service, metrics) in services {
                let key = (app.clone(), service.clone());
                let values = sample.services.get(&key).copied().unwrap_or_default();
                metrics.add(slot, values, n_samples);
                seen.push((metrics.last_seen(), key));
            }
        }
        seen.sort();
        let n_surplus = seen.len().saturating_sub(SERVICES_MAX);
        let oldest = slot.saturating_sub(u64::from(TREND_SECONDS_MAX / STEP_SECONDS));
        for (n, (last_seen, (app, service))) in seen.into_iter().enumerate() {
            if n < n_surplus || last_seen <= oldest {
                self.services.entry(app).or_default().remove(&service);
            }
        }
        self.services.retain(|_, services| !services.is_empty());
    }

    /// Returns the usage of the whole host.
    pub(super) fn host_series(&self, name: &str, window: Window) -> Series {
        self.host.read(name, window)
    }

    /// Returns the services of an app that were measured during the window.
    pub(super) fn app_series(&self, app: &AppName, window: Window) -> Vec<Series> {
        let services = self.services.get(app).into_iter().flatten();
        let first = window.start() / u64::from(STEP_SECONDS);
        let seen = services.filter(|(_, metrics)| metrics.last_seen() >= first);
        seen.map(|(service, metrics)| metrics.read(service.as_str(), window)).collect()
    }
}

impl Metrics {
    /// Stores the values and updates the current averages. Returns the number of samples in each.
    ///
    /// An average is taken over at least `n_least` samples, those of the host. Otherwise, a replica that moves would
    /// count fully on both hosts.
    fn add(&mut self, slot: u64, values: Values, n_least: [u32; 4]) -> [u32; 4] {
        std::array::from_fn(|n| {
            if let Some(value) = values[n] {
                self.0[n].get_or_insert_default().samples.set(slot, value);
            }
            let Some(metric) = &mut self.0[n] else { return 0 };
            let average = slot / SAMPLES_PER_AVERAGE;
            let slots = average * SAMPLES_PER_AVERAGE..=slot;
            let samples = slots.filter_map(|slot| metric.samples.get(slot));
            let (sum, n_samples) = samples.fold((0.0, 0_u32), |(sum, n), one| (sum + one, n + 1));
            if n_samples > 0 {
                metric.averages.set(average, sum / f64::from(n_samples.max(n_least[n])));
            }
            n_samples
        })
    }

    fn last_seen(&self) -> u64 {
        self.0.iter().flatten().map(|metric| metric.samples.newest()).max().unwrap_or(0)
    }

    fn read(&self, name: &str, window: Window) -> Series {
        let mut series = Series::unknown(name.to_owned(), window.n_steps());
        for (list, metric) in series.lists().into_iter().zip(&self.0) {
            let Some(metric) = metric else { continue };
            for (value, step) in list.iter_mut().zip(window.steps()) {
                let stored = match window.is_day {
                    true => metric.averages.get(step),
                    false => metric.samples.get(step),
                };
                *value = stored.map(rounded);
            }
        }
        series
    }
}
