//! Rules and readings for tests.

use super::Reading;
use muster_model::{
    Autoscale, Bounds, ScaleBehavior, ScaleMetric, ScaleRule, ScaleTarget, Size, Vertical,
};

/// One mebibyte.
pub(super) const MIB: u64 = 1 << 20;

/// Returns rules for vertical scaling with a window of one minute.
pub(super) fn vertical_rules() -> Vertical {
    Vertical {
        cpu_millis: Some(Bounds { min: 50, max: 2_000 }),
        memory: Some(Bounds { min: 32 * MIB, max: 1024 * MIB }),
        window_ms: 60_000,
    }
}

/// Returns a size with both limits.
pub(super) fn size(cpu_millis: u64, mib: u64) -> Size {
    Size { cpu_millis: Some(cpu_millis), memory: Some(mib * MIB) }
}

/// Returns a metric that is fetched from a queue.
pub(super) fn jobs() -> ScaleMetric {
    let (url, path) = ("http://queue/".to_owned(), "jobs".to_owned());
    ScaleMetric::Json { url, path }
}

/// Returns a rule.
pub(super) fn rule(metric: ScaleMetric, target: ScaleTarget) -> ScaleRule {
    ScaleRule { metric, target }
}

/// Returns a rule for CPU utilization.
pub(super) fn cpu(percent: f64) -> ScaleRule {
    rule(ScaleMetric::Cpu, ScaleTarget::Utilization(percent))
}

/// Returns a rule for this many [`jobs`] per replica.
pub(super) fn queue(each: f64) -> ScaleRule {
    rule(jobs(), ScaleTarget::PerReplica(each))
}

/// Returns rules with the default behavior.
pub(super) fn rules(min: u32, max: u32, rules: &[ScaleRule]) -> Autoscale {
    Autoscale {
        min,
        max,
        rules: rules.to_vec(),
        interval_ms: 15_000,
        tolerance: Autoscale::TOLERANCE,
        up: ScaleBehavior::up(),
        down: ScaleBehavior::down(),
        asked: None,
    }
}

/// Returns a reading with one value per ready replica.
pub(super) fn each(values: &[f64], unready: u32, missing: u32) -> Reading {
    Reading::Each { values: values.to_vec(), unready, missing }
}
