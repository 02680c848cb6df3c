//! Metrics of autoscaled services.

use super::text::{Kind, TextEncoder};
use muster_api::{ScalingView, ServiceView};
use muster_model::AppName;

/// Name, help and value.
type Gauge = (&'static str, &'static str, fn(&ScalingView) -> u32);

pub(super) fn write_scalings(text: &mut TextEncoder, services: &[(AppName, Vec<ServiceView>)]) {
    let scaled = |service: &'_ ServiceView| service.scaling.clone();
    let all: Vec<_> = services
        .iter()
        .flat_map(|(app, all)| {
            all.iter().filter_map(move |service| Some((app, service, scaled(service)?)))
        })
        .collect();
    if all.is_empty() {
        return;
    }
    let gauges: [Gauge; 3] = [
        (
            "muster_autoscale_min_replicas",
            "Minimum number of replicas of an autoscaled service.",
            |s| s.min,
        ),
        (
            "muster_autoscale_max_replicas",
            "Maximum number of replicas of an autoscaled service.",
            |s| s.max,
        ),
        (
            "muster_autoscale_held",
            "Whether autoscaling of a service is paused because a metric is missing.",
            |s| u32::from(s.hold.is_some()),
        ),
    ];
    for (name, help, value) in gauges {
        let mut metric = text.metric(name, Kind::Gauge, help);
        for (app, service, scaling) in &all {
            let labels = [("app", app.as_str()), ("service", service.service.as_str())];
            metric.sample(&labels, value(scaling));
        }
    }
}
