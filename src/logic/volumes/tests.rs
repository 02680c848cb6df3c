//! Deletion, retention and moves, in small clusters.

use std::collections::{BTreeMap, BTreeSet};

use super::aside::{self, Reason, SetAsideVolume};
use super::handover::{Handover, handover};
use super::moves::{self, drop_inherited_locations};
use super::removal::{Removal, spared};
use crate::placement::locate::{LocateInput, locate};
use crate::testing::{Cluster, app, deployment, host, host_number, revision, volume};
use muster_model::{
    DataCopy, HostId, HostStandbys, Intent, MOVE_COMMAND, Origin, Revision, SealedRevision,
    WallSeconds,
};

const DATA: &str = "shop_data";
const DAY: u64 = 24 * 3600;
const JUNE: u64 = 1_782_000_000;

/// Returns a revision whose service `db` mounts these volumes.
fn shop(sequence: u64, keys: &[&str]) -> Revision {
    let mut db = deployment("db", 1);
    db.container.mounts = keys.iter().map(|key| volume(key)).collect();
    let mut all = revision(sequence, &[("db", db)]);
    all.origin.at = WallSeconds(sequence);
    all
}

/// Returns a revision that places the data on a host, and moves it there from another one.
fn placed(sequence: u64, from: Option<usize>, to: usize) -> Revision {
    let mut all = shop(sequence, &["data"]);
    let placement = &mut all.deployments.get_mut(&"db".into()).unwrap().placement;
    (placement.data_from, placement.data_host) = (from.map(host), Some(host(to)));
    if from.is_some() {
        all.origin.command = format!("{}{DATA} h{to}", MOVE_COMMAND);
    }
    all
}

/// Returns a cluster whose plan has an order to move the data from the first host to the second.
fn ordered(n_hosts: usize) -> Cluster {
    let mut cluster = Cluster::running(n_hosts, placed(1, None, 1));
    cluster.add_volume(1, DATA);
    cluster.submit(placed(2, Some(1), 2));
    cluster.settle();
    cluster
}

/// Returns a revision of the app `blog`, which mounts the volume of `shop`.
fn blog(sequence: u64) -> Revision {
    Revision { app: "blog".into(), ..shop(sequence, &["data"]) }
}

