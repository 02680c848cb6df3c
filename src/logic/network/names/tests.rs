//! DNS names and endpoints of a small cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

use super::name_table;
use crate::network::endpoints::network_intent;
use crate::testing::{Cluster, app, deployment, host, revision};
use muster_model::{
    Affinity, AppName, Attachment, EndpointMode, Liveness, NameTable, NetworkBlock, NetworkIntent,
    NetworkName, Phase, PortMode, Protocol, PublishedPort, ReplicaId, Scope,
};

/// Two replicas of `web` on two hosts, with an alias.
fn cluster() -> Cluster {
    let mut web = deployment("a", 2);
    web.container.hostname = Some("Shopfront".to_owned());
    web.networks = BTreeMap::from([(
        NetworkName::from("default"),
        Attachment { aliases: vec!["www".to_owned()], ..Attachment::default() },
    )]);
    let port = |published, mode| PublishedPort {
        host_ip: None,
        published,
        target: 8080,
        protocol: Protocol::Tcp,
        mode,
    };
    web.ports = vec![port(80, PortMode::Ingress), port(81, PortMode::Host)];
    Cluster::running(2, revision(1, &[("web", web)]))
}

fn names(cluster: &Cluster) -> NameTable {
    cluster.look(name_table)
}

fn network(cluster: &Cluster) -> NetworkIntent {
    cluster.look(|view| network_intent(view, "10.208.16.0/20".parse().unwrap()))
}

/// Returns the address of replica `index` from the status of its host.
fn address(cluster: &Cluster, index: u32) -> Ipv4Addr {
    cluster.look(|view| {
        let mut statuses = view.statuses();
        let (_, status) = statuses.find(|(_, s)| s.replica.index == index).unwrap();
        status.addresses[&NetworkName::from("default")]
    })
}

fn replica_on(cluster: &Cluster, n: usize) -> ReplicaId {
    cluster.current().assignments.into_iter().find(|a| a.host == host(n)).unwrap().replica
}

fn default_scope() -> Scope {
    Scope { app: app(), networks: BTreeSet::from(["default".into()]) }
}

#[test]
fn srv_records_list_every_ready_replica() {
    let mut web = deployment("a", 2);
    web.networks = BTreeMap::from([(NetworkName::from("default"), Attachment::default())]);
    web.container.expose = vec!["9000".to_owned(), "53/udp".to_owned()];
    let cluster = Cluster::running(2, revision(1, &[("web", web)]));
    let table = names(&cluster);
    let listening = &table.listening[&default_scope()];
    let replicas = |port| {
        let name = |index| format!("{index}.web.{}.internal", app());
        BTreeSet::from([(name(1), port), (name(2), port)])
    };
    for (name, port) in [
        ("_9000._tcp.web".to_owned(), 9000),
        (format!("_9000._tcp.web.{}", app()), 9000),
        (format!("_53._udp.web.{}.internal", app()), 53),
    ] {
        assert_eq!(listening.get(&name), Some(&replicas(port)), "{name}");
    }
    assert_eq!(listening.len(), 6, "{listening:?}");
    let views = &table.views[&default_scope()];
    let has_address = |(name, _): &(String, u16)| views.contains_key(name);
    assert!(replicas(9000).iter().all(has_address), "what is found has an address");
}

#[test]
fn every_form_of_a_name_resolves() {
    let cluster = cluster();
    let stable = cluster.current().addresses[0].address;
    let (addr, two) = (address(&cluster, 1), address(&cluster, 2));
    let table = names(&cluster);
    let view = &table.views[&default_scope()];
    let cases = [
        ("web", BTreeSet::from([stable])),
        ("www", BTreeSet::from([stable])),
        ("shopfront", BTreeSet::from([stable])),
        ("tasks.web", BTreeSet::from([addr, two])),
        ("1.web", BTreeSet::from([addr])),
        ("2.web", BTreeSet::from([two])),
    ];
    for (name, expected) in cases {
        for full in [name.to_owned(), format!("{name}.shop"), format!("{name}.shop.internal")] {
            assert_eq!(view.get(&full), Some(&expected), "{full}");
        }
    }
    assert_eq!(table.reverse[&addr], "1.web.shop.internal");
    let ours = ["muster.internal", "shop.internal", "shopfront.shop", "web.shop", "www.shop"];
    assert_eq!(table.suffixes, BTreeSet::from(ours.map(str::to_owned)));
}

