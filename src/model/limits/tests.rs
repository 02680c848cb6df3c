//! Revisions that only a request to the API can contain. Revisions from Compose files are tested with the command line.

use super::*;
use crate::testing::{bind, deployment, revision};
use crate::{Check, FileSpec, PathMatch, ProbeAction, ProxyRule, Route};

/// Returns the limit that `n_services` copies of a changed deployment exceed on 100 hosts.
fn exceeded(n_services: usize, change: impl Fn(&mut Deployment)) -> Option<Limit> {
    let mut one = deployment("web", 1);
    change(&mut one);
    let mut app = revision(1, &[("leader", deployment("web", REPLICAS_MAX))]);
    app.deployments.extend((0..n_services).map(|n| (format!("s{n}").as_str().into(), one.clone())));
    check(&app, 100).err().map(|exceeded| exceeded.limit)
}

#[test]
fn replica_limit_counts_services_hosts_and_pod_services() {
    let count =
        |count| move |deployment: &mut Deployment| deployment.replicas = Replicas::Count(count);
    assert_eq!(exceeded(4, count(10_000)), None);
    assert_eq!(exceeded(1, count(10_001)), Some(Limit::Replicas));
    assert_eq!(exceeded(1, count(u32::MAX)), Some(Limit::Replicas));
    assert_eq!(exceeded(5, count(10_000)), Some(Limit::AppReplicas));
    assert_eq!(exceeded(400, |deployment| deployment.replicas = Replicas::Global), None);
    assert_eq!(
        exceeded(401, |deployment| deployment.replicas = Replicas::Global),
        Some(Limit::AppReplicas)
    );
    assert_eq!(
        exceeded(5, |deployment| deployment.joins = Some("leader".into())),
        Some(Limit::AppReplicas)
    );
    assert_eq!(exceeded(10_000, |_| ()), Some(Limit::Services));
}

#[test]
fn size_limits_count_every_replica() {
    let settings = |deployment: &mut Deployment| {
        deployment.replicas = Replicas::Count(2_000);
        deployment.container.command = Some(vec!["x".repeat(100_000)]);
    };
    assert_eq!(exceeded(1, settings), Some(Limit::Expanded));
    let files = |count| {
        move |deployment: &mut Deployment| {
            deployment.replicas = Replicas::Count(count);
            let file = serde_json::json!({"target": "/a", "content": "", "mode": 0});
            let file: FileSpec = serde_json::from_value(file).unwrap();
            deployment.container.files.push(FileSpec { content: "x".repeat(1 << 20), ..file });
        }
    };
    assert_eq!(exceeded(1, files(8_192)), None);
    assert_eq!(exceeded(1, files(8_193)), Some(Limit::ExpandedFiles));
}

#[test]
fn other_counts_and_intervals_are_limited() {
    let mounts =
        |deployment: &mut Deployment| deployment.container.mounts = vec![bind("/a"); 1_001];
    assert_eq!(exceeded(1, mounts), Some(Limit::Mounts));
    let routes = |deployment: &mut Deployment| {
        let hosts = (0..300).map(|n| format!("{n}.example.org")).collect();
        let paths = vec![PathMatch::Prefix("/a".to_owned()); 300];
        deployment.routes = vec![Route { hosts, paths, ..Route::default() }];
    };
    assert_eq!(exceeded(1, routes), Some(Limit::Addresses));
    let regexes = |deployment: &mut Deployment| {
        let matcher = Some(Matcher::Any(vec![Matcher::PathRegex("a".to_owned()); 1_001]));
        let rule = Some(ProxyRule { matcher, ..ProxyRule::default() });
        deployment.routes = vec![Route { rule, ..Route::default() }];
    };
    assert_eq!((exceeded(1, regexes), exceeded(2, regexes)), (None, Some(Limit::Regexes)));
    for interval_ms in [0, u64::MAX] {
        let check = Check {
            ask: ProbeAction::Tcp { port: 80 },
            interval_ms,
            timeout_ms: 1_000,
            retries: 1,
            start_period_ms: 0,
            start_interval_ms: 1_000,
        };
        let found = exceeded(1, |deployment| deployment.checks.live = Some(check.clone()));
        assert_eq!(found, Some(Limit::CheckInterval));
    }
}

