//! `x-autoscale`: rules for the number of replicas of a service. Parses them for the cluster and
//! the export to Kubernetes, which both add their own checks.

mod metrics;
pub mod vertical;

use std::sync::LazyLock;

use serde_json::{Value, json};

use self::metrics::{percent, target};
pub use super::format::Problem;
use super::format::{Cursor, Format, fields};
use super::scalars::{as_u64, choice, duration, integer, scalar, schema};
pub use crate::deprecated::autoscale_names::*;
use crate::pods;
use crate::scope::{Scope, millis};
use crate::service::replica_count;
use muster_compose::project::{Service, parse_duration};
use muster_model::limits::{REPLICAS_MAX, SCALE_INTERVALS_MS, SCALE_RULES_MAX};
use muster_model::{
    Autoscale, Basis, HttpUrl, Resources, ScaleBehavior, ScaleMetric, ScaleRule, ScaleStep,
    ScaleTarget, Select, StepSize, Vertical,
};

/// Extension key of muster.
pub const KEY: &str = "x-autoscale";
/// Example for error messages.
pub const EXAMPLE: &str = "use something like `x-autoscale: {min: 1, max: 5, cpu: 80}`";
const BEHAVIOR_EXAMPLE: &str =
    "use something like `behavior: {down: {window: 10m, steps: [1 per 1m]}}`";
const STEPS_EXAMPLE: &str = "use something like `steps: [4 per 15s, 100% per 15s]`, up to `1h`";
/// The rule for files without any.
const DEFAULT_RULE: ScaleRule =
    ScaleRule { metric: ScaleMetric::Cpu, target: ScaleTarget::Utilization(80.0) };
/// Maximum length of a window in milliseconds, the same as in Kubernetes.
const WINDOW_MAX: u64 = *SCALE_INTERVALS_MS.end();
/// Minimum time between two decisions in milliseconds. Hosts do not measure more often.
const INTERVAL_MIN: u64 = *SCALE_INTERVALS_MS.start();
pub(crate) static FORMAT: LazyLock<Format<Settings>> = LazyLock::new(|| {
    let needs = json!([{"required": ["max"]}, {"required": ["vertical"], "maxProperties": 1}]);
    let format = Settings::format(EXAMPLE).keyword("anyOf", needs).then(Settings::validate);
    format.describe("adjust replicas, CPU and memory automatically")
});

fields! {
    pub(crate) struct Settings {
        /// fewest replicas; 0 is allowed
        min: Option<u32> = replicas(0).optional().by_default("`deploy.replicas`"),
        /// most replicas, up to 10 000
        max: Option<u32> = replicas(1).optional().by_default("required, unless there is only `vertical`"),
        /// target for CPU: a percentage, or a mapping with one key
        cpu: Option<ScaleRule> = target(ScaleMetric::Cpu).by_default("`80` if there is no metric"),
        /// target for memory, in the same forms as `cpu`
        memory: Option<ScaleRule> = target(ScaleMetric::Memory),
        /// new connections per second for each replica
        connections: Option<ScaleRule> = target(ScaleMetric::Connections),
        /// requests per second for each replica, to the service's `x-ingress`
        requests: Option<ScaleRule> = target(ScaleMetric::Requests),
        /// requests in progress for each replica, through the service's `x-ingress`; reacts to bursts at once
        concurrency: Option<ScaleRule> = target(ScaleMetric::Concurrency),
        /// list of further metrics, up to 16 in all
        metrics: Vec<ScaleRule> = metrics::format().or_empty(),
        /// time between decisions, from 1 s to 1 h
        interval: u64 = time(INTERVAL_MIN).or("15s"),
        /// smaller deviations from the target change nothing
        tolerance: f64 = percent(("a percentage below 100 %", "use a value such as `10%`"), |it| it < 100.0).or("10%"),
        /// how fast the number of replicas changes
        behavior: Option<Behavior> = Behavior::format(BEHAVIOR_EXAMPLE).optional(),
        /// changes the limits of running replicas
        vertical: Option<Vertical> = vertical::format().optional(),
    }

    struct Behavior {
        /// how fast replicas are added; without it, the steps for `concurrency` are per 3 s
        up: Option<ScaleBehavior> =
            direction(ScaleBehavior::up).optional().by_default("`{window: 0s, steps: [4 per 15s, 100% per 15s]}`"),
        /// how fast replicas are removed, with the same keys as `up`
        down: Option<ScaleBehavior> = direction(ScaleBehavior::down).optional().by_default("`{window: 5m}`"),
    }

    struct Direction {
        /// looks back for this time, up to 1 h, and chooses the smallest change
        window: Option<u64> = time(0).optional(),
        /// limits of the change in a time, such as `4 per 15s` or `100% per 1m`
        steps: Option<Vec<ScaleStep>> =
            scalar(schema("string", ".+ per .+"), ("a step", STEPS_EXAMPLE), parse_step).list(STEPS_EXAMPLE).optional(),
        /// chooses among several steps: `max`, `min`, or `disabled` for no change in this direction
        select: Select =
            choice("a valid choice", &[("max", Select::Max), ("min", Select::Min), ("disabled", Select::Disabled)])
                .or("max"),
    }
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
    let (found, problems) = FORMAT.parse(KEY, value);
    let vertical = found.as_ref().and_then(|settings| settings.vertical);
    let rules = found.and_then(|settings| settings.horizontal(name, replica_count(service)));
    AutoscaleConfig { rules, vertical, problems }
}