#[test]
fn only_local_containers_are_clients() {
    let cluster = cluster();
    let local = replica_on(&cluster, 1);
    let table = names(&cluster);
    let askers: Vec<_> = table.askers.into_iter().collect();
    assert_eq!(askers, [(address(&cluster, local.index), default_scope())]);
}

fn on(networks: &[&str]) -> muster_model::Deployment {
    let mut deployment = deployment("a", 1);
    let attached = networks.iter().map(|name| (NetworkName::from(*name), Attachment::default()));
    deployment.networks = attached.collect();
    deployment
}

#[test]
fn client_sees_only_its_networks() {
    let deployments = [
        ("back", on(&["inner"])),
        ("front", on(&["default"])),
        ("middle", on(&["default", "inner"])),
    ];
    let cluster = Cluster::running(1, revision(1, &deployments));
    // Every replica reports an address on the default network, which is enough to send queries.
    let table = names(&cluster);
    let sees = |networks: &[&str]| -> Vec<String> {
        let networks = networks.iter().map(|name| NetworkName::from(*name)).collect();
        let view = &table.views[&Scope { app: app(), networks }];
        view.keys().filter(|name| !name.contains(['.', '-'])).cloned().collect()
    };
    assert_eq!(sees(&["default"]), ["front", "middle"]);
    assert_eq!(sees(&["inner"]), ["back", "middle"]);
    assert_eq!(sees(&["default", "inner"]), ["back", "front", "middle"]);
}

#[test]
fn headless_service_resolves_to_its_replicas() {
    let mut web = deployment("a", 2);
    web.endpoint_mode = EndpointMode::Dnsrr;
    let cluster = Cluster::running(2, revision(1, &[("web", web)]));
    assert_eq!(cluster.current().addresses, []);
    let both = BTreeSet::from([address(&cluster, 1), address(&cluster, 2)]);
    assert_eq!(names(&cluster).views[&default_scope()]["web"], both);
}

#[test]
fn client_affinity_applies_only_where_configured() {
    let mut web = deployment("a", 2);
    web.affinity = Affinity::Client;
    let cluster = Cluster::running(2, revision(1, &[("any", deployment("b", 2)), ("web", web)]));
    let addresses = cluster.current().addresses;
    let of_web = addresses.iter().find(|item| item.service.as_str() == "web").unwrap().address;
    let intent = network(&cluster);
    assert_eq!((intent.services.len(), intent.by_client), (2, BTreeSet::from([of_web])));
}

#[test]
fn suspect_host_leaves_dns_and_endpoints_until_it_recovers() {
    let mut cluster = cluster();
    let there = replica_on(&cluster, 2);
    let stable = cluster.current().addresses[0].address;
    let remote = address(&cluster, there.index);
    assert!(network(&cluster).services[&stable].contains(&remote));
    for liveness in [Liveness::Suspect, Liveness::Dead] {
        cluster.liveness.insert(host(2), liveness);
        assert_eq!(network(&cluster).services[&stable].len(), 1, "{liveness:?}");
        let tasks = &names(&cluster).views[&default_scope()]["tasks.web"];
        assert!(!tasks.contains(&remote), "{liveness:?}");
    }
    cluster.liveness.insert(host(2), Liveness::Alive);
    assert_eq!(network(&cluster).services[&stable].len(), 2);
}

