//! Plans after the host of a volume has failed.

use std::collections::BTreeMap;

use crate::plan::plan;
use crate::testing::{Cluster, app, deployment, host, host_number, revision, standby_copy, volume};
use crate::view::FailoverRequest;
use crate::volumes::handover::awaits_takeover;
use crate::volumes::moves::records::last_takeover;
use crate::volumes::removal;
use crate::volumes::standby::votes::failures;
use crate::volumes::standby::work::work;
use crate::volumes::standby::{groups, keepers};
use muster_model::{
    DataLoss, HostId, HostStandbys, Intent, Moment, Plan, Revision, StandbyRules, VolumeSpec,
    WallSeconds,
};

fn shop(sequence: u64) -> Revision {
    let mut db = deployment("db", 1);
    db.container.mounts = vec![volume("data")];
    let mut shop = revision(sequence, &[("db", db)]);
    shop.volumes.get_mut("data").unwrap().standby = Some(StandbyRules::default());
    shop
}

/// Returns the next plan, in which the volume continues on a host if a user wants it to.
fn next(cluster: &Cluster, on: Option<&HostId>) -> Option<Plan> {
    cluster.look(|view| {
        let request = on.map(|on| FailoverRequest {
            host: on.clone(),
            last_takeover: last_takeover(view, "shop_data"),
            expires: Moment(u64::MAX),
        });
        let promoted = BTreeMap::from_iter(request.map(|it| ("shop_data".to_owned(), it)));
        let mut view = view.clone();
        view.promoted = Some(&promoted);
        plan(&view, &app(), view.state.winner(&app()).unwrap())
    })
}

/// A cluster in which the volume was on the last host, and host 1 has a copy. Returns the plan before the failure.
fn failed() -> (Cluster, Plan) {
    let mut cluster = Cluster::new(3);
    let mut shop = shop(1);
    let db = shop.deployments.values_mut().next().unwrap();
    db.placement.data_host = Some(host(3));
    let before = cluster.deploy(shop);
    assert_eq!(before.assignments[0].host, host(3));
    cluster.report_standbys(1, &standby_copy(3, 100));
    cluster.kill(3);
    (cluster, before)
}

#[test]
fn service_fails_over_to_the_promoted_copy() {
    let (mut cluster, before) = failed();
    assert!(next(&cluster, Some(&host(2))).is_none_or(|plan| plan.takeovers.is_empty()));
    let plan = next(&cluster, Some(&host(1))).unwrap();
    let takeover = &plan.takeovers["shop_data"];
    assert_eq!((takeover.number, takeover.copied), (1, WallSeconds(100)));
    assert_eq!(plan.pins["shop_data"], host(1));
    let [db] = plan.assignments.as_slice() else { panic!("{plan:?}") };
    assert_eq!(db.host, host(1));
    assert!(db.generation > before.assignments[0].generation);
    let generation = db.generation;
    cluster.planned_by(1, plan);
    cluster.settle();
    // The former host returns with a later plan of its own.
    cluster.revive(3);
    cluster.planned_by(3, Plan { number: 50, ..before });
    let healed = cluster.settle();
    assert_eq!(healed.pins["shop_data"], host(1));
    let db = &healed.assignments[0];
    assert_eq!((&db.host, db.generation), (&host(1), generation), "it runs on");
}

#[test]
fn pending_takeover_outlasts_down_unless_that_deletes_the_volume() {
    let kept = VolumeSpec { name: "shop_data".to_owned(), external: true, ..VolumeSpec::default() };
    for (intent, kept, n_due, is_awaited) in [
        (Intent::Remove, None, 1, true),
        (Intent::RemoveWithVolumes, Some(kept), 0, true),
        (Intent::RemoveWithVolumes, None, 0, false),
    ] {
        let (mut cluster, _) = failed();
        let plan = next(&cluster, Some(&host(1))).unwrap();
        cluster.planned_by(1, plan);
        cluster.revive(3);
        let volumes = kept.into_iter().map(|spec| (spec.name.clone(), spec)).collect();
        cluster.submit(Revision { intent, volumes, ..revision(2, &[]) });
        cluster.plan();
        cluster.look(|view| {
            let copy = [("shop_data.standby".to_owned(), app())];
            let is_spared = !removal::spared(view, &copy, &Default::default()).is_empty();
            assert_eq!(awaits_takeover(view, "shop_data", &host(1)).is_some(), is_awaited);
            assert_eq!(is_spared, is_awaited && intent == Intent::RemoveWithVolumes);
            assert_eq!(work(view, WallSeconds(0)).takeovers.len(), n_due, "{intent:?}");
        });
    }
}

/// Returns a cluster in which the volume is on the last host, which is alive, and host 1 has a copy that may take over.
fn protected() -> Cluster {
    let (mut cluster, mut shop) = (Cluster::new(3), shop(1));
    shop.deployments.values_mut().next().unwrap().placement.data_host = Some(host(3));
    shop.volumes.get_mut("data").unwrap().standby.as_mut().unwrap().auto = true;
    cluster.deploy(shop);
    cluster.add_volume(3, "shop_data");
    cluster.report_standbys(1, &standby_copy(3, 100));
    cluster
}

