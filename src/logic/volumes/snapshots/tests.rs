//! Updates with snapshots in a cluster of one host.

use super::*;
use crate::network::endpoints::network_intent;
use crate::testing::{Cluster, app, bind, deployment, host, mounting, revision, volume};
use crate::volumes::aside::due;
use muster_model::{
    Health, Held, HostStandbys, Mount, Phase, PublishedPort, ReplicaStatus, Revision, ServiceName,
};

const NOW: WallSeconds = WallSeconds(1_800_000_000);

fn shop(sequence: u64, image: &str) -> Revision {
    let mut web = deployment(image, 1);
    let port =
        serde_json::json!({"published": 80, "target": 80, "protocol": "tcp", "mode": "ingress"});
    web.ports = vec![serde_json::from_value::<PublishedPort>(port).unwrap()];
    revision(sequence, &[("db", mounting(&[volume("data")])), ("web", web)])
}

fn submit(cluster: &mut Cluster, mut next: Revision, request: Option<SnapshotRequest>) {
    next.parents = vec![cluster.state.winner(&app()).unwrap().id().clone()];
    next.origin.snapshot =
        request.and_then(|request| cluster.look(|view| order(view, &app(), request, NOW)).unwrap());
    cluster.submit(next);
}

fn stage(cluster: &Cluster) -> SnapshotStage {
    cluster.current().snapshot.unwrap().stage
}

/// Plans a few times, while replicas stop as planned. `update` changes the status of `web`.
fn step(cluster: &mut Cluster, update: fn(&mut ReplicaStatus)) {
    for _ in 0..4 {
        let held = cluster.current().held;
        cluster.report(|status| match held.contains_key(&status.replica.service) {
            true => {
                (status.phase, status.ready, status.held) =
                    (Phase::Pending, false, Some(Held::Stopped))
            }
            false if status.replica.service.as_str() == "web" => update(status),
            false => {}
        });
        cluster.plan();
    }
}

fn starting(status: &mut ReplicaStatus) {
    (status.ready, status.health) = (false, Health::Starting);
}

fn unhealthy(status: &mut ReplicaStatus) {
    (status.ready, status.health) = (false, Health::Unhealthy);
}

/// Reports the result of the current stage, and plans.
fn finish_stage(cluster: &mut Cluster, result: Result<(), &str>) {
    let SnapshotProgress { order, stage, .. } = cluster.current().snapshot.unwrap();
    let report = SnapshotReport { order, stage, result: Some(result.map_err(str::to_owned)) };
    cluster.report_standbys(
        1,
        &HostStandbys { snapshots: [(app(), report)].into(), ..HostStandbys::default() },
    );
    step(cluster, starting);
}

/// Returns a cluster whose containers have stopped for the snapshot before an update.
fn stopped() -> Cluster {
    let mut cluster = Cluster::running(1, shop(1, "web:1"));
    submit(&mut cluster, shop(2, "web:2"), Some(SnapshotRequest::Take));
    step(&mut cluster, starting);
    assert_eq!((stage(&cluster), cluster.current().held.len()), (SnapshotStage::Stopping, 2));
    finish_stage(&mut cluster, Ok(()));
    cluster
}

fn on_trial() -> Cluster {
    let mut cluster = stopped();
    assert_eq!(cluster.look(tasks)[0].data, ["shop_data".to_owned()].into());
    cluster.add_volume(1, &copy_name("shop_data", NOW));
    finish_stage(&mut cluster, Ok(()));
    assert_eq!((stage(&cluster), cluster.current().held.len()), (SnapshotStage::Trial, 0));
    cluster
}

fn has_traffic(cluster: &Cluster) -> bool {
    let intent = cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet));
    intent.published.iter().any(|port| !port.endpoints.is_empty())
}

fn due_rollback(cluster: &Cluster) -> Option<(String, Option<SnapshotRequest>)> {
    cluster.look(|view| rollback(view, &app()).map(|due| (due.command, due.snapshot)))
}

#[test]
fn traffic_only_flows_once_the_plan_has_ended_the_trial() {
    let mut cluster = on_trial();
    cluster.report(|_| {});
    assert!(!has_traffic(&cluster));
    cluster.plan();
    assert!(stage(&cluster) == SnapshotStage::Done && has_traffic(&cluster));
    step(&mut cluster, unhealthy);
    assert_eq!(due_rollback(&cluster), None, "clients may rely on its writes");
}

