//! Revisions that are exactly at a limit, in the shape that costs the most.

use muster_model::limits::{self, Limit};
use muster_model::testing::{deployment, revision};
use muster_model::{Deployment, Revision};
use serde_json::{Value, json};

use super::{N_HOSTS, count, current_case, deploy_and_remove};

/// Maximum number of allocations for a revision, including those that make it.
const ALLOCATIONS_MAX: u64 = 8_000_000;
/// Maximum total size of these.
const BYTES_MAX: u64 = 3 << 30;

/// A name, the limit, the largest size within it, and the revision of a size.
type Case = (&'static str, Limit, usize, fn(usize) -> Revision);

const CASES: [Case; 9] = [
    ("schedules", Limit::Schedules, 1_000, |n| {
        jobs((0..n).map(|n| format!("{} {} * * 2 1#5", n % 60, n / 60)))
    }),
    ("skipped times", Limit::Schedules, 1_000, |n| {
        jobs((0..n).map(|n| format!("{} {} 2 * 3 0L", n % 60, n / 60)))
    }),
    ("chain of services", Limit::Services, 10_000, |n| {
        services(n, |k| with(1, json!({"depends_on": on(k.checked_sub(1))})))
    }),
    ("dependents", Limit::Dependencies, 999, |n| {
        services(n + 1, |k| match k {
            0 => with(1_000, json!({})),
            _ => with(1, json!({"depends_on": on([0])})),
        })
    }),
    ("replicas", Limit::Replicas, 10_000, |n| services(1, |_| with(n, json!({})))),
    ("companions", Limit::Companions, 256, |n| {
        services(n + 1, |k| match k {
            0 => with(10, json!({})),
            _ => with(10, json!({"joins": "s0", "networks": {}, "depends_on": on(k / 2..k)})),
        })
    }),
    ("aliases", Limit::Aliases, 250, |n| {
        let aliases: Vec<String> = (0..1_000).map(|n| format!("a{n}")).collect();
        let keys = json!({"networks": {"default": {"aliases": aliases}}, "endpoint_mode": "dnsrr"});
        services(1, |_| with(n, keys.clone()))
    }),
    ("templates", Limit::Templates, 668, |n| {
        let hostname = "{{range 1000}}{{$x := $.Task.Slot}}{{end}}12345678";
        let container = json!({"image": "a", "hostname": hostname, "templates": {"service": "s0"}});
        services(1, |_| with(n, json!({"container": container})))
    }),
    ("preferences", Limit::ShortList, 64, |n| {
        let spread: Vec<String> = (0..n).map(|n| format!("node.labels.l{n}")).collect();
        services(1, |_| with(1_000, json!({"placement": {"spread": spread}})))
    }),
];

/// Returns a deployment with these keys.
fn with(n_replicas: usize, keys: Value) -> Deployment {
    let mut all = json!(deployment("a", n_replicas as u32));
    all.as_object_mut()
        .unwrap()
        .extend(serde_json::from_value::<serde_json::Map<_, _>>(keys).unwrap());
    serde_json::from_value(all).unwrap()
}

fn on(services: impl IntoIterator<Item = usize>) -> Value {
    let how = json!({"condition": "started", "required": true, "restart": true});
    services.into_iter().map(|n| (format!("s{n}"), how.clone())).collect()
}

fn services(n: usize, one: impl Fn(usize) -> Deployment) -> Revision {
    let mut app = revision(1, &[("s0", deployment("a", 1))]);
    app.deployments = (0..n).map(|k| (format!("s{k}").as_str().into(), one(k))).collect();
    app
}

fn jobs(crons: impl Iterator<Item = String>) -> Revision {
    let schedule: Value =
        crons.map(|cron| json!({"cron": cron, "timezone": "Europe/Berlin"})).collect();
    let job = json!({"deployment": deployment("a", 1), "schedule": schedule});
    let mut app = services(1, |_| deployment("a", 1));
    app.jobs.insert("job".into(), serde_json::from_value(job).unwrap());
    app
}

#[test]
fn work_at_each_limit_is_bounded() {
    for name in CASES.map(|case| case.0).into_iter().chain(["stored"]) {
        let work = count("largest::limits::weigh_one_case", name);
        assert!(
            work.n_allocations <= ALLOCATIONS_MAX && work.bytes <= BYTES_MAX,
            "{name}: {work:?}"
        );
    }
}

#[test]
#[ignore = "the subprocess of `work_at_each_limit_is_bounded`"]
fn weigh_one_case() {
    let exceeded = |app: &Revision| limits::check(app, N_HOSTS).err().map(|it| it.limit);
    if current_case() == "stored" {
        // An older version has accepted these, which are never due.
        let never = ["0 0 30 2 *", "* * 2 * 3 0L", ", * * * *"];
        let app = jobs((0..1_000).map(|n| format!("{}{}", never[n % 3], " ".repeat(n / 3))));
        assert_eq!(exceeded(&app), Some(Limit::InvalidSchedule));
        deploy_and_remove(app);
        return;
    }
    let (_, limit, size, make) = CASES.into_iter().find(|case| case.0 == current_case()).unwrap();
    assert_eq!(exceeded(&make(size + 1)), Some(limit));
    let largest = make(size);
    assert_eq!(exceeded(&largest), None);
    assert!(deploy_and_remove(largest) > 0);
}
