//! A database that has failed over from host 1, which it prefers, to host 2.

use std::collections::BTreeSet;

use super::*;
use muster_logic::testing::{Cluster, constraint, host, mounting, revision, volume};
use muster_logic::volumes::failback::{Schedule, Setbacks, incoming, setbacks_name};
use muster_model::{
    DataLoss, Deployment, Held, Hold, HostStandbys, Moment, PreferredHost, StandbyRules, Takeover,
};

/// A Thursday at 00:00.
const MIDNIGHT: WallSeconds = WallSeconds(0);
const VOLUME: &str = "shop_data";

fn prefers(name: &str) -> Option<PreferredHost> {
    Some(PreferredHost { name: name.to_owned(), after_seconds: 600, window: None })
}

fn shop(sequence: u64) -> Revision {
    let (mut db, dump) = (mounting(&[volume("data")]), mounting(&[volume("data")]));
    db.placement.preferred_host = prefers("name1");
    let mut shop = revision(sequence, &[("db", db), ("dump", dump)]);
    shop.volumes.values_mut().for_each(|spec| spec.standby = Some(StandbyRules::default()));
    shop
}

fn has_acted(cluster: &mut Cluster, index: usize, number: u64) {
    let done = [(VOLUME.to_owned(), number)].into();
    cluster.report_standbys(index, &HostStandbys { done, ..HostStandbys::default() });
}

fn failed_over() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.add_volume(2, VOLUME);
    let mut plan = cluster.deploy(shop(1));
    let takeover = Takeover {
        number: 1,
        host: host(2),
        from: host(1),
        was_down: true,
        copied: MIDNIGHT,
        at: MIDNIGHT,
        sequence: 1,
        moved: false,
        in_sync: Default::default(),
        earlier: BTreeSet::new(),
    };
    plan.takeovers.insert(VOLUME.to_owned(), takeover);
    cluster.planned_by(1, plan);
    (1..=2).for_each(|index| has_acted(&mut cluster, index, 1));
    cluster
}

/// Deploys the next revision.
fn edit(cluster: &mut Cluster, change: impl FnOnce(&mut Revision)) {
    let current = cluster.state.winner(&shop(1).app).unwrap();
    let mut next = Revision { parents: vec![current.id().clone()], ..shop(current.sequence + 1) };
    change(&mut next);
    cluster.deploy(next);
}

fn edit_service(cluster: &mut Cluster, name: &str, change: impl FnOnce(&mut Deployment)) {
    edit(cluster, |shop| change(shop.deployments.get_mut(&name.into()).unwrap()));
}

fn set_window(cluster: &mut Cluster, text: &str) {
    edit_service(cluster, "db", |db| {
        db.placement.preferred_host.as_mut().unwrap().window = Some(text.to_owned());
    });
}

fn status(cluster: &Cluster) -> String {
    let all = cluster.look(|view| survey(view, None, MIDNIGHT));
    all.iter().map(describe).collect()
}

fn own(cluster: &Cluster) -> Vec<Failback> {
    cluster.look(|view| incoming(view, MIDNIGHT))
}

fn is_due(schedule: &mut Schedule, cluster: &Cluster, second: u64) -> bool {
    schedule.due(&own(cluster), Moment(second * 1000)).is_some()
}

fn store(cluster: &mut Cluster, setback: Setback) {
    let all = Setbacks::from([(VOLUME.to_owned(), setback)]);
    cluster.store(setbacks_name(&host(1)), &serde_json::to_vec(&all).unwrap());
}

