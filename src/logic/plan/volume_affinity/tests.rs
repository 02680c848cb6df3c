//! Placement of services that share data, and the reasons if they cannot be placed.

use std::collections::{BTreeMap, BTreeSet};

use crate::testing::{
    Cluster, bind, constraint, dependency, deployment, host, mounting, n_outgoing, revision, short,
    volume,
};
use muster_model::{
    Condition, Deployment, HostId, Job, Mount, MountSource, Replicas, Revision, ServiceName,
    VolumeSpec,
};

const GIB: u64 = 1 << 30;

fn with_memory(gib: u64, mounts: &[Mount]) -> Deployment {
    let mut deployment = mounting(mounts);
    deployment.container.resources.memory_reserved = gib * GIB;
    deployment
}

fn on_label(label: &str, mut deployment: Deployment) -> Deployment {
    deployment.placement.constraints.push(constraint(&format!("node.labels.{label}"), "1"));
    deployment
}

/// Returns the hosts with replicas.
fn hosts(cluster: &Cluster) -> BTreeSet<HostId> {
    cluster.current().assignments.into_iter().map(|assignment| assignment.host).collect()
}

/// Returns why further replicas cannot be placed, without duplicates.
fn reasons(cluster: &Cluster) -> Vec<String> {
    let mut all: Vec<String> =
        cluster.current().waiting.values().map(ToString::to_string).collect();
    all.sort();
    all.dedup();
    all
}

/// A proxy with a file in the project folder, and an application that writes a volume for it.
fn site(origin: usize) -> Revision {
    let worker = mounting(&[volume("static")]);
    let proxy = mounting(&[bind("/home/me/site/proxy.conf"), volume("static")]);
    let mut site = revision(1, &[("app", worker.clone()), ("proxy", proxy), ("worker", worker)]);
    site.origin.host = host(origin);
    site
}

#[test]
fn services_sharing_a_volume_follow_the_constrained_one() {
    for origin in 1..=3 {
        let mut cluster = Cluster::new(3);
        cluster.submit(site(origin));
        let first = cluster.plan().unwrap();
        let expected = ["app/1", "proxy/1", "worker/1"].map(|one| format!("{one}@h{origin}.g1"));
        assert_eq!(short(&first), expected);
        assert_eq!(first.pins, BTreeMap::from([("shop_static".to_owned(), host(origin))]));
        cluster.settle();
    }
}

#[test]
fn chosen_host_fits_the_whole_group() {
    let data = [volume("data")];
    let services = [
        ("a", on_label("ssd", with_memory(3, &data))),
        ("b", on_label("west", with_memory(3, &data))),
        ("c", with_memory(3, &data)),
    ];
    let mut cluster = Cluster::new(4);
    for index in 1..=4 {
        cluster.set_label(index, "ssd", "1");
    }
    for index in 2..=4 {
        cluster.set_label(index, "west", "1");
    }
    cluster.submit(revision(1, &services));
    cluster.plan().unwrap();
    assert!(cluster.current().assignments.is_empty() && cluster.current().pins.is_empty());
    let message = "no suitable host: placement constraints not satisfied (`name1`), not enough free \
                 CPU or memory (`name2`, `name3`, `name4`)";
    assert_eq!(reasons(&cluster), [message]);
    cluster.change(3, |facts| facts.capacity.memory = 9 * GIB);
    cluster.settle();
    assert_eq!(hosts(&cluster), [host(3)].into());
    assert_eq!(cluster.current().assignments.len(), 3);
}

#[test]
fn replicas_are_colocated_with_data_up_to_capacity() {
    let mut deployment = with_memory(3, &[volume("data")]);
    deployment.replicas = Replicas::Count(4);
    let services = [("a", deployment), ("b", with_memory(1, &[volume("data")]))];
    let cluster = Cluster::running(3, revision(1, &services));
    assert_eq!((hosts(&cluster).len(), cluster.current().assignments.len()), (1, 3));
    // A host with enough resources for all is preferred.
    let mut cluster = Cluster::new(3);
    cluster.change(2, |facts| facts.capacity.memory = 16 * GIB);
    cluster.deploy(revision(1, &services));
    assert_eq!(hosts(&cluster), [host(2)].into());
    assert_eq!(cluster.current().assignments.len(), 5);
}

