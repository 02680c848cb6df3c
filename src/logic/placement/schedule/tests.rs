//! Placement of a single replica, and the reasons if it is not possible.

use super::*;
use crate::Rng;
use crate::testing::{Cluster, app, constraint, deployment, host, revision};
use muster_model::{HostFacts, PortMode, Protocol, PublishedPort, ServiceName};

fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: app(), service: ServiceName::from("web"), index }
}

fn port_80(protocol: Protocol, mode: PortMode) -> PublishedPort {
    PublishedPort { host_ip: None, published: 80, target: 8080, protocol, mode }
}

fn placements(
    cluster: &Cluster,
    deployment: &Deployment,
    load: &Load,
    pinned: Option<&HostId>,
) -> Result<HostId, Vec<(Filter, u32)>> {
    let replica = replica(1);
    let request = Request { replica: &replica, deployment, pinned, current: None };
    let placed = cluster.look(|view| place(request, view, load).cloned());
    placed.map_err(|rejections| rejections.counts.into_iter().collect())
}

#[test]
fn each_filter_counts_its_rejected_hosts() {
    type HostEdit = fn(&mut HostFacts);
    type DeploymentEdit = fn(&mut Deployment);
    let cases: [(HostEdit, DeploymentEdit, Filter); 11] = [
        (
            |facts| facts.secret_variables = false,
            |d| _ = d.container.secret_variables.values.insert("PW".to_owned(), String::new()),
            Filter::Constraints,
        ),
        (|facts| facts.availability = Availability::Drain, |_| {}, Filter::Availability),
        (|facts| facts.engine_version.clear(), |_| {}, Filter::Engine),
        (
            |facts| facts.platform = "linux/arm64".to_owned(),
            |d| d.placement.platform = Some("linux/amd64".to_owned()),
            Filter::Platform,
        ),
        (
            |_| {},
            |d| d.placement.constraints.push(constraint("node.labels.disk", "ssd")),
            Filter::Constraints,
        ),
        (
            |facts| facts.platform = "linux/arm64".to_owned(),
            |d| d.placement.offered = ["linux/amd64".to_owned(), "linux/arm/v7".to_owned()].into(),
            Filter::Platform,
        ),
        (
            |facts| facts.inventory.no_pids_limit = true,
            |d| d.container.resources.pids_limit = Some(100),
            Filter::Pids,
        ),
        (
            |facts| facts.inventory.taken_ports = [(80, Protocol::Tcp)].into(),
            |d| d.ports = vec![port_80(Protocol::Tcp, PortMode::Host)],
            Filter::Ports,
        ),
        (|_| {}, |d| d.container.resources.memory_reserved = 9 << 30, Filter::Resources),
        (|_| {}, |d| d.container.resources.cpu_reserved_millis = 4_001, Filter::Resources),
        (|_| {}, |d| d.container.resources.cpu_limit_millis = Some(4_001), Filter::Resources),
    ];
    for (change, require, filter) in cases {
        let mut cluster = Cluster::new(2);
        cluster.change(1, change);
        cluster.change(2, change);
        let mut deployment = deployment("web", 1);
        require(&mut deployment);
        let placed = placements(&cluster, &deployment, &Load::default(), None);
        assert_eq!(placed, Err(vec![(filter, 2)]));
    }
}

#[test]
fn constraints_read_attributes_as_swarm_does() {
    let cases = [
        ("node.hostname", "NAME1", true),
        ("node.hostname", "name2", false),
        ("node.id", "h1", true),
        ("node.role", "manager", true),
        ("node.platform.os", "linux", true),
        ("node.platform.arch", "amd64", true),
        ("node.platform.arch", "x86_64", true),
        ("node.platform.arch", "aarch64", false),
        ("node.labels.zone", "West", true),
        ("node.labels.none", "", true),
        ("engine.labels.x", "y", false),
        ("engine.labels.driver", "overlay2", true),
    ];
    for (attribute, value, holds) in cases {
        for equal in [true, false] {
            let mut cluster = Cluster::new(1);
            cluster.change(1, |facts| {
                facts.labels.insert("zone".to_owned(), "west".to_owned());
                let labels = &mut facts.inventory.engine_labels;
                labels.insert("driver".to_owned(), "overlay2".to_owned());
            });
            let mut deployment = deployment("web", 1);
            let constraint =
                Constraint { attribute: attribute.to_owned(), equal, value: value.to_owned() };
            deployment.placement.constraints.push(constraint);
            let placed = placements(&cluster, &deployment, &Load::default(), None).is_ok();
            assert_eq!(placed, holds == equal, "{attribute} equal={equal} {value}");
        }
    }
}

