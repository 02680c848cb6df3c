//! `x-autoscale`: parsing and error messages.

use serde_json::{Value, json};

use super::super::*;
use super::{deployment_of, translate_app};
use muster_model::{
    Aggregate, Autoscale, Bounds, Replicas, ScaleBehavior, ScaleMetric, ScaleRule, ScaleStep,
    ScaleTarget, Select, StepSize, Vertical,
};

/// A service `web` that reserves half a CPU and 100 MiB, beside a service `redis`.
fn with_autoscale(rules: Value, more: Value) -> Translation {
    let mut web = json!({
        "image": "nginx:1",
        "x-autoscale": rules,
        "deploy": {"resources": {"reservations": {"cpus": "0.5", "memory": "104857600"}}},
    });
    for (key, value) in more.as_object().expect("keys of a service") {
        web[key] = value.clone();
    }
    let services = json!({"web": web, "redis": {"image": "redis:7"}});
    translate_app(json!({"services": services}))
}

#[track_caller]
fn read(rules: Value) -> Autoscale {
    let translation = with_autoscale(rules.clone(), json!({}));
    assert_eq!(translation.refusals, [], "{rules}");
    let web = deployment_of(&translation, "web");
    web.autoscale.clone().expect("it has rules")
}

fn cpu(percent: f64) -> ScaleRule {
    ScaleRule { metric: ScaleMetric::Cpu, target: ScaleTarget::Utilization(percent) }
}

/// The one refusal: where, why, what to do.
#[track_caller]
fn check_refused(rules: Value, more: Value, path: &str, reason: &str, remedy: &str) {
    let translation = with_autoscale(rules.clone(), more);
    let [refusal] = translation.refusals.as_slice() else {
        panic!("{rules}: {:#?}", translation.refusals)
    };
    assert_eq!(refusal.path, format!("services.web.{path}"), "{rules}");
    assert!(refusal.reason.contains(reason), "{rules}: {}", refusal.reason);
    let actual = refusal.remedy.as_deref().unwrap_or_default();
    assert!(
        actual.contains(remedy) && (remedy.is_empty() == actual.is_empty()),
        "{rules}: {actual}"
    );
}

#[test]
fn short_form_is_shared_with_exports() {
    let rules = read(json!({"min": 2, "max": 10, "cpu": 70, "memory": "80%"}));
    assert_eq!((rules.min, rules.max, rules.asked), (2, 10, None));
    let memory = ScaleRule { metric: ScaleMetric::Memory, target: ScaleTarget::Utilization(80.0) };
    assert_eq!(rules.rules, [cpu(70.0), memory]);
    assert_eq!((rules.up, rules.down), (ScaleBehavior::up(), ScaleBehavior::down()));
    assert_eq!((rules.interval_ms, rules.tolerance), (15_000, 0.1));
    assert_eq!((Autoscale::INTERVAL.as_millis(), Autoscale::TOLERANCE), (15_000, 0.1));
    // The default metric is CPU. Interpolated numbers are strings.
    let rules = read(json!({"min": "2", "max": " 3 "}));
    assert_eq!((rules.min, rules.max, rules.rules), (2, 3, vec![cpu(80.0)]));
}

#[test]
fn initial_replicas_come_from_the_file_and_cap_min() {
    let replicas = |more: Value| {
        let translation = with_autoscale(json!({"max": 5}), more);
        let web = deployment_of(&translation, "web");
        (web.replicas, web.autoscale.as_ref().map(|rules| rules.min))
    };
    assert_eq!(replicas(json!({})), (Replicas::Count(1), Some(1)));
    assert_eq!(replicas(json!({"scale": 3})), (Replicas::Count(3), Some(3)));
    assert_eq!(replicas(json!({"scale": 9})), (Replicas::Count(9), Some(5)));
}