#[test]
fn existing_data_pins_the_whole_group() {
    let mut cluster = Cluster::new(3);
    cluster.add_volume(2, "shop_old");
    let both = mounting(&[volume("old"), volume("new")]);
    cluster.deploy(revision(1, &[("a", mounting(&[volume("new")])), ("b", both)]));
    assert_eq!(hosts(&cluster), [host(2)].into());
}

#[test]
fn split_data_is_reported_and_nothing_starts_empty() {
    let mut cluster = Cluster::new(3);
    cluster.add_volume(2, "shop_old");
    let a = mounting(&[volume("new"), volume("old")]);
    let b = mounting(&[volume("new"), bind("/srv/site")]);
    let plan = cluster.deploy(revision(1, &[("a", a), ("b", b), ("c", deployment("c", 1))]));
    assert_eq!(plan.assignments.len(), 1, "{:?}", short(&plan));
    assert_eq!(plan.assignments[0].replica.service, ServiceName::from("c"));
    assert!(!plan.pins.contains_key("shop_new"));
    let message = "no suitable host: its data is on another host (`name1`, `name2`, `name3`)";
    assert_eq!(reasons(&cluster), [message]);
}

#[test]
fn adding_a_shared_volume_colocates_services() {
    let alone = deployment("a", 1);
    let services = [("a", alone.clone()), ("b", alone.clone()), ("c", alone)];
    let mut cluster = Cluster::running(3, revision(1, &services));
    assert_eq!(hosts(&cluster).len(), 3);
    let sharing = mounting(&[volume("data")]);
    let next = [("a", sharing.clone()), ("b", sharing.clone()), ("c", sharing)];
    let plan = cluster.deploy(revision(2, &next));
    assert_eq!((hosts(&cluster).len(), plan.assignments.len()), (1, 3), "{:?}", short(&plan));
}

#[test]
fn unschedulable_update_keeps_running_replicas() {
    let mut cluster = Cluster::new(2);
    let alone = with_memory(5, &[]);
    let before = cluster.deploy(revision(1, &[("a", alone.clone()), ("b", alone)]));
    let sharing = with_memory(5, &[volume("data")]);
    cluster.submit(revision(2, &[("a", sharing.clone()), ("b", sharing)]));
    cluster.plan().unwrap();
    cluster.report(|_| {});
    cluster.plan();
    assert_eq!(short(&cluster.current()), short(&before));
    let message = "no suitable host: not enough free CPU or memory (`name1`, `name2`)";
    assert!(reasons(&cluster).contains(&message.to_owned()), "{:?}", reasons(&cluster));
}

#[test]
fn capacity_is_reserved_for_services_that_start_later() {
    let mut late = with_memory(3, &[volume("data")]);
    late.depends_on.insert("db".into(), dependency(Condition::Healthy));
    // The cache comes first by name, but one host only has enough resources for the other services if the cache goes
    // elsewhere.
    let services =
        [("cache", with_memory(4, &[])), ("db", with_memory(4, &[volume("data")])), ("late", late)];
    for bound in [1, 2] {
        let mut cluster = Cluster::new(2);
        let mut all = revision(1, &services);
        all.deployments.get_mut(&"db".into()).unwrap().container.mounts.push(bind("/srv/db"));
        all.origin.host = host(bound);
        let plan = cluster.deploy(all);
        assert_eq!(plan.assignments.len(), 3, "{:?}", reasons(&cluster));
        let at = |service: &str| &plan.of_service(&service.into())[0].host;
        assert_eq!((at("db"), at("late")), (&host(bound), &host(bound)));
        assert_ne!(at("cache"), &host(bound));
    }
}

