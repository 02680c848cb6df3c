//! Makes one string, list, mapping or number of a revision after the other as large as the limits allow.
//!
//! Most strings and lists are only bounded by the size of an app. They get a part of that, because each would take
//! seconds; `MUSTER_SIM_PARTS=1` gives them all of it.

use muster_model::limits::{self, BYTES_MAX, COLLECTIONS_MAX, Footprint, VALUES_MAX};
use muster_model::testing::{bind, deployment, revision, volume};
use muster_model::{Matcher, PathMatch, ProxyRule, Revision, Route, ScaleBehavior, StandbyRules};
use serde_json::{Value, json};

use super::{N_HOSTS, count, current_case, deploy_and_remove};
use crate::env_number;
use crate::simulator::world::host_id;

/// Number of parts into which the size of an app is divided.
const PARTS: u64 = 256;
/// Maximum work for a value of the full size, besides that for the sample itself.
const ALLOCATIONS_MAX: u64 = 200_000_000;
const ALLOCATED_BYTES_MAX: u64 = 32 << 30;

/// Returns a revision with something in its strings, lists and mappings.
fn sample() -> Value {
    let (map, list) = (json!({"a": "a"}), json!(["a"]));
    let hook = json!({"command": list, "user": "a", "working_dir": "/", "environment": map});
    let mut container = json!({
        "image": "a", "mounts": [volume("data"), bind("/srv/{{.Task.Slot}}")],
        "files": [{"target": "/a", "content": "YWFh", "mode": 0}],
        "devices": [["/dev/null", "/dev/a", "r"]], "ulimits": {"a": [1, 1]}, "logging": ["a", map],
        "health": {"test": list, "interval_ms": 1, "timeout_ms": 1, "retries": 1},
        "resources": {"cpu_reserved_millis": 1, "memory_reserved": 1, "memory_limit": 1},
        "hooks": {"pre_start": [{"container": {"image": "a"}, "per_replica": true}], "post_start": [hook], "pre_stop": [hook]},
        "templates": {"service": "web", "labels": map}, "hostname": "{{.Task.Slot}}", "stop_grace_ms": 1,
    });
    for (keys, value) in [
        ("user working_dir domainname stop_signal pid ipc userns runtime", json!("a")),
        ("command entrypoint group_add cap_add cap_drop security_opt extra_hosts", list.clone()),
        ("dns dns_search dns_opt expose", list.clone()),
        ("environment labels sysctls", map.clone()),
    ] {
        keys.split(' ').for_each(|key| container[key] = value.clone());
    }
    let mut web = deployment("a", 2);
    web.container = serde_json::from_value(container).unwrap();
    let matcher = Some(Matcher::Any(vec![Matcher::PathRegex("a".to_owned())]));
    web.routes = vec![Route {
        hosts: ["a.test".to_owned()].into(),
        paths: vec![PathMatch::Prefix("/a".to_owned())],
        port: Some(80),
        rule: Some(ProxyRule { matcher, ..ProxyRule::default() }),
        ..Route::default()
    }];
    let mut app = revision(1, &[("web", web), ("db", deployment("a", 1))]);
    app.volumes.get_mut("data").unwrap().standby = Some(StandbyRules::default());
    // The host with the paths.
    app.origin.host = host_id(1);
    let mut app = json!(app);
    let check = json!({
        "ask": {"exec": {"command": list}}, "interval_ms": 100, "timeout_ms": 1, "retries": 1,
        "start_period_ms": 1, "start_interval_ms": 100,
    });
    let keys = json!({
        "depends_on": {"none": {"condition": "started", "required": false}},
        "placement": {
            "constraints": [{"attribute": "node.labels.a", "equal": false, "value": "a"}],
            "spread": ["node.labels.a"], "max_replicas_per_host": 9, "linked": list, "per_host": list,
        },
        "update": {"parallelism": 1, "delay_ms": 1, "monitor_ms": 1, "drain_ms": 1}, "attempt": 1,
        "ports": [{"published": 81, "target": 80, "protocol": "tcp", "mode": "ingress"}],
        "networks": {"default": {"aliases": list}}, "name_servers": ["192.0.2.1"],
        "checks": {"ready": check}, "reload": "HUP", "container_name": "a",
        "backup": {"before": [hook]}, "auto_update": {"after_seconds": 1, "window": "always"},
    });
    let web = app["deployments"]["web"].as_object_mut().unwrap();
    web.extend(keys.as_object().unwrap().clone());
    app["deployments"]["db"]["autoscale"] = json!({
        "min": 1, "max": 2, "interval_ms": 1_000, "tolerance": 0.1,
        "rules": [{"metric": {"json": {"url": "a", "path": "a"}}, "target": {"per_replica": 1.0}}],
        "up": ScaleBehavior::up(), "down": ScaleBehavior::down(),
    });
    app["volumes"]["data"]["labels"] = map.clone();
    app["networks"]["default"]["labels"] = map;
    let schedule = json!([{"cron": "* * * * *", "timezone": "UTC"}]);
    app["jobs"] = json!({"job": {"deployment": deployment("a", 1), "schedule": schedule}});
    json!(serde_json::from_value::<Revision>(app).unwrap())
}

