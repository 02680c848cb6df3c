//! Metrics of autoscaled services.

use super::labeled_services;
use super::text::TextEncoder;
use muster_api::{ScalingView, ServiceView};
use muster_model::AppName;

pub(super) fn write_scalings(text: &mut TextEncoder, services: &[(AppName, Vec<ServiceView>)]) {
    let all: Vec<_> = labeled_services(services)
        .filter_map(|(labels, service)| Some((labels, service.scaling.as_ref()?)))
        .collect();
    if all.is_empty() {
        return;
    }
    let mut write = |name, help, value: fn(&ScalingView) -> u32| {
        let mut metric = text.gauge(name, help);
        for (labels, scaling) in &all {
            metric.sample(labels, value(scaling));
        }
    };
    let help = "Minimum number of replicas of an autoscaled service.";
    write("muster_autoscale_min_replicas", help, |scaling| scaling.min);
    let help = "Maximum number of replicas of an autoscaled service.";
    write("muster_autoscale_max_replicas", help, |scaling| scaling.max);
    let help = "Whether autoscaling of a service is paused because a metric is missing.";
    write("muster_autoscale_held", help, |scaling| u32::from(scaling.hold.is_some()));
}
