//! Plans for projects with limits.

use data_encoding::BASE64;

use crate::placement::quota::{Cost, Quota, used};
use crate::testing::{Cluster, app, deployment, host, revision, short, volume};
use muster_model::{
    Bounds, Deployment, Plan, ProjectAmounts, ProjectEntry, Replicas, RunAction, RunRequest, Size,
    StoredChange, StoredInfo, Variant, Vertical, Waiting, WallSeconds,
};

fn store(cluster: &mut Cluster, entry: &ProjectEntry) {
    let text = BASE64.encode(&serde_json::to_vec(entry).unwrap());
    let file = Some((StoredInfo::default(), text));
    cluster.state.store(&StoredChange { name: entry.name(), file });
}

fn limit(cluster: &mut Cluster, change: impl FnOnce(&mut ProjectAmounts)) {
    let mut limits = ProjectAmounts::default();
    change(&mut limits);
    store(cluster, &ProjectEntry::Limits { app: app(), limits });
}

fn sized(image: &str, replicas: u32, cpu_millis: u64) -> Deployment {
    let mut deployment = deployment(image, replicas);
    deployment.container.resources.cpu_limit_millis = Some(cpu_millis);
    deployment
}

fn waiting(plan: &Plan) -> Vec<String> {
    plan.waiting.iter().map(|(replica, reason)| format!("{replica}: {reason}")).collect()
}

#[test]
fn replicas_beyond_a_limit_wait_until_it_is_raised() {
    let mut cluster = Cluster::new(2);
    limit(&mut cluster, |limits| limits.cpu_millis = Some(1000));
    let plan = cluster.deploy(revision(1, &[("web", sized("a", 3, 500))]));
    assert_eq!(
        waiting(&plan),
        ["shop/web/3: waiting until `web` fits within the app's limit of 1 CPU"]
    );
    assert!(plan.waiting["shop/web/3"].needs_somebody());
    assert_eq!(used(&cluster.state, &plan).cpu_millis, 1000);
    limit(&mut cluster, |limits| limits.cpu_millis = Some(1500));
    assert_eq!(cluster.settle().assignments.len(), 3);
}

#[test]
fn container_without_a_limit_waits_if_the_project_has_one() {
    let mut cluster = Cluster::new(1);
    limit(&mut cluster, |limits| limits.cpu_millis = Some(1000));
    cluster.submit(revision(1, &[("web", sized("a", 1, 0))]));
    assert_eq!(
        waiting(&cluster.settle()),
        ["shop/web/1: waiting until `web` has a CPU limit, as the app requires"]
    );
}

#[test]
fn lowered_limit_does_not_block_replicas_updates_or_failover() {
    let mut cluster = Cluster::running(3, revision(1, &[("web", sized("a", 3, 500))]));
    limit(&mut cluster, |limits| (limits.replicas, limits.memory) = (Some(1), Some(1)));
    assert_eq!(cluster.plan(), None);
    let updated = cluster.deploy(revision(2, &[("web", sized("b", 3, 500))]));
    assert!(
        updated.assignments.iter().all(|assignment| assignment.generation.0 == 2),
        "{:?}",
        short(&updated)
    );
    cluster.kill(3);
    let moved = cluster.settle();
    assert_eq!((moved.assignments.len(), waiting(&moved)), (3, Vec::new()));
    assert!(moved.assignments.iter().all(|assignment| assignment.host != host(3)));
}

#[test]
fn replica_keeps_its_old_size_if_the_new_one_does_not_fit() {
    let mut cluster = Cluster::new(1);
    limit(&mut cluster, |limits| limits.cpu_millis = Some(1000));
    let before = cluster.deploy(revision(1, &[("web", sized("a", 1, 500))]));
    let after = cluster.deploy(revision(2, &[("web", sized("a", 1, 2000))]));
    assert_eq!((short(&after), after.waiting.len()), (short(&before), 1));
}

#[test]
fn global_services_and_pods_count_every_container() {
    let mut cluster = Cluster::new(3);
    limit(&mut cluster, |limits| limits.replicas = Some(5));
    let global = Deployment { replicas: Replicas::Global, ..deployment("a", 1) };
    let companion = Deployment { joins: Some("web".into()), ..global.clone() };
    let plan = cluster.deploy(revision(1, &[("web", global), ("proxy", companion)]));
    assert_eq!((plan.assignments.len(), plan.waiting.len()), (4, 1), "{:?}", short(&plan));
}

#[test]
fn runs_wait_for_quota() {
    let mut cluster = Cluster::new(1);
    cluster.wall = Some(WallSeconds(1_800_000_000));
    limit(&mut cluster, |limits| limits.replicas = Some(2));
    cluster.deploy(revision(1, &[("web", deployment("a", 1))]));
    let action = RunAction::Run { of: "web".into(), variant: Variant::default() };
    cluster.ask(1, &[1, 2].map(|number| RunRequest { number, wish: action.clone(), by: None }));
    assert_eq!(
        waiting(&cluster.settle()),
        ["shop/web-run/2: waiting until `web-run` fits within the app's limit of 2 replicas"]
    );
}

#[test]
fn volume_quota_blocks_only_new_replicas_with_volumes() {
    let mut cluster = Cluster::new(1);
    limit(&mut cluster, |limits| limits.volume_size = Some(1 << 20));
    store(&mut cluster, &ProjectEntry::Volumes { app: app(), bytes: 2 << 20 });
    let mut db = deployment("db", 1);
    db.container.mounts.push(volume("data"));
    cluster.submit(revision(1, &[("db", db), ("web", deployment("a", 1))]));
    assert_eq!(
        waiting(&cluster.settle()),
        ["shop/db/1: waiting until `db` fits within the app's limit of 1 MiB in volumes"]
    );
}

#[test]
fn quota_caps_vertical_scaling_but_never_forces_a_shrink() {
    let bounds = Some(Bounds { min: 100, max: 4000 });
    let vertical = Vertical { cpu_millis: bounds, memory: None, window_ms: 0 };
    let used = Cost { cpu_millis: 1000, ..Cost::default() };
    let current = Size { cpu_millis: Some(500), memory: None };
    for (limit, max) in [(None, 4000), (Some(2000), 1000), (Some(1000), 500), (Some(10), 500)] {
        let limits = ProjectAmounts { cpu_millis: limit, ..ProjectAmounts::default() };
        let narrowed = Quota { limits, volume_size: None }.narrow(used, vertical, current, 2);
        assert_eq!(narrowed.cpu_millis, Some(Bounds { min: 100, max }), "{limit:?}");
    }
}

#[test]
fn waiting_reason_is_readable_by_older_agents() {
    let waiting =
        Waiting::Dependency { service: "web".into(), until: "x".into(), over_limit: true };
    let json =
        serde_json::json!({"dependency": {"service": "web", "until": "x", "over_limit": true}});
    assert_eq!(serde_json::to_value(waiting).unwrap(), json);
}