#[test]
fn each_obstacle_prevents_the_move_and_is_named() {
    type Case = (fn(&mut Cluster), &'static str);
    let cases: [Case; 15] = [
        (|it| it.drain(1), "(drained)"),
        (|it| it.change(1, |facts| facts.disk_full = true), "its disk is full"),
        (|it| it.change(1, |facts| facts.store_failing = true), "rejects writes"),
        (|it| it.change(1, |facts| facts.engine_version.clear()), "Docker does not respond"),
        (
            |it| it.change(1, |facts| _ = facts.missing_data.insert("x".into(), DataLoss::new(""))),
            "is missing data",
        ),
        (|it| has_acted(it, 1, 0), "has not turned its outdated data into a local copy"),
        (|it| has_acted(it, 2, 0), "once the app has no update"),
        (|it| it.kill(2), "other hosts are unreachable"),
        (|it| it.change(3, |facts| facts.fails_back = false), "muster on `name3` is upgraded"),
        (|it| it.change(3, |facts| facts.name = "name1".into()), "no single host has that name"),
        (|it| set_window(it, "02:00-05:00"), "in the window `02:00-05:00`"),
        (
            |it| edit_service(it, "dump", |dump| dump.placement.preferred_host = prefers("name3")),
            "`name1` and `name3` are both preferred",
        ),
        (
            |it| {
                edit_service(it, "dump", |it| {
                    it.placement.constraints = vec![constraint("node.id", "h2")]
                })
            },
            "constraints not satisfied",
        ),
        (
            |it| {
                edit_service(it, "db", |db| {
                    db.held = Some(Hold { state: Held::Paused, timeout: None })
                })
            },
            "paused service",
        ),
        (
            |it| edit(it, |shop| shop.origin.command = "volume mv shop_data name2".into()),
            "prefers `name1`; `muster volume mv shop_data name1` moves it there",
        ),
    ];
    assert_eq!(status(&failed_over()), "moves back to `name1` after 10 min without a problem");
    for (change, expected) in cases {
        let (mut cluster, mut schedule) = (failed_over(), Schedule::default());
        assert!(!is_due(&mut schedule, &cluster, 0) && is_due(&mut schedule, &cluster, 600));
        change(&mut cluster);
        assert!(status(&cluster).contains(expected), "{expected}: {}", status(&cluster));
        assert!(!is_due(&mut schedule, &cluster, 601), "{expected}");
    }
}

#[test]
fn no_move_is_suggested_to_a_host_that_constraints_rule_out() {
    let (mut cluster, mut shop) = (Cluster::new(2), shop(1));
    for deployment in shop.deployments.values_mut() {
        deployment.placement.constraints = vec![constraint("node.id", "h2")];
    }
    cluster.add_volume(2, VOLUME);
    cluster.deploy(shop);
    let status = status(&cluster);
    assert!(status.starts_with("prefers `name1`, but cannot run there: placement"), "{status}");
}

#[test]
fn delay_starts_again_after_a_problem_but_runs_outside_the_window() {
    let (mut cluster, mut schedule) = (failed_over(), Schedule::default());
    assert!(!is_due(&mut schedule, &cluster, 0));
    cluster.change(1, |facts| facts.disk_full = true);
    assert!(!is_due(&mut schedule, &cluster, 500) && !own(&cluster)[0].may_continue());
    cluster.change(1, |facts| facts.disk_full = false);
    set_window(&mut cluster, "02:00-05:00");
    assert!(!is_due(&mut schedule, &cluster, 501) && !own(&cluster)[0].may_continue());
    set_window(&mut cluster, "Wed 23:00-01:00");
    assert!(!is_due(&mut schedule, &cluster, 1_100) && is_due(&mut schedule, &cluster, 1_101));
}

#[test]
fn only_the_preferred_host_undoes_only_a_failover() {
    let mut cluster = failed_over();
    edit_service(&mut cluster, "db", |db| db.placement.preferred_host = prefers("name3"));
    assert!(own(&cluster).is_empty() && status(&cluster).starts_with("moves back to `name3`"));
    edit_service(&mut cluster, "db", |db| db.placement.preferred_host = prefers("name2"));
    assert_eq!(status(&cluster), "");

    let mut cluster = failed_over();
    let mut plan = cluster.current();
    plan.takeovers.values_mut().for_each(|takeover| takeover.moved = true);
    cluster.planned_by(1, plan);
    assert!(own(&cluster).is_empty() && status(&cluster).starts_with("prefers `name1`;"));
}

#[test]
fn failures_back_off_until_muster_gives_up() {
    let mut cluster = failed_over();
    for delay in [600, 600, 960, 3_840] {
        let setback = own(&cluster)[0].failed("no space");
        store(&mut cluster, setback);
        assert!(status(&cluster).ends_with("the last attempt failed: no space"));
        let mut schedule = Schedule::default();
        let due = [0, delay - 1, delay].map(|second| is_due(&mut schedule, &cluster, second));
        assert_eq!(due, [false, false, true]);
        schedule.restart(&own(&cluster)[0]);
        assert!(!is_due(&mut schedule, &cluster, delay));
    }
    let (setback, mut schedule) = (own(&cluster)[0].failed("no space"), Schedule::default());
    store(&mut cluster, setback);
    assert!(status(&cluster).contains("has given up: no space"));
    assert!(!is_due(&mut schedule, &cluster, 0) && !is_due(&mut schedule, &cluster, 1_000_000));
}

#[test]
fn cancellation_outlasts_the_history_but_not_the_next_failover() {
    let mut cluster = failed_over();
    edit(&mut cluster, |shop| shop.origin.command = "volume mv shop_data name1".into());
    assert_eq!(own(&cluster)[0].setback(), None);
    edit(&mut cluster, |shop| shop.origin.command = "volume mv shop_data name2".into());
    let setback = own(&cluster)[0].setback().unwrap();
    store(&mut cluster, setback);
    (0..12).for_each(|_| edit(&mut cluster, |_| {}));
    assert!(own(&cluster)[0].obstacle.is_none() && status(&cluster).contains("has given up"));

    let mut plan = cluster.current();
    plan.takeovers.values_mut().for_each(|takeover| takeover.number = 2);
    cluster.planned_by(1, plan);
    assert_eq!(own(&cluster)[0].setback(), None);
}

#[test]
fn plan_warns_about_typos_conflicts_and_data_that_stays() {
    let notes = |cluster: &Cluster, service: &str, name: &str| {
        let mut next = shop(2);
        next.deployments.get_mut(&service.into()).unwrap().placement.preferred_host = prefers(name);
        format!("{:?}", cluster.look(|view| advice(view, &next.into(), MIDNIGHT)))
    };
    let (empty, running) = (Cluster::new(3), Cluster::running(3, shop(1)));
    assert_eq!(notes(&empty, "db", "name1"), "[]");
    assert_eq!(notes(&running, "db", "name1"), "[]");
    assert!(notes(&empty, "db", "nam3").contains("did you mean `name3`?"));
    assert!(notes(&empty, "dump", "name2").contains("are both preferred"));
    assert!(notes(&running, "db", "name3").contains("`muster volume mv shop_data name3`"));
}