impl Settings {
    /// Returns all rules, the short forms first.
    fn rules(&self) -> impl Iterator<Item = &ScaleRule> {
        let short = [&self.cpu, &self.memory, &self.connections, &self.requests, &self.concurrency];
        short.into_iter().flatten().chain(&self.metrics)
    }

    fn validate(mut self, value: &Value, at: &mut Cursor) -> Option<Self> {
        if value.get("max").is_none() && value.as_object()?.keys().ne(["vertical"]) {
            at.refuse("", "it has no `max`", EXAMPLE);
        }
        if let Some((min, max)) = self.min.zip(self.max).filter(|(min, max)| min > max) {
            let reason = format!("`min` is {min}, but `max` is only {max}");
            self.max = at.fail("min", reason, "increase `max`");
        }
        let count = self.rules().count();
        if count > SCALE_RULES_MAX {
            let reason = format!("{count} metrics exceed the maximum of {SCALE_RULES_MAX}");
            at.refuse("metrics", reason, "use fewer metrics");
        }
        Some(self)
    }

    /// Returns the rules for the number of replicas, with the defaults that depend on the service.
    fn horizontal(self, name: &str, replicas: u32) -> Option<Autoscale> {
        let max = self.max?;
        let rules: Vec<_> = self.rules().map(|rule| metrics::for_service(rule, name)).collect();
        let (up, down) = self.behavior.map_or((None, None), |both| (both.up, both.down));
        let follows_bursts = rules.iter().any(|rule| rule.metric == ScaleMetric::Concurrency);
        Some(Autoscale {
            min: self.min.unwrap_or(replicas.clamp(1, max)),
            max,
            rules: if rules.is_empty() { vec![DEFAULT_RULE] } else { rules },
            interval_ms: self.interval,
            tolerance: self.tolerance / 100.0,
            up: up.unwrap_or_else(if follows_bursts {
                ScaleBehavior::burst
            } else {
                ScaleBehavior::up
            }),
            down: down.unwrap_or_else(ScaleBehavior::down),
            asked: None,
        })
    }
}

fn replicas(min: u64) -> Format<u32> {
    let expected = format!("a number of replicas from {min} to {REPLICAS_MAX}");
    integer(min..=REPLICAS_MAX.into(), (&expected, EXAMPLE))
}

fn time(min_ms: u64) -> Format<u64> {
    let expected =
        format!("a duration between {} and {} seconds", min_ms / 1000, WINDOW_MAX / 1000);
    duration(min_ms..=WINDOW_MAX, &expected)
}

fn direction(default: fn() -> ScaleBehavior) -> Format<ScaleBehavior> {
    Direction::format(BEHAVIOR_EXAMPLE).map(move |found| ScaleBehavior {
        window_ms: found.window.unwrap_or(default().window_ms),
        steps: found.steps.unwrap_or(default().steps),
        select: found.select,
    })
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
    if let Some(main) = pods::main_of(scope.project, scope.key) {
        let reason =
            format!("it shares the network of `{main}`, and so has the same number of replicas");
        scope.refused(KEY, reason, &format!("set it on `{main}`"));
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
        let reason = "the service would stay at 0 replicas, because its metrics need a replica";
        let remedy = "add a metric of another service, or set `min: 1`";
        scope.refused(&format!("{KEY}.min"), reason, remedy);
    }
}

/// Returns true if a metric has a value while the service has no replicas.
fn scales_from_zero(metric: &ScaleMetric, own: &str) -> bool {
    let is_own = |url: &str| HttpUrl::parse(url).is_ok_and(|url| url.host == own);
    match metric {
        ScaleMetric::Cpu | ScaleMetric::Memory | ScaleMetric::Connections => false,
        ScaleMetric::Requests | ScaleMetric::Concurrency => true,
        ScaleMetric::Prometheus { url, .. } | ScaleMetric::Json { url, .. } => !is_own(url),
        ScaleMetric::Exec { service, .. } => service.as_str() != own,
    }
}

/// Returns the maximum number of replicas; `None` without autoscaling.
pub(crate) fn replicas_max(service: &Service) -> Option<u32> {
    service.other.get(KEY)?.get("max").and_then(as_u64)?.try_into().ok()
}
