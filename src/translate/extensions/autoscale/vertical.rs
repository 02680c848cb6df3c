//! `x-autoscale.vertical`: bounds for the limits of running replicas, which follow their measured
//! usage.

use std::ops::RangeInclusive;

use super::{INTERVAL_MIN, KEY, time};
use crate::extensions::format::{Format, fields};
use crate::extensions::scalars::{NUMBER, SIZE, as_f64, boolean, scalar, schema};
use crate::scope::Scope;
use crate::service::is_job;
use muster_compose::project::parse_bytes;
use muster_model::{Autoscale, Bounds, ScaleMetric, Vertical};

/// Key below the service.
pub const PATH: &str = "x-autoscale.vertical";
/// Example for error messages.
const EXAMPLE: &str = "use something like `vertical: {apply: true, max: {cpus: 1, memory: 512M}}`";
/// Valid limits in thousandths of a CPU and in bytes. Docker refuses less, and more is probably a typo.
const CPU_RANGE: RangeInclusive<u64> = 10..=4_096_000;
const MEMORY_RANGE: RangeInclusive<u64> = (6 << 20)..=(1 << 50);
/// Default minimum. An idle program still needs some CPU to start working again.
const DEFAULT_CPU_MIN: u64 = 50;
const DEFAULT_MEMORY_MIN: u64 = 32 << 20;

fields! {
    struct Settings {
        /// whether limits are changed
        apply: bool = boolean().or(false),
        /// most that a replica gets. A resource that is missing stays as it is
        max: Amounts = amounts(),
        /// least that a replica gets, with the same keys as `max`
        min: Option<Amounts> = amounts().optional().by_default("`{cpus: 0.05, memory: 32M}`"),
        /// time for which less must have sufficed
        window: u64 = time(INTERVAL_MIN).or("5m"),
    }

    struct Amounts {
        /// number of CPUs, at least 0.01
        cpus: Option<u64> = millicores().optional(),
        /// size, at least `6M`
        memory: Option<u64> = bytes().optional(),
    }
}

/// Returns the format of the bounds. It yields none if they are not applied.
pub(super) fn format() -> Format<Vertical> {
    Settings::format(EXAMPLE).then(|Settings { apply, max, min, window }, _, at| {
        let mut bounds = |key: &str, min: Option<u64>, max, default: u64| match (min, max) {
            (Some(_), None) => {
                at.fail(&format!("min.{key}"), format!("`max` has no `{key}`"), EXAMPLE)
            }
            (Some(min), Some(max)) if min > max => {
                let reason = format!("`{key}` in `min` is higher than in `max`");
                at.fail(&format!("min.{key}"), reason, "increase `max`")
            }
            (min, Some(max)) => Some(Bounds { min: min.unwrap_or(default.min(max)), max }),
            (None, None) => None,
        };
        let min = min.unwrap_or(Amounts { cpus: None, memory: None });
        let cpu_millis = bounds("cpus", min.cpus, max.cpus, DEFAULT_CPU_MIN);
        let memory = bounds("memory", min.memory, max.memory, DEFAULT_MEMORY_MIN);
        let is_any = cpu_millis.is_some() || memory.is_some();
        (apply && is_any).then_some(Vertical { cpu_millis, memory, window_ms: window })
    })
}

fn amounts() -> Format<Amounts> {
    Amounts::format(EXAMPLE).non_empty("it has neither `cpus` nor `memory`", EXAMPLE)
}

fn millicores() -> Format<u64> {
    let expected = ("a valid limit", "use a value such as `cpus: 0.5`, at least 0.01");
    scalar(schema("number", NUMBER), expected, |value| {
        Some((as_f64(value)? * 1000.0).round() as u64).filter(|it| CPU_RANGE.contains(it))
    })
}

fn bytes() -> Format<u64> {
    let expected = ("a valid limit", "use a value such as `memory: 512M`, at least 6M");
    scalar(schema("integer", SIZE), expected, |value| {
        let bytes = value.as_u64().or_else(|| parse_bytes(value.as_str()?));
        bytes.filter(|bytes| MEMORY_RANGE.contains(bytes))
    })
}

/// Refuses bounds that contradict other keys.
pub(super) fn check(scope: &mut Scope<'_>, vertical: Vertical, rules: Option<&Autoscale>) {
    let has_rule = |metric: ScaleMetric| {
        rules.is_some_and(|rules| rules.rules.iter().any(|rule| rule.metric == metric))
    };
    let both = [
        (vertical.cpu_millis.is_some(), ScaleMetric::Cpu, "cpus"),
        (vertical.memory.is_some(), ScaleMetric::Memory, "memory"),
    ];
    for (is_sized, metric, key) in both {
        if is_sized && has_rule(metric.clone()) {
            let reason = format!(
                "the number of replicas also depends on `{metric}`, and both would react to the \
                 same load"
            );
            let remedy = format!(
                "remove `{key}` from `max`, or scale the number of replicas by `connections` or \
                 `metrics`"
            );
            scope.refused(&format!("{PATH}.max.{key}"), reason, &remedy);
        }
    }
    let service = scope.service;
    if vertical.cpu_millis.is_some()
        && (service.cpu_quota.is_some() || service.cpu_period.is_some())
    {
        let reason = "`cpu_quota` and `cpu_period` set the same limit";
        scope.refused(&format!("{PATH}.max.cpus"), reason, "use `cpus` instead");
    }
    if is_job(service) {
        let reason = "jobs cannot be scaled vertically";
        scope.refused(KEY, reason, "remove `vertical`");
    }
}