#[test]
fn replicas_spread_over_labels_first_then_over_hosts() {
    let mut cluster = Cluster::new(4);
    for (index, zone) in [(1, "a"), (2, "a"), (3, "a"), (4, "b")] {
        cluster.set_label(index, "zone", zone);
    }
    let mut deployment = deployment("web", 4);
    deployment.placement.spread = vec!["node.labels.zone".to_owned()];
    let mut load = Load::default();
    let mut in_b = 0;
    for _ in 0..4 {
        let host = placements(&cluster, &deployment, &load, None).unwrap();
        in_b += u32::from(host == crate::testing::host(4));
        load.add(&host, &replica(1), &deployment, &[]);
    }
    assert_eq!(in_b, 2, "as many in the zone of one host as in the zone of three");
}

#[test]
fn hosts_rank_by_service_replicas_then_total_replicas() {
    let cluster = Cluster::new(3);
    let deployment = deployment("web", 1);
    let mut other = replica(1);
    other.service = ServiceName::from("other");
    let mut load = Load::default();
    load.add(&host(1), &replica(2), &deployment, &[]);
    load.add(&host(2), &other, &deployment, &[]);
    assert_eq!(placements(&cluster, &deployment, &load, None), Ok(host(3)));
    load.add(&host(3), &replica(3), &deployment, &[]);
    assert_eq!(placements(&cluster, &deployment, &load, None), Ok(host(2)));
    load.remove(&host(1), &replica(2), &deployment, &[]);
    assert_eq!(placements(&cluster, &deployment, &load, None), Ok(host(1)));
}

#[test]
fn max_replicas_per_host_is_enforced() {
    let cluster = Cluster::new(2);
    let mut deployment = deployment("web", 3);
    deployment.placement.max_replicas_per_host = Some(1);
    let mut load = Load::default();
    load.add(&host(1), &replica(1), &deployment, &[]);
    load.add(&host(2), &replica(2), &deployment, &[]);
    let rejected = Err(vec![(Filter::MaxReplicasPerHost, 2)]);
    assert_eq!(placements(&cluster, &deployment, &load, None), rejected);
}

#[test]
fn host_port_is_assigned_once() {
    let cluster = Cluster::new(1);
    let mut deployment = deployment("web", 2);
    deployment.ports = vec![port_80(Protocol::Tcp, PortMode::Host)];
    let mut load = Load::default();
    load.add(&host(1), &replica(1), &deployment, &[]);
    assert_eq!(placements(&cluster, &deployment, &load, None), Err(vec![(Filter::Ports, 1)]));
    for (protocol, mode) in [(Protocol::Udp, PortMode::Host), (Protocol::Tcp, PortMode::Ingress)] {
        deployment.ports = vec![port_80(protocol, mode)];
        assert_eq!(placements(&cluster, &deployment, &load, None), Ok(host(1)));
    }
}

#[test]
fn pinned_replica_is_replaced_in_place_on_a_drained_host() {
    let mut cluster = Cluster::new(2);
    cluster.drain(2);
    let deployment = deployment("web", 1);
    let (replica, home) = (replica(1), host(2));
    let mut request = Request {
        replica: &replica,
        deployment: &deployment,
        pinned: Some(&home),
        current: Some(&home),
    };
    let placed = |request| cluster.look(|view| place(request, view, &Load::default()).cloned());
    assert_eq!(placed(request), Ok(host(2)));
    request.current = None;
    let rejected = BTreeMap::from([(Filter::Availability, 1), (Filter::Data, 1)]);
    assert_eq!(placed(request).unwrap_err().counts, rejected);
    cluster.liveness.insert(host(2), Liveness::Suspect);
    let placed = placements(&cluster, &deployment, &Load::default(), Some(&host(2)));
    assert_eq!(placed, Err(vec![(Filter::Data, 1)]));
}

#[test]
fn unreachable_hosts_are_not_counted() {
    let mut cluster = Cluster::new(2);
    cluster.liveness.insert(host(2), Liveness::Suspect);
    assert_eq!(placements(&cluster, &deployment("web", 1), &Load::default(), None), Ok(host(1)));
}

