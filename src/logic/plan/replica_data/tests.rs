//! Replicas with volumes of their own: where they start, and where they stay.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::targets::run_of;
use crate::testing::{
    Cluster, dependency, deployment, host, host_number, revision, short, templates, volume,
};
use muster_model::{
    Cause, Condition, Deployment, HostId, Plan, ReplicaData, ReplicaId, Replicas, Revision, Run,
    RunState, Waiting,
};

const GIB: u64 = 1 << 30;

/// A database of three replicas, each with the volume `data-N`.
fn db(image: &str) -> Deployment {
    let mut db = deployment(image, 3);
    db.container.mounts = vec![volume("data")];
    db.container.templates = Some(templates("db"));
    db
}

fn app(sequence: u64, services: &[(&str, Deployment)]) -> Revision {
    let mut app = revision(sequence, services);
    app.volumes.get_mut("data").unwrap().name = "data-{{.Task.Slot}}".to_owned();
    app
}

/// Three hosts with a replica on each.
fn cluster() -> Cluster {
    Cluster::running(3, app(1, &[("db", db("db:1"))]))
}

/// The host of each replica, and of its volume.
fn placements(plan: &Plan) -> BTreeMap<u32, (HostId, HostId)> {
    let current = plan.assignments.iter().filter(|assignment| !assignment.outgoing);
    let pin_of = |index: u32| plan.pins[&format!("data-{index}")].clone();
    let places = current.map(|assignment| {
        (assignment.replica.index, (assignment.host.clone(), pin_of(assignment.replica.index)))
    });
    places.collect()
}

#[test]
fn replicas_are_spread_and_each_keeps_its_volume() {
    let mut cluster = cluster();
    let first = placements(&cluster.current());
    let hosts: BTreeSet<&HostId> = first.values().map(|(host, _)| host).collect();
    assert_eq!((first.len(), hosts.len()), (3, 3), "{first:?}");
    assert!(first.values().all(|(host, volume)| host == volume), "{first:?}");
    // An update replaces the replicas in place, one after the other, and never runs two copies.
    cluster.submit(app(2, &[("db", db("db:2"))]));
    let plan = cluster.plan().unwrap();
    assert!(plan.assignments.iter().all(|assignment| !assignment.outgoing), "{:?}", short(&plan));
    let n_later = plan.waiting.values().filter(|why| **why == Waiting::RollingUpdate).count();
    assert_eq!(n_later, 2, "{:?}", plan.waiting);
    assert_eq!(placements(&cluster.settle()), first);
}

#[test]
fn replica_waits_for_the_host_with_its_volume() {
    let mut cluster = cluster();
    let before = placements(&cluster.current());
    let (index, _) = before.iter().find(|(_, (on, _))| *on == host(3)).unwrap();
    let name = format!("shop/db/{index}");
    cluster.kill(3);
    let plan = cluster.settle();
    let expected =
        Waiting::DataOnDeadHost { data: format!("data-{index}"), host: "name3".to_owned() };
    assert_eq!(plan.waiting.get(&name), Some(&expected));
    assert_eq!(placements(&plan), before, "nothing starts elsewhere");
    // Neither does an update start it elsewhere.
    cluster.submit(app(2, &[("db", db("db:2"))]));
    assert_eq!(placements(&cluster.settle()), before);
    cluster.revive(3);
    let plan = cluster.settle();
    assert_eq!((placements(&plan), plan.waiting.len()), (before, 0));
    // Once the user has given up the host, it starts empty.
    cluster.kill(3);
    cluster.remove(3);
    cluster.plan().unwrap();
    let after = placements(&cluster.settle());
    assert_eq!(after.len(), 3);
    assert!(after.values().all(|(on, volume)| on == volume && *on != host(3)), "{after:?}");
}

#[test]
fn recreated_replica_reuses_its_volume() {
    let mut cluster = cluster();
    let before = placements(&cluster.current());
    let scale = |cluster: &mut Cluster, sequence, replicas| {
        let mut db = db("db:1");
        db.replicas = Replicas::Count(replicas);
        cluster.deploy(app(sequence, &[("db", db)]))
    };
    assert_eq!(placements(&scale(&mut cluster, 2, 1)).len(), 1);
    assert_eq!(placements(&scale(&mut cluster, 3, 3)), before);
}