#[test]
fn external_metrics_are_parsed_with_all_options() {
    let rules = read(json!({"min": 0, "max": 10, "connections": 50, "metrics": [
        {"prometheus": "http://redis:9121/metrics", "name": "jobs", "labels": {"queue": "mail", "n": 1},
            "aggregate": "max", "per_replica": 10},
        {"json": "http://10.0.0.1/stats", "path": "queue.length", "per_replica": "2.5"},
        {"exec": ["redis-cli", "llen", "jobs"], "service": "redis", "per_replica": 4},
        {"exec": "cat /run/load", "per_replica": 1},
        {"cpu": {"per_replica": 0.5}},
        {"memory": {"per_replica": "200M"}},
    ]}));
    let exec = |service: &str, args: &[&str]| ScaleMetric::Exec {
        service: service.into(),
        command: args.iter().map(|arg| (*arg).to_owned()).collect(),
    };
    let labels = [("n", "1"), ("queue", "mail")];
    let expected = [
        (ScaleMetric::Connections, 50.0),
        (
            ScaleMetric::Prometheus {
                url: "http://redis:9121/metrics".to_owned(),
                name: "jobs".to_owned(),
                labels: labels.map(|(a, b)| (a.to_owned(), b.to_owned())).into(),
                aggregate: Aggregate::Max,
            },
            10.0,
        ),
        (
            ScaleMetric::Json {
                url: "http://10.0.0.1/stats".to_owned(),
                path: "queue.length".to_owned(),
            },
            2.5,
        ),
        (exec("redis", &["redis-cli", "llen", "jobs"]), 4.0),
        (exec("web", &["cat", "/run/load"]), 1.0),
        (ScaleMetric::Cpu, 0.5),
        (ScaleMetric::Memory, f64::from(200 << 20)),
    ];
    let expected =
        expected.map(|(metric, aim)| ScaleRule { metric, target: ScaleTarget::PerReplica(aim) });
    assert_eq!(rules.rules, expected);
}

#[test]
fn scaling_rate_limits_are_parsed() {
    let rules = read(json!({"max": 10, "interval": "2s", "tolerance": "5%", "behavior": {
        "up": {"window": "30s", "steps": ["4 per 15s", "100% per 1m"], "select": "min"},
        "down": {"window": 0, "steps": ["1 per 30s"], "select": "disabled"},
    }}));
    let step = |size, per_ms| ScaleStep { size, per_ms };
    let up = ScaleBehavior {
        window_ms: 30_000,
        steps: vec![step(StepSize::Replicas(4), 15_000), step(StepSize::Percent(100), 60_000)],
        select: Select::Min,
    };
    let steps = vec![step(StepSize::Replicas(1), 30_000)];
    let down = ScaleBehavior { window_ms: 0, steps, select: Select::Disabled };
    assert_eq!((rules.up, rules.down), (up, down));
    assert_eq!((rules.interval_ms, rules.tolerance), (2_000, 0.05));
}

