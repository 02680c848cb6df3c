//! What users see of a database in each state.

use std::collections::BTreeSet;

use super::outcomes::Outcomes;
use super::*;
use crate::protection::{Measurements, plan, updated};
use crate::{standbys, whatif};
use muster_api::{Protect, ProtectSync, Verdict};
use muster_logic::testing::{Cluster, app, host, mounting, revision, standby_copy, volume};
use muster_logic::volumes::protection::{Proposal, Survey};
use muster_logic::volumes::standby::sync_gaps::database_ahead_of;
use muster_model::{
    CopyLog, Database, Held, Hold, HostStandbys, Moment, Mount, Replay, StandbyRules, SyncNote,
    SyncSession, SyncStage, Takeover, WallSeconds,
};

const DB: &str = "shop/db";
const NOW: WallSeconds = WallSeconds(130);
const SYNC: StandbyRules = StandbyRules { copies: 1, every: 300, auto: true, sync: true };
const REDUCED: &str = "the protection is reduced, and a failover would lose recent commits";

fn shop(sequence: u64, target: &str, rules: StandbyRules) -> Revision {
    let mut db = mounting(&[Mount { target: target.to_owned(), ..volume("data") }]);
    db.placement.data_host = Some(host(1));
    let mut shop = revision(sequence, &[("db", db)]);
    shop.volumes.values_mut().for_each(|spec| spec.standby = Some(rules));
    shop
}

/// Three hosts. The first has the database, and the second a copy from 30 s ago.
fn cluster(target: &str, rules: StandbyRules) -> Cluster {
    let mut cluster = Cluster::running(3, shop(1, target, rules));
    cluster.report_standbys(1, &writer());
    cluster.report_standbys(2, &standby_copy(1, 100));
    cluster
}

fn writer() -> HostStandbys {
    HostStandbys { voters: (1..=3).map(host).collect(), ..HostStandbys::default() }
}

fn note(cluster: &mut Cluster, note: SyncNote) {
    let mut report = writer();
    report.sync.notes.insert(DB.to_owned(), note);
    cluster.report_standbys(1, &report);
}

/// Reports the session `id`, and a copy that was taken in the session `copied`.
fn session(cluster: &mut Cluster, id: u64, copied: u64) {
    let (volume, empty) = ("shop_data".to_owned(), String::new);
    let log = CopyLog { session: copied, volume: volume.clone(), path: empty() };
    let (container, image, role, owner) = Default::default();
    let database = Database { container, image, role, owner, volume, path: empty() };
    let session = SyncSession { id, standby: host(2), stage: SyncStage::Waiting, database };
    let (mut own, mut standby) = (writer(), standby_copy(1, 100));
    own.sync.ledger.sequence = id;
    own.sync.ledger.sessions.insert(DB.to_owned(), session);
    standby.copies.values_mut().for_each(|it| it.logs = [(DB.to_owned(), log.clone())].into());
    cluster.report_standbys(1, &own);
    cluster.report_standbys(2, &standby);
}

fn listed(cluster: &Cluster) -> Vec<String> {
    cluster.look(databases).iter().map(ToString::to_string).collect()
}

fn warned(cluster: &Cluster) -> Vec<String> {
    let plan = cluster.current();
    cluster.look(|view| warnings(view, view.state.winner(&app()).unwrap(), Some(&plan)))
}

#[track_caller]
fn check_reduced(cluster: &Cluster, state: &str) {
    assert_eq!(listed(cluster), [state]);
    let message = format!("{REDUCED}: {state}");
    assert_eq!(warned(cluster), [&*message]);
    let found = cluster.look(findings).into_iter().map(|it| (it.verdict, it.found));
    assert_eq!(Vec::from_iter(found), [(Verdict::Warning, message.clone())]);
    let alerts = cluster.look(|view| Interruptions::default().observe(view, Moment(0)));
    assert_eq!(alerts, [(DB.to_owned(), message)].into());
    let prediction = cluster.look(|view| whatif::of_host(view, "name1", NOW)).unwrap();
    let text = format!("{prediction:?}");
    assert!(!text.contains("no commit") && !text.contains("is in sync"), "{text}");
}

