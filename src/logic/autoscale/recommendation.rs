//! Evaluates a single rule, with the algorithm of Kubernetes' `HorizontalPodAutoscaler` (`autoscaling/v2`, "Algorithm
//! details" in its documentation). Stateless.

use muster_model::{ScaleMetric, ScaleRule, ScaleTarget};

/// Tolerance for rounding errors, which must not request another replica.
const EPSILON: f64 = 1e-9;

/// Current value of a rule's metric.
#[derive(Debug, Clone, PartialEq)]
pub enum Reading {
    /// One value per replica; in per cent if the target is a percentage.
    Each {
        /// Values of ready replicas.
        values: Vec<f64>,
        /// Number of replicas that are not ready yet.
        unready: u32,
        /// Number of ready replicas without a value.
        missing: u32,
    },
    /// One value for the whole service.
    Total(f64),
    /// Not available, with the reason for users.
    Missing(String),
}

impl Reading {
    /// Returns the average over all replicas or the single value, or `None` if it is missing.
    pub fn value(&self) -> Option<f64> {
        match self {
            Self::Each { values, .. } if values.is_empty() => None,
            Self::Each { values, .. } => Some(mean(values)),
            Self::Total(value) => Some(*value),
            Self::Missing(_) => None,
        }
    }
}

/// Returns the target value per replica.
pub fn aim(rule: &ScaleRule) -> f64 {
    match rule.target {
        ScaleTarget::Utilization(aim) | ScaleTarget::PerReplica(aim) => aim,
    }
}

/// Returns the number of replicas that a rule requests, based on `current` desired ones.
///
/// # Errors
///
/// Why the rule cannot be evaluated, for users.
pub fn advise(
    rule: &ScaleRule,
    reading: &Reading,
    current: u32,
    tolerance: f64,
) -> Result<u32, String> {
    let (metric, aim) = (&rule.metric, aim(rule));
    if !(aim.is_finite() && aim > 0.0) {
        return Err(format!("`{metric}` has no target"));
    }
    match reading {
        Reading::Missing(reason) => Err(format!("`{metric}` is missing: {reason}")),
        Reading::Total(value) => {
            check(metric, *value)?;
            let needed = ceil(value / aim);
            let ratio = value / (aim * f64::from(current));
            Ok(if current > 0 && within_tolerance(ratio, tolerance) { current } else { needed })
        }
        Reading::Each { values, unready, missing } => {
            values.iter().try_for_each(|value| check(metric, *value))?;
            if values.is_empty() {
                let message = match (unready, missing) {
                    (0, 0) => "there are no replicas",
                    (_, 0) => "no replica is ready",
                    (_, 1..) => "no replica was measured",
                };
                return Err(format!("`{metric}` is missing: {message}"));
            }
            Ok(advise_per_replica(values, *unready, *missing, aim, current, tolerance))
        }
    }
}

/// When scaling up, replicas without a value count as idle; when scaling down, they count as exactly on target. So
/// missing values never amplify a change.
fn advise_per_replica(
    values: &[f64],
    unready: u32,
    missing: u32,
    aim: f64,
    current: u32,
    tolerance: f64,
) -> u32 {
    let ratio = mean(values) / aim;
    let grows = ratio > 1.0;
    if missing == 0 && !(unready > 0 && grows) {
        let known = values.len() as f64;
        return if within_tolerance(ratio, tolerance) { current } else { ceil(ratio * known) };
    }
    let guessed = if grows { 0.0 } else { aim * f64::from(missing) };
    let idle = if grows { unready } else { 0 };
    let all = values.len() as f64 + f64::from(missing) + f64::from(idle);
    let filled = (values.iter().sum::<f64>() + guessed) / all / aim;
    let turned = grows != (filled > 1.0);
    let needed = ceil(filled * all);
    let wrong_way = (grows && needed < current) || (!grows && needed > current);
    if within_tolerance(filled, tolerance) || turned || wrong_way { current } else { needed }
}

/// # Errors
///
/// Rejects values from which no number of replicas can be computed.
fn check(metric: &ScaleMetric, value: f64) -> Result<(), String> {
    if value.is_finite() && value >= 0.0 {
        return Ok(());
    }
    Err(format!("`{metric}` has the invalid value `{value}`"))
}

fn within_tolerance(ratio: f64, tolerance: f64) -> bool {
    (1.0 - ratio).abs() <= tolerance
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Rounds up, and limits the result to the maximum number of replicas.
fn ceil(value: f64) -> u32 {
    (value - EPSILON).ceil().max(0.0) as u32
}

/// Describes a metric and its target for users: `cpu` is 91 %, the target is 70 %.
pub fn describe_reading(rule: &ScaleRule, reading: &Reading) -> String {
    let metric = &rule.metric;
    let Some(value) = reading.value() else { return format!("`{metric}` is missing") };
    format!("`{metric}` is {}, the target is {}", amount(rule, value), describe_target(rule))
}

/// Describes the target of a rule for users.
pub fn describe_target(rule: &ScaleRule) -> String {
    match rule.target {
        ScaleTarget::Utilization(aim) => amount(rule, aim),
        ScaleTarget::PerReplica(aim) => format!("{} per replica", amount(rule, aim)),
    }
}

/// Formats a value in the unit of its rule for users.
pub fn amount(rule: &ScaleRule, value: f64) -> String {
    match (&rule.target, &rule.metric) {
        (ScaleTarget::Utilization(_), _) => format!("{} %", format_number(value)),
        (ScaleTarget::PerReplica(_), ScaleMetric::Memory) => {
            format!("{} MiB", format_number(value / f64::from(1 << 20)))
        }
        (ScaleTarget::PerReplica(_), ScaleMetric::Connections) => {
            format!("{}/s", format_number(value))
        }
        (ScaleTarget::PerReplica(_), _) => format_number(value),
    }
}

/// Formats a number with an appropriate precision.
fn format_number(value: f64) -> String {
    match value.abs() {
        100.0.. => format!("{value:.0}"),
        1.0.. => trimmed(format!("{value:.1}")),
        _ => trimmed(format!("{value:.3}")),
    }
}

fn trimmed(text: String) -> String {
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
