//! Metrics of `x-autoscale` with their targets.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::values::{Problems, number, percent};
use super::{SCALE_RULES_MAX, default_rule};
use muster_compose::project::parse_bytes;
use muster_model::{Aggregate, HttpUrl, ScaleMetric, ScaleRule, ScaleTarget, ServiceName};

/// Known metrics, each with an example.
const KINDS: [(&str, &str); 7] = [
    (
        "cpu",
        "use a value such as `cpu: 70`, a percentage of the reservation, or `cpu: {per_replica: \
         0.5}`",
    ),
    (
        "memory",
        "use a value such as `memory: 80`, a percentage of the reservation, or `memory: \
         {per_replica: 200M}`",
    ),
    (
        "connections",
        "use a value such as `connections: 50`, which are new connections per second and replica",
    ),
    (
        "requests",
        "use a value such as `requests: 50`, which are requests per second and replica to the \
         service's `x-ingress`",
    ),
    (
        "prometheus",
        "use for example `{prometheus: \"http://queue:9090/metrics\", name: jobs_waiting, \
         per_replica: 10}`",
    ),
    (
        "json",
        "use for example `{json: \"http://api:8080/stats\", path: queue.length, per_replica: 10}`",
    ),
    ("exec", "use for example `{exec: [redis-cli, llen, jobs], service: redis, per_replica: 10}`"),
];

/// Number of metrics with a short form.
const N_SHORT_FORMS: usize = 4;

/// Returns all rules, the short forms first.
pub(super) fn rules(
    service: &str,
    all: &Map<String, Value>,
    found: &mut Problems,
) -> Vec<ScaleRule> {
    let mut rules = Vec::new();
    for (kind, remedy) in KINDS.iter().take(N_SHORT_FORMS) {
        let Some(value) = all.get(*kind) else { continue };
        match builtin_target(kind, value) {
            Some(rule) => rules.push(rule),
            None => found.add(kind, format!("`{value}` is not a valid target"), remedy),
        }
    }
    match all.get("metrics") {
        None => {}
        Some(Value::Array(metrics)) => {
            for (index, metric) in metrics.iter().enumerate() {
                rules.extend(rule(service, metric, &format!("metrics[{index}]"), found));
            }
            if metrics.is_empty() {
                found.add("metrics", "it contains no metric", KINDS[N_SHORT_FORMS].1);
            }
        }
        Some(_) => found.add("metrics", "it is not a list", KINDS[N_SHORT_FORMS].1),
    }
    if rules.len() > SCALE_RULES_MAX {
        let reason =
            format!("{} metrics are more than the maximum of {SCALE_RULES_MAX}", rules.len());
        found.add("metrics", reason, "use fewer metrics");
    }
    if rules.is_empty() && found.problems.is_empty() {
        rules.push(default_rule());
    }
    rules
}

/// Parses a target for a metric that is always measured: `70`, `{utilization: 70}` or
/// `{per_replica: 0.5}`.
fn builtin_target(kind: &str, value: &Value) -> Option<ScaleRule> {
    let metric = match kind {
        "cpu" => ScaleMetric::Cpu,
        "memory" => ScaleMetric::Memory,
        "requests" => ScaleMetric::Requests,
        _ => ScaleMetric::Connections,
    };
    let is_counted = matches!(metric, ScaleMetric::Connections | ScaleMetric::Requests);
    let amount = |value: &Value| {
        let bytes = value.as_str().filter(|_| metric == ScaleMetric::Memory).and_then(parse_bytes);
        let amount = bytes.map(|bytes| bytes as f64).or_else(|| number(value));
        amount.filter(|amount| *amount > 0.0).map(ScaleTarget::PerReplica)
    };
    let share = |value: &Value| {
        let percent = percent(value).filter(|percent| *percent > 0.0 && !is_counted);
        percent.map(ScaleTarget::Utilization)
    };
    let target = match value {
        Value::Object(all) => match all.iter().next() {
            Some((key, value)) if all.len() == 1 && key == "utilization" => share(value),
            Some((key, value)) if all.len() == 1 && key == "per_replica" => amount(value),
            Some(_) | None => None,
        },
        value if is_counted => amount(value),
        value => share(value),
    };
    Some(ScaleRule { metric, target: target? })
}