#[test]
fn every_state_but_in_sync_is_a_reduced_protection() {
    let mut cluster = cluster("/var/lib/postgresql/data", SYNC);
    let unknown = "the copy of `shop/db` is behind: its host has not found a running server yet";
    check_reduced(&cluster, unknown);
    note(&mut cluster, SyncNote::Declined("`fsync` is off".to_owned()));
    check_reduced(&cluster, "`sync` is declined for `shop/db`: `fsync` is off");
    note(&mut cluster, SyncNote::Behind("`name2` is silent".to_owned()));
    check_reduced(&cluster, "the copy of `shop/db` is behind: `name2` is silent");
    session(&mut cluster, 2, 1);
    check_reduced(&cluster, "the copy of `shop/db` on `name2` is catching up");
    session(&mut cluster, 2, 2);
    assert_eq!(listed(&cluster), ["the copy of `shop/db` on `name2` is in sync"]);
    assert_eq!((warned(&cluster), cluster.look(findings)[0].verdict), (Vec::new(), Verdict::Ok));
}

#[test]
fn change_that_turns_off_sync_or_failover_gets_a_warning() {
    let cluster = cluster("/data", SYNC);
    let advised = |rules| {
        let requested = shop(2, "/data", rules).into();
        let all = cluster.look(|view| crate::data_loss::reduced_protection(view, &requested));
        Vec::from_iter(all.into_iter().map(|advice| advice.message))
    };
    assert!(advised(StandbyRules { every: 10, ..SYNC }).is_empty());
    let message = "this turns off `failover: auto, sync: true` for `shop_data`";
    assert_eq!(advised(StandbyRules { auto: false, sync: false, ..SYNC }), [message]);
}

#[test]
fn stopped_database_is_listed_without_a_warning() {
    let mut cluster = cluster("/data", SYNC);
    note(&mut cluster, SyncNote::Behind("the server has stopped".to_owned()));
    let mut stopped = shop(2, "/data", SYNC);
    stopped
        .deployments
        .values_mut()
        .for_each(|db| db.held = Some(Hold { state: Held::Stopped, timeout: None }));
    cluster.deploy(stopped);
    assert_eq!((listed(&cluster).len(), warned(&cluster).len()), (1, 0));
}

#[test]
fn file_with_sync_but_no_database_gets_a_warning() {
    let mut cluster = cluster("/data", SYNC);
    assert_eq!(warned(&cluster), [""; 0], "its host has not looked yet");
    note(&mut cluster, SyncNote::NotPostgres);
    assert_eq!(listed(&cluster), [""; 0]);
    assert!(warned(&cluster)[0].contains("no service with that data is PostgreSQL"));
    assert_eq!(cluster.look(findings)[0].verdict, Verdict::Warning);
}

#[test]
fn short_interruptions_raise_an_alert_once_they_are_frequent() {
    let (mut cluster, mut interruptions) = (cluster("/data", SYNC), Interruptions::default());
    let mut alert = |cluster: &Cluster, minute: u64| {
        cluster.look(|view| interruptions.observe(view, Moment(minute * 60_000))).remove(DB)
    };
    for id in 1..=5 {
        session(&mut cluster, id, id);
        assert_eq!((alert(&cluster, id), alert(&cluster, id)), (None, None));
    }
    note(&mut cluster, SyncNote::Behind("`name2` is silent".to_owned()));
    assert!(alert(&cluster, 6).is_some());
    session(&mut cluster, 6, 6);
    let message = "the protection is reduced: the copy of `shop/db` has fallen behind 5 times within an \
                   hour: `name2` is silent";
    assert_eq!(alert(&cluster, 6).as_deref(), Some(message));
    assert_eq!(alert(&cluster, 62), None);
}

#[test]
fn failure_of_the_host_resolves_no_alert() {
    let (mut cluster, mut open) = (cluster("/data", SYNC), Interruptions::default());
    take_over(&mut cluster, &[]);
    let mut report = writer();
    report.sync.notes.insert(DB.to_owned(), SyncNote::Behind("`name3` is silent".to_owned()));
    cluster.report_standbys(2, &report);
    assert!(cluster.look(|view| open.observe(view, Moment(0))).contains_key(DB));
    cluster.kill(2);
    assert!(cluster.look(|view| open.observe(view, Moment(1)))[DB].ends_with("host is down"));
}

