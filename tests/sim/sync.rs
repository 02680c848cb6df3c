//! Synchronous replication, with three or more hosts, or two and a witness. [`crate::data::postgres`] checks every second
//! that a takeover which is reported as complete has all confirmed commits.

pub(crate) mod gaps;
pub(crate) mod lost_log;

use std::time::Duration;

use muster_logic::core::{Core, Event, Freeze, SyncEvent};
use muster_logic::volumes::standby::groups;
use muster_logic::volumes::standby::sync::{Recovery, SyncState, states};
use muster_model::{ContainerState, Revision, StandbyRules};

use crate::data::postgres::Bug;
use crate::simulator::apps::{service_mut, shop, shop_name};
use crate::simulator::faults::kill_all;
use crate::simulator::run::Run;
use crate::simulator::scenario::clear_faults;
use crate::simulator::world::World;
use crate::standby::VOLUME;

/// Longest stall of a commit when the standby fails.
const STALL_MAX: Duration = Duration::from_secs(6);
/// Longest stall without a failure.
const PLANNED_STALL_MAX: Duration = Duration::from_secs(1);
/// Time to get in sync after all faults. A receiver that does not connect is given up after a minute.
const SYNC_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for the end of a session, which is too short for a takeover.
const END_PERIOD: Duration = Duration::from_secs(10);

const RULES: StandbyRules = StandbyRules { copies: 1, every: 30, auto: true, sync: true };

/// Returns the shop. Another tag replaces the container of its database.
fn app(rules: StandbyRules, tag: &str) -> Revision {
    let mut app = shop(1, "1");
    app.volumes.get_mut("data").expect("it has one").standby = Some(rules);
    service_mut(&mut app, "db").container.environment.insert("TAG".to_owned(), tag.to_owned());
    app
}

/// Returns what the host that runs the database says about it.
fn state(world: &World) -> Option<SyncState> {
    state_on(world.hosts[world.host_of("db")?].core.as_ref()?)
}

fn state_on(core: &Core) -> Option<SyncState> {
    let revision = core.state().winner(&shop_name())?;
    states(&core.view(), (revision, groups(revision).first()?), core.me()).remove(&"db".into())
}

/// Waits until the database is in sync, and a while longer. Returns its host and its standby.
fn await_in_sync(run: &mut Run, when: &str) -> (usize, usize) {
    let is_in_sync = |world: &World| matches!(state(world), Some(SyncState::InSync(_)));
    // A host that has just restarted may still report its last session.
    run.wait_millis(3_000, 4_000);
    run.expect_within(SYNC_TIMEOUT, &format!("not in sync {when}"), is_in_sync);
    let before = run.world.postgres.confirmed.len();
    run.wait_millis(1_000, 8_000);
    assert!(run.world.postgres.confirmed.len() > before, "nothing is confirmed {when}");
    let Some(SyncState::InSync(standby)) = state(&run.world) else {
        panic!("in sync did not last {when}: {:?}", state(&run.world));
    };
    run.world.postgres.stall = Duration::ZERO;
    (run.world.host_of("db").expect("it runs"), run.world.index[&standby])
}

fn setup(run: &mut Run, rules: StandbyRules) -> (usize, usize) {
    if run.n_hosts() == 2 {
        run.world.set_witness(0, Some("first"));
    }
    run.world.start_postgres();
    run.deploy(&app(rules, "1"), "with sync");
    await_in_sync(run, "at first")
}

fn heal(run: &mut Run) -> (usize, usize) {
    clear_faults(run);
    run.world.run_for(END_PERIOD);
    await_in_sync(run, "after all faults")
}

#[track_caller]
fn expect_stall_within(run: &Run, limit: Duration, when: &str) {
    let stall = run.world.postgres.stall;
    assert!(stall <= limit, "commits stalled for {stall:?} {when}");
}

/// Waits for a takeover by a host, and returns what it reports and whether it has lost commits.
fn await_takeover(run: &mut Run, host: usize) -> (Option<Recovery>, bool) {
    let runs = |world: &World| {
        let mut all = world.containers_on(host, "db").into_iter();
        all.any(|it| it.state == ContainerState::Running)
    };
    run.expect_within(SYNC_TIMEOUT, "the standby has not taken over", runs);
    let (number, recovery) = run.world.recovery(host).expect("it has taken over");
    (recovery, !run.world.lost_commits(host, number).is_empty())
}

