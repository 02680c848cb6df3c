//! Turns the measurements of replicas and the counters of the ingress into a sample. Does not measure.

use std::collections::BTreeMap;

use super::history::{Sample, accumulate};
use muster_ingress::report::Report;
use muster_model::{AppName, Moment, ServiceName};

type ServiceKey = (AppName, ServiceName);

/// Resource usage of a container.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ResourceUsage {
    /// CPU usage in CPUs; `None` before the second measurement.
    pub cpus: Option<f64>,
    /// Memory usage in bytes.
    pub memory: Option<f64>,
}

/// Adds up the usage and open connections of replicas, and the request rates of services.
pub fn sample(
    replicas: Vec<(ServiceKey, ResourceUsage, Option<u64>)>,
    requests: BTreeMap<ServiceKey, f64>,
) -> Sample {
    let mut sample = Sample::default();
    if replicas.is_empty() {
        // Zero rather than a gap: the host is known to be idle.
        sample.host = [Some(0.0), Some(0.0), None, Some(0.0)];
    }
    let replicas = replicas.into_iter().map(|(key, ResourceUsage { cpus, memory }, open)| {
        (key, [cpus, memory, None, open.map(|open| open as f64)])
    });
    let requests = requests.into_iter().map(|(key, rate)| (key, [None, None, Some(rate), None]));
    for (key, values) in replicas.chain(requests) {
        accumulate(&mut sample.host, &values);
        accumulate(sample.services.entry(key).or_default(), &values);
    }
    sample
}

/// The counters of the ingress at the last sample.
#[derive(Debug, Default)]
pub struct RequestCounters {
    before: Option<(Moment, BTreeMap<ServiceKey, u64>)>,
}

impl RequestCounters {
    /// Returns the requests per second since the last call. Skips services whose counter is new or was reset.
    pub fn rates(&mut self, now: Moment, report: Option<Report>) -> BTreeMap<ServiceKey, f64> {
        let sites = report.iter().flat_map(|report| &report.sites);
        let totals: BTreeMap<ServiceKey, u64> =
            sites.map(|site| ((site.app.clone(), site.service.clone()), site.requests())).collect();
        let Some((then, before)) = self.before.replace((now, totals.clone())) else {
            return BTreeMap::new();
        };
        let seconds = now.since(then).as_secs_f64().max(1.0);
        let rates = totals.into_iter().filter_map(|(key, total)| {
            let new = total.checked_sub(*before.get(&key)?)?;
            Some((key, new as f64 / seconds))
        });
        rates.collect()
    }
}