#[test]
fn companions_and_jobs_belong_to_the_group() {
    let mut app = mounting(&[volume("data")]);
    (app.joins, app.networks) = (Some("vpn".into()), BTreeMap::new());
    let services =
        [("app", app), ("vpn", deployment("vpn", 1)), ("web", mounting(&[volume("data")]))];
    let mut all = revision(1, &services);
    let deployment = on_label("tape", mounting(&[volume("data")]));
    let job = Job { deployment, manual: true, schedule: Vec::new() };
    all.jobs.insert("backup".into(), job);
    let mut cluster = Cluster::new(3);
    cluster.set_label(3, "tape", "1");
    cluster.deploy(all);
    assert_eq!(hosts(&cluster), [host(3)].into());
    assert_eq!(cluster.current().assignments.len(), 3);
}

#[test]
fn non_local_data_does_not_pin_services() {
    let anonymous = Mount { source: MountSource::Anonymous, ..volume("cache") };
    let mounts = [
        anonymous,
        bind("/var/run/docker.sock"),
        bind("/etc/localtime"),
        bind("/sys"),
        volume("nas"),
    ];
    let mut deployment = mounting(&mounts);
    deployment.replicas = Replicas::Count(3);
    let mut all = revision(1, &[("a", deployment.clone()), ("b", deployment)]);
    let options = [("type", "nfs"), ("o", "addr=10.0.0.5,rw"), ("device", ":/export")];
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let nas = all.volumes.get_mut("nas").unwrap();
    *nas = VolumeSpec { driver_opts: options.into(), ..nas.clone() };
    all.origin.host = host(2);
    let mut cluster = Cluster::new(3);
    // Each host has the volume once a replica was there.
    cluster.add_volume(2, "shop_nas");
    let plan = cluster.deploy(all);
    for service in ["a", "b"] {
        let on: BTreeSet<&HostId> =
            plan.of_service(&service.into()).iter().map(|assignment| &assignment.host).collect();
        assert_eq!(on.len(), 3, "{:?}", short(&plan));
    }
    assert!(plan.pins.is_empty());
    // The dead host's replicas move like others.
    cluster.kill(3);
    assert_eq!(cluster.settle().assignments.len(), 6);
    assert_eq!(hosts(&cluster), [host(1), host(2)].into());
    cluster.drain(2);
    cluster.settle();
    assert_eq!(hosts(&cluster), [host(1)].into());
}

#[test]
fn shared_tmpfs_stays_on_one_host_and_moves_with_its_services() {
    let deployment = mounting(&[volume("sockets")]);
    let mut all = revision(1, &[("a", deployment.clone()), ("b", deployment)]);
    let sockets = all.volumes.get_mut("sockets").unwrap();
    sockets.driver_opts.insert("type".to_owned(), "tmpfs".to_owned());
    let mut cluster = Cluster::new(3);
    cluster.submit(all);
    for _ in 0..2 {
        let plan = cluster.settle();
        assert_eq!((hosts(&cluster).len(), plan.assignments.len()), (1, 2), "{:?}", short(&plan));
        let at = hosts(&cluster).pop_first().unwrap();
        let index = (2..=3).find(|index| host(*index) == at);
        match index {
            Some(index) => cluster.kill(index),
            None => cluster.drain(1),
        }
        cluster.settle();
        assert!(!hosts(&cluster).contains(&at), "{:?}", short(&cluster.current()));
    }
}

#[test]
fn shared_tmpfs_and_its_services_follow_a_volume_that_has_moved() {
    let mut php = mounting(&[volume("sockets"), volume("data")]);
    php.placement.data_host = Some(host(1));
    let mut all = revision(1, &[("nginx", mounting(&[volume("sockets")])), ("php", php)]);
    all.volumes
        .get_mut("sockets")
        .unwrap()
        .driver_opts
        .insert("type".to_owned(), "tmpfs".to_owned());
    let mut cluster = Cluster::running(2, all);
    assert_eq!(hosts(&cluster), [host(1)].into());

    cluster.hand_over("shop_data", 1, 2);
    let plan = cluster.settle();
    assert_eq!(
        (hosts(&cluster), plan.assignments.len()),
        ([host(2)].into(), 2),
        "{:?}",
        short(&plan)
    );
}