/// The database's host loses power or all connections, several times in a row.
pub(crate) fn writer_fails(run: &mut Run) {
    let rules = StandbyRules { copies: 1 + run.rng.below(2) as u32, ..RULES };
    let (mut writer, mut standby) = setup(run, rules);
    for is_cut in [true, false] {
        let before = run.world.postgres.confirmed.len();
        if is_cut {
            run.world.unplug(writer);
        } else {
            run.world.power_off(writer);
        }
        run.world.run_for(END_PERIOD / 2);
        match run.rng.below(3) {
            0 if is_cut => kill_all(run, writer),
            1 if is_cut => {
                run.world.kill_agent(writer);
                run.world.start_agent(writer);
            }
            _ => {}
        }
        run.world.run_for(END_PERIOD);
        assert_eq!(run.world.postgres.confirmed.len(), before, "a lost host has confirmed commits");
        assert_eq!(await_takeover(run, standby), (Some(Recovery::Complete), false));
        if run.n_hosts() > 2 {
            await_in_sync(run, "without the old host");
        }
        (writer, standby) = heal(run);
    }
}

/// The standby fails in each way.
pub(crate) fn standby_fails(run: &mut Run) {
    let (writer, mut standby) = setup(run, RULES);
    for fault in 0..6 {
        let session = run.world.session(writer).map(|it| it.id);
        match fault {
            0 => run.world.power_off(standby),
            1 => run.world.unplug(standby),
            2 => run.world.partition(&[writer], &[standby]),
            3 => run.world.kill_agent(standby),
            4 => run.world.pause(standby, END_PERIOD),
            _ => {
                run.world.power_off(standby);
                run.world.power_on(standby);
            }
        }
        run.world.run_for(END_PERIOD);
        assert_ne!(run.world.session(writer).map(|it| it.id), session, "after fault {fault}");
        expect_stall_within(run, STALL_MAX, &format!("after fault {fault}"));
        let (host, next) = heal(run);
        assert_eq!(host, writer, "after fault {fault}");
        standby = next;
    }
}

/// Commits are released without the standby, which does not hear of that from the database's host before that fails.
pub(crate) fn both_fail_in_turn(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    run.world.isolate(standby);
    let logged = run.world.postgres.confirmed.clone();
    let is_released = |world: &World| world.postgres.confirmed.len() > logged.len();
    run.expect_within(STALL_MAX, "commits are not released", is_released);
    run.world.power_off(writer);
    // What the other hosts have received from that host may be lost. What they have recorded is not.
    for other in run.world.others(writer).into_iter().filter(|other| *other != standby).skip(1) {
        run.world.power_off(other);
        run.world.power_on(other);
    }
    run.world.network.cut.clear();
    // Another host may have made a newer copy while the standby was cut off.
    run.expect_within(SYNC_TIMEOUT, "no copy has taken over", |it| it.host_of("db").is_some());
    let host = run.world.host_of("db").expect("it runs");
    let (recovery, has_lost_commits) = await_takeover(run, host);
    assert_eq!(recovery, None);
    assert!(has_lost_commits || host != standby, "the standby has commits that it never received");
    assert!(run.world.lost_commits(host, 1).is_disjoint(&logged), "a worse copy has taken over");
    heal(run);
}

/// A stopped database fails over once a copy has all of its commits, although that copy is not in sync.
pub(crate) fn stopped_database_fails_over(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    let frozen = [(VOLUME.to_owned(), Freeze::Everyone)].into();
    run.world.event(writer, Event::Frozen(frozen));
    run.world.run_for(5 * END_PERIOD);
    run.world.power_off(writer);
    assert_eq!(await_takeover(run, standby), (None, false));
}

/// A user promotes a standby that is cut off, and has not heard that its session has ended.
pub(crate) fn promotion_in_a_minority(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    run.world.unplug(standby);
    run.world.run_for(END_PERIOD);
    run.world.power_off(writer);
    let to = run.world.hosts[standby].id.clone();
    run.world.event(standby, Event::Promoted(VOLUME.to_owned(), to));
    run.world.run_for(END_PERIOD);
    assert_eq!(run.world.recovery(standby), Some((1, None)));
}

/// The database's host is cut off without its agent, so its server outlasts the takeover. The commits that wait there
/// must never be confirmed.
pub(crate) fn server_outlasts_the_takeover(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    run.world.postgres.may_overlap = true;
    let is_hung = run.rng.below(2) == 0;
    if is_hung {
        run.world.pause(writer, 4 * END_PERIOD);
    } else {
        run.world.kill_agent(writer);
    }
    run.world.unplug(writer);
    assert_eq!(await_takeover(run, standby), (Some(Recovery::Complete), false));
    let wake = |run: &mut Run| match is_hung {
        true => _ = run.world.run_until(run.world.hosts[writer].paused_until, |_| false),
        false => run.world.start_agent(writer),
    };
    let is_agent_first = run.rng.below(2) == 0;
    if is_agent_first {
        wake(run);
        run.wait_millis(0, 3_000);
    }
    run.world.network.cut.clear();
    run.world.witness.cut.clear();
    if !is_agent_first {
        wake(run);
    }
    run.world.run_for(3 * END_PERIOD);
    assert_eq!(heal(run).0, standby);
    assert_eq!(await_takeover(run, standby), (Some(Recovery::Complete), false));
}