#[test]
fn rejected_hosts_are_listed_if_few() {
    let mut cluster = Cluster::new(6);
    for index in 1..=4 {
        cluster.change(index, |facts| facts.engine_version.clear());
    }
    cluster.drain(6);
    cluster.change(5, |facts| facts.inventory.taken_ports = [(80, Protocol::Tcp)].into());
    let mut deployment = deployment("web", 1);
    deployment.ports = vec![port_80(Protocol::Tcp, PortMode::Host)];
    let replica = replica(1);
    let request =
        Request { replica: &replica, deployment: &deployment, pinned: None, current: None };
    let placed = cluster.look(|view| place(request, view, &Load::default()).cloned());
    let message = "no suitable host: drained (`name6`), Docker does not respond (4 hosts), port \
                 taken (`name5`)";
    assert_eq!(Waiting::from(placed.unwrap_err()).to_string(), message);
}

#[test]
fn row_33_external_port_conflict_rejects_only_that_host() {
    let mut cluster = Cluster::new(2);
    let mut web = deployment("web", 1);
    web.ports = vec![port_80(Protocol::Tcp, PortMode::Host)];
    cluster.submit(revision(1, &[("web", web)]));
    let first = cluster.settle().assignments[0].host.clone();
    let index = if first == host(1) { 1 } else { 2 };
    cluster.change(index, |facts| facts.inventory.taken_ports = [(80, Protocol::Tcp)].into());
    let plan = cluster.settle();
    assert_ne!(plan.assignments[0].host, first, "{plan:?}");
    // The port is not free anywhere: the replica keeps running, and nothing moves back and forth.
    cluster.change(3 - index, |facts| facts.inventory.taken_ports = [(80, Protocol::Tcp)].into());
    cluster.report(|_| {});
    assert_eq!(cluster.plan(), None);
}

#[test]
fn row_33_more_replicas_than_ports_wait_with_the_reason() {
    let mut cluster = Cluster::new(2);
    let mut web = deployment("web", 4);
    web.ports = vec![port_80(Protocol::Tcp, PortMode::Host)];
    let plan = cluster.deploy(revision(1, &[("web", web)]));
    assert_eq!(plan.assignments.len(), 2);
    let message = "no suitable host: port taken (`name1`, `name2`)";
    let reasons: Vec<String> = plan.waiting.values().map(ToString::to_string).collect();
    assert_eq!(reasons, [message, message]);
    cluster.report(|_| {});
    assert_eq!(cluster.plan(), None);
}

/// An incrementally updated ranking equals a new one.
#[test]
fn incremental_ranking_equals_a_fresh_one() {
    let mut rng = Rng::new(7);
    let mut cluster = Cluster::new(12);
    for index in 1..=12 {
        cluster.change(index, |facts| {
            facts.labels.insert("zone".to_owned(), format!("z{}", index % 3));
            facts.labels.insert("rack".to_owned(), format!("r{}", index % 5));
            facts.disk_full = index % 6 == 0;
            facts.capacity.memory = (1 + index as u64 % 4) << 30;
        });
    }
    let mut web = deployment("web", 1);
    web.placement.spread = vec!["node.labels.zone".to_owned(), "node.labels.rack".to_owned()];
    web.placement.max_replicas_per_host = Some(4);
    web.container.resources.memory_reserved = 300 << 20;
    let other = deployment("other", 1);
    let mut other_replica = replica(1);
    other_replica.service = ServiceName::from("other");
    cluster.look(|view| {
        let mut load = Load::default();
        let mut ranking = Ranking::new(view, &replica(1), &web, &load);
        let mut hosts: Vec<HostId> = Vec::new();
        for round in 0..300 {
            let current = (rng.below(2) == 0).then(|| host(1 + rng.below(12) as usize));
            let best = ranking.best(view, &web, &load, current.as_ref());
            let mut anew = Ranking::new(view, &replica(1), &web, &load);
            let expected = anew.best(view, &web, &load, current.as_ref());
            assert_eq!(best, expected, "round {round}");
            match (rng.below(4), best) {
                (0, _) if !hosts.is_empty() => {
                    let left = hosts.swap_remove(rng.below(hosts.len() as u64) as usize);
                    load.remove(&left, &replica(1), &web, &[]);
                }
                (1, _) => {
                    load.add(&host(1 + rng.below(12) as usize), &other_replica, &other, &[]);
                }
                (_, Some(best)) => {
                    load.add(best, &replica(1), &web, &[]);
                    hosts.push(best.clone());
                }
                (_, None) => {}
            }
        }
    });
}
