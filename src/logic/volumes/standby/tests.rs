//! Which volumes are copied where, in small clusters.

use super::work::{Work, work};
use super::*;
use crate::testing::{Cluster, bind, host, host_number, mounting, revision, standby_copy, volume};
use muster_model::{Availability, WallSeconds};

/// Returns a revision in which these volumes have copies.
fn copied(services: &[(&str, Deployment)], keys: &[(&str, StandbyRules)]) -> Revision {
    let mut all = revision(1, services);
    for (key, rules) in keys {
        all.volumes.get_mut(*key).unwrap().standby = Some(*rules);
    }
    all
}

#[test]
fn volumes_of_services_that_share_data_are_copied_together() {
    let services = [
        ("db", mounting(&[volume("data"), volume("wal")])),
        ("reader", mounting(&[volume("wal")])),
        ("web", mounting(&[volume("static")])),
    ];
    let often = StandbyRules { every: 60, auto: true, ..StandbyRules::default() };
    let rules = [("data", StandbyRules { copies: 2, auto: true, ..often }), ("wal", often)];
    let found = groups(&copied(&services, &rules).into());
    let [group] = found.as_slice() else { panic!("{found:?}") };
    assert!(group.volumes.keys().eq(["shop_data", "shop_wal"]));
    assert!(group.services.iter().eq(&["db", "reader"].map(ServiceName::from)));
    assert_eq!(group.rules, StandbyRules { copies: 2, every: 60, auto: true, sync: false });
}

#[test]
fn data_without_copies_is_rejected_with_a_hint() {
    let rules = [("data", StandbyRules::default())];
    let mut global = mounting(&[volume("data")]);
    global.replicas = Replicas::Global;
    for (service, reason, hint) in [
        (mounting(&[volume("data"), volume("wal")]), "`shop_wal`", "volume `wal`"),
        (mounting(&[volume("data"), bind("/srv")]), "`/srv`", "on each bind mount"),
        (global, "on each host", "remove"),
    ] {
        let all = SealedRevision::from(copied(&[("db", service)], &rules));
        let found = refusals(&all);
        let [refusal] = found.as_slice() else { panic!("{found:?}") };
        assert!(refusal.to_string().contains(reason), "{refusal}");
        assert!(refusal.hint.contains(hint), "{refusal:?}");
        assert_eq!(groups(&all), []);
    }
    let mut external = copied(&[("db", mounting(&[volume("data")]))], &rules);
    external.volumes.get_mut("data").unwrap().external = true;
    assert!(refusals(&external.into())[0].to_string().contains("external"));
}

/// Returns the hosts that keep copies at this time.
fn standby_hosts(cluster: &Cluster, now: u64) -> Vec<HostId> {
    cluster.look(|view| {
        let revision = view.state.winner(&crate::testing::app()).unwrap();
        let group = groups(revision).remove(0);
        let pins = &view.plans.values().next().unwrap().pins;
        let from = group.host(pins).unwrap().clone();
        let hosts = keepers(view, (revision, &group), &from, WallSeconds(now));
        hosts.into_iter().cloned().collect()
    })
}

fn shop(cluster: &mut Cluster) -> usize {
    let shop = copied(&[("db", mounting(&[volume("data")]))], &[("data", Default::default())]);
    host_number(&cluster.deploy(shop).assignments[0].host)
}

#[test]
fn standby_host_keeps_its_copy_while_it_may_return() {
    let mut cluster = Cluster::new(6);
    let from = shop(&mut cluster);
    let first = standby_hosts(&cluster, 0);
    assert_eq!(first.len(), 1);
    // The first host looks at the others.
    let mut others = (2..=6).filter(|n| *n != from && host(*n) != first[0]);
    let (other, old) = (others.next().unwrap(), others.next().unwrap());
    cluster.report_standbys(other, &standby_copy(from, 1_000));
    assert_eq!(standby_hosts(&cluster, 1_000), [host(other)], "it has one already");
    cluster.kill(other);
    assert_eq!(standby_hosts(&cluster, 1_899), [host(other)]);
    assert_ne!(standby_hosts(&cluster, 1_900), [host(other)]);
    cluster.revive(other);
    cluster.change(other, |facts| facts.standbys = false);
    cluster.change(old, |facts| facts.standbys = false);
    assert_eq!(standby_hosts(&cluster, 1_000), first, "older versions cannot keep copies");
}

#[test]
fn work_lists_copies_to_sync_and_remove() {
    let mut cluster = Cluster::new(2);
    let from = shop(&mut cluster);
    let orders = cluster.look(|view| work(view, WallSeconds(0)).orders);
    match from {
        1 => assert_eq!(orders, []),
        _ => assert_eq!(orders[0].from, host(from)),
    }
    // This host has both the volume and an old copy of it.
    let mut other = Cluster::new(2);
    other.kill(2);
    assert_eq!(shop(&mut other), 1);
    other.revive(2);
    other.report_standbys(1, &standby_copy(2, 0));
    other.report_standbys(2, &standby_copy(1, 0));
    let found = other.look(|view| work(view, WallSeconds(0)));
    assert!(found.orders.is_empty() && found.unneeded.iter().eq(["shop_data"]), "{found:?}");
}

#[test]
fn copy_from_a_removed_host_is_neither_deleted_nor_overwritten() {
    // The service starts again with an empty volume: on the host of the copy, or on another one.
    for (away, next) in [(3, 1), (1, 3)] {
        let mut cluster = Cluster::new(3);
        cluster.remove(2);
        cluster.drain(away);
        assert_eq!(shop(&mut cluster), next);
        cluster.change(away, |facts| facts.availability = Availability::Active);
        cluster.report_standbys(1, &standby_copy(2, 0));
        let found = cluster.look(|view| work(view, WallSeconds(0)));
        let orphaned = ["shop_data".to_owned()].into();
        assert_eq!(found, Work { orphaned, ..Work::default() }, "on host {next}");
    }
}

#[test]
fn copy_with_more_data_takes_over_unless_an_app_uses_the_rest() {
    let rules = [("data", StandbyRules::default())];
    let services = [("db", mounting(&[volume("data")])), ("web", mounting(&[volume("static")]))];
    let mut cluster = Cluster::running(2, copied(&services, &rules));
    for (parts, expected) in [
        (["blog_data", "shop_data"], Some(host(2))),
        (["shop_static", "shop_data"], None),
        (["blog_data", "wiki_data"], None),
    ] {
        let mut report = standby_copy(1, 100);
        let (_, mut copy) = report.copies.pop_first().unwrap();
        copy.volumes = parts.map(str::to_owned).into();
        report.copies.insert(parts[0].to_owned(), copy);
        cluster.report_standbys(2, &report);
        let found = cluster.look(|view| {
            let revision = view.state.winner(&crate::testing::app()).unwrap();
            let found = successor(view, (revision, &groups(revision)[0]), (&host(1), 0), None);
            found.map(|(keeper, _)| keeper.clone())
        });
        assert_eq!(found, expected, "{parts:?}");
    }
}