#[test]
fn prediction_promises_every_commit_only_in_sync() {
    let mut cluster = cluster("/data", SYNC);
    let predict = |cluster: &Cluster, host| cluster.look(|view| whatif::of_host(view, host, NOW));
    session(&mut cluster, 2, 1);
    let behind = predict(&cluster, "name1").unwrap();
    assert_eq!(behind.summary, "1 replica waits, writes of the last 30 s are lost");
    let detail = "this includes commits of `shop/db`, because its copy is catching up";
    assert!(behind.impacts.iter().any(|it| it.detail.ends_with(detail)), "{behind:?}");
    session(&mut cluster, 2, 2);
    let safe = predict(&cluster, "name1").unwrap();
    let summary =
        "1 replica moves, 1 database loses no commit, other writes of the last 30 s are lost";
    assert_eq!((&*safe.summary, &*safe.impacts[0].in_sync), (summary, &[DB.to_owned()][..]));
    let stall = predict(&cluster, "name2").unwrap();
    assert!(stall.recovers() && stall.summary.ends_with("commits of `shop/db` stall briefly"));
    assert_eq!(predict(&cluster, "name3").unwrap().impacts, []);
}

/// Returns the database that keeps the copy on host 2 from taking over by itself.
fn gap(cluster: &Cluster) -> Option<String> {
    cluster.look(|view| {
        let revision = view.state.winner(&app()).unwrap();
        let group = groups(revision).remove(0);
        database_ahead_of(view, (revision, &group), group.copy_on(view, &host(2)).unwrap())
    })
}

/// Returns the report of a host on which `shop/old` has had a session.
fn after_rename() -> HostStandbys {
    let (container, image, role, owner, path) = Default::default();
    let server = Database { container, image, role, owner, volume: "shop_data".to_owned(), path };
    let mut report = writer();
    report.sync.last_servers.insert("shop/old".to_owned(), server);
    report
}

#[test]
fn unexamined_service_with_a_known_data_directory_blocks_failover() {
    let (mut cluster, mut report) = (cluster("/data", SYNC), after_rename());
    assert_eq!(gap(&cluster), None, "the data has never had a server");
    cluster.report_standbys(1, &report);
    assert_eq!(gap(&cluster).as_deref(), Some(DB));
    report.sync.stopped.insert(DB.to_owned(), WallSeconds(99));
    cluster.report_standbys(1, &report);
    assert_eq!(gap(&cluster), None, "the copy is from after its stop");
    report.sync.stopped.clear();
    report.sync.notes.insert(DB.to_owned(), SyncNote::NotPostgres);
    cluster.report_standbys(1, &report);
    assert_eq!(gap(&cluster), None);
}

#[test]
fn database_of_another_app_on_the_same_data_blocks_failover() {
    let (mut cluster, mut report) = (cluster("/data", SYNC), after_rename());
    report.sync.notes.insert(DB.to_owned(), SyncNote::NotPostgres);
    cluster.report_standbys(1, &report);
    assert_eq!(gap(&cluster), None);
    cluster.planned_for("blog", cluster.current(), |_| {});
    assert_eq!(gap(&cluster).as_deref(), Some("shop_data"));
}

/// Plans a takeover by host 2 at [`NOW`], with a copy that is 30 s old.
fn take_over(cluster: &mut Cluster, in_sync: &[&str]) -> Takeover {
    let takeover = serde_json::json!({
        "number": 1, "host": host(2), "from": host(1), "copied": 100, "at": NOW, "sequence": 1, "in_sync": in_sync,
    });
    let takeover: Takeover = serde_json::from_value(takeover).unwrap();
    let (name, current) = ("shop_data".to_owned(), cluster.current());
    let pins = [(name.clone(), host(2))].into();
    cluster.planned_by(1, Plan { takeovers: [(name, takeover.clone())].into(), pins, ..current });
    takeover
}

fn complete(cluster: &mut Cluster) {
    let mut report =
        cluster.look(|view| view.state.standbys_of(&host(2)).cloned()).unwrap_or_default();
    report.done.insert("shop_data".to_owned(), 1);
    cluster.report_standbys(2, &report);
}

fn replay(cluster: &mut Cluster, number: u64, problem: Option<&str>) {
    let problem = problem.map(Into::into);
    report_replay(cluster, Replay { number, at: NOW, problem, is_verified: true });
}

fn report_replay(cluster: &mut Cluster, replay: Replay) {
    let mut report = HostStandbys::default();
    report.done.insert("shop_data".to_owned(), 1);
    report.sync.replays.insert(DB.to_owned(), replay);
    cluster.report_standbys(2, &report);
}