fn down(base: &Revision, intent: Intent) -> Revision {
    let (deployments, volumes) = (BTreeMap::new(), BTreeMap::new());
    Revision { sequence: base.sequence + 1, intent, deployments, volumes, ..base.clone() }
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn down_removes_old_volumes_but_keeps_shared_and_external_ones() {
    let mut cluster = Cluster::new(1);
    cluster.change(1, |facts| facts.volumes = names(&[DATA, "shop_old", "shop_safe"]));
    cluster.submit(shop(1, &["data", "old", "safe"]));
    let mut last = shop(2, &["data", "safe"]);
    last.volumes.get_mut("safe").unwrap().external = true;
    cluster.submit(last);
    let removal = |cluster: &Cluster| cluster.look(|view| Removal::of(view, &app()));
    assert_eq!(removal(&cluster).deleted, names(&[DATA, "shop_old"]));
    cluster.submit(blog(1));
    cluster.submit(down(&blog(1), Intent::Remove));
    assert_eq!(removal(&cluster).deleted, names(&["shop_old"]), "an app that is down counts");
    assert!(removal(&cluster).kept().keys().eq([DATA, "shop_safe"]));
}

#[test]
fn spared_volume_survives_removal_of_its_user() {
    let mut cluster = Cluster::new(1);
    cluster.submit(down(&shop(1, &["data"]), Intent::RemoveWithVolumes));
    let volumes = [(DATA.to_owned(), app())];
    let found = |cluster: &Cluster, failed: &[&str]| {
        cluster.look(|view| spared(view, &volumes, &names(failed)))
    };
    let for_good = BTreeMap::from([(DATA.to_owned(), 2)]);
    assert_eq!(found(&cluster, &[]), BTreeMap::new());
    assert_eq!(found(&cluster, &[DATA]), for_good, "a container of the user has it");
    cluster.submit(blog(1));
    assert_eq!(found(&cluster, &[]), for_good);
    cluster
        .report_standbys(1, &HostStandbys { spared: for_good.clone(), ..HostStandbys::default() });
    cluster.submit(down(&blog(1), Intent::RemoveWithVolumes));
    assert_eq!(found(&cluster, &[]), for_good);
}

#[test]
fn set_aside_data_is_identified_by_labels_not_name() {
    let aside = SetAsideVolume {
        original: DATA.to_owned(),
        reason: Reason::Restored,
        at: WallSeconds(JUNE),
    };
    let name = aside.name();
    assert_eq!(name, "shop_data.old-20260621-000000");
    assert_eq!(SetAsideVolume::of(&name, aside::APP, "muster:restored"), Some(aside));
    assert_eq!(SetAsideVolume::of(&name, "shop", "muster:restored"), None);
    assert_eq!(SetAsideVolume::of(&name, aside::APP, "muster:of-a-newer-version"), None);
}

#[test]
fn set_aside_data_expires_and_full_disk_evicts_oldest_redundant_copy() {
    let all = [
        ("clock", Reason::HostLost, 5),
        ("takeover", Reason::Superseded, JUNE),
        ("standby", Reason::HostLost, JUNE),
        ("newer", Reason::Restored, JUNE + 2 * DAY),
        ("older", Reason::Replaced, JUNE + DAY),
    ];
    let all = all.map(|(name, reason, at)| SetAsideVolume {
        original: name.to_owned(),
        reason,
        at: WallSeconds(at),
    });
    let due = |now: u64, is_disk_full| -> Vec<&str> {
        let due = aside::due(&all, WallSeconds(now), is_disk_full);
        due.into_iter().map(|volume| volume.original.as_str()).collect()
    };
    assert_eq!(due(JUNE + 7 * DAY - 1, false), [""; 0]);
    assert_eq!(due(JUNE + 7 * DAY - 1, true), ["older"]);
    assert_eq!(due(JUNE + 7 * DAY, false), ["standby"]);
    assert_eq!(due(JUNE + 900 * DAY, false), ["standby", "newer", "older"]);
}

#[test]
fn only_a_move_keeps_the_location_in_its_revision() {
    let mut cluster = Cluster::new(2);
    let moved = placed(2, Some(1), 2);
    cluster.submit(moved.clone());
    let keeps = |revision: Revision| {
        let (sealed, mut revision) = (SealedRevision::new(revision.clone()), revision);
        cluster.look(|view| drop_inherited_locations(view, &sealed, &mut revision));
        revision.deployments[&"db".into()].placement.data_host.is_some()
    };
    let by = |command: &str, revision: &Revision| {
        let (command, at) = (command.to_owned(), WallSeconds(9));
        Revision { origin: Origin { command, at, ..moved.origin.clone() }, ..revision.clone() }
    };
    for command in ["restart db", "rollback", "scale db=1", "volume mv shop_other h2"] {
        assert!(!keeps(by(command, &moved)), "{command}");
    }
    assert!(!keeps(moved.clone()), "a program that submits what it has read");
    assert!(keeps(by("volume mv shop_data h2", &moved)), "the same move again");
    assert!(keeps(by("my script", &placed(3, Some(2), 1))), "a new move through the API");
}

#[test]
fn order_changes_no_location_until_the_source_hands_the_data_over() {
    let mut cluster = ordered(3);
    assert_eq!(cluster.settle().assignments[0].host, host(1));
    assert_eq!(cluster.look(moves::in_progress).len(), 1);

    cluster.hand_over(DATA, 1, 2);
    assert_eq!(cluster.look(moves::in_progress), []);
    assert!(cluster.look(|view| moves::is_settling(view, &app())));
    assert_eq!(cluster.settle().assignments[0].host, host(2));
    assert!(!cluster.look(|view| moves::is_settling(view, &app())));
}

#[test]
fn old_copy_only_counts_again_if_no_plan_has_a_later_owner() {
    for (owner, expected) in [(3, Some(3)), (1, None)] {
        let mut cluster = ordered(3);
        cluster.settle();
        cluster.hand_over(DATA, 1, 2);
        let mut plan = cluster.settle();
        cluster.add_volume(3, DATA);
        cluster.remove(2);
        let found = |cluster: &Cluster| {
            cluster.look(|view| match handover(view, DATA, &host(1))? {
                Handover::Pending(to) => Some(Err(host_number(to))),
                Handover::Done(to) => Some(Ok(host_number(to))),
            })
        };
        assert_eq!(found(&cluster), Some(Err(2)), "the plan may not know of a takeover yet");

        plan.pins.insert(DATA.to_owned(), host(owner));
        plan.number += 1;
        cluster.planned_by(1, plan);
        assert_eq!(found(&cluster), expected.map(Ok));
    }
}

#[test]
fn plan_of_a_released_version_returns_to_the_source_of_an_unfinished_move() {
    let mut cluster = ordered(2);
    let mut plan = cluster.settle();
    plan.pins.insert(DATA.to_owned(), host(2));
    plan.assignments[0].host = host(2);
    plan.number += 1;
    cluster.planned_by(1, plan);
    cluster.add_volume(2, "shop_data.incoming");

    let plan = cluster.settle();
    assert_eq!((&plan.pins[DATA], &plan.assignments[0].host), (&host(1), &host(1)));
    assert_eq!(cluster.look(moves::in_progress).len(), 1, "the order still applies");
}

#[test]
fn app_follows_a_shared_volume_that_another_app_has_moved() {
    let copy = |content: &str| {
        let copy = DataCopy { fingerprint: Some(content.to_owned()), ..DataCopy::default() };
        BTreeMap::from([(DATA.to_owned(), copy)])
    };
    let found = BTreeMap::from([(host(1), copy("old")), (host(2), copy("new"))]);
    let hosts_of = |cluster: &Cluster| -> Vec<HostId> {
        let revision = blog(9).into();
        cluster.look(|view| {
            let input =
                LocateInput { view, revision: &revision, here: None, folder: None, found: &found };
            locate(input).data.into_values().collect()
        })
    };
    let mut cluster = Cluster::new(2);
    let plan = cluster.deploy(placed(1, None, 1));
    cluster.planned_for("blog", plan, |_| {});
    assert_eq!(hosts_of(&cluster), [host(1)]);
    cluster.hand_over(DATA, 1, 2);
    assert_eq!(hosts_of(&cluster), [host(2)]);
}

#[test]
fn later_revision_does_not_inherit_an_order() {
    let cluster = ordered(2);
    let copies = BTreeMap::from([(DATA.to_owned(), DataCopy::default())]);
    let found = BTreeMap::from([(host(1), copies), (host(2), BTreeMap::new())]);
    for keys in [&["data"][..], &["data", "logs"], &["renamed"]] {
        let revision = shop(3, keys).into();
        let arriving = cluster.look(|view| {
            let input =
                LocateInput { view, revision: &revision, here: None, folder: None, found: &found };
            locate(input).arriving
        });
        assert_eq!(arriving, BTreeMap::new(), "{keys:?}");
    }
}

#[test]
fn move_in_progress_allows_only_cancellation() {
    let mut cluster = ordered(3);
    let refused = |cluster: &Cluster, revision: Revision| {
        let found = cluster
            .look(|view| super::conflicts::with_moves(view, &revision.into(), &BTreeMap::new()));
        found.first().map(ToString::to_string).unwrap_or_default()
    };
    assert!(refused(&cluster, placed(3, Some(2), 3)).contains("is now on host"));
    for change in [shop(2, &["data"]), blog(1)] {
        assert!(refused(&cluster, change).contains("`shop_data` is moving"));
    }
    assert_eq!(refused(&cluster, placed(2, None, 1)), "", "back");
    assert_eq!(refused(&cluster, placed(2, Some(1), 3)), "", "to a third host");
    cluster.change(3, |facts| facts.commits_moves = false);
    assert!(refused(&cluster, placed(3, Some(1), 2)).contains("has an older version"));
    cluster.kill(2);
    assert_eq!(refused(&cluster, shop(2, &["data"])), "");
}

#[test]
fn apps_that_share_a_new_volume_choose_the_same_host() {
    let mut cluster = Cluster::new(5);
    cluster.submit(shop(1, &["data"]));
    let choice = |cluster: &Cluster, app: &str| {
        cluster.look(|view| super::uses::common_host(view, &app.into(), DATA).cloned())
    };
    assert_eq!(choice(&cluster, "shop"), None, "alone, it goes where there is room");
    cluster.submit(blog(1));
    let common = choice(&cluster, "blog").unwrap();
    assert_eq!(cluster.settle().pins[DATA], common);
    let index = host_number(&common);
    cluster.change(index, |facts| facts.disk_full = true);
    assert_eq!(choice(&cluster, "blog"), Some(common), "the first plan decides");
}