#[test]
fn version_that_fails_its_trial_is_rolled_back_with_the_data() {
    let mut cluster = on_trial();
    step(&mut cluster, unhealthy);
    let (command, request) = due_rollback(&cluster).unwrap();
    assert_eq!(command, "rollback to 1 with data (automatic)");
    assert!(
        cluster.current().undone.values().all(|reason| reason.contains("`web/1` is not healthy"))
    );
    submit(&mut cluster, shop(3, "web:1"), request);
    step(&mut cluster, starting);
    finish_stage(&mut cluster, Ok(()));
    assert_eq!((stage(&cluster), cluster.current().held.len()), (SnapshotStage::Restoring, 2));
    assert!(cluster.look(needed).contains(&copy_name("shop_data", NOW)));
    finish_stage(&mut cluster, Ok(()));
    cluster.settle();
    assert!(stage(&cluster) == SnapshotStage::Done && has_traffic(&cluster));
}

#[test]
fn new_version_never_starts_without_its_snapshot() {
    let mut cluster = stopped();
    finish_stage(&mut cluster, Err("the disk is full"));
    assert_eq!(cluster.current().held.len(), 2);
    assert_eq!(due_rollback(&cluster), Some(("rollback to 1 (automatic)".to_owned(), None)));
}

#[test]
fn data_that_another_app_uses_is_not_restored_automatically() {
    let mut cluster = on_trial();
    cluster.planned_for("wiki", Plan { snapshot: None, ..cluster.current() }, |_| ());
    step(&mut cluster, unhealthy);
    assert_eq!(due_rollback(&cluster).unwrap().1, None);
}

#[test]
fn order_survives_a_revision_that_follows_at_once() {
    let mut cluster = Cluster::running(1, shop(1, "web:1"));
    submit(&mut cluster, shop(2, "web:2"), Some(SnapshotRequest::Take));
    submit(&mut cluster, shop(3, "web:2"), None);
    let progress = cluster.plan().unwrap().snapshot.unwrap();
    assert_eq!((progress.sequence, progress.changed), (2, [ServiceName::from("web")].into()));
}

#[test]
fn snapshot_has_the_data_that_services_write_to() {
    let check = |mounts: &[Mount], expected: Result<&str, SnapshotError>| {
        let mut file = revision(1, &[("db", mounting(mounts))]);
        file.volumes.entry("cache".to_owned()).and_modify(|spec| spec.backup.skip = true);
        let sources = Cluster::running(1, file).look(|view| prepare(view, &app()));
        let names =
            sources.map(|found| Vec::from_iter(found.data.into_values().flatten()).join(" "));
        assert_eq!(names, expected.map(str::to_owned));
    };
    let read_only = |mount| Mount { read_only: true, ..mount };
    check(&[volume("data"), volume("cache"), read_only(volume("models"))], Ok("shop_data"));
    check(&[bind("/var/run/docker.sock"), read_only(bind("/media"))], Ok(""));
    let (path, command) = ("/media".to_owned(), "muster volume include");
    check(&[bind("/media")], Err(SnapshotError::Undecided { path, command }));
}

#[test]
fn snapshot_is_only_restored_beside_the_current_data() {
    let mut cluster = on_trial();
    cluster.settle();
    let restore = |cluster: &Cluster| {
        cluster.look(|view| order(view, &app(), SnapshotRequest::Restore(NOW.0), NOW)).map(drop)
    };
    assert_eq!(restore(&cluster), Ok(()));
    cluster.change(1, |facts| facts.volumes.clear());
    assert_eq!(restore(&cluster), Err(SnapshotError::Deleted("shop_data".to_owned())));
    cluster.add(2, |_| {});
    let pins = [("shop_data".to_owned(), host(2))].into();
    cluster.planned_by(1, Plan { pins, ..cluster.current() });
    assert!(matches!(restore(&cluster), Err(SnapshotError::Moved { .. })));
}