/// Returns the part of the alert that describes the losses.
fn losses(cluster: &Cluster, now: u64) -> Option<String> {
    let (_, alert) = cluster.look(|view| standbys::failovers(view, WallSeconds(now))).pop()?;
    let rest = alert.strip_prefix("app `shop` failed over from `name1` to `name2`").unwrap();
    Some(rest.split_once("; once the old data").unwrap().0.to_owned())
}

fn may_have_lost(reason: &str) -> Option<String> {
    Some(format!(
        ": `shop/db` may have lost the commits of the last 30 s ({reason}); any other data is up to 30 s old"
    ))
}

#[test]
fn failover_reports_every_commit_only_after_a_complete_recovery() {
    let mut cluster = cluster("/data", SYNC);
    session(&mut cluster, 1, 1);
    take_over(&mut cluster, &[DB]);
    assert_eq!(losses(&cluster, 3_000), None, "a blocked failover is reported as done");
    replay(&mut cluster, 0, None);
    assert_eq!(losses(&cluster, 131), may_have_lost("the copy had no log"));
    replay(&mut cluster, 1, Some("a segment is missing"));
    assert_eq!(losses(&cluster, 131), may_have_lost("a segment is missing"));
    report_replay(&mut cluster, Replay { number: 1, at: NOW, problem: None, is_verified: false });
    let unverified =
        "its whole log was replayed, but the standby was down too and cannot verify its end";
    assert_eq!(losses(&cluster, 131), may_have_lost(unverified));
    replay(&mut cluster, 1, None);
    let kept = ": `shop/db` kept every commit, but any other data is up to 30 s older";
    assert_eq!(losses(&cluster, 131).as_deref(), Some(kept));
}

#[test]
fn stalled_and_completed_failovers_raise_separate_alerts() {
    let mut cluster = cluster("/data", SYNC);
    let subjects = |cluster: &Cluster, seconds: u64| {
        let now = WallSeconds(NOW.0 + seconds);
        let all = cluster.look(|view| {
            [standbys::failovers(view, now), standbys::stalled_failovers(view, now)].concat()
        });
        Vec::from_iter(all.into_iter().map(|(subject, _)| subject))
    };
    take_over(&mut cluster, &[]);
    assert_eq!(subjects(&cluster, 60), [""; 0]);
    assert_eq!(subjects(&cluster, 61), ["shop.stalled"]);
    complete(&mut cluster);
    assert_eq!(subjects(&cluster, 61), [format!("shop.failover@{}", NOW.0)]);
}

#[test]
fn failover_alert_names_every_host_and_all_old_data() {
    let mut cluster = cluster("/data", SYNC);
    let other = Takeover { host: host(3), ..take_over(&mut cluster, &[]) };
    complete(&mut cluster);
    let mut plan = cluster.current();
    plan.takeovers.insert("shop_more".to_owned(), other);
    cluster.planned_by(1, plan);
    let (_, alert) = cluster.look(|view| standbys::failovers(view, NOW)).pop().unwrap();
    for part in ["from `name1` to `name2`, `name3`", "`shop_data.old-", "`shop_more.old-"] {
        assert!(alert.contains(part), "{alert}");
    }
}

#[test]
fn failover_of_a_copy_that_was_behind_says_why() {
    let mut cluster = cluster("/data", SYNC);
    take_over(&mut cluster, &[]);
    assert_eq!(losses(&cluster, 131), None, "the new host has not completed it");
    complete(&mut cluster);
    assert_eq!(losses(&cluster, 131).as_deref(), Some(", losing the last 30 s at most"));
    replay(&mut cluster, 1, None);
    let unsure = "its log was replayed, but the last commits may not have waited for it";
    assert_eq!(losses(&cluster, 131), may_have_lost(unsure));
    note(&mut cluster, SyncNote::Behind("it is slow".to_owned()));
    assert_eq!(losses(&cluster, 131), may_have_lost("its copy was behind: it is slow"));
}

#[test]
fn loss_is_not_bounded_if_files_were_missing_from_the_copy() {
    let mut cluster = cluster("/data", SYNC);
    let takeover = take_over(&mut cluster, &[DB]);
    let mut report = HostStandbys::default();
    report.done.insert("shop_data".to_owned(), 1);
    report.waived.insert("shop_data".to_owned(), (takeover.number, takeover.at));
    cluster.report_standbys(2, &report);
    let expected = ": files were missing from the copy of `shop_data`; `shop/db` may have lost data of any age";
    assert!(losses(&cluster, 131).unwrap().starts_with(expected));

    report.waived.insert("shop_data".to_owned(), (takeover.number, WallSeconds(1)));
    cluster.report_standbys(2, &report);
    assert_eq!(losses(&cluster, 131), may_have_lost("the copy had no log"));
}

