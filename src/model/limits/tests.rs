//! Revisions that only a request to the API can contain. Those from Compose files are tested with the command line.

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
fn replica_limit_counts_services_hosts_and_pod_members() {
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