#[test]
fn drained_host_keeps_replicas_with_data() {
    let mut cluster = cluster();
    let before = placements(&cluster.current());
    cluster.drain(2);
    assert_eq!(placements(&cluster.settle()), before);
}

#[test]
fn replica_follows_its_volume_to_another_host() {
    let mut cluster = cluster();
    let before = placements(&cluster.current());
    let (index, (from, _)) = before.first_key_value().unwrap();
    let to = before.values().map(|(on, _)| on).find(|on| *on != from).unwrap();
    let mut moved = app(2, &[("db", db("db:1"))]);
    let location = ReplicaData { host: to.clone(), from: Some(from.clone()) };
    let placement = &mut moved.deployments.get_mut(&"db".into()).unwrap().placement;
    placement.replica_data.insert(format!("data-{index}"), location);
    cluster.submit(moved);
    assert_eq!(placements(&cluster.settle()), before, "the data has not moved yet");

    cluster.hand_over(&format!("data-{index}"), host_number(from), host_number(to));
    let mut expected = before.clone();
    expected.insert(*index, (to.clone(), to.clone()));
    assert_eq!(placements(&cluster.settle()), expected, "the others stay");
}

#[test]
fn replicas_are_placed_with_existing_volumes() {
    let mut cluster = Cluster::new(3);
    for (n, volume) in [(3, "data-1"), (1, "data-2")] {
        cluster.add_volume(n, volume);
    }
    cluster.submit(app(1, &[("db", db("db:1"))]));
    let places = placements(&cluster.settle());
    assert_eq!((&places[&1].0, &places[&2].0), (&host(3), &host(1)));
}

#[test]
fn services_sharing_volumes_are_colocated_by_index() {
    let mut cluster = Cluster::new(3);
    let mut backup = db("backup:1");
    backup.container.templates.as_mut().unwrap().service = "backup".into();
    let plan = cluster.deploy(app(1, &[("backup", backup), ("db", db("db:1"))]));
    for index in 1..=3 {
        let on = |service: &str| {
            let replica = ReplicaId { app: plan.app.clone(), service: service.into(), index };
            plan.of_replica(&replica)[0].host.clone()
        };
        assert_eq!(on("db"), on("backup"), "{:?}", short(&plan));
    }
}

#[test]
fn capacity_is_reserved_on_the_volume_host() {
    let mut cluster = Cluster::new(3);
    for (n, volume) in [(1, "data-1"), (2, "data-2"), (3, "data-3")] {
        cluster.add_volume(n, volume);
    }
    let large = |mut one: Deployment| {
        one.container.resources.memory_reserved = 5 * GIB;
        one
    };
    // `db` waits for another service. Meanwhile, nobody else may take the resources.
    let mut db = large(db("db:1"));
    db.depends_on.insert("setup".into(), dependency(Condition::Healthy));
    let services =
        [("cache", large(deployment("cache", 1))), ("db", db), ("setup", deployment("setup", 1))];
    let plan = cluster.deploy(app(1, &services));
    assert_eq!(plan.of_service(&"db".into()).len(), 3, "{:?}", plan.waiting);
    assert_eq!(plan.of_service(&"cache".into()).len(), 0, "{:?}", short(&plan));
}

#[test]
fn one_off_run_uses_the_first_replicas_volume() {
    let cluster = cluster();
    let plan = cluster.current();
    let state = &cluster.state;
    let revision = state.revision(&plan.app, &plan.revision).unwrap();
    let run = Run {
        of: "db".into(),
        cause: Cause::Clock { due: Default::default() },
        state: RunState::Open,
        variant: Default::default(),
        at: Default::default(),
        began: None,
        ended: None,
        host: None,
        exit_code: None,
        reason: None,
    };
    let cow = run_of(revision, &run).unwrap();
    let data: Vec<String> = revision.local_data(&cow).into_iter().map(|data| data.name).collect();
    assert_eq!(data, ["data-1"]);
}

#[test]
fn older_hosts_get_no_replicas_with_templated_volumes() {
    let mut cluster = Cluster::new(3);
    cluster.change(3, |facts| facts.templates = false);
    cluster.submit(app(1, &[("db", db("db:1"))]));
    let places = placements(&cluster.settle());
    assert!(places.len() == 3 && places.values().all(|(on, _)| *on != host(3)), "{places:?}");
}
