//! Counts the requests of each service.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use muster_model::{AppName, ServiceName};

use crate::middleware::rate_limit::Limiters;
use crate::queue::Queue;
use crate::report::{BOUNDS_MS, SiteReport};

/// The counters of a service. They keep counting when its routes change.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    statuses: [AtomicU64; 5],
    durations: [AtomicU64; BOUNDS_MS.len() + 1],
    total_ms: AtomicU64,
    waiting: AtomicU64,
    open: AtomicU64,
    /// Only used if the service scales by `concurrency`.
    pub(crate) queue: Arc<Queue>,
}

impl Counters {
    /// Counts a completed request.
    pub(crate) fn count(&self, status: u16, took: Duration) {
        let class = usize::from(status / 100).clamp(1, 5) - 1;
        self.statuses[class].fetch_add(1, Relaxed);
        let took = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        let class = BOUNDS_MS.iter().position(|bound| took <= *bound).unwrap_or(BOUNDS_MS.len());
        self.durations[class].fetch_add(1, Relaxed);
        self.total_ms.fetch_add(took, Relaxed);
    }

    /// Counts a request as being in progress until the guard is dropped.
    pub(crate) fn open(self: &Arc<Self>) -> GaugeGuard {
        GaugeGuard::new(Arc::clone(self), |counters| &counters.open)
    }

    /// Counts a request as waiting for a replica until the guard is dropped.
    pub(crate) fn waiting(self: &Arc<Self>) -> GaugeGuard {
        GaugeGuard::new(Arc::clone(self), |counters| &counters.waiting)
    }

    /// Returns how many are in progress.
    pub(crate) fn n_open(&self) -> u64 {
        self.open.load(Relaxed)
    }
}

/// Something that is counted until it is dropped.
#[derive(Debug)]
pub(crate) struct GaugeGuard {
    counters: Arc<Counters>,
    gauge: fn(&Counters) -> &AtomicU64,
}

impl GaugeGuard {
    fn new(counters: Arc<Counters>, gauge: fn(&Counters) -> &AtomicU64) -> Self {
        gauge(&counters).fetch_add(1, Relaxed);
        Self { counters, gauge }
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        (self.gauge)(&self.counters).fetch_sub(1, Relaxed);
    }
}

/// The counters of all services.
#[derive(Debug, Default)]
pub(crate) struct CounterRegistry {
    by_service: Mutex<BTreeMap<(AppName, ServiceName), Arc<Counters>>>,
    /// Number of open connections of clients.
    pub(crate) connections: Arc<Counters>,
    /// The state of rate limits.
    pub(crate) limiters: Limiters,
}

impl CounterRegistry {
    pub(crate) fn for_service(&self, app: &AppName, service: &ServiceName) -> Arc<Counters> {
        let mut all = self.by_service.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(all.entry((app.clone(), service.clone())).or_default())
    }

    /// Returns the counters of all services, and forgets those without routes.
    pub(crate) fn report(&self) -> Vec<SiteReport> {
        let mut all = self.by_service.lock().unwrap_or_else(PoisonError::into_inner);
        let to_report = |((app, service), counters): (&(AppName, ServiceName), &Arc<Counters>)| {
            let load = |counter: &AtomicU64| counter.load(Relaxed);
            SiteReport {
                app: app.clone(),
                service: service.clone(),
                statuses: std::array::from_fn(|n| load(&counters.statuses[n])),
                durations: std::array::from_fn(|n| load(&counters.durations[n])),
                total_ms: load(&counters.total_ms),
                waiting: load(&counters.waiting),
                open: load(&counters.open),
                busy_seconds: counters.queue.busy().as_secs_f64(),
            }
        };
        let report = all.iter().map(to_report).collect();
        all.retain(|_, counters| Arc::strong_count(counters) > 1);
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_counted_by_status_and_duration() {
        let all = CounterRegistry::default();
        let counters = all.for_service(&"shop".into(), &"web".into());
        counters.count(200, Duration::from_millis(3));
        counters.count(404, Duration::from_millis(11));
        counters.count(101, Duration::from_secs(60));
        let open = counters.open();
        let report = &all.report()[0];
        assert_eq!(report.statuses, [1, 1, 0, 1, 0]);
        assert_eq!((report.durations[0], report.durations[2], report.durations[11]), (1, 1, 1));
        assert_eq!((report.requests(), report.total_ms, report.open), (3, 60_014, 1));
        drop((open, counters));
        assert_eq!(all.report()[0].open, 0);
        assert!(all.report().is_empty(), "a service without routes is forgotten");
    }
}
