//! Decisions about the volumes of small apps.

use super::restore::{RestoreError, SnapshotSelector, choose, is_moving, sample};
use super::*;
use crate::testing::{Cluster, app, bind, constraint, host, mounting, revision, templates, volume};
use muster_model::{
    AWAITS_RESTORE_SUFFIX, DataChoice, DataLoss, Held, Hold, HostId, HostStandbys, Mount, Replicas,
    RestartPolicy, Revision, ServiceRules, Snapshot, WallSeconds,
};

fn reads(name: &str) -> Mount {
    Mount { read_only: true, ..volume(name) }
}

fn hook(command: &str) -> Hook {
    Hook { command: vec![command.to_owned()], ..Hook::default() }
}

fn cluster(services: &[(&str, Deployment)], change: impl FnOnce(&mut Revision)) -> Cluster {
    let mut revision = revision(1, services);
    change(&mut revision);
    Cluster::running(1, revision)
}

/// Describes groups, such as `shop_data! shop_logs`; `!` marks volumes for which services pause, and `!!` those
/// for which they stop.
fn groups(cluster: &Cluster) -> Vec<String> {
    let work = cluster.look(|view| work(view, &BTreeSet::new()));
    let one = |Source { name, stops, pauses, .. }: &Source| {
        format!("{name}{}", "!".repeat(2 * usize::from(*stops) + usize::from(*pauses)))
    };
    let group = |group: &Group| group.volumes.iter().map(one).collect::<Vec<_>>().join(" ");
    work.groups.iter().map(group).collect()
}

#[track_caller]
fn check(services: &[(&str, Deployment)], expected: &[&str]) {
    assert_eq!(groups(&cluster(services, |_| {})), expected);
}

#[test]
fn writers_pause_together_for_all_their_volumes() {
    check(&[("db", mounting(&[volume("data")]))], &["shop_data!"]);
    check(&[("web", mounting(&[reads("data")]))], &["shop_data"]);
    let both = mounting(&[volume("data"), volume("logs")]);
    let more = [
        ("app", both),
        ("other", mounting(&[volume("more")])),
        ("web", mounting(&[reads("logs")])),
    ];
    check(&more, &["shop_data! shop_logs! shop_more!"]);
    let mut cluster = cluster(&more, |_| ());
    let missing = [("shop_more".to_owned(), DataLoss::new("has disappeared"))];
    cluster.change(1, |facts| facts.missing_data = missing.into());
    assert_eq!(groups(&cluster), ["shop_data! shop_logs!", "shop_more!"]);
}

#[test]
fn service_and_volume_rules_apply() {
    let db = |rules: ServiceRules| {
        let deployment = mounting(&[volume("data"), volume("dumps")]);
        [("db", Deployment { backup: rules, ..deployment })]
    };
    let rules = |stop| VolumeRules { stop, ..VolumeRules::default() };
    let dump = ServiceRules { before: vec![hook("pg_dumpall")], ..ServiceRules::default() };
    check(&db(dump.clone()), &["shop_data shop_dumps"]);
    let both = ServiceRules { volumes: rules(Some(true)), ..dump.clone() };
    check(&db(both), &["shop_data!! shop_dumps!!"]);
    let live = ServiceRules { volumes: rules(Some(false)), ..ServiceRules::default() };
    check(&db(live), &["shop_data shop_dumps"]);
    let changed = cluster(&db(dump), |revision| {
        let volumes = &mut revision.volumes;
        volumes.get_mut("data").unwrap().backup.skip = true;
        volumes.get_mut("dumps").unwrap().backup.exclude = vec!["*.tmp".to_owned()];
    });
    let work = changed.look(|view| work(view, &BTreeSet::new()));
    let [group] = &work.groups[..] else { panic!("{work:?}") };
    assert_eq!(group.callers[0].before, [hook("pg_dumpall")]);
    assert_eq!(group.volumes[0].exclude, ["*.tmp".to_owned()].into());
    assert_eq!(group.volumes.len(), 1);
    let listed = Vec::from_iter(work.left_out.iter().map(|one| one.data.as_str()));
    assert_eq!(listed, ["`*.tmp` in volume `shop_dumps`", "volume `shop_data`"]);
}

#[test]
fn stopped_service_needs_no_stop_and_one_shot_is_awaited() {
    let held = Some(Hold { state: Held::Stopped, timeout: None });
    let stopped = Deployment { held, ..mounting(&[volume("data")]) };
    check(&[("db", stopped)], &["shop_data"]);
    let import = Deployment { restart: RestartPolicy::Never, ..mounting(&[volume("data")]) };
    let running = cluster(&[("import", import)], |_| {});
    let work = running.look(|view| work(view, &BTreeSet::new()));
    let busy = work.groups[0].busy.as_ref().map(|replica| replica.service.as_str());
    assert_eq!((busy, work.groups[0].volumes[0].is_captured()), (Some("import"), false));
}