#[test]
fn single_writer_never_overlaps_during_an_update() {
    let submit = |cluster: &mut Cluster, sequence, replicas, image: &str| {
        let mut deployment = mounting(&[volume("nas")]);
        (deployment.replicas, deployment.container.image) =
            (Replicas::Count(replicas), image.to_owned());
        let mut all = revision(sequence, &[("a", deployment)]);
        let nas = all.volumes.get_mut("nas").unwrap();
        nas.driver_opts.insert("type".to_owned(), "nfs4".to_owned());
        cluster.submit(all);
    };
    for (replicas, expected) in [(1, 0), (2, 1)] {
        let mut cluster = Cluster::new(1);
        submit(&mut cluster, 1, replicas, "a");
        cluster.settle();
        submit(&mut cluster, 2, replicas, "b");
        let plan = cluster.plan().unwrap();
        assert_eq!(n_outgoing(&plan), expected, "{:?}", short(&plan));
    }
}

#[test]
fn cpu_limit_needs_a_host_with_enough_cpus() {
    let mut one = deployment("a", 1);
    one.container.resources.cpu_limit_millis = Some(6_000);
    let mut cluster = Cluster::new(2);
    cluster.submit(revision(1, &[("a", one)]));
    cluster.plan().unwrap();
    let message = "no suitable host: not enough free CPU or memory (`name1`, `name2`)";
    assert_eq!(reasons(&cluster), [message]);
    cluster.change(2, |facts| facts.capacity.cpu_millis = 8_000);
    cluster.settle();
    assert_eq!(hosts(&cluster), [host(2)].into());
}

#[test]
fn data_of_an_app_shares_a_host_unless_it_cannot() {
    let own = |gib: u64, name: &str| with_memory(gib, &[volume(name)]);
    let n_hosts = |services: &[(&str, Deployment)]| {
        let mut cluster = Cluster::new(5);
        cluster.set_label(4, "ssd", "1");
        cluster.set_label(5, "west", "1");
        assert!(cluster.deploy(revision(1, services)).waiting.is_empty());
        hosts(&cluster).len()
    };
    let free = ["a", "b", "c", "d"].map(|name| (name, own(0, name)));
    assert_eq!(n_hosts(&free), 1);
    assert_eq!(n_hosts(&[("a", own(0, "a")), ("b", on_label("ssd", own(0, "b")))]), 1);
    assert_eq!(n_hosts(&[("a", own(0, "a")), ("b", mounting(&[bind("/srv/uploads")]))]), 1);
    let apart = [("a", on_label("west", own(0, "a"))), ("b", on_label("ssd", own(0, "b")))];
    assert_eq!(n_hosts(&apart), 2);
    assert_eq!(n_hosts(&["a", "b", "c", "d"].map(|name| (name, own(5, name)))), 4);
    assert_eq!(n_hosts(&["etcd1", "etcd2", "etcd3"].map(|name| (name, own(0, name)))), 3);
}

#[test]
fn new_data_joins_that_of_the_app_unless_its_host_is_down() {
    let db = ("db", mounting(&[volume("rows")]));
    for is_down in [false, true] {
        let mut cluster = Cluster::new(3);
        cluster.add_volume(2, "shop_rows");
        cluster.deploy(revision(1, std::slice::from_ref(&db)));
        if is_down {
            cluster.kill(2);
        }
        let plan =
            cluster.deploy(revision(2, &[db.clone(), ("web", mounting(&[volume("files")]))]));
        assert_eq!(plan.pins["shop_files"] == host(2), !is_down);
    }
}