#[test]
fn errors_include_location_and_remedy() {
    let hint = "use something like `x-autoscale: {min: 1, max: 5, cpu: 80}`";
    let behavior = |value: Value| json!({"max": 5, "behavior": value});
    let metrics = |value: Value| json!({"max": 5, "metrics": [value]});
    let up = |value: Value| behavior(json!({"up": value}));
    let fetch = |url: &str| json!({"json": url, "path": "b", "per_replica": 1});
    let exec = |args: Value| metrics(json!({"exec": args, "service": "cache", "per_replica": 1}));
    let p99 = json!({"prometheus": "http://a", "name": "b", "aggregate": "p99", "per_replica": 1});
    let own_load = json!({"max": 5, "min": 0, "metrics": [fetch("http://web/load")]});
    let not_http = "`https://a/` cannot be fetched: it does not begin with `http://`";
    let cases = [
        (json!(5), "", "is not a mapping", hint),
        (json!({"min": 1}), "", "it has no `max`", hint),
        (json!({"min": 7, "max": 5}), ".min", "`min` is 7, but `max` is only 5", "increase `max`"),
        (json!({"max": 0}), ".max", "from 1 to 10000", hint),
        (json!({"max": -1}), ".max", "from 1 to 10000", hint),
        (json!({"max": 20_000}), ".max", "from 1 to 10000", hint),
        (json!({"max": 5, "min": "few"}), ".min", "is not a number of replicas", hint),
        (json!({"max": 5, "cpus": 70}), ".cpus", "unknown key `cpus`", "use one of min, max"),
        (json!({"max": 5, "cpu": 0}), ".cpu", "not a valid target", "such as `cpu: 70`"),
        (json!({"max": 5, "cpu": "NaN"}), ".cpu", "not a valid target", "such as `cpu: 70`"),
        (json!({"max": 5, "cpu": -5}), ".cpu", "not a valid target", "such as `cpu: 70`"),
        (json!({"max": 5, "connections": "70%"}), ".connections", "not a valid target", ": 50`"),
        (json!({"max": 5, "tolerance": 100}), ".tolerance", "not a percentage", "`10%`"),
        (json!({"max": 5, "interval": "0s"}), ".interval", "between 1 and 3600 seconds", "15s"),
        (json!({"max": 5, "interval": 15}), ".interval", "between 1 and 3600 seconds", "15s"),
        (behavior(json!("fast")), ".behavior", "is not a mapping", "window: 10m"),
        (behavior(json!({"sideways": {}})), ".behavior.sideways", "unknown key", "up, down"),
        (up(json!({"window": "2h"})), ".behavior.up.window", "3600", "5m"),
        (up(json!({"steps": ["4"]})), ".behavior.up.steps[0]", "is not a step", "4 per 15s"),
        (up(json!({"steps": ["4 per 2h"]})), ".behavior.up.steps[0]", "is not a step", "`1h`"),
        (up(json!({"select": "most"})), ".behavior.up.select", "not a valid", "`max`"),
        (json!({"max": 5, "metrics": []}), ".metrics", "contains no metric", "prometheus"),
        (json!({"max": 5, "metrics": 3}), ".metrics", "it is not a list", "prometheus"),
        (metrics(json!("cpu")), ".metrics[0]", "is not a metric", "one of cpu, memory"),
        (metrics(json!({"disk": 5})), ".metrics[0]", "no known metric", "one of cpu"),
        (metrics(json!({"cpu": 5, "memory": 6})), ".metrics[0]", "several metrics", "one of cpu"),
        (metrics(json!({"json": "http://a", "path": "b"})), ".metrics[0]", "`per_replica`", "json"),
        (metrics(json!({"json": "http://a", "per_replica": 1})), ".metrics[0]", "`path`", "json"),
        (metrics(fetch("https://a/")), ".metrics[0].json", not_http, "plain HTTP"),
        (metrics(p99), ".metrics[0].aggregate", "`p99` is not an aggregate function", "`sum`"),
        (exec(json!([])), ".metrics[0].exec", "is not a command", "redis-cli"),
        (exec(json!(["a"])), ".metrics", "there is no service `cache`", "use an enabled service"),
        (json!({"max": 5, "min": 0, "cpu": 50}), ".min", "would stay at 0 replicas", "`min: 1`"),
        (own_load, ".min", "would stay at 0 replicas", "of another service"),
    ];
    for (rules, path, reason, remedy) in cases {
        check_refused(rules, json!({}), &format!("x-autoscale{path}"), reason, remedy);
    }
    let many = json!({"max": 5, "metrics": vec![fetch("http://a/"); 17]});
    let message = "17 metrics exceed the maximum of 16";
    check_refused(many, json!({}), "x-autoscale.metrics", message, "fewer");
}

#[test]
fn utilization_target_needs_a_reservation_or_limit() {
    let none = json!({"deploy": {}});
    let reason = "the service has neither a reservation nor a limit";
    let cpu = json!({"max": 5});
    check_refused(cpu, none.clone(), "x-autoscale.cpu", reason, "reservations.cpus");
    let memory = json!({"max": 5, "memory": 80});
    check_refused(memory, none.clone(), "x-autoscale.memory", reason, "reservations.memory");
    for more in [json!({"deploy": {}, "cpus": "2"}), json!({})] {
        assert_eq!(with_autoscale(json!({"max": 5}), more).refusals, []);
    }
    let each = json!({"max": 5, "cpu": {"per_replica": 0.5}});
    assert_eq!(with_autoscale(each, none).refusals, []);
}

#[test]
fn global_services_and_jobs_are_not_autoscaled() {
    for mode in ["global", "replicated-job"] {
        let more = json!({"deploy": {"mode": mode}, "cpus": "1"});
        let remedy = "use `deploy.mode: replicated`";
        check_refused(json!({"max": 5}), more, "x-autoscale", "cannot be scaled", remedy);
    }
}

#[test]
fn revision_without_rules_serializes_unchanged() {
    let plain = with_autoscale(json!(null), json!({}));
    let translation = translate_app(json!({"services": {"web": {"image": "nginx:1"}}}));
    let text = serde_json::to_string(&translation.revision).unwrap();
    assert!(!text.contains("autoscale"), "{text}");
    assert_eq!(plain.refusals.len(), 1, "a key without a value is a slip");
}

/// The bounds of a file that allows `vertical`.
#[track_caller]
fn vertical(rules: Value) -> Option<Vertical> {
    let translation = with_autoscale(rules.clone(), json!({}));
    assert_eq!(translation.refusals, [], "{rules}");
    deployment_of(&translation, "web").vertical
}