/// Returns the JSON pointers of a value and of all that it contains.
fn pointers(value: &Value, at: &str) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Array(all) => all.iter().enumerate().map(|(n, it)| (n.to_string(), it)).collect(),
        Value::Object(all) => all.iter().map(|(key, it)| (key.clone(), it)).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    };
    let below = children.into_iter().flat_map(|(key, it)| pointers(it, &format!("{at}/{key}")));
    below.chain([at.to_owned()]).collect()
}

/// Returns a value that is larger by `n`. Strings get the characters that are searched for.
fn grown(value: &Value, n: u64) -> Option<Value> {
    let distinct = |value: &Value, n| {
        value.as_str().map_or_else(|| value.clone(), |it| json!(format!("{it}{n}")))
    };
    Some(match value {
        Value::Number(number) => json!(number.as_u64()?.saturating_add(n)),
        Value::String(text) => json!(text.clone() + &"a./{{".repeat(n as usize)),
        Value::Array(all) => {
            let first = all.first()?;
            all.iter().cloned().chain((0..n).map(|n| distinct(first, n))).collect()
        }
        Value::Object(all) => {
            let (key, first) = all.iter().next()?;
            all.clone()
                .into_iter()
                .chain((0..n).map(|n| (format!("{key}{n}"), first.clone())))
                .collect()
        }
        Value::Null | Value::Bool(_) => return None,
    })
}

/// Returns the sample with the largest accepted value at a pointer, within a factor of two.
fn largest(sample: &Value, pointer: &str, parts: u64) -> Option<Revision> {
    let value = sample.pointer(pointer)?;
    let [small, large] = [0, 64].map(|n| grown(value, n).map(|it| Footprint::of(&it)));
    let fits = |max: u64, size: fn(Footprint) -> u64| {
        Some((max / parts * 64).checked_div(size(large?) - size(small?)).unwrap_or(u64::MAX))
    };
    let mut n = match value.is_number() {
        true => u64::MAX,
        false => (fits(BYTES_MAX, |it| it.bytes)?)
            .min(fits(VALUES_MAX, |it| it.values)?)
            .min(fits(COLLECTIONS_MAX, |it| it.collections)?),
    };
    let with = |n| {
        let mut app = sample.clone();
        *app.pointer_mut(pointer)? = grown(value, n)?;
        serde_json::from_value::<Revision>(app).ok()
    };
    // Structs and enums cannot grow.
    with(1).filter(|app| json!(app) != *sample)?;
    while n > 0 {
        match with(n).filter(|app| limits::check(app, N_HOSTS).is_ok()) {
            Some(app) => return Some(app),
            None => n /= 2,
        }
    }
    None
}

fn parts() -> u64 {
    env_number("MUSTER_SIM_PARTS").unwrap_or(PARTS)
}

#[test]
fn work_for_the_largest_value_of_each_string_and_list_is_bounded() {
    let (sample, test) = (sample(), "largest::values::weigh_one_case");
    let base = count(test, "sample");
    let mut pointers = pointers(&sample, "");
    pointers.retain(|at| {
        !sample.pointer(at).unwrap().is_number() && largest(&sample, at, 16_384).is_some()
    });
    assert!(pointers.len() > 100, "{pointers:?}");
    pointers.retain(|pointer| {
        let work = count(test, pointer);
        work.n_allocations > 3 * base.n_allocations + ALLOCATIONS_MAX / parts()
            || work.bytes > 3 * base.bytes + ALLOCATED_BYTES_MAX / parts()
    });
    assert!(pointers.is_empty(), "too much work: {pointers:?}");
}

/// Arithmetic is checked in tests, so an overflow panics.
#[test]
fn largest_numbers_do_not_overflow() {
    let sample = sample();
    let mut numbers = pointers(&sample, "");
    // `limits` has the largest numbers of replicas.
    numbers.retain(|at| sample.pointer(at).unwrap().is_u64() && !at.ends_with("/count"));
    let all: Vec<_> =
        numbers.iter().filter_map(|at| Some((at, largest(&sample, at, 1)?))).collect();
    assert!(all.len() > 30, "{numbers:?}");
    for (pointer, app) in all {
        println!("number {pointer}");
        deploy_and_remove(app);
    }
}

#[test]
#[ignore = "the subprocess of `work_for_the_largest_value_of_each_string_and_list_is_bounded`"]
fn weigh_one_case() {
    let mut app = match current_case().as_str() {
        "sample" => serde_json::from_value(sample()).unwrap(),
        pointer => largest(&sample(), pointer, parts()).unwrap(),
    };
    // On another host, `web` runs and has names. On this one, its containers are prepared.
    for host in [1, 0] {
        app.origin.host = host_id(host);
        let n_placed = deploy_and_remove(app.clone());
        assert!(n_placed == 3 || current_case() != "sample", "{n_placed}");
    }
}
