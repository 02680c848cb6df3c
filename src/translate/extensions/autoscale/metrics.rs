//! Metrics of `x-autoscale` with their targets.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::extensions::format::{Cursor, Format, fields};
use crate::extensions::scalars::{
    Expected, NUMBER, SIZE, as_f64, as_words, choice, display, scalar, schema, strings_schema, text,
};
use muster_compose::project::parse_bytes;
use muster_model::Aggregate::{self, Avg, Max, Min, Sum};
use muster_model::{HttpUrl, ScaleMetric, ScaleRule, ScaleTarget};

/// An item of `metrics` has exactly one of these keys.
const KINDS: [&str; 8] =
    ["cpu", "memory", "connections", "requests", "concurrency", "prometheus", "json", "exec"];
// The remedy for each of them.
const CPU: &str =
    "use a value such as `cpu: 70`, a percentage of the reservation, or `cpu: {per_replica: 0.5}`";
const MEMORY: &str = "use a value such as `memory: 80`, a percentage of the reservation, or \
                      `memory: {per_replica: 200M}`";
const CONNECTIONS: &str =
    "use a value such as `connections: 50`, in new connections per second per replica";
const REQUESTS: &str = "use a value such as `requests: 50`, in requests per second per \
                        replica to the service's `x-ingress`";
const CONCURRENCY: &str =
    "use a value such as `concurrency: 20`, in requests in progress per replica";
const PROMETHEUS: &str = "use something like `{prometheus: \"http://queue:9090/metrics\", name: \
                          jobs_waiting, per_replica: 10}`";
const JSON: &str =
    "use something like `{json: \"http://api:8080/stats\", path: queue.length, per_replica: 10}`";
const EXEC: &str =
    "use something like `{exec: [redis-cli, llen, jobs], service: redis, per_replica: 10}`";

fields! {
    struct Builtin {
        /// target for CPU: a percentage, or a mapping with one key
        cpu: Option<ScaleRule> = target(ScaleMetric::Cpu),
        /// target for memory, in the same forms as `cpu`
        memory: Option<ScaleRule> = target(ScaleMetric::Memory),
        /// new connections per second for each replica
        connections: Option<ScaleRule> = target(ScaleMetric::Connections),
        /// requests per second for each replica, to the service's `x-ingress`
        requests: Option<ScaleRule> = target(ScaleMetric::Requests),
        /// requests in progress for each replica, through the service's `x-ingress`; reacts to bursts at once
        concurrency: Option<ScaleRule> = target(ScaleMetric::Concurrency),
    }

    struct Usage(is_memory: bool) {
        /// percent of what a replica reserves, else of its limit
        utilization: Option<ScaleTarget> = utilization(if is_memory { MEMORY } else { CPU }).optional(),
        /// amount for each replica, such as `0.5` CPUs or `200M`
        per_replica: Option<ScaleTarget> = if is_memory { bytes() } else { amount(CPU) }.optional(),
    }

    struct Rate(example: &str) {
        /// long form of the number, for `connections`, `requests` and `concurrency`
        per_replica: ScaleTarget = amount(example).by_default(""),
    }

    struct Prometheus {
        /// URL of metrics in the format of Prometheus
        prometheus: String = url(),
        /// name of the metric
        name: String = name(PROMETHEUS).by_default("required with `prometheus`"),
        /// with `prometheus`: labels that a series must have
        labels: BTreeMap<String, String> = labels().or_empty(),
        /// with `prometheus`: combines the series by `sum`, `avg`, `max` or `min`
        aggregate: Aggregate =
            choice("an aggregate function", &[("sum", Sum), ("avg", Avg), ("max", Max), ("min", Min)]).or("sum"),
        /// target for each replica
        per_replica: ScaleTarget = amount(PROMETHEUS).by_default("required with `prometheus`, `json` and `exec`"),
    }

    struct Json {
        /// URL of a JSON document
        json: String = url(),
        /// path of the number in the document, with dots
        path: String = name(JSON).by_default("required with `json`"),
        /// target for each replica
        per_replica: ScaleTarget = amount(JSON),
    }

    struct Exec {
        /// command that prints a number
        exec: Vec<String> = scalar(strings_schema(), ("a command", EXEC), command).by_default(""),
        /// with `exec`: service in which the command runs
        service: String = name(EXEC).or_empty().by_default("the service itself"),
        /// target for each replica
        per_replica: ScaleTarget = amount(EXEC),
    }
}

/// Returns the format of `metrics`. Pass its rules through [`for_service`].
pub(super) fn format() -> Format<Vec<ScaleRule>> {
    let prometheus = Prometheus::format(PROMETHEUS).map(|found| {
        let Prometheus { prometheus: url, name, labels, aggregate, per_replica: target } = found;
        ScaleRule { metric: ScaleMetric::Prometheus { url, name, labels, aggregate }, target }
    });
    let json = Json::format(JSON).map(|Json { json: url, path, per_replica: target }| ScaleRule {
        metric: ScaleMetric::Json { url, path },
        target,
    });
    let exec =
        Exec::format(EXEC).map(|Exec { exec: command, service, per_replica: target }| ScaleRule {
            metric: ScaleMetric::Exec { service: service.as_str().into(), command },
            target,
        });
    let builtin = Builtin::format(CPU).keyword("minProperties", 1).keyword("maxProperties", 1);
    builtin
        .then(|builtin, _, _| {
            builtin
                .cpu
                .or(builtin.memory)
                .or(builtin.connections)
                .or(builtin.requests)
                .or(builtin.concurrency)
        })
        .or_if(|value| value.get("prometheus").is_some(), prometheus)
        .or_if(|value| value.get("json").is_some(), json)
        .or_if(|value| value.get("exec").is_some(), exec)
        .after(require_one_kind)
        .list(PROMETHEUS)
        .non_empty("it contains no metric", PROMETHEUS)
}