#[test]
fn vertical_bounds_add_no_horizontal_rule() {
    let file = json!({"vertical": {"apply": true, "max": {"cpus": 2, "memory": "1G"}}});
    let translation = with_autoscale(file.clone(), json!({}));
    let web = deployment_of(&translation, "web");
    assert_eq!((web.autoscale.as_ref(), web.replicas), (None, Replicas::Count(1)));
    let cpu_millis = Some(Bounds { min: 50, max: 2_000 });
    let memory = Some(Bounds { min: 32 << 20, max: 1 << 30 });
    assert_eq!(vertical(file), Some(Vertical { cpu_millis, memory, window_ms: 300_000 }));
    assert_eq!(Vertical::WINDOW.as_millis(), 300_000);
    let file = json!({"vertical": {"apply": "true", "window": "30s",
        "min": {"memory": 10485760}, "max": {"memory": "20M"}}});
    let memory = Some(Bounds { min: 10 << 20, max: 20 << 20 });
    assert_eq!(vertical(file), Some(Vertical { cpu_millis: None, memory, window_ms: 30_000 }));
    let small = json!({"vertical": {"apply": true, "max": {"cpus": "0.01"}}});
    assert_eq!(vertical(small).unwrap().cpu_millis, Some(Bounds { min: 10, max: 10 }));
    for apply in [json!(false), json!("false")] {
        assert_eq!(vertical(json!({"vertical": {"apply": apply, "max": {"cpus": 1}}})), None);
    }
    // Beside rules for something else.
    let both =
        json!({"max": 3, "connections": 50, "vertical": {"apply": true, "max": {"cpus": 1}}});
    assert_eq!(read(both.clone()).max, 3);
    assert!(vertical(both).is_some());
}

#[test]
fn invalid_bounds_are_refused() {
    let check = |vertical: Value, path: &str, reason: &str, remedy: &str| {
        let path = format!("x-autoscale.vertical{path}");
        check_refused(json!({"vertical": vertical}), json!({}), &path, reason, remedy);
    };
    check(json!(true), "", "is not a mapping", "apply: true");
    check(json!({"apply": true}), "", "it has no `max`", "max:");
    check(json!({"apply": 1, "max": {"cpus": 1}}), ".apply", "not a boolean", "`true`");
    check(json!({"apply": true, "max": {}}), ".max", "neither `cpus` nor `memory`", "max:");
    check(json!({"apply": true, "most": 1, "max": {"cpus": 1}}), ".most", "unknown key", "window");
    let max = |max: Value| json!({"apply": true, "max": max});
    for cpus in [json!(0), json!(-1), json!("NaN"), json!("inf"), json!(1e18), json!("a lot")] {
        check(max(json!({"cpus": cpus})), ".max.cpus", "not a valid limit", "cpus: 0.5");
    }
    for memory in [json!("5M"), json!(-1), json!("NaN"), json!("9999999G"), json!(null)] {
        check(max(json!({"memory": memory})), ".max.memory", "not a valid limit", "memory: 512M");
    }
    let both = |min: Value, max: Value| json!({"apply": true, "min": min, "max": max});
    check(
        both(json!({"cpus": 2}), json!({"cpus": 1})),
        ".min.cpus",
        "`cpus` in `min` is higher than in `max`",
        "increase `max`",
    );
    check(
        both(json!({"memory": "64M"}), json!({"cpus": 1})),
        ".min.memory",
        "`max` has no `memory`",
        "max:",
    );
    let window = json!({"apply": true, "window": "2h", "max": {"cpus": 1}});
    check(window, ".window", "between 1 and 3600 seconds", "15s");
}

#[test]
fn vertical_and_horizontal_scaling_on_one_metric_is_refused() {
    let max = json!({"cpus": 1, "memory": "1G"});
    let vertical = json!({"apply": true, "max": max});
    let path = "x-autoscale.vertical.max.cpus";
    // The rule that holds where the file names none.
    let rules = json!({"max": 3, "vertical": vertical});
    check_refused(rules, json!({}), path, "also depends on `cpu`", "remove `cpus`");
    let rules = json!({"max": 3, "memory": 80, "vertical": vertical});
    let path = "x-autoscale.vertical.max.memory";
    check_refused(rules, json!({}), path, "also depends on `memory`", "remove `memory`");
    let rules = json!({"vertical": vertical});
    let path = "x-autoscale.vertical.max.cpus";
    check_refused(rules.clone(), json!({"cpu_quota": 50000}), path, "set the same limit", "`cpus`");
    let job = json!({"deploy": {"mode": "replicated-job"}});
    check_refused(rules, job, "x-autoscale", "cannot be scaled vertically", "remove `vertical`");
}
