//! `x-autoscale`: rules for the number of replicas of a service. Parses them for the cluster and
//! the export to Kubernetes, which both add their own checks.
//!
//! ```yaml
//! x-autoscale:
//!   min: 2
//!   max: 10
//!   cpu: 70 # percentage of the reservation
//!   metrics:
//!     - {prometheus: "http://queue:9090/metrics", name: jobs_waiting, per_replica: 10}
//! ```

mod metrics;
mod values;
pub mod vertical;

use serde_json::{Map, Value};

use self::values::{Problems, integer, percent};
pub use crate::deprecated::autoscale_names::*;
use crate::pods;
use crate::scope::{Scope, millis};
use crate::service::replica_count;
use muster_compose::project::{Service, parse_duration};
use muster_model::Basis;
use muster_model::limits::{REPLICAS_MAX, SCALE_INTERVALS_MS, SCALE_RULES_MAX};
use muster_model::{
    Autoscale, HttpUrl, Resources, ScaleBehavior, ScaleMetric, ScaleRule, ScaleStep, ScaleTarget,
    Select, StepSize, Vertical,
};

/// Extension key of muster.
pub const KEY: &str = "x-autoscale";
/// Example for error messages.
pub const EXAMPLE: &str = "use for example `x-autoscale: {min: 1, max: 5, cpu: 80}`";
/// Default target for CPU utilisation, in percent.
const DEFAULT_CPU_PERCENT: f64 = 80.0;
/// Maximum length of a window in milliseconds, the same as in Kubernetes.
const WINDOW_MAX: u64 = *SCALE_INTERVALS_MS.end();
/// Minimum time between two decisions in milliseconds. Hosts do not measure more often.
const INTERVAL_MIN: u64 = *SCALE_INTERVALS_MS.start();

/// An error in the rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Key below the service, such as `x-autoscale.min`.
    pub key: String,
    /// What is wrong.
    pub reason: String,
    /// What to do; may be empty.
    pub remedy: String,
}

/// Autoscaling of a service.
#[derive(Debug, Default)]
pub struct AutoscaleConfig {
    /// Rules for the number of replicas; `None` if it is fixed.
    pub rules: Option<Autoscale>,
    /// Bounds for the limits of replicas.
    pub vertical: Option<Vertical>,
    /// Errors. If there are any, the rest is incomplete.
    pub problems: Vec<Problem>,
}

/// Reads the autoscaling of a service.
pub fn read(name: &str, service: &Service) -> AutoscaleConfig {
    let Some(value) = service.other.get(KEY) else { return AutoscaleConfig::default() };
    let mut found = Problems::default();
    let (mut number, mut size) = (None, None);
    match value.as_object() {
        None => found.add("", format!("`{value}` is not a mapping"), EXAMPLE),
        Some(all) => {
            size = all.get("vertical").and_then(|value| vertical::read(value, &mut found));
            let is_all = all.len() == 1 && all.contains_key("vertical");
            if !is_all {
                let replicas = replica_count(service);
                number = rules(name, replicas, all, &mut found);
            }
        }
    }
    AutoscaleConfig { rules: number, vertical: size, problems: found.problems }
}