#[test]
fn silent_host_keeps_its_endpoints_if_no_others_exist() {
    let mut cluster = cluster();
    let stable = cluster.current().addresses[0].address;
    let there = replica_on(&cluster, 2);
    let remote = BTreeSet::from([address(&cluster, there.index)]);
    cluster.report(|status| status.ready = status.replica == there);
    for liveness in [Liveness::Suspect, Liveness::Dead] {
        cluster.liveness.insert(host(2), liveness);
        assert_eq!(network(&cluster).services[&stable], remote, "{liveness:?}");
    }
    cluster.report(|status| status.ready = true);
    assert!(!network(&cluster).services[&stable].is_subset(&remote), "another one serves");
}

#[test]
fn unready_replica_gets_no_traffic() {
    let mut cluster = cluster();
    cluster.report(|status| status.ready = status.replica.index == 2);
    let stable = cluster.current().addresses[0].address;
    let ready = BTreeSet::from([address(&cluster, 2)]);
    assert_eq!(network(&cluster).services[&stable], ready);
    assert_eq!(names(&cluster).views[&default_scope()]["tasks.web"], ready);
}

#[test]
fn container_names_resolve_as_soon_as_it_runs() {
    let mut cluster = cluster();
    cluster.report(|status| status.ready = false);
    let at = |cluster: &Cluster, name: &str| {
        names(cluster).views[&default_scope()].get(name).cloned().unwrap_or_default()
    };
    for index in [1, 2] {
        let address = BTreeSet::from([address(&cluster, index)]);
        for name in [format!("{index}.web"), format!("web-{index}"), format!("shop-web-{index}")] {
            assert_eq!(at(&cluster, &name), address, "{name}");
        }
    }
    cluster.report(|status| status.phase = Phase::Backoff);
    assert_eq!(at(&cluster, "shop-web-1"), BTreeSet::new());
}

#[test]
fn compose_name_takes_precedence_over_container_name() {
    let services = [("web", deployment("a", 1)), ("web-1", deployment("a", 1))];
    let cluster = Cluster::running(1, revision(1, &services));
    let addresses = cluster.current().addresses;
    let of_service = addresses.iter().find(|item| item.service.as_str() == "web-1").unwrap();
    let found = &names(&cluster).views[&default_scope()]["web-1"];
    assert_eq!(*found, BTreeSet::from([of_service.address]));
}

#[test]
fn alias_resolves_only_on_its_network() {
    let on = |aliases: [&[&str]; 2]| {
        let mut deployment = deployment("a", 1);
        let attached = ["back", "front"].into_iter().zip(aliases).map(|(network, aliases)| {
            let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
            (NetworkName::from(network), Attachment { aliases, ..Attachment::default() })
        });
        deployment.networks = attached.collect();
        deployment
    };
    let db = on([&["both"], &["both", "database"]]);
    let cluster = Cluster::running(1, revision(1, &[("app", on([&[], &[]])), ("db", db)]));
    let addresses = cluster.current().addresses;
    let addresses_in = |network: &str| {
        let found = addresses
            .iter()
            .find(|item| item.service.as_str() == "db" && item.network.as_str() == network);
        BTreeSet::from([found.unwrap().address])
    };
    let networks = BTreeSet::from(["back".into(), "front".into()]);
    let view = &names(&cluster).views[&Scope { app: app(), networks }];
    for (name, network) in [("db", "back"), ("both", "back"), ("database", "front")] {
        assert_eq!(view[name], addresses_in(network), "{name}");
    }
}

#[test]
fn published_port_targets_all_or_only_local_replicas() {
    let cluster = cluster();
    let intent = network(&cluster);
    let endpoints = |port| {
        let mut published = intent.published.iter();
        published.find(|published| published.port == port).map(|found| found.endpoints.clone())
    };
    let local = address(&cluster, replica_on(&cluster, 1).index);
    let all = BTreeSet::from([(address(&cluster, 1), 8080), (address(&cluster, 2), 8080)]);
    assert_eq!(endpoints(80), Some(all));
    assert_eq!(endpoints(81), Some(BTreeSet::from([(local, 8080)])));
}