#[test]
fn nfs_volumes_and_bind_mounts_are_reported_as_excluded() {
    let db = mounting(&[volume("nas"), bind("/srv/photos"), bind("/etc/localtime")]);
    let cluster = cluster(&[("db", db)], |revision| {
        let options = [("type", "nfs"), ("o", "addr=10.0.0.5")];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        revision.volumes.get_mut("nas").unwrap().driver_opts = options.into();
    });
    let work = cluster.look(|view| work(view, &BTreeSet::new()));
    let data: Vec<&str> = work.left_out.iter().map(|up| up.data.as_str()).collect();
    assert!(data.contains(&"volume `shop_nas`") && data.contains(&"`/srv/photos`"), "{data:?}");
    assert_eq!(work.groups, []);
    let other = cluster.look(|view| super::work(view, &[AppName::from("other")].into()));
    assert_eq!(other, Work::default());
}

#[test]
fn data_without_a_backup_is_a_failure_until_a_user_has_excluded_it() {
    let refused = |change: fn(&mut Revision)| {
        let db = mounting(&[volume("plugin"), bind("/srv/photos"), bind("/tmp/cache")]);
        let cluster = cluster(&[("db", db)], |revision| {
            revision.volumes.get_mut("plugin").unwrap().driver = Some("lvm".to_owned());
            change(revision);
        });
        let work = cluster.look(|view| work(view, &BTreeSet::new()));
        assert_eq!((work.left_out.len(), work.groups.len()), (3, 0), "{work:?}");
        Vec::from_iter(work.refused.into_iter().map(|(source, _)| source.name))
    };
    assert_eq!(refused(|_| ()), ["/srv/photos", "shop_plugin"]);
    let one_by_one = |revision: &mut Revision| {
        revision.data.choices.insert("/srv/photos".to_owned(), DataChoice::Exclude);
        revision.volumes.get_mut("plugin").unwrap().backup.skip = true;
    };
    assert_eq!(refused(one_by_one), [""; 0]);
    let by_service = |revision: &mut Revision| {
        revision.deployments.values_mut().for_each(|db| db.backup.volumes.skip = true);
    };
    assert_eq!(refused(by_service), [""; 0]);
}

#[test]
fn app_that_waits_for_its_data_is_not_backed_up() {
    let waiting = cluster(&[("db", mounting(&[volume("data")]))], |revision| {
        revision.origin.command = format!("restore shop{AWAITS_RESTORE_SUFFIX}");
    });
    assert_eq!(groups(&waiting), [""; 0]);
}

#[test]
fn existing_volume_without_a_snapshot_is_lacking_unless_it_is_excluded() {
    let names = ["cache", "data", "photos", "unused"];
    let mut cluster = cluster(&[("db", mounting(&names.map(volume)))], |revision| {
        revision.volumes.get_mut("cache").unwrap().backup.skip = true;
    });
    let existing = names[..3].iter().map(|name| format!("shop_{name}"));
    cluster.change(1, |facts| facts.volumes = existing.collect());
    let chosen = cluster.look(|view| {
        let app = (view.state.winner(&app()).unwrap(), view.state.plan(&app()).unwrap());
        choose(view, app, &SnapshotSelector::default(), &[snapshot("aaaa", 1, "name1")]).unwrap()
    });
    assert_eq!((chosen.without.len(), chosen.lacking), (3, ["shop_photos".to_owned()].into()));
}

/// Returns a cluster with three replicas of `db` that have volumes of their own.
fn members(hosts: usize, rules: ServiceRules) -> Cluster {
    let mut db = mounting(&[volume("data")]);
    db.replicas = Replicas::Count(3);
    db.container.templates = Some(templates("db"));
    db.backup = rules;
    let mut revision = revision(1, &[("db", db)]);
    revision.volumes.get_mut("data").unwrap().name = "data-{{.Task.Slot}}".to_owned();
    Cluster::running(hosts, revision)
}

#[test]
fn replicas_with_separate_volumes_pause_together() {
    let groups_of = |cluster: &Cluster| cluster.look(|view| work(view, &BTreeSet::new())).groups;
    let one_host = members(1, ServiceRules::default());
    assert_eq!(groups(&one_host), ["data-1! data-2! data-3!"]);
    assert_eq!(groups_of(&one_host)[0].members.len(), 3);
    let three_hosts = groups_of(&members(3, ServiceRules::default()));
    assert_eq!((three_hosts[0].volumes.len(), three_hosts[0].members.len()), (1, 1));
    let dump = ServiceRules { before: vec![hook("dump")], ..ServiceRules::default() };
    let group = groups_of(&members(1, dump)).remove(0);
    let callers: Vec<u32> = group.callers.iter().map(|caller| caller.replica.index).collect();
    assert_eq!(callers, [1, 2, 3], "each has its own data");
    assert!(group.members.is_empty(), "they do not stop");
}

