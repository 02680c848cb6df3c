//! Zones, and their effect on endpoints and placement.

use std::collections::BTreeSet;

use crate::network::endpoints::network_intent;
use crate::testing::{Cluster, deployment, host, revision};
use muster_model::{Affinity, Deployment, ZONE_ATTRIBUTE, ZONE_LABEL};

/// Creates hosts with the number of their anchor and their label; 0 and "" mean none.
fn cluster(hosts: &[(usize, &str)]) -> Cluster {
    let mut cluster = Cluster::new(hosts.len());
    for (index, (anchor, label)) in (1..).zip(hosts) {
        cluster.change(index, |facts| {
            facts.location.anchor = (*anchor > 0).then(|| host(*anchor));
            facts
                .labels
                .extend((!label.is_empty()).then(|| (ZONE_LABEL.into(), label.to_string())));
        });
    }
    cluster
}

#[test]
fn zone_comes_from_the_label_or_nearby_hosts() {
    let hosts = [(1, ""), (1, ""), (2, ""), (4, ""), (4, "home"), (4, "attic"), (0, ""), (0, "x")];
    cluster(&hosts).look(|view| {
        let first = view.host_name(&host(1));
        let zones: Vec<&str> = view.hosts.values().map(|host| host.zone.unwrap_or("-")).collect();
        assert_eq!(zones, [&first, &first, &first, "home", "home", "attic", "-", "x"]);
    });
}

/// Two hosts in the zone of host 1 and two elsewhere, with a replica on each.
fn serving(web: Deployment) -> Cluster {
    let mut cluster = cluster(&[(1, ""), (1, ""), (3, ""), (3, "")]);
    cluster.deploy(revision(1, &[("web", web)]));
    cluster
}

fn n_endpoints(cluster: &Cluster) -> usize {
    cluster.look(|view| {
        let intent = network_intent(view, view.hosts[view.me].facts.subnet);
        intent.services.values().flatten().count()
    })
}

#[test]
fn traffic_stays_in_the_zone_until_its_replicas_are_overloaded_or_gone() {
    let mut cluster = serving(deployment("a", 4));
    assert_eq!(n_endpoints(&cluster), 2);
    for (overloaded, expected) in [(1, 2), (2, 4), (3, 4), (4, 2)] {
        cluster.change(overloaded, |facts| facts.inventory.busy = 4);
        assert_eq!(n_endpoints(&cluster), expected, "with {overloaded} overloaded hosts");
    }
    let far = cluster.current().assignments.into_iter().find(|a| a.host == host(3)).unwrap();
    cluster.report(|status| status.ready = status.replica == far.replica);
    assert_eq!(n_endpoints(&cluster), 1);
}

#[test]
fn client_with_affinity_finds_its_replica_in_any_zone() {
    let web = Deployment { affinity: Affinity::Client, ..deployment("a", 4) };
    assert_eq!(n_endpoints(&serving(web)), 4);
}

#[test]
fn replicas_spread_over_measured_zones() {
    let mut cluster = cluster(&[(1, ""), (1, ""), (1, ""), (1, ""), (5, ""), (6, "")]);
    let mut web = deployment("a", 3);
    web.placement.spread = vec![ZONE_ATTRIBUTE.to_owned()];
    cluster.submit(revision(1, &[("web", web)]));
    let plan = cluster.plan().unwrap();
    let hosts: BTreeSet<_> =
        plan.assignments.iter().map(|assignment| assignment.host.clone()).collect();
    assert!(hosts.len() == 3 && hosts.is_superset(&[host(5), host(6)].into()), "{hosts:?}");
}