fn rules(
    name: &str,
    replicas: u32,
    all: &Map<String, Value>,
    found: &mut Problems,
) -> Option<Autoscale> {
    let known = [
        "min",
        "max",
        "cpu",
        "memory",
        "connections",
        "requests",
        "metrics",
        "interval",
        "tolerance",
        "behavior",
        "vertical",
    ];
    found.check_keys("", all, &known);
    let max = match all.get("max").map(integer) {
        Some(Some(max)) if (1..=REPLICAS_MAX).contains(&max) => max,
        Some(Some(max)) if max > REPLICAS_MAX => {
            found.add("max", format!("`{max}` is more than {REPLICAS_MAX} replicas"), "");
            return None;
        }
        Some(_) => {
            found.add("max", "it is not a positive number of replicas", EXAMPLE);
            return None;
        }
        None => {
            found.add("", "it has no `max`", EXAMPLE);
            return None;
        }
    };
    let min = match all.get("min") {
        None => replicas.clamp(1, max),
        Some(value) => match integer(value) {
            Some(min) if min <= max => min,
            Some(min) => {
                let reason = format!("`min` is {min}, but `max` is only {max}");
                found.add("min", reason, "increase `max`");
                return None;
            }
            None => {
                found.add("min", format!("`{value}` is not a number of replicas"), EXAMPLE);
                return None;
            }
        },
    };
    let rules = metrics::rules(name, all, found);
    let time = |key: &str, least: u64, found: &mut Problems| {
        all.get(key).and_then(|value| found.duration(key, value, least, WINDOW_MAX))
    };
    let interval = time("interval", INTERVAL_MIN, found);
    let tolerance = all.get("tolerance").and_then(|value| {
        let part = percent(value).map(|percent| percent / 100.0).filter(|part| *part < 1.0);
        if part.is_none() {
            found.add(
                "tolerance",
                format!("`{value}` is not a percentage below 100 %"),
                "use a value such as `10%`",
            );
        }
        part
    });
    let (up, down) = behavior(all.get("behavior"), found);
    Some(Autoscale {
        min,
        max,
        rules,
        interval_ms: interval.unwrap_or_else(|| millis(Autoscale::INTERVAL)),
        tolerance: tolerance.unwrap_or(Autoscale::TOLERANCE),
        up,
        down,
        asked: None,
    })
}

fn behavior(value: Option<&Value>, found: &mut Problems) -> (ScaleBehavior, ScaleBehavior) {
    let (mut up, mut down) = (ScaleBehavior::up(), ScaleBehavior::down());
    let Some(value) = value else { return (up, down) };
    let remedy = "use for example `behavior: {down: {window: 10m, steps: [1 per 1m]}}`";
    let Some(all) = value.as_object() else {
        found.add("behavior", "it has neither `up` nor `down`", remedy);
        return (up, down);
    };
    found.check_keys("behavior", all, &["up", "down"]);
    for (word, side) in [("up", &mut up), ("down", &mut down)] {
        let path = format!("behavior.{word}");
        match all.get(word) {
            None => {}
            Some(Value::Object(one)) => one_behavior(&path, one, side, found),
            Some(_) => found.add(&path, "it is not a mapping", remedy),
        }
    }
    (up, down)
}

fn one_behavior(
    path: &str,
    all: &Map<String, Value>,
    side: &mut ScaleBehavior,
    found: &mut Problems,
) {
    found.check_keys(path, all, &["window", "steps", "select"]);
    if let Some(value) = all.get("window") {
        let window = found.duration(&format!("{path}.window"), value, 0, WINDOW_MAX);
        side.window_ms = window.unwrap_or(side.window_ms);
    }
    let steps = format!("{path}.steps");
    match all.get("steps") {
        None => {}
        Some(Value::Array(all)) => {
            let read = all.iter().map(parse_step).collect::<Option<Vec<_>>>();
            match read {
                Some(read) => side.steps = read,
                None => found.add(&steps, "it contains an invalid step", values::STEPS_EXAMPLE),
            }
        }
        Some(_) => found.add(&steps, "it is not a list", values::STEPS_EXAMPLE),
    }
    match all.get("select").map(Value::as_str) {
        None => {}
        Some(Some("max")) => side.select = Select::Max,
        Some(Some("min")) => side.select = Select::Min,
        Some(Some("disabled")) => side.select = Select::Disabled,
        Some(_) => found.add(
            &format!("{path}.select"),
            "it is not a valid choice",
            "use `max`, `min` or `disabled`",
        ),
    }
}

/// Parses a step: `4 per 15s`, `100% per 1m`.
fn parse_step(value: &Value) -> Option<ScaleStep> {
    let (size, per) = value.as_str()?.split_once(" per ")?;
    let per_ms = millis(parse_duration(per.trim())?);
    let size = match size.trim().strip_suffix('%') {
        Some(percent) => StepSize::Percent(percent.trim().parse().ok()?),
        None => StepSize::Replicas(size.trim().parse().ok()?),
    };
    let is_known = (INTERVAL_MIN..=WINDOW_MAX).contains(&per_ms);
    is_known.then_some(ScaleStep { size, per_ms })
}

