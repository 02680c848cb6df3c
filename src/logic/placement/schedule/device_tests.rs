//! Tests for exclusive devices during planning, updates, drains, and with several apps.

use std::collections::{BTreeMap, BTreeSet};

use crate::testing::{Cluster, deployment, host, n_outgoing, revision, short};
use muster_model::{
    Deployment, DeviceAccess, DeviceRequest, DeviceShare, Filter, HostDevice, Plan, Revision,
    Waiting,
};

fn gpu(host: usize, number: usize) -> HostDevice {
    HostDevice {
        id: format!("GPU-{host}{number}"),
        names: vec![number.to_string()],
        driver: "nvidia".to_owned(),
        class: "gpu".to_owned(),
        model: None,
        by: DeviceAccess::Driver("nvidia".to_owned()),
    }
}

/// Returns a cluster whose hosts have these numbers of GPUs.
fn cluster(gpus: &[usize]) -> Cluster {
    let mut cluster = Cluster::new(gpus.len());
    for (index, count) in gpus.iter().enumerate() {
        let devices = (0..*count).map(|number| gpu(index + 1, number)).collect();
        cluster.change(index + 1, |facts| facts.inventory.devices = devices);
    }
    cluster
}

fn wants(share: DeviceShare, image: &str, replicas: u32) -> Deployment {
    let mut deployment = deployment(image, replicas);
    deployment.container.device_requests.push(DeviceRequest {
        share,
        capabilities: BTreeSet::from(["gpu".to_owned()]),
        driver: None,
        options: BTreeMap::new(),
    });
    deployment
}

fn train(sequence: u64, image: &str, replicas: u32) -> Revision {
    revision(sequence, &[("train", wants(DeviceShare::Count(1), image, replicas))])
}

/// Returns the host and device of each assignment. Panics if a device is assigned twice.
fn assigned_devices(plan: &Plan) -> BTreeSet<(String, String)> {
    let all = plan.assignments.iter().flat_map(|assignment| {
        let ids = assignment.devices.iter().flatten();
        ids.map(|id| (assignment.host.to_string(), id.clone()))
    });
    let mut seen = BTreeSet::new();
    for one in all {
        assert!(seen.insert(one.clone()), "{one:?} is assigned twice: {:?}", short(plan));
    }
    seen
}

fn rejected(plan: &Plan, replica: &str) -> BTreeMap<Filter, u32> {
    match &plan.waiting[replica] {
        Waiting::NoHostFits { rejected, .. } => rejected.clone(),
        other => panic!("it waits for {other:?}"),
    }
}

#[test]
fn each_gpu_goes_to_one_replica_and_the_rest_wait() {
    let mut cluster = cluster(&[2, 0, 2]);
    let plan = cluster.deploy(train(1, "a", 5));
    assert_eq!(assigned_devices(&plan).len(), 4, "{:?}", short(&plan));
    assert_eq!(rejected(&plan, "shop/train/5"), BTreeMap::from([(Filter::Devices, 3)]));
    assert_eq!(cluster.plan(), None, "no flap");
}

#[test]
fn devices_held_by_other_apps_are_not_granted() {
    let mut cluster = cluster(&[2]);
    let first = cluster.deploy(train(1, "a", 1));
    let mut of_other = first.clone();
    of_other.assignments[0].devices = vec![vec!["GPU-11".to_owned()]];
    cluster.planned_for("other", of_other, |_| {});
    let plan = cluster.deploy(train(2, "a", 2));
    assert_eq!(
        assigned_devices(&plan),
        assigned_devices(&first),
        "the second GPU is not free: {:?}",
        short(&plan)
    );
    assert_eq!(rejected(&plan, "shop/train/2"), BTreeMap::from([(Filter::Devices, 1)]));
}

#[test]
fn update_starts_first_only_with_a_free_gpu() {
    for (gpus, outgoing) in [(2, 1), (1, 0)] {
        let mut cluster = cluster(&[gpus]);
        let before = cluster.deploy(train(1, "a", 1));
        cluster.submit(train(2, "b", 1));
        cluster.report(|_| {});
        let plan = cluster.plan().expect("it is replaced");
        assert_eq!(n_outgoing(&plan), outgoing, "{:?}", short(&plan));
        assert_eq!(assigned_devices(&plan).len(), 1 + outgoing);
        assert!(plan.waiting.is_empty(), "{:?}", plan.waiting);
        let after = cluster.settle();
        assert_eq!(assigned_devices(&after) == assigned_devices(&before), gpus == 1);
    }
}

#[test]
fn drain_moves_replicas_only_to_free_gpus() {
    let mut cluster = cluster(&[2, 1]);
    cluster.deploy(train(1, "a", 3));
    cluster.drain(1);
    let plan = cluster.settle();
    assert_eq!(assigned_devices(&plan).len(), 3, "they stay and wait: {:?}", short(&plan));
    assert_eq!(plan.waiting.len(), 2);
    cluster.change(2, |facts| facts.inventory.devices = (0..3).map(|n| gpu(2, n)).collect());
    let plan = cluster.settle();
    let all = |plan: &Plan| assigned_devices(plan).iter().all(|(on, _)| *on == host(2).to_string());
    assert!(all(&plan), "{:?}", short(&plan));
}

#[test]
fn plan_from_an_older_coordinator_is_repaired() {
    let mut cluster = cluster(&[1]);
    let mut plan = cluster.deploy(train(1, "a", 1));
    plan.number += 1;
    plan.assignments[0].devices.clear();
    cluster.planned_by(1, plan);
    assert_eq!(assigned_devices(&cluster.settle()).len(), 1);
}

#[test]
fn generic_resources_come_from_the_engine_or_labels() {
    let mut cluster = Cluster::new(3);
    cluster.change(1, |facts| {
        facts.inventory.resources.insert("zigbee".to_owned(), 1);
    });
    cluster.change(2, |facts| {
        facts.labels.insert("muster.resource.zigbee".to_owned(), "2".to_owned());
        facts.labels.insert("muster.resource.broken".to_owned(), "much".to_owned());
    });
    let mut bridge = deployment("bridge", 4);
    bridge.placement.resources.insert("zigbee".to_owned(), 1);
    let plan = cluster.deploy(revision(1, &[("bridge", bridge)]));
    let on = |n| plan.assignments.iter().filter(|a| a.host == host(n)).count();
    assert_eq!((on(1), on(2), on(3)), (1, 2, 0), "{:?}", short(&plan));
    let expected = BTreeMap::from([(Filter::GenericResources, 3)]);
    assert_eq!(rejected(&plan, "shop/bridge/4"), expected);
    // A label takes precedence over the engine's information.
    cluster.set_label(1, "muster.resource.zigbee", "2");
    assert!(cluster.settle().waiting.is_empty());
}

#[test]
fn replica_fails_over_to_a_gpu_on_another_host() {
    let mut cluster = cluster(&[1, 1, 0]);
    cluster.submit(train(1, "a", 2));
    assert_eq!(assigned_devices(&cluster.settle()).len(), 2);
    cluster.kill(2);
    cluster.change(3, |facts| facts.inventory.devices = vec![gpu(3, 0)]);
    let plan = cluster.settle();
    assert_eq!(assigned_devices(&plan).len(), 2);
    assert!(plan.assignments.iter().all(|a| a.host != host(2)), "{:?}", short(&plan));
}