#[test]
fn app_that_is_down_only_starts_once_its_snapshot_is_restored() {
    let mut cluster = on_trial();
    let mut plan = cluster.settle();
    plan.snapshots[0].data.entry(host(1)).or_default().insert("shop_web-1_0123".to_owned());
    cluster.planned_by(1, plan);
    submit(&mut cluster, Revision { intent: Intent::Remove, ..shop(3, "web:2") }, None);
    cluster.settle();
    let take = cluster.look(|view| order(view, &app(), SnapshotRequest::Take, NOW));
    assert_eq!(take, Err(SnapshotError::NotRunning(app())));
    submit(&mut cluster, shop(4, "web:1"), Some(SnapshotRequest::Restore(NOW.0)));
    step(&mut cluster, starting);
    finish_stage(&mut cluster, Ok(()));
    assert_eq!((stage(&cluster), cluster.current().held.len()), (SnapshotStage::Restoring, 2));
    assert_eq!(cluster.look(tasks)[0].data, ["shop_data".to_owned()].into());
}

#[test]
fn only_a_rollback_ends_an_update_before_it_is_ready() {
    let check = |cluster: &Cluster, command: &str, image: &str| {
        let mut next = shop(4, image);
        command.clone_into(&mut next.origin.command);
        cluster.look(|view| check_change(view, &next))
    };
    let down = |cluster: &mut Cluster| {
        submit(cluster, Revision { intent: Intent::Remove, ..shop(3, "web:2") }, None);
        cluster.settle();
    };
    assert_eq!(check(&stopped(), "restart", "web:2"), Err(SnapshotError::OnTrial(app())));
    let mut cluster = on_trial();
    assert_eq!(check(&cluster, "stop", "web:2"), Err(SnapshotError::OnTrial(app())));
    assert_eq!(check(&cluster, "up", "web:3"), Err(SnapshotError::OnTrial(app())));
    down(&mut cluster);
    for (command, image) in [("up", "web:1"), ("up", "web:2"), ("rollback to 2", "web:2")] {
        assert_eq!(check(&cluster, command, image), Err(SnapshotError::Interrupted(app(), 1)));
    }
    assert_eq!(check(&cluster, "rollback to 1", "web:1"), Ok(()));

    let mut ready = on_trial();
    ready.settle();
    assert_eq!(check(&ready, "restart", "web:2"), Ok(()));
    down(&mut ready);
    assert_eq!(check(&ready, "up", "web:2"), Ok(()));
}

#[test]
fn failover_during_the_trial_returns_to_the_old_version() {
    let mut cluster = on_trial();
    assert!(cluster.look(|view| is_on_trial(view, ["shop_data"])));
    cluster.add(2, |_| {});
    let pins = [("shop_data".to_owned(), host(2))].into();
    cluster.planned_by(1, Plan { pins, ..cluster.current() });
    step(&mut cluster, starting);
    assert_eq!(due_rollback(&cluster), Some(("rollback to 1 (automatic)".to_owned(), None)));
}

#[test]
fn only_the_newest_snapshots_of_a_volume_are_kept() {
    let taken = |age| SetAsideVolume {
        original: "v".to_owned(),
        reason: Reason::Snapshot,
        at: WallSeconds(NOW.0 - age),
    };
    let all = [1, 2, 4, 3].map(taken);
    assert_eq!(due(&all, NOW, false), [&taken(4)]);
}

#[test]
fn existing_data_that_only_the_next_version_writes_to_is_new() {
    let with = |mounts: &[Mount]| revision(1, &[("db", mounting(mounts))]);
    let current = with(&[volume("data"), bind("/srv/uploads")]);
    let mut cluster = Cluster::running(1, with(&[volume("data")]));
    cluster.add_volume(1, "shop_old");
    for (mount, expected) in [
        (volume("data"), None),
        (volume("empty"), None),
        (volume("old"), Some("shop_old")),
        (bind("/srv/uploads/photos"), None),
        (bind("/srv/media"), Some("/srv/media")),
        (Mount { read_only: true, ..bind("/srv/media") }, None),
    ] {
        let next = with(std::slice::from_ref(&mount));
        let found = cluster.look(|view| sources::new_data(view, &current, &next));
        assert_eq!(found.as_deref(), expected, "{mount:?}");
    }
}
