//! Network configuration for a host's own containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::{network_intent, ready};
use crate::testing::{Cluster, deployment, host, revision};
use muster_model::{
    AppName, Attachment, Health, NetworkBlock, NetworkIntent, NetworkName, Phase, ReplicaStatus,
};

/// A service on two networks, with a replica on each of two hosts. The second network is internal, and the service has
/// a static address on it.
fn intent() -> NetworkIntent {
    let mut cluster = Cluster::new(2);
    let mut web = deployment("a", 2);
    let fixed = Attachment { fixed: Some([172, 28, 5, 5].into()), ..Attachment::default() };
    web.networks.insert("secret".into(), fixed);
    for index in 1..=2 {
        cluster.change(index, |facts| {
            let block = |network: &str, n: u32| {
                let start = u32::from(facts.subnet.network()) + n * 64;
                let subnet = Ipv4Net::new(start.into(), 26).expect("26 is a prefix length");
                NetworkBlock { app: AppName::from("shop"), network: network.into(), subnet }
            };
            facts.blocks = vec![block("default", 1), block("secret", 2)];
        });
    }
    let mut revision = revision(1, &[("web", web)]);
    revision.networks.get_mut(&"secret".into()).expect("the service is on it").internal = true;
    cluster.deploy(revision);
    cluster.report(|status| {
        let first = status.addresses[&NetworkName::from("default")];
        let second = Ipv4Addr::from(u32::from(first) + 64);
        status.addresses.insert("secret".into(), second);
    });
    cluster.look(|view| {
        assert_eq!(*view.me, host(1));
        network_intent(view, view.hosts[view.me].facts.subnet)
    })
}

#[test]
fn intent_lists_all_addresses_of_local_containers_only() {
    let intent = intent();
    let [container] = Vec::from_iter(&intent.containers)[..] else {
        panic!("one replica is here: {:?}", intent.containers)
    };
    assert_eq!(container.len(), 2, "{container:?}");
    assert!(container.iter().all(|address| intent.subnet.contains(address)), "{container:?}");
}

#[test]
fn partly_internal_container_has_egress_from_both_addresses() {
    let intent = intent();
    let container = intent.containers.first().expect("one replica is here");
    let [_, second] = Vec::from_iter(container)[..] else { panic!("{container:?}") };
    let default: Ipv4Net = "10.208.16.64/26".parse().unwrap();
    assert_eq!(intent.ways_out, BTreeSet::from([default, Ipv4Net::from(*second)]));
    assert_eq!(intent.internal, BTreeSet::from(["10.208.16.128/26".parse().unwrap()]));
}

#[test]
fn multi_homed_container_sees_static_addresses_of_both_networks() {
    let intent = intent();
    let container = intent.containers.first().expect("one replica is here");
    let [first, _] = Vec::from_iter(container)[..] else { panic!("{container:?}") };
    let known: BTreeMap<_, _> = intent.fixed.iter().map(|((block, _), to)| (*block, *to)).collect();
    let block: Ipv4Net = "10.208.16.128/26".parse().unwrap();
    let expected = BTreeSet::from([block, Ipv4Net::from(*first)]);
    assert_eq!(known.keys().copied().collect::<BTreeSet<_>>(), expected);
    assert_eq!(known[&block], known[&Ipv4Net::from(*first)], "it is the same service");
}

/// Starts to update a single-replica service and returns the generations that receive traffic. `update` modifies the
/// new replica's status.
fn serving(expose: &[&str], update: fn(&mut ReplicaStatus)) -> Vec<u64> {
    let web = |image| {
        let mut web = deployment(image, 1);
        web.container.expose = expose.iter().map(ToString::to_string).collect();
        web
    };
    let mut cluster = Cluster::running(2, revision(1, &[("web", web("a"))]));
    cluster.submit(revision(2, &[("web", web("b"))]));
    cluster.plan();
    cluster.report(|status| {
        if status.generation.0 == 2 {
            update(status);
        }
    });
    let (app, service, network) = ("shop".into(), "web".into(), "default".into());
    cluster
        .look(|view| ready(view, &app, &service, &network).map(|(a, _)| a.generation.0).collect())
}

#[test]
fn old_replica_gets_no_traffic_while_its_successor_serves() {
    assert_eq!(serving(&["80/tcp"], |_| {}), [2]);
    assert_eq!(serving(&[], |new| new.health = Health::Healthy), [2]);
    assert_eq!(serving(&["80/tcp"], |new| new.ready = false), [1]);
    assert_eq!(serving(&["80/tcp"], |new| new.restarts = 1), [1, 2], "it may crash again");
    assert_eq!(serving(&[], |_| {}), [1, 2], "it may not listen yet");
}

#[test]
fn intent_omits_networks_without_a_local_block() {
    let mut cluster = Cluster::new(2);
    let blocks = [
        (1, "shop", "10.208.16.64/26"),
        (2, "shop", "10.208.32.64/26"),
        (2, "blog", "10.208.32.128/26"),
    ];
    let [local, remote, _] = blocks.map(|(index, app, subnet)| {
        let subnet: Ipv4Net = subnet.parse().unwrap();
        let block = NetworkBlock { app: app.into(), network: "default".into(), subnet };
        cluster.change(index, |facts| facts.blocks.push(block));
        subnet
    });
    let intent = cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet));
    assert_eq!(intent.networks, BTreeSet::from([BTreeSet::from([local, remote])]));
}

#[test]
fn only_replica_gets_connections_while_it_stops() {
    let n_endpoints = |replicas, drain_ms, ports: &[u16]| {
        let mut web = deployment("a", replicas);
        web.update.drain_ms = drain_ms;
        let mut cluster = Cluster::running(1, revision(1, &[("web", web)]));
        cluster.report(|status| {
            (status.phase, status.ready) = (Phase::Stopping, false);
            status.past.open_ports.extend(ports);
        });
        let intent = cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet));
        intent.services.values().flatten().count()
    };
    assert_eq!(n_endpoints(1, None, &[80]), 1);
    assert_eq!(n_endpoints(1, None, &[]), 0, "it was not ready");
    assert_eq!(n_endpoints(1, Some(5_000), &[80]), 0, "it drains");
    assert_eq!(n_endpoints(2, None, &[80]), 0);
}
