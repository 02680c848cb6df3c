//! `x-autoscale` as a HorizontalPodAutoscaler. It scales by CPU and memory only: other metrics need an adapter in the
//! cluster.

use crate::draft::Draft;
use crate::object::{AutoscalerSpec, Body, Metric, MetricTarget, ResourceMetric, Target};
use crate::unit::Unit;
use muster_model::{Autoscale, ScaleBehavior, ScaleMetric, ScaleTarget};
use muster_translate::extensions::autoscale::{AutoscaleConfig, KEY, Problem, read, vertical};

/// Adds the autoscaler of a unit that has `x-autoscale`.
pub(crate) fn add(draft: &mut Draft<'_>, unit: &Unit) {
    let AutoscaleConfig { rules, vertical, problems } = read(&unit.key, &unit.service);
    for Problem { key, reason, remedy } in &problems {
        draft.ignored(unit, key, reason.as_str(), remedy);
    }
    if vertical.is_some() && draft.options.vpa.is_none() {
        let reason = "requests are not adjusted";
        let remedy = "install the Vertical Pod Autoscaler and export with `--vpa in-place`";
        draft.ignored(unit, vertical::PATH, reason, remedy);
    }
    let Some(rules) = rules.filter(|_| problems.is_empty()) else { return };
    let metrics = metrics(draft, unit, &rules);
    if !unit.is_autoscaled() {
        return;
    }
    if rules.up != ScaleBehavior::up() || rules.down != ScaleBehavior::down() {
        let reason = "Kubernetes uses its own windows and steps";
        let remedy = "set `behavior` in the HorizontalPodAutoscaler";
        draft.approximated(unit, KEY, reason, remedy);
    }
    if rules.min == 0 {
        let reason = "the autoscaler keeps one pod, unless the cluster enables `HPAScaleToZero`";
        draft.approximated(unit, KEY, reason, "");
    }
    let is_stateful = draft.contains("StatefulSet", &unit.name);
    let kind = if is_stateful { "StatefulSet" } else { "Deployment" };
    let scale_target_ref = Target {
        api_version: "apps/v1".to_owned(),
        kind: kind.to_owned(),
        name: unit.name.clone(),
    };
    let (min_replicas, max_replicas) = (Some(rules.min.max(1)), rules.max);
    let spec = AutoscalerSpec { scale_target_ref, min_replicas, max_replicas, metrics };
    draft.add(unit, &unit.name, Body::HorizontalPodAutoscaler { spec });
}

/// Targets for CPU and memory, in percent of the requests.
fn metrics(draft: &mut Draft<'_>, unit: &Unit, rules: &Autoscale) -> Vec<Metric> {
    let resources = super::resources::convert(draft, unit);
    let mut metrics = Vec::new();
    for rule in &rules.rules {
        let (key, percent) = match (&rule.metric, rule.target) {
            (ScaleMetric::Cpu, ScaleTarget::Utilization(percent)) => ("cpu", percent),
            (ScaleMetric::Memory, ScaleTarget::Utilization(percent)) => ("memory", percent),
            (metric, _) => {
                let reason = format!(
                    "the autoscaler cannot read `{metric}`: it only supports CPU and memory"
                );
                let remedy = "install a metrics adapter, or use KEDA";
                draft.ignored(unit, KEY, reason, remedy);
                continue;
            }
        };
        if !resources.requests.contains_key(key) && !resources.limits.contains_key(key) {
            let reason = format!("`{key}` has no request to base a percentage on");
            draft.ignored(unit, KEY, reason, "set it under `deploy.resources.reservations`");
            continue;
        }
        metrics.push(Metric {
            kind: "Resource".to_owned(),
            resource: ResourceMetric {
                name: key.to_owned(),
                target: MetricTarget {
                    kind: "Utilization".to_owned(),
                    average_utilization: Some((percent.round() as u32).max(1)),
                },
            },
        });
    }
    metrics
}