#[test]
fn schedules_must_be_valid_and_due() {
    for (cron, expected) in [
        ("0 0 29 2 *".to_owned(), None),
        ("0 0 30 2 *".to_owned(), Some(Limit::InvalidSchedule)),
        ("soon".to_owned(), Some(Limit::InvalidSchedule)),
        (format!("{}0 * * * *", "0,".repeat(600)), Some(Limit::ScheduleLength)),
    ] {
        let job =
            serde_json::json!({"deployment": deployment("job", 1), "schedule": [{"cron": cron}]});
        let mut app = revision(1, &[]);
        app.jobs.insert("job".into(), serde_json::from_value(job).unwrap());
        assert_eq!(check(&app, 1).err().map(|exceeded| exceeded.limit), expected, "{cron}");
    }
}

#[test]
fn small_settings_that_cost_much_work_are_limited() {
    use serde_json::json;

    let templates = json!({"service": "web"});
    let filled = |text: &str| json!({"image": "web", "templates": templates, "hostname": text});
    let aliases = |n| json!({"default": {"aliases": vec!["a"; n]}});
    let on_main = json!({"leader": {"condition": "started", "required": true}});
    let long_rule = Route {
        rule: Some(ProxyRule {
            matcher: Some(Matcher::PathRegex("a".repeat(1 << 20))),
            ..ProxyRule::default()
        }),
        ..Route::default()
    };
    for (n_services, n_replicas, key, value, expected) in [
        (1, 1, "update", json!({"parallelism": 1, "delay_ms": u64::MAX}), Some(Limit::Duration)),
        (1, 1, "auto_update", json!({"after_seconds": u64::MAX}), Some(Limit::Duration)),
        (1, 1, "auto_update", json!({"window": "a".repeat(1_025)}), Some(Limit::ScheduleLength)),
        (1, 1, "placement", json!({"spread": vec!["a"; 65]}), Some(Limit::ShortList)),
        (1, 1, "placement", json!({"linked": ["/a".repeat(2_049)]}), Some(Limit::Path)),
        (1, 1, "networks", aliases(1_001), Some(Limit::List)),
        (1, 250, "networks", aliases(1_000), None),
        (1, 251, "networks", aliases(1_000), Some(Limit::Aliases)),
        (99, 1, "depends_on", on_main.clone(), None),
        (100, 1, "depends_on", on_main, Some(Limit::Dependencies)),
        (256, 1, "joins", json!("s0"), None),
        (257, 1, "joins", json!("s0"), Some(Limit::Companions)),
        (4, 10_000, "container", filled("{{.Task.Slot}}"), None),
        (
            1,
            10_000,
            "container",
            filled("{{range 9}}{{$.Task.Slot}}{{end}}"),
            Some(Limit::Templates),
        ),
        (1, 1, "routes", json!([long_rule]), Some(Limit::Rule)),
    ] {
        let found = exceeded(n_services, |one| {
            let mut json = json!(deployment("web", n_replicas));
            json[key] = value.clone();
            *one = serde_json::from_value(json).unwrap();
        });
        assert_eq!(found, expected, "{key}, {n_services} services, {n_replicas} replicas");
    }
    for every in [0, u64::MAX] {
        let mut app = revision(1, &[]);
        let rules = crate::StandbyRules { every, ..Default::default() };
        app.data.choices.insert("/srv".to_owned(), DataChoice::Rules(rules));
        assert_eq!(check(&app, 1).unwrap_err().limit, Limit::StandbyInterval);
    }
}