/// Parses an item of `metrics`.
fn rule(service: &str, value: &Value, path: &str, found: &mut Problems) -> Option<ScaleRule> {
    let names = || KINDS.map(|(kind, _)| kind).join(", ");
    let Some(all) = value.as_object() else {
        found.add(path, format!("`{value}` is not a metric"), &format!("use one of {}", names()));
        return None;
    };
    let kinds = KINDS.iter().filter(|(kind, _)| all.contains_key(*kind));
    let kinds: Vec<_> = kinds.collect();
    let [(kind, remedy)] = kinds.as_slice() else {
        let reason = match kinds.len() {
            0 => "it contains no known metric",
            _ => "it contains several metrics",
        };
        found.add(path, reason, &format!("use exactly one of {}", names()));
        return None;
    };
    if matches!(*kind, "cpu" | "memory" | "connections" | "requests") {
        found.check_keys(path, all, &[kind]);
        let rule = builtin_target(kind, &all[*kind]);
        if rule.is_none() {
            found.add(path, format!("`{kind}` has no valid target"), remedy);
        }
        return rule;
    }
    let metric = match *kind {
        "prometheus" => prometheus(all, path, found),
        "json" => json(all, path, found),
        _ => exec(service, all, path, found),
    };
    let Some(metric) = metric else {
        let is_told = found.problems.iter().any(|one| one.key.ends_with(path));
        if !is_told {
            found.add(path, format!("`{kind}` is incomplete"), remedy);
        }
        return None;
    };
    let aim = all.get("per_replica").and_then(number).filter(|aim| *aim > 0.0);
    if aim.is_none() {
        let reason = format!("`{metric}` has no `per_replica` above 0");
        found.add(path, reason, remedy);
    }
    Some(ScaleRule { metric, target: ScaleTarget::PerReplica(aim?) })
}

fn url(all: &Map<String, Value>, kind: &str, path: &str, found: &mut Problems) -> Option<String> {
    let text = all.get(kind)?.as_str().unwrap_or_default();
    match HttpUrl::parse(text) {
        Ok(_) => Some(text.to_owned()),
        Err(why) => {
            let remedy = "use a plain HTTP address in the cluster, such as `http://queue:9090/`";
            found.add(path, format!("`{text}` cannot be fetched: {why}"), remedy);
            None
        }
    }
}

fn text(all: &Map<String, Value>, key: &str) -> Option<String> {
    let text = all.get(key)?.as_str()?.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

fn prometheus(all: &Map<String, Value>, path: &str, found: &mut Problems) -> Option<ScaleMetric> {
    found.check_keys(path, all, &["prometheus", "name", "labels", "aggregate", "per_replica"]);
    let url = url(all, "prometheus", path, found)?;
    let mut labels = BTreeMap::new();
    if let Some(value) = all.get("labels") {
        for (label, value) in value.as_object()? {
            let text = match value {
                Value::String(text) => text.clone(),
                Value::Number(number) => number.to_string(),
                Value::Bool(is) => is.to_string(),
                Value::Null | Value::Array(_) | Value::Object(_) => return None,
            };
            labels.insert(label.clone(), text);
        }
    }
    let aggregate = match all.get("aggregate").map(|value| value.as_str().unwrap_or_default()) {
        None | Some("sum") => Aggregate::Sum,
        Some("avg") => Aggregate::Avg,
        Some("max") => Aggregate::Max,
        Some("min") => Aggregate::Min,
        Some(other) => {
            let reason = format!("`{other}` is not an aggregate function");
            found.add(path, reason, "use `sum`, `avg`, `max` or `min`");
            return None;
        }
    };
    Some(ScaleMetric::Prometheus { url, name: text(all, "name")?, labels, aggregate })
}

fn json(all: &Map<String, Value>, path: &str, found: &mut Problems) -> Option<ScaleMetric> {
    found.check_keys(path, all, &["json", "path", "per_replica"]);
    let url = url(all, "json", path, found)?;
    Some(ScaleMetric::Json { url, path: text(all, "path")? })
}

/// Parses a command, which runs in a replica of this service by default.
fn exec(
    service: &str,
    all: &Map<String, Value>,
    path: &str,
    found: &mut Problems,
) -> Option<ScaleMetric> {
    found.check_keys(path, all, &["exec", "service", "per_replica"]);
    let command = match all.get("exec")? {
        Value::String(line) => shell_words::split(line).ok()?,
        Value::Array(words) => {
            words.iter().map(|word| word.as_str().map(str::to_owned)).collect::<Option<_>>()?
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => return None,
    };
    let runs = command.first().is_some_and(|program| !program.is_empty());
    let own = || Some(service.to_owned());
    let service = if all.contains_key("service") { text(all, "service") } else { own() };
    let service = ServiceName::new(service?);
    runs.then_some(ScaleMetric::Exec { service, command })
}
