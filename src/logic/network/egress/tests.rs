//! Which containers are restricted, and which DNS servers they keep.

use ipnet::Ipv4Net;

use super::*;
use crate::network::names::name_table;
use crate::testing::{Cluster, deployment, revision};
use muster_model::{Attachment, NetworkName};

/// The networks of the app. The first one is open.
const NETWORKS: [&str; 3] = ["default", "internet", "internal"];

fn network_address(subnet: Ipv4Net, network: &str) -> u32 {
    let index = NETWORKS.iter().position(|name| *name == network).unwrap();
    u32::from(subnet.network()) + 64 * (index as u32 + 1)
}

/// Runs `web` on `networks` of one host, with these DNS servers. A stopped service joins all networks.
fn cluster(networks: &[&str], servers: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(1);
    let subnet = cluster.look(|view| view.hosts[view.me].facts.subnet);
    let block = |network: &str| {
        let subnet = Ipv4Net::new(network_address(subnet, network).into(), 26).unwrap();
        NetworkBlock { app: "shop".into(), network: network.into(), subnet }
    };
    cluster.change(1, |facts| facts.blocks = NETWORKS.map(block).into());
    let service = |replicas, networks: &[&str]| {
        let mut service = deployment("a", replicas);
        service.networks =
            networks.iter().map(|it| ((*it).into(), Attachment::default())).collect();
        service.name_servers = servers.iter().map(|it| it.parse().unwrap()).collect();
        service
    };
    let mut revision =
        revision(1, &[("web", service(1, networks)), ("all", service(0, &NETWORKS))]);
    revision.networks.get_mut(&"internet".into()).unwrap().egress = Egress::Internet;
    revision.networks.get_mut(&"internal".into()).unwrap().internal = true;
    cluster.deploy(revision);
    let address = |it: &&str| (NetworkName::from(*it), (network_address(subnet, it) + 2).into());
    cluster.report(|status| status.addresses = networks.iter().map(address).collect());
    cluster
}

fn store(cluster: &mut Cluster, json: &str) {
    cluster.store(ProjectEgress::stored_name(&"shop".into()), json.as_bytes());
}

fn setting(egress: Egress) -> String {
    serde_json::to_string(&ProjectEgress::new("shop".into(), egress)).unwrap()
}

/// Checks that the container passes on all of its bridges with all of its addresses, or on none.
#[track_caller]
fn check(networks: &[&str], stored: Option<&str>, is_restricted: bool) {
    let mut cluster = cluster(networks, &[]);
    stored.into_iter().for_each(|json| store(&mut cluster, json));
    cluster.look(|view| {
        let intent = egress_intent(view).expect("a network is restricted");
        let status = view.statuses_of(view.me).next().expect("`web` runs");
        for bridge in networks.iter().map(|network| bridge_name("shop", network)) {
            for address in status.addresses.values() {
                let passes = intent.open_bridges.contains(&bridge)
                    || intent.exempt.contains(&(bridge.clone(), *address));
                let found = (!passes, intent.restricted.contains(address));
                assert_eq!(found, (is_restricted, is_restricted), "{address}: {intent:?}");
            }
        }
    });
}

#[test]
fn container_is_restricted_if_all_its_ways_out_are() {
    check(&["default"], None, false);
    check(&["internet"], None, true);
    check(&["internal"], None, false);
    check(&["internet", "internal"], None, true);
    check(&["default", "internet", "internal"], None, false);
    check(&["internet"], Some(&setting(Egress::Any)), true);
}

#[test]
fn setting_of_the_project_restricts_every_container() {
    for networks in [&["default"][..], &["internal"], &NETWORKS] {
        check(networks, Some(&setting(Egress::Internet)), true);
    }
    check(&["default"], Some(&setting(Egress::Any)), false);
    check(&["default"], Some(r#"{"from": "a newer version"}"#), true);
}

#[test]
fn unknown_container_is_restricted_on_every_bridge_that_a_restricted_one_may_use() {
    let intent = cluster(&["default"], &[]).look(egress_intent).unwrap();
    assert_eq!(intent.open_bridges, BTreeSet::from([bridge_name("shop", "default")]));
}

#[test]
fn rules_exist_once_a_restricted_app_is_planned() {
    let mut cluster = Cluster::running(2, revision(1, &[("web", deployment("a", 1))]));
    assert_eq!(cluster.look(egress_intent), None);
    store(&mut cluster, &setting(Egress::Internet));
    cluster.change(2, |facts| facts.address = "203.0.113.2:7400".parse().unwrap());
    let intent = cluster.look(egress_intent).expect("the project is restricted");
    assert!(intent.hosts.contains(&IpAddr::from([203, 0, 113, 2])), "{intent:?}");
}

#[test]
fn restricted_container_only_keeps_public_name_servers() {
    let servers = |network, servers: &[&str]| {
        let mut cluster = cluster(&[network], servers);
        cluster.change(1, |facts| facts.address = "203.0.113.2:7400".parse().unwrap());
        let kept = cluster.look(name_table).servers.into_values().flatten();
        kept.map(|server| server.to_string()).collect::<Vec<_>>()
    };
    let all =
        ["192.168.1.1", "::ffff:10.0.0.1", "fd00::1", "10.223.9.9", "203.0.113.2", "203.0.113.53"];
    assert_eq!(servers("default", &all), all);
    assert_eq!(servers("internet", &all), ["203.0.113.53"]);
}
