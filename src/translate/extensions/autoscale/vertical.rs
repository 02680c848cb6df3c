//! `x-autoscale.vertical`: bounds for the limits of running replicas, which follow their measured
//! usage.
//!
//! ```yaml
//! x-autoscale:
//!   vertical:
//!     apply: true
//!     min: {cpus: 0.1, memory: 64M}
//!     max: {cpus: 2, memory: 1G} # what is not named here stays as it is
//!     window: 5m
//! ```

use serde_json::{Map, Value};

use super::values::{Problems, number};
use super::{INTERVAL_MIN, KEY, WINDOW_MAX};
use crate::scope::{Scope, millis};
use crate::service::is_job;
use muster_compose::project::parse_bytes;
use muster_model::{Autoscale, Bounds, ScaleMetric, Vertical};

/// Key below the service.
pub const PATH: &str = "x-autoscale.vertical";
/// Example for error messages.
const EXAMPLE: &str = "use for example `vertical: {apply: true, max: {cpus: 1, memory: 512M}}`";
/// Docker's minimum, in thousandths of a CPU.
const CPU_MIN: u64 = 10;
/// Maximum in thousandths of a CPU; more is probably a typo.
const CPU_MAX: u64 = 4_096_000;
/// Docker's minimum in bytes.
const MEMORY_MIN: u64 = 6 << 20;
/// Maximum in bytes; more is probably a typo.
const MEMORY_MAX: u64 = 1 << 50;
/// Default minimum. An idle program still needs some CPU to start working again.
const DEFAULT_CPU_MIN: u64 = 50;
const DEFAULT_MEMORY_MIN: u64 = 32 << 20;

/// CPU or memory.
struct ResourceKind {
    key: &'static str,
    read: fn(&Value) -> Option<u64>,
    range: (u64, u64),
    least: u64,
    example: &'static str,
}

const CPUS: ResourceKind = ResourceKind {
    key: "cpus",
    read: millicores,
    range: (CPU_MIN, CPU_MAX),
    least: DEFAULT_CPU_MIN,
    example: "use a value such as `cpus: 0.5`, at least 0.01",
};
const MEMORY: ResourceKind = ResourceKind {
    key: "memory",
    read: bytes,
    range: (MEMORY_MIN, MEMORY_MAX),
    least: DEFAULT_MEMORY_MIN,
    example: "use a value such as `memory: 512M`, at least 6M",
};

/// Parses the bounds. Returns `None` if they are invalid or not applied.
pub(super) fn read(value: &Value, found: &mut Problems) -> Option<Vertical> {
    let Some(all) = value.as_object() else {
        found.add("vertical", format!("`{value}` is not a mapping"), EXAMPLE);
        return None;
    };
    found.check_keys("vertical", all, &["apply", "min", "max", "window"]);
    let applies = match all.get("apply") {
        None | Some(Value::Bool(false)) => false,
        Some(Value::Bool(true)) => true,
        // The value comes from a variable.
        Some(Value::String(text)) if text == "true" || text == "false" => text == "true",
        Some(other) => {
            let reason = format!("`{other}` is neither `true` nor `false`");
            found.add("vertical.apply", reason, EXAMPLE);
            false
        }
    };
    let window = all.get("window");
    let window =
        window.and_then(|v| found.duration("vertical.window", v, INTERVAL_MIN, WINDOW_MAX));
    let max = amounts(all, "max", found);
    let min = amounts(all, "min", found);
    if all.get("max").is_none() {
        found.add("vertical", "it has no `max`", EXAMPLE);
        return None;
    }
    let mut bounds = |kind: &ResourceKind, max: Option<u64>, min: Option<u64>| match (min, max) {
        (Some(_), None) => {
            let (path, key) = (format!("vertical.min.{}", kind.key), kind.key);
            found.add(&path, format!("`max` has no `{key}`"), EXAMPLE);
            None
        }
        (Some(min), Some(max)) if min > max => {
            let (path, key) = (format!("vertical.min.{}", kind.key), kind.key);
            let reason = format!("`{key}` in `min` is higher than in `max`");
            found.add(&path, reason, "increase `max`");
            None
        }
        (min, Some(max)) => Some(Bounds { min: min.unwrap_or(kind.least.min(max)), max }),
        (None, None) => None,
    };
    let cpu_millis = bounds(&CPUS, max[0], min[0]);
    let memory = bounds(&MEMORY, max[1], min[1]);
    let window_ms = window.unwrap_or_else(|| millis(Vertical::WINDOW));
    let is_any = cpu_millis.is_some() || memory.is_some();
    (applies && is_any).then_some(Vertical { cpu_millis, memory, window_ms })
}

/// Parses the CPUs and memory of `min` or `max`.
fn amounts(all: &Map<String, Value>, side: &str, found: &mut Problems) -> [Option<u64>; 2] {
    let path = format!("vertical.{side}");
    let Some(value) = all.get(side) else { return [None, None] };
    let Some(amounts) = value.as_object().filter(|amounts| !amounts.is_empty()) else {
        found.add(&path, "it has neither `cpus` nor `memory`", EXAMPLE);
        return [None, None];
    };
    found.check_keys(&path, amounts, &[CPUS.key, MEMORY.key]);
    [CPUS, MEMORY].map(|kind| {
        let value = amounts.get(kind.key)?;
        let (least, most) = kind.range;
        let amount = (kind.read)(value).filter(|amount| (least..=most).contains(amount));
        if amount.is_none() {
            let reason = format!("`{value}` is not a valid limit");
            found.add(&format!("{path}.{}", kind.key), reason, kind.example);
        }
        amount
    })
}

fn millicores(value: &Value) -> Option<u64> {
    number(value).filter(|cpus| *cpus > 0.0).map(|cpus| (cpus * 1000.0).round() as u64)
}

fn bytes(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str().and_then(parse_bytes))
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