/// Returns the rule with `own` as the default service of its command.
pub(super) fn for_service(rule: &ScaleRule, own: &str) -> ScaleRule {
    let mut rule = rule.clone();
    if let ScaleMetric::Exec { service, .. } = &mut rule.metric
        && service.as_str().is_empty()
    {
        *service = own.into();
    }
    rule
}

fn require_one_kind(value: &Value, at: &mut Cursor) -> Option<()> {
    let reason = match KINDS.iter().filter(|kind| value.get(kind).is_some()).count() {
        1 => return Some(()),
        0 if value.is_object() => "it contains no known metric",
        0 => &format!("`{value}` is not a metric"),
        _ => "it contains several metrics",
    };
    at.fail("", reason, &format!("use exactly one of {}", KINDS.join(", ")))
}

/// The target of a metric that is always measured: `70`, `{utilization: 70}` or `{per_replica: 0.5}`.
pub(super) fn target(metric: ScaleMetric) -> Format<Option<ScaleRule>> {
    let rate = |remedy| (amount(remedy), Rate::format(remedy, remedy).map(|it| it.per_replica));
    let usage = |remedy, is_memory| {
        let long = Usage::format(remedy, is_memory).keyword("maxProperties", 1).strict();
        let long = long.then(move |usage, value, at| {
            let one = usage.utilization.xor(usage.per_replica);
            one.or_else(|| at.fail("", format!("`{value}` is not a valid target"), remedy))
        });
        (utilization(remedy), long)
    };
    let (short, long) = match metric {
        ScaleMetric::Cpu => usage(CPU, false),
        ScaleMetric::Memory => usage(MEMORY, true),
        ScaleMetric::Requests => rate(REQUESTS),
        ScaleMetric::Concurrency => rate(CONCURRENCY),
        _ => rate(CONNECTIONS),
    };
    let rule = move |target| ScaleRule { metric: metric.clone(), target };
    short.or_if(Value::is_object, long).map(rule).optional()
}

/// A percentage of at least 0: `70` or `70%`.
pub(super) fn percent(expected: Expected<'_>, is_valid: fn(f64) -> bool) -> Format<f64> {
    scalar(schema("number", &format!(r"{NUMBER}\s*%*")), expected, move |value| {
        let bare = value.as_str().map(|text| json!(text.trim().trim_end_matches('%')));
        as_f64(bare.as_ref().unwrap_or(value)).filter(|it| *it >= 0.0 && is_valid(*it))
    })
}

fn utilization(remedy: &str) -> Format<ScaleTarget> {
    percent(("a valid target", remedy), |percent| percent > 0.0).map(ScaleTarget::Utilization)
}

fn amount(remedy: &str) -> Format<ScaleTarget> {
    scalar(schema("number", NUMBER), ("a valid target above 0", remedy), |value| {
        as_f64(value).filter(|amount| *amount > 0.0).map(ScaleTarget::PerReplica)
    })
}

fn bytes() -> Format<ScaleTarget> {
    amount(MEMORY)
        .shorthand(schema("string", SIZE), |value| Some(parse_bytes(value.as_str()?)?.into()))
}

fn url() -> Format<String> {
    let remedy = "use a plain HTTP address in the cluster, such as `http://queue:9090/`";
    let format = Format::new(json!({"type": "string"}), move |value, at| {
        let text = display(value);
        let Err(why) = HttpUrl::parse(&text) else { return Some(text) };
        at.fail("", format!("`{text}` cannot be fetched: {why}"), remedy)
    });
    format.by_default("")
}

fn name(remedy: &str) -> Format<String> {
    text(r"\S[\s\S]*", ("a name", remedy), |it| !it.trim().is_empty()).map(|it| it.trim().into())
}

fn labels() -> Format<BTreeMap<String, String>> {
    let expected = ("a mapping of labels", "use for example `labels: {queue: mail}`");
    scalar(json!({"type": "object"}), expected, |value| {
        let is_scalar = |it: &Value| it.is_string() || it.is_number() || it.is_boolean();
        let all = value.as_object().filter(|all| all.values().all(is_scalar))?;
        Some(all.iter().map(|(label, value)| (label.clone(), display(value))).collect())
    })
}

/// Parses a command. A string is split into words, and runs without a shell.
fn command(value: &Value) -> Option<Vec<String>> {
    let args = as_words(value).or_else(|| shell_words::split(value.as_str()?).ok())?;
    (!args.first()?.is_empty()).then_some(args)
}