#[test]
fn promotion_promises_nothing_while_the_old_host_may_commit() {
    let mut cluster = cluster("/data", SYNC);
    session(&mut cluster, 1, 1);
    let promised = cluster.look(|view| {
        let (group, standby) = (groups(view.state.winner(&app()).unwrap()).remove(0), host(2));
        outcomes::promised(view, &group, (&standby, group.copy_on(view, &standby).unwrap()))
    });
    assert_eq!(promised, BTreeSet::new());
    take_over(&mut cluster, &[]);
    complete(&mut cluster);
    assert_eq!(losses(&cluster, 131), may_have_lost("`name1` was not known to be off"));
}

#[test]
fn outcomes_for_an_app_omit_the_databases_of_others() {
    let mut cluster = cluster("/data", SYNC);
    let (volume, takeover) = ("shop_data".to_owned(), take_over(&mut cluster, &[DB, "shops/db"]));
    replay(&mut cluster, 1, None);
    let outcomes = cluster.look(|view| Outcomes::of(view, &app(), [(&volume, &takeover)]));
    assert!(outcomes.describe(30).unwrap().contains("shops/db"));
    assert_eq!(outcomes.describe_one(DB, 30), " with every commit");
    assert_eq!(outcomes.describe_one("shop/web", 30), ", losing the last 30 s at most");
    assert!(!outcomes.only(&app()).describe(30).unwrap().contains("shops/db"));
}

#[test]
fn sync_needs_a_cluster_that_fails_over() {
    let on = ProtectSync { sync: Some(true), ..ProtectSync::default() };
    let result = |cluster: &Cluster, request: &ProtectSync| {
        let settings = cluster.look(|view| updated(view, request));
        settings.map(|settings| settings.standby).map_err(|error| error.message)
    };
    let declined = |why: &str| Err(format!("`--sync` is declined: {why} cannot fail over"));
    assert_eq!(result(&Cluster::new(1), &on), declined("a single host"));
    let (two, mut three) = (Cluster::new(2), Cluster::new(3));
    let assumed = ProtectSync { witness: Some(true), ..on.clone() };
    assert_eq!(result(&two, &assumed), declined("two hosts without a witness"));
    let change = Protect { dry_run: true, ..Protect::default() };
    assert_eq!(result(&two, &ProtectSync { change, ..assumed }), Ok(Some(SYNC)));
    assert_eq!(result(&three, &on), Ok(Some(SYNC)));
    let change = Protect { auto: Some(false), ..Protect::default() };
    let manual = ProtectSync { change, ..on.clone() };
    assert_eq!(result(&three, &manual), Err("`--sync` needs automatic failover".to_owned()));

    assert_eq!(three.look(|view| refusal(view, &shop(1, "/data", SYNC))), None);
    three.change(3, |facts| facts.syncs = false);
    assert!(result(&three, &on).unwrap_err().contains("`name3` runs an older version"));
    assert!(three.look(|view| refusal(view, &shop(1, "/data", SYNC))).is_some());
    assert_eq!(three.look(|view| refusal(view, &shop(1, "/data", StandbyRules::default()))), None);
}

#[test]
fn plan_declines_a_database_whose_file_overrides_the_settings() {
    let databases = |cluster: &Cluster| {
        cluster.look(|view| {
            let settings =
                updated(view, &ProtectSync { sync: Some(true), ..ProtectSync::default() }).unwrap();
            let survey =
                Survey::of(view, Proposal { settings: Some(&settings), ..Proposal::default() });
            let plan = plan(view, (&settings, &survey), &Measurements::new(), NOW);
            BTreeSet::from_iter(
                plan.databases.iter().map(ToString::to_string).chain(plan.unchecked),
            )
        })
    };
    let declined = "`sync` is declined for `shop/db`: its `x-standby` has no `sync: true`";
    let own = StandbyRules::default();
    assert_eq!(databases(&cluster("/var/lib/postgresql", own)), [declined.to_owned()].into());
    assert_eq!(databases(&cluster("/data", own)), BTreeSet::new());
    assert_eq!(databases(&cluster("/data", SYNC)), [DB.to_owned()].into());
}