#[test]
fn other_hosts_are_reached_through_their_own_address() {
    let routes = network(&cluster()).routes;
    let routes = routes.into_iter().map(|(subnet, hop)| (subnet, hop.host, hop.address.ip()));
    let expected = ("10.208.32.0/20".parse().unwrap(), host(2), "10.0.0.2".parse().unwrap());
    assert_eq!(routes.collect::<Vec<_>>(), [expected]);
}

/// `shop`, and a similar app `other` that has joined the network `front` of `shop`.
fn neighbours() -> Cluster {
    let mut cluster = Cluster::new(1);
    let services = [("web", on(&["default", "front"])), ("db", on(&["default"]))];
    let mut plan = cluster.deploy(revision(1, &services));
    for item in &mut plan.addresses {
        item.address = Ipv4Addr::from(u32::from(item.address) ^ 0x80);
    }
    cluster.planned_for("other", plan, |revision| {
        for (network, spec) in &mut revision.networks {
            spec.name = format!("other_{network}");
            spec.shared = (network.as_str() == "front").then(|| "shop_front".to_owned());
        }
    });
    let blocks = ["shop default", "shop front", "other default", "other front"];
    cluster.change(1, |facts| {
        for (n, block) in blocks.into_iter().enumerate() {
            let (app, network) = block.split_once(' ').unwrap();
            let subnet = format!("10.208.16.{}/26", n * 64).parse().unwrap();
            facts.blocks.push(NetworkBlock { app: app.into(), network: network.into(), subnet });
        }
    });
    cluster
}

#[test]
fn apps_on_a_shared_network_resolve_each_other() {
    let cluster = neighbours();
    let table = names(&cluster);
    let in_front = |app: &str| {
        cluster.look(|view| {
            let mut addresses = view.plans[&AppName::from(app)].addresses.iter();
            let front = addresses.find(|a| a.network.as_str() == "front").unwrap();
            BTreeSet::from([front.address])
        })
    };
    let view = |app: &str, networks: &[&str]| {
        let networks = networks.iter().map(|name| NetworkName::from(*name)).collect();
        table.views[&Scope { app: AppName::from(app), networks }].clone()
    };
    let (shop, other) = (view("shop", &["default", "front"]), view("other", &["default", "front"]));
    assert_eq!(shop["web.other"], in_front("other"));
    assert_eq!(other["web.shop.internal"], in_front("shop"));
    assert_eq!(shop["web"], shop["web.shop"], "an own name comes first");
    assert_ne!(shop["web"], other["web"]);
    assert!(shop.contains_key("db.shop") && !shop.contains_key("db.other"), "{shop:?}");
    let inner = view("shop", &["default"]);
    assert!(!inner.contains_key("web.other"), "{inner:?}");
}

#[test]
fn traffic_between_apps_needs_a_shared_network() {
    let networks = network(&neighbours()).networks;
    let set = |blocks: &[&str]| blocks.iter().map(|block| block.parse().unwrap()).collect();
    let expected: BTreeSet<BTreeSet<Ipv4Net>> = BTreeSet::from([
        set(&["10.208.16.0/26"]),
        set(&["10.208.16.64/26", "10.208.16.192/26"]),
        set(&["10.208.16.128/26"]),
    ]);
    assert_eq!(networks, expected);
}