/// The same with an agent that confirms those commits.
pub(crate) fn late_release(run: &mut Run) {
    run.world.postgres.bug = Some(Bug::IgnoresTakeovers);
    server_outlasts_the_takeover(run);
}

/// Commits are released although nobody has recorded the end. This shows that the invariant can fail.
pub(crate) fn early_release(run: &mut Run) {
    let (writer, _) = setup(run, RULES);
    run.world.postgres.bug = Some(Bug::ReleasesEarly);
    run.world.unplug(writer);
    run.world.run_for(SYNC_TIMEOUT);
}

/// Changes by users and reports of the standby end a session at once, and the state says why.
pub(crate) fn changes(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    let expect = |run: &mut Run, what: &str, wanted: &dyn Fn(Option<SyncState>) -> bool| {
        run.expect_within(END_PERIOD, what, |world| wanted(state(world)));
        run.world.run_for(END_PERIOD);
        expect_stall_within(run, PLANNED_STALL_MAX, what);
    };
    let says = |words: &'static str| {
        move |state| match state {
            Some(SyncState::Behind(reason) | SyncState::Declined(reason)) => reason.contains(words),
            _ => false,
        }
    };
    let (from, id) = (run.world.hosts[writer].id.clone(), run.world.session(writer).unwrap().id);
    run.world.report_sync(standby, SyncEvent::Failed(from, id, "its disk is full".to_owned()));
    expect(run, "after a failure of the receiver", &says("its disk is full"));
    await_in_sync(run, "after a failure of the receiver");
    assert_eq!(run.world.hosts[standby].core().sync().unwrap().failures, []);

    run.up(&app(StandbyRules { sync: false, ..RULES }, "1"), "up");
    expect(run, "without sync", &|state| state.is_none());
    assert_eq!(run.world.session(writer), None);
    run.up(&app(RULES, "2"), "up");
    await_in_sync(run, "with a new container");
    run.up(&app(StandbyRules { auto: false, ..RULES }, "2"), "up");
    expect(run, "without automatic failover", &says("failover: auto"));
    run.up(&app(RULES, "2"), "up");
    let (_, standby) = await_in_sync(run, "with automatic failover");

    if run.n_hosts() == 2 {
        run.world.set_witness(writer, None);
        expect(run, "without the witness", &says("two and a witness"));
        run.world.set_witness(writer, Some("second"));
        await_in_sync(run, "with another witness");
    }
    run.world.power_off(standby);
    run.world.run_for(END_PERIOD);
    run.world.event(writer, Event::Removed(run.world.hosts[standby].id.clone()));
    run.world.run_for(END_PERIOD);
    expect_stall_within(run, STALL_MAX, "after the standby was removed");
    run.world.admit(writer, |_| {});
    let (_, standby) = await_in_sync(run, "with a new host");
    run.world.run_for(3 * END_PERIOD);
    run.world.power_off(writer);
    assert_eq!(await_takeover(run, standby), (Some(Recovery::Complete), false));
}

/// Random power cuts, partitions and restarts, which prefer the database's host and its standby.
pub(crate) fn chaos(run: &mut Run) {
    let rules = StandbyRules { copies: 1 + run.rng.below(2) as u32, ..RULES };
    setup(run, rules);
    for round in 0..16 {
        let writer = run.world.host_of("db");
        let session = writer.and_then(|writer| run.world.session(writer));
        let standby = session.map(|session| run.world.index[&session.standby]);
        let other = run.random_host();
        let victim = [writer, standby, None][run.rng.below(3) as usize].unwrap_or(other);
        let is_on = run.world.hosts[victim].powered;
        match run.rng.below(12) {
            0..=3 if !is_on => run.world.power_on(victim),
            0 | 1 => run.world.power_off(victim),
            2 => {
                run.world.kill_agent(victim);
                run.world.start_agent(victim);
            }
            3 => kill_all(run, victim),
            4 | 5 => run.world.unplug(victim),
            6 => run.world.isolate_one_way(victim, round % 2 == 0),
            7 => {
                let (one, other) = run.random_split();
                run.world.partition(&one, &other);
            }
            8 if other != victim => run.world.partition(&[victim], &[other]),
            8 | 9 => run.world.witness.cut = [victim].into(),
            10 => run.world.witness.is_slow = true,
            _ => _ = run.world.submit(victim, app(rules, &round.to_string()), "up"),
        }
        let most = [1_000, 8_000, 40_000][run.rng.below(3) as usize];
        run.wait_millis(0, most);
        if run.rng.below(2) == 0 {
            clear_faults(run);
            run.wait_millis(0, 20_000);
        }
    }
    clear_faults(run);
    run.expect_settled("after all faults");
    heal(run);
}
