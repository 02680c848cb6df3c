//! Services on an external `macvlan` network in a cluster with two sites.

use super::*;
use crate::testing::{Cluster, constraint, deployment, host_number, n_outgoing, revision};
use muster_model::{StoredChange, StoredInfo, StoredKind, StoredName};

/// Hosts 2 and 3 are on the LAN, and host 2 has the network. Host 1 has an `eth0` elsewhere.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3);
    for (index, address) in [(1, [203, 0, 113, 1]), (2, [192, 168, 9, 2]), (3, [192, 168, 9, 3])] {
        cluster.change(index, |facts| {
            facts.inventory.interfaces.insert("eth0".into());
            facts.own_addresses = Some([address.into()].into());
            let pool = LanPool { subnet: "192.168.9.0/24".parse().unwrap(), ..LanPool::default() };
            let options = [("parent".into(), "eth0".into())].into();
            let network = LanNetwork { driver: "macvlan".into(), options, pools: vec![pool] };
            facts.inventory.lans.extend((index == 2).then(|| ("lan".into(), network)));
        });
    }
    cluster
}

fn resolved(cluster: &Cluster, sequence: u64, replicas: u32, address: Option<&str>) -> Revision {
    let mut dns = deployment(&format!("dns:{sequence}"), replicas);
    dns.update.start_first = Some(true);
    dns.networks.values_mut().for_each(|it| it.fixed = address.map(|text| text.parse().unwrap()));
    let mut revision = revision(sequence, &[("dns", dns)]);
    revision.networks.entry("default".into()).or_default().shared = Some("lan".into());
    cluster.look(|view| resolve(view, &mut revision));
    revision
}

#[test]
fn static_address_stays_on_its_lan_and_stops_first() {
    let mut cluster = cluster();
    let first = host_number(
        &cluster.deploy(resolved(&cluster, 1, 1, Some("192.168.9.53"))).assignments[0].host,
    );
    cluster.kill(first);
    let second = host_number(&cluster.settle().assignments[0].host);
    assert_eq!(BTreeSet::from([first, second]), [2, 3].into());
    cluster.submit(resolved(&cluster, 2, 1, Some("192.168.9.53")));
    assert_eq!(n_outgoing(&cluster.plan().unwrap()), 0);
}

#[test]
fn one_host_assigns_all_dynamic_addresses() {
    let mut cluster = cluster();
    let plan = cluster.deploy(resolved(&cluster, 1, 4, None));
    let hosts: BTreeSet<_> = plan.assignments.iter().map(|it| host_number(&it.host)).collect();
    assert!(plan.assignments.len() == 4 && hosts.len() == 1 && !hosts.contains(&1), "{hosts:?}");
}

#[test]
fn conflicting_addresses_and_older_hosts_are_refused() {
    let mut cluster = cluster();
    let check = |cluster: &Cluster, replicas, address| {
        let revision = resolved(cluster, 1, replicas, Some(address));
        cluster.look(|view| problems(view, &revision)).pop().map(|(.., problem)| problem)
    };
    assert_eq!(check(&cluster, 1, "192.168.9.53"), None);
    assert_eq!(check(&cluster, 2, "192.168.9.53"), Some(LanProblem::Replicated));
    assert_eq!(check(&cluster, 1, "192.168.8.53"), Some(LanProblem::OutsideSubnet));
    assert!(matches!(check(&cluster, 1, "192.168.9.3"), Some(LanProblem::Taken(_))));
    let name = StoredName { kind: StoredKind::Address, name: "192.168.9.50".into() };
    cluster.state.store(&StoredChange { name, file: Some((StoredInfo::default(), "e30=".into())) });
    assert_eq!(check(&cluster, 1, "192.168.9.50"), Some(LanProblem::Floating));
    cluster.change(3, |facts| facts.lan_networks = false);
    assert!(matches!(check(&cluster, 1, "192.168.9.53"), Some(LanProblem::OlderHost(_))));
}

#[test]
fn dynamic_service_has_to_agree_with_other_apps() {
    let mut cluster = cluster();
    cluster.submit(Revision { app: "other".into(), ..resolved(&cluster, 1, 1, None) });
    let fixed = resolved(&cluster, 1, 1, Some("192.168.9.53"));
    assert_eq!(cluster.look(|view| contested(view, &fixed)), [[192, 168, 9, 53].into()].into());
    let check = |change: fn(&mut Deployment)| {
        let mut revision = resolved(&cluster, 1, 1, None);
        revision.deployments.values_mut().for_each(change);
        cluster.look(|view| problems(view, &revision)).pop().map(|(.., problem)| problem)
    };
    assert_eq!(check(|_| {}), None);
    let elsewhere = check(|it| it.placement.constraints.push(constraint("node.id", "elsewhere")));
    assert!(matches!(elsewhere, Some(LanProblem::OtherHost(_))));
    let own_range = check(|it| {
        for lan in it.container.lans.values_mut() {
            (lan.external, lan.network.pools[0].ip_range) = (None, Some("192.168.9.64/28".into()));
        }
    });
    assert!(matches!(own_range, Some(LanProblem::OtherRange(_))));
}

#[test]
fn dynamic_service_waits_for_its_dead_host_and_names_it() {
    let mut cluster = cluster();
    let host = host_number(&cluster.deploy(resolved(&cluster, 1, 1, None)).assignments[0].host);
    cluster.kill(host);
    let reason = cluster.settle().waiting["shop/dns/1"].to_string();
    assert_eq!(reason, format!("`default` is on `name{host}`, which is not responding"));
    cluster.revive(host);
    assert_eq!(host_number(&cluster.settle().assignments[0].host), host);
}
