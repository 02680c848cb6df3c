//! Faults between two sessions, while a database confirms commits alone. Either the standby takes over with every commit,
//! or the database waits.

use muster_logic::core::SyncEvent;
use muster_logic::volumes::moves;
use muster_logic::volumes::standby::sync::{Recovery, SyncState};
use muster_model::{DataLoss, Intent, MOVE_COMMAND};

use super::{END_PERIOD, RULES, SYNC_TIMEOUT, app, await_takeover, heal, setup, state_on};
use crate::simulator::apps::{removed, shop_name};
use crate::simulator::run::Run;
use crate::simulator::world::World;
use crate::standby::VOLUME;

/// What ends a session without a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    RestartAgent,
    RestartStandbyAgent,
    Update,
    DownAndUp,
    Move,
}

/// The database's host loses power soon after each change.
pub(crate) fn writer_fails(run: &mut Run) {
    let hosts = setup(run, RULES);
    fail_after_each_change(run, hosts, |run, host| {
        run.world.power_off(host);
        run.world.run_for(4 * END_PERIOD);
    });
}

/// The database's disk fails while it is in sync, and then soon after each change.
pub(crate) fn disk_fails(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    lose_disk(run, writer);
    run.world.run_for(END_PERIOD);
    let core = run.world.hosts[writer].core();
    assert!(matches!(state_on(core), Some(SyncState::InSync(_))), "{:?}", state_on(core));
    lose_disk_for_a_while(run, writer);
    assert_eq!(await_takeover(run, standby), (Some(Recovery::Complete), false));
    let hosts = heal(run);
    fail_after_each_change(run, hosts, lose_disk_for_a_while);
}

fn lose_disk(run: &mut Run, host: usize) {
    let loss = DataLoss::new("is gone");
    run.world.contents.missing.insert(host, [(VOLUME.to_owned(), loss)].into());
    run.world.observe(host);
}

fn lose_disk_for_a_while(run: &mut Run, host: usize) {
    lose_disk(run, host);
    run.world.run_for(5 * END_PERIOD);
    run.world.contents.missing.clear();
    run.world.observe(host);
}

fn fail_after_each_change(run: &mut Run, mut hosts: (usize, usize), fail: fn(&mut Run, usize)) {
    use Change::{DownAndUp, Move, RestartAgent, RestartStandbyAgent, Update};
    for change in [RestartAgent, RestartStandbyAgent, Update, DownAndUp, Move] {
        let host = end_session(run, change, hosts);
        run.wait_millis(0, 6_000);
        fail(run, host);
        hosts = heal(run);
        let lost = &run.world.postgres.confirmed - &run.world.contents.of(hosts.0, VOLUME);
        assert!(lost.is_empty(), "commits are lost after {change:?}: {lost:?}");
    }
}

/// Makes a change, and returns the host that runs the database after it.
fn end_session(run: &mut Run, change: Change, (writer, standby): (usize, usize)) -> usize {
    let [from, to] = [writer, standby].map(|host| run.world.hosts[host].id.clone());
    let session = run.world.session(writer).expect("it is in sync").id;
    match change {
        Change::RestartAgent => {
            run.world.kill_agent(writer);
            run.world.start_agent(writer);
        }
        Change::RestartStandbyAgent => {
            run.world.report_sync(standby, SyncEvent::Leaving(from, session));
        }
        Change::Update => _ = run.world.submit(writer, app(RULES, "2"), "up"),
        Change::DownAndUp => {
            run.world.submit(writer, removed(Intent::Remove), "down");
            let is_gone = |world: &World| world.containers_on(writer, "db").is_empty();
            run.expect_within(SYNC_TIMEOUT, "the database is still there", is_gone);
            run.world.run_for(END_PERIOD);
            run.world.submit(writer, app(RULES, "2"), "up");
        }
        Change::Move => {
            let state = run.world.hosts[writer].core().state();
            let current = state.winner(&shop_name()).expect("it runs").clone();
            let mut ordered = current.open().expect("it has this version");
            moves::order(&mut ordered, &current, VOLUME, &from, &to);
            let command = format!("{MOVE_COMMAND}{VOLUME} {}", run.world.hosts[standby].name);
            run.world.submit(writer, ordered, &command);
        }
    }
    let host = if change == Change::Move { standby } else { writer };
    let has_changed = |world: &World| {
        world.session(writer).is_none_or(|it| it.id != session) && world.host_of("db") == Some(host)
    };
    run.expect_within(SYNC_TIMEOUT, &format!("{change:?} has no effect"), has_changed);
    host
}