/// Converts the rules for the cluster. Refuses what it does not support.
pub(crate) fn convert(
    scope: &mut Scope<'_>,
    resources: &Resources,
) -> (Option<Autoscale>, Option<Vertical>) {
    let AutoscaleConfig { rules, vertical, problems } = read(scope.key, scope.service);
    for Problem { key, reason, remedy } in &problems {
        scope.refused(key, reason.as_str(), remedy);
    }
    if !problems.is_empty() {
        return (None, None);
    }
    if let Some(vertical) = vertical {
        vertical::check(scope, vertical, rules.as_ref());
    }
    if let Some(rules) = &rules {
        check(scope, rules, resources);
    }
    (rules, vertical)
}

/// Refuses rules that contradict other keys.
fn check(scope: &mut Scope<'_>, rules: &Autoscale, resources: &Resources) {
    if let Some(leader) = pods::leader(scope.project, scope.key) {
        let reason = format!("it shares the network of `{leader}`, and so has as many replicas");
        scope.refused(KEY, reason, &format!("set it on `{leader}`"));
    }
    let deploy = scope.service.deploy.as_ref();
    let mode = deploy.and_then(|deploy| deploy.mode.as_deref()).unwrap_or("replicated");
    if mode != "replicated" {
        let reason = format!("`deploy.mode: {mode}` cannot be scaled");
        scope.refused(KEY, reason, "use `deploy.mode: replicated`, or remove the mode");
    }
    let basis = Basis::of(resources);
    for rule in rules.rules.iter().filter(|rule| basis.aim(rule).is_none()) {
        let metric = &rule.metric;
        let reason = format!(
            "the target of `{metric}` is a percentage of the reservation, but the service has \
             neither a reservation nor a limit"
        );
        let remedy = match metric {
            ScaleMetric::Memory => {
                "set `deploy.resources.reservations.memory`, or use `memory: {per_replica: 200M}`"
            }
            _ => "set `deploy.resources.reservations.cpus`, or use `cpu: {per_replica: 0.5}`",
        };
        scope.refused(&format!("{KEY}.{metric}"), reason, remedy);
    }
    for rule in &rules.rules {
        if let ScaleMetric::Exec { service, .. } = &rule.metric
            && !scope.project.services.contains_key(service.as_str())
        {
            let reason = format!("there is no service `{service}` to run a command in");
            scope.refused(&format!("{KEY}.metrics"), reason, "use an enabled service");
        }
    }
    if rules.min == 0 && !rules.rules.iter().any(|rule| scales_from_zero(&rule.metric, scope.key)) {
        scope.refused(
            &format!("{KEY}.min"),
            "the service would stay at 0 replicas, because its metrics need a replica",
            "add a metric of another service, or set `min: 1`",
        );
    }
}

/// Returns true if a metric has a value while the service has no replicas.
fn scales_from_zero(metric: &ScaleMetric, own: &str) -> bool {
    let is_own = |url: &str| HttpUrl::parse(url).is_ok_and(|url| url.host == own);
    match metric {
        ScaleMetric::Cpu | ScaleMetric::Memory | ScaleMetric::Connections => false,
        ScaleMetric::Requests => true,
        ScaleMetric::Prometheus { url, .. } | ScaleMetric::Json { url, .. } => !is_own(url),
        ScaleMetric::Exec { service, .. } => service.as_str() != own,
    }
}

/// Returns the rule for files without any.
fn default_rule() -> ScaleRule {
    ScaleRule { metric: ScaleMetric::Cpu, target: ScaleTarget::Utilization(DEFAULT_CPU_PERCENT) }
}

/// Returns the maximum number of replicas; `None` without autoscaling.
pub(crate) fn replicas_max(service: &Service) -> Option<u32> {
    service.other.get(KEY)?.get("max").and_then(integer)
}