#[test]
fn each_replica_gets_the_snapshot_of_its_own_volume() {
    let cluster = members(3, ServiceRules::default());
    let all: Vec<Snapshot> = (1..=2)
        .map(|n| Snapshot {
            volume: format!("data-{n}"),
            ..snapshot(&format!("{n}{n}{n}{n}"), 100, "lost")
        })
        .collect();
    let choose = |selector: SnapshotSelector| {
        cluster.look(|view| {
            let (revision, plan) = (view.state.winner(&app()), view.state.plan(&app()));
            choose(view, (revision.unwrap(), plan.unwrap()), &selector, &all)
        })
    };
    let chosen = choose(SnapshotSelector::default()).unwrap();
    let found: Vec<(&str, &str)> =
        chosen.volumes.iter().map(|restore| (&*restore.volume, &*restore.snapshot.id)).collect();
    assert_eq!(found, [("data-1", "1111"), ("data-2", "2222")]);
    assert_eq!(chosen.without, ["data-3".to_owned()].into());
    for restore in &chosen.volumes {
        let plan = cluster.current();
        let replica = plan
            .assignments
            .iter()
            .find(|assignment| restore.volume.ends_with(&assignment.replica.index.to_string()));
        assert_eq!(replica.map(|assignment| &assignment.host), Some(&restore.host));
    }
    let only = |volume: &str| SnapshotSelector {
        volume: Some(volume.to_owned()),
        ..SnapshotSelector::default()
    };
    assert_eq!(choose(only("data-2")).unwrap().volumes.len(), 1);
    assert_eq!(choose(only("data")).unwrap().volumes.len(), 2);
    let refused = choose(only("data-4")).unwrap_err();
    assert!(refused.hint().contains("`data-1`, `data-2`, `data-3`"), "{refused:?}");
}

fn snapshot(id: &str, at: u64, host: &str) -> Snapshot {
    Snapshot {
        id: id.to_owned(),
        at: WallSeconds(at),
        host: host.to_owned(),
        volume: "shop_data".to_owned(),
        apps: [app()].into(),
        path: "/shop_data".to_owned(),
        ..Snapshot::default()
    }
}

/// Returns the chosen snapshots with their hosts.
fn restored(
    cluster: &Cluster,
    selector: SnapshotSelector,
) -> Result<Vec<(String, HostId)>, RestoreError> {
    let all = [
        snapshot("aaaa1", 100, "name1"),
        snapshot("bbbb2", 200, "name2"),
        snapshot("cccc3", 300, "name1"),
    ];
    let chosen = cluster.look(|view| {
        let revision = view.state.winner(&app()).unwrap();
        let plan = view.state.plan(&app()).unwrap();
        choose(view, (revision, plan), &selector, &all)
    })?;
    Ok(chosen.volumes.into_iter().map(|restore| (restore.snapshot.id, restore.host)).collect())
}

#[test]
fn newest_matching_snapshot_is_restored_on_the_volume_host() {
    let cluster = cluster(&[("db", mounting(&[volume("data")]))], |_| {});
    let text = |text: &str| Some(text.to_owned());
    let none = SnapshotSelector::default;
    for (selector, expected) in [
        (none(), Some("cccc3")),
        (
            SnapshotSelector { until: Some(WallSeconds(250)), at: text("1d"), ..none() },
            Some("bbbb2"),
        ),
        (
            SnapshotSelector { at: text("aaaa"), until: Some(WallSeconds(250)), ..none() },
            Some("aaaa1"),
        ),
        (SnapshotSelector { host: text("name2"), ..none() }, Some("bbbb2")),
        (SnapshotSelector { volume: text("data"), ..none() }, Some("cccc3")),
        (SnapshotSelector { volume: text("shop_data"), ..none() }, Some("cccc3")),
        (SnapshotSelector { volume: text("other"), ..none() }, None),
        (SnapshotSelector { at: text("dddd"), ..none() }, None),
        (SnapshotSelector { until: Some(WallSeconds(50)), ..none() }, None),
        (SnapshotSelector { host: text("name3"), ..none() }, None),
    ] {
        let found = restored(&cluster, selector.clone()).ok();
        let expected = expected.map(|id| vec![(id.to_owned(), host(1))]);
        assert_eq!(found, expected, "{selector:?}");
    }
}