fn takes_over(cluster: &Cluster, on: Option<&HostId>) -> bool {
    next(cluster, on).is_some_and(|plan| plan.pins["shop_data"] == host(1))
}

#[test]
fn live_host_only_offers_missing_data_that_it_has_given_up_to_a_recent_copy() {
    let mut cluster = protected();
    assert!(!takes_over(&cluster, Some(&host(1))));
    let missing = [("shop_data".to_owned(), DataLoss::new("is gone"))];
    cluster.change(3, |facts| facts.missing_data = missing.into());
    let may_claim = |cluster: &Cluster| cluster.look(failures).0.values().any(Option::is_some);
    assert!(!may_claim(&cluster));
    assert!(cluster.look(|view| work(view, WallSeconds(100)).orders.is_empty()));
    for (overdue, is_automatic) in [(99, true), (100, false)] {
        let given_up = ["shop_data".to_owned()].into();
        let overdue = [("shop_data".to_owned(), WallSeconds(overdue))].into();
        cluster.report_standbys(3, &HostStandbys { given_up, overdue, ..HostStandbys::default() });
        assert_eq!(may_claim(&cluster), is_automatic);
        assert!(!takes_over(&cluster, None), "nobody has voted");
        assert!(takes_over(&cluster, Some(&host(1))));
    }
}

#[test]
fn copy_takes_over_from_the_dead_source_of_a_move() {
    let (mut cluster, mut moved) = (protected(), shop(2));
    let db = moved.deployments.values_mut().next().unwrap();
    (db.placement.data_host, db.placement.data_from) = (Some(host(2)), Some(host(3)));
    cluster.add_volume(2, "shop_data.incoming");
    cluster.submit(moved);
    let moving = cluster.plan().unwrap();
    assert_eq!(moving.assignments[0].host, host(3));
    assert!(!takes_over(&cluster, Some(&host(1))));

    cluster.kill(3);
    let pending = cluster.look(|view| work(view, WallSeconds(100)));
    assert_eq!(pending, Default::default(), "the copy stays as it is");
    cluster.planned_by(1, next(&cluster, Some(&host(1))).unwrap());
    let plan = cluster.settle();
    assert_eq!(
        (&plan.takeovers["shop_data"].from, &plan.assignments[0].host),
        (&host(3), &host(1))
    );
}

#[test]
fn partial_copy_of_a_cancelled_move_does_not_undo_a_takeover_by_its_target() {
    let (mut cluster, mut moved) = (protected(), shop(2));
    let db = moved.deployments.values_mut().next().unwrap();
    (db.placement.data_host, db.placement.data_from) = (Some(host(1)), Some(host(3)));
    cluster.add_volume(1, "shop_data.incoming");
    cluster.submit(moved);
    cluster.settle();
    cluster.kill(3);
    cluster.planned_by(1, next(&cluster, Some(&host(1))).unwrap());

    assert!(
        cluster.look(|view| crate::legacy::moves::premature(view, view.plans[&app()]).is_empty())
    );
    assert_eq!(cluster.settle().pins["shop_data"], host(1));
}

#[test]
fn stalled_copy_is_kept_until_another_host_has_one() {
    let mut cluster = protected();
    let hosts = |cluster: &Cluster| {
        cluster.look(|view| {
            let revision = view.state.winner(&app()).unwrap();
            let found = keepers(view, (revision, &groups(revision)[0]), &host(3), WallSeconds(100));
            Vec::from_iter(found.into_iter().map(host_number))
        })
    };
    assert_eq!(hosts(&cluster), [1]);
    let stalled = [("shop_data".to_owned(), "the disk is full".to_owned())].into();
    cluster.report_standbys(1, &HostStandbys { stalled, ..standby_copy(3, 100) });
    assert_eq!(hosts(&cluster), [2, 1]);
    cluster.report_standbys(2, &standby_copy(3, 200));
    assert_eq!(hosts(&cluster), [2]);
}

#[test]
fn later_revision_can_move_the_volume_again() {
    let (mut cluster, _) = failed();
    let plan = next(&cluster, Some(&host(1))).unwrap();
    cluster.planned_by(1, plan);
    cluster.settle();
    let mut moved = shop(2);
    let db = moved.deployments.values_mut().next().unwrap();
    (db.placement.data_host, db.placement.data_from) = (Some(host(2)), Some(host(1)));
    cluster.submit(moved);
    assert_eq!(cluster.settle().pins["shop_data"], host(1));

    let (done, handed_over) =
        ([("shop_data".to_owned(), 1)].into(), [("shop_data".to_owned(), host(2))].into());
    cluster.report_standbys(1, &HostStandbys { done, handed_over, ..HostStandbys::default() });
    cluster.add_volume(2, "shop_data");
    let plan = cluster.settle();
    assert_eq!(plan.assignments[0].host, host(2));
    assert!(plan.takeovers["shop_data"].moved);
}