#[test]
fn invalid_hostnames_resolve_and_get_a_valid_alias() {
    let mut cluster = Cluster::new(1);
    let long = "x".repeat(70);
    let services = ["my_web", "api.v1", "a_b", "a.b", "c_d", "c-d", long.as_str()];
    let mut deployments = services.map(|name| (name, deployment("a", 1)));
    let aliases = vec!["a b".to_owned(), "z".repeat(64), "good".to_owned()];
    let attachment = Attachment { aliases, ..Attachment::default() };
    deployments[0].1.networks.insert("default".into(), attachment);
    cluster.deploy(revision(1, &deployments));
    let table = names(&cluster);
    let view = &table.views[&default_scope()];
    let is_plain = |name: &&String| {
        !name.contains(".shop") && !name.starts_with("tasks.") && !name.ends_with("-1")
    };
    let found: Vec<&String> = view.keys().filter(is_plain).collect();
    let long = super::host_form(&long).unwrap();
    let with_one = |name: &str| [name.to_owned(), format!("1.{name}")];
    // If two services would have the same form, or it is the name of another one, neither gets it.
    let mut expected: Vec<String> = ["my_web", "api.v1", "a_b", "a.b", "c_d", "c-d", &long]
        .into_iter()
        .flat_map(with_one)
        .chain(["my-web", "api-v1", "good"].map(str::to_owned))
        .collect();
    expected.sort();
    assert_eq!(found, expected.iter().collect::<Vec<_>>());
    assert_eq!(view["my-web"], view["my_web"]);
    assert!(table.reverse.values().any(|name| *name == format!("1.{long}.shop.internal")));
    assert!(table.reverse.values().all(|name| super::unresolvable(name).is_none()));
}

/// `web` with a static address, and `asker` with its own DNS servers.
fn with_static_address() -> Cluster {
    let mut cluster = cluster();
    let mut web = deployment("a", 1);
    let mut asker = deployment("a", 2);
    let at = Some("172.28.5.5".parse().unwrap());
    web.networks.insert("default".into(), Attachment { fixed: at, ..Attachment::default() });
    asker.name_servers = ["172.28.5.5", "9.9.9.9"].map(|text| text.parse().unwrap()).to_vec();
    cluster.deploy(revision(2, &[("web", web), ("asker", asker)]));
    for n in [1, 2] {
        cluster.change(n, |facts| {
            let subnet = format!("10.208.{}.64/26", n * 16).parse().unwrap();
            facts.blocks.push(NetworkBlock { app: app(), network: "default".into(), subnet });
        });
    }
    cluster
}

#[test]
fn static_address_routes_like_the_service_address() {
    let cluster = with_static_address();
    let stable = cluster.current().addresses;
    let web = stable.iter().find(|item| item.service.as_str() == "web").unwrap();
    let local: Ipv4Net = "10.208.16.64/26".parse().unwrap();
    let expected = BTreeMap::from([((local, "172.28.5.5".parse().unwrap()), web.address)]);
    assert_eq!(network(&cluster).fixed, expected, "for this host's containers on the network");
}

#[test]
fn custom_dns_servers_map_to_reachable_addresses() {
    let cluster = with_static_address();
    let plan = cluster.current();
    let web = plan.addresses.iter().find(|item| item.service.as_str() == "web").unwrap();
    let expected: Vec<IpAddr> = vec![web.address.into(), "9.9.9.9".parse().unwrap()];
    // One of the two replicas is on this host.
    let servers: Vec<Vec<IpAddr>> = names(&cluster).servers.into_values().collect();
    assert_eq!(servers, [expected]);
}

#[test]
fn terminating_replica_can_resolve_names_until_stopped() {
    let mut cluster = cluster();
    let mut plan = cluster.current();
    let at = plan.assignments.iter().position(|a| a.host == host(1)).unwrap();
    let leaving = plan.assignments.remove(at);
    plan.number += 1;
    cluster.planned_for("shop", plan, |_| {});
    let table = names(&cluster);
    let address = address(&cluster, leaving.replica.index);
    assert_eq!(table.askers, BTreeMap::from([(address, default_scope())]));
    let found = &table.views[&default_scope()]["tasks.web"];
    assert!(!found.contains(&address), "nobody is led to it: {found:?}");
}