#[test]
fn global_service_restores_each_hosts_volumes() {
    let global = Deployment { replicas: Replicas::Global, ..mounting(&[volume("data")]) };
    let cluster = Cluster::running(3, revision(1, &[("agent", global)]));
    let all = restored(&cluster, SnapshotSelector::default()).unwrap();
    assert_eq!(all, [("cccc3".to_owned(), host(1)), ("bbbb2".to_owned(), host(2))]);
    let selector =
        SnapshotSelector { host: Some("name2".to_owned()), ..SnapshotSelector::default() };
    assert_eq!(restored(&cluster, selector).unwrap(), [("bbbb2".to_owned(), host(2))]);
}

#[test]
fn data_on_a_dead_host_is_not_restored_elsewhere() {
    let mut db = mounting(&[volume("data")]);
    db.placement.constraints = vec![constraint("node.hostname", "name2")];
    let mut cluster = Cluster::running(2, revision(1, &[("db", db)]));
    assert_eq!(restored(&cluster, SnapshotSelector::default()).unwrap()[0].1, host(2));
    cluster.kill(2);
    let refused = restored(&cluster, SnapshotSelector::default()).unwrap_err();
    assert!(matches!(refused, RestoreError::DeadHost { .. }), "{refused:?}");
    assert!(refused.hint().contains("--force name2`"), "{refused:?}");
    cluster.change(1, |facts| facts.name = "name2".to_owned());
    let hint = restored(&cluster, SnapshotSelector::default()).unwrap_err().hint();
    assert!(hint.contains(&format!("--force {}`", host(2))), "{hint}");
}

#[test]
fn volume_is_not_restored_during_a_move_or_a_takeover() {
    let mut cluster = Cluster::new(2);
    let mut plan = cluster.deploy(revision(1, &[("db", mounting(&[volume("data")]))]));
    let moves = |cluster: &Cluster, plan: &Plan| {
        cluster.look(|view| {
            is_moving(view, (view.state.winner(&app()).unwrap(), plan), ("data", "shop_data"))
        })
    };
    plan.pins.insert("shop_data".to_owned(), host(2));
    assert!(moves(&cluster, &plan), "it is leaving");
    plan.pins.insert("shop_data".to_owned(), host(1));
    assert!(!moves(&cluster, &plan), "it does not exist yet");
    cluster.change(2, |facts| facts.volumes = ["shop_data".to_owned()].into());
    assert!(moves(&cluster, &plan), "it has not arrived");
    cluster.change(1, |facts| facts.volumes = ["shop_data".to_owned()].into());
    assert!(!moves(&cluster, &plan), "the other host has an old copy");
    let takeover = serde_json::json!({
        "number": 1, "host": host(1), "from": host(2), "copied": 0, "at": 0, "sequence": 1
    });
    plan.takeovers.insert("shop_data".to_owned(), serde_json::from_value(takeover).unwrap());
    plan.number += 1;
    cluster.planned_by(1, plan.clone());
    assert!(moves(&cluster, &plan), "its copy is about to take over");
    let done = [("shop_data".to_owned(), 1)].into();
    cluster.report_standbys(1, &HostStandbys { done, ..HostStandbys::default() });
    assert!(!moves(&cluster, &plan));
}

#[test]
fn cluster_prefers_its_own_snapshots() {
    let cluster = cluster(&[("db", mounting(&[volume("data")]))], |_| {});
    let snapshot_of = |id: &str, at, cluster: &str| Snapshot {
        cluster: cluster.to_owned(),
        ..snapshot(id, at, "name1")
    };
    let restored = |all: &[Snapshot]| {
        let selector =
            SnapshotSelector { cluster: "mine".to_owned(), ..SnapshotSelector::default() };
        let chosen = cluster.look(|view| {
            let (revision, plan) = (view.state.winner(&app()), view.state.plan(&app()));
            choose(view, (revision.unwrap(), plan.unwrap()), &selector, all)
        });
        chosen.unwrap().volumes[0].snapshot.id.clone()
    };
    let other = snapshot_of("bbbb", 200, "other");
    assert_eq!(restored(&[snapshot_of("aaaa", 100, "mine"), other.clone()]), "aaaa");
    assert_eq!(restored(&[other]), "bbbb", "a new cluster gets the data of a lost one");
}

#[test]
fn restore_test_rotates_volumes_daily() {
    let mut all = vec![snapshot("old", 1, "a"), snapshot("a", 3, "a"), snapshot("b", 2, "b")];
    let on = |all: &[Snapshot], day: u64| {
        sample(all, WallSeconds(day * 86_400)).map(|snapshot| snapshot.id.clone())
    };
    assert_eq!([0, 1, 2].map(|day| on(&all, day).unwrap()), ["a", "b", "a"]);
    all.clear();
    assert_eq!(on(&all, 1), None);
}
