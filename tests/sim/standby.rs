//! Standby copies take over from hosts that fail, are partitioned, or only seem to be. [`crate::simulator::invariants`]
//! looks for two writers after every event. The scenarios create the copies, which have a timestamp but no content.

use std::time::Duration;

use muster_logic::core::Event;
use muster_logic::volumes::standby::TAKEOVER_DELAY;
use muster_logic::volumes::witness::FAST_TAKEOVER_DELAY;
use muster_model::{DataLoss, Revision, StandbyRules, Takeover};

use crate::simulator::apps::shop;
use crate::simulator::run::Run;
use crate::simulator::world::World;

pub(crate) const VOLUME: &str = "shop_data";

/// The shop, whose database has a copy on another host.
pub(crate) fn shop_with_standby(auto: bool, tag: &str) -> Revision {
    let mut shop = shop(3, tag);
    let data = shop.volumes.get_mut("data").expect("it has one");
    data.standby = Some(StandbyRules { auto, ..StandbyRules::default() });
    shop
}

/// Runs the standby maintenance that agents perform every few seconds.
fn sync_standbys(world: &mut World) {
    (0..world.hosts.len()).for_each(|host| world.reconcile_volumes(host, true));
}

/// Sync interval for scenarios that need recent copies.
const FAST_SYNC_INTERVAL: Duration = Duration::from_secs(2);

/// Runs for `time`, syncing every two seconds.
pub(crate) fn advance(run: &mut Run, time: Duration) {
    advance_by(FAST_SYNC_INTERVAL, run, time);
}

/// Runs for `time`, syncing every `step`.
fn advance_by(step: Duration, run: &mut Run, time: Duration) {
    let until = run.world.now + time;
    while run.world.now < until {
        sync_standbys(&mut run.world);
        run.world.run_for(step);
    }
}

fn takeover(run: &Run) -> Option<Takeover> {
    run.world.plan()?.takeovers.get(VOLUME).cloned()
}

/// Begins with a copy of a volume, and returns the host that has it.
pub(crate) fn setup(run: &mut Run, auto: bool) -> usize {
    run.deploy(&shop_with_standby(auto, "1"), "with a copy of its volume");
    advance(run, Duration::from_secs(20));
    run.world.host_of("db").expect("it runs")
}

/// A host loses power, along with all writes since the last sync, and returns after the failover.
pub(crate) fn deaths(run: &mut Run) {
    for _ in 0..2 {
        let from = setup(run, true);
        let last = run.world.wall(from);
        run.wait_millis(0, 5_000);
        run.world.power_off(from);
        let took = run.expect_failover("db", from);
        let delay = if run.n_hosts() < 10 { FAST_TAKEOVER_DELAY } else { TAKEOVER_DELAY };
        assert!(took >= delay && took < delay + Duration::from_secs(5), "after {took:?}");
        let copied = takeover(run).expect("a copy has taken over").copied;
        assert!(copied.0 + 5 >= last.0, "{copied:?} is older than the last copy at {last:?}");
        let now = run.world.host_of("db");
        run.world.power_on(from);
        advance(run, Duration::from_secs(10));
        run.expect_settled("after the host came back");
        assert_eq!(run.world.host_of("db"), now, "it stays with the newer data");
    }
}

/// Like [`deaths`], while one host is too old to vote.
pub(crate) fn deaths_during_an_upgrade(run: &mut Run) {
    let old = run.random_host();
    run.world.hosts[old].commits_moves = false;
    run.world.observe(old);
    deaths(run);
    let mut reports = run.world.cores().flat_map(|core| core.state().standbys());
    assert!(reports.all(|(_, report)| report.votes.is_unused()), "a host has voted");
}

/// The host is cut off for a while, in both directions or only in one.
pub(crate) fn cuts(run: &mut Run) {
    for _ in 0..2 {
        let from = setup(run, true);
        if run.rng.below(2) == 0 {
            run.world.isolate(from);
        } else {
            run.world.isolate_one_way(from, run.rng.below(2) == 0);
        }
        run.wait_millis(1_000, 150_000);
        run.world.network.cut.clear();
        advance(run, Duration::from_secs(20));
        run.expect_settled("after the cut");
    }
}

/// The disk with the volume goes missing for a while, and the agent may crash or be cut off around its return.
pub(crate) fn missing_disks(run: &mut Run) {
    let from = setup(run, true);
    let deleted = DataLoss { is_deliberate: true, ..DataLoss::new("is gone") };
    run.world.contents.missing.insert(from, [(VOLUME.to_owned(), deleted)].into());
    run.world.observe(from);
    run.wait_millis(30_000, 40_000);
    assert_eq!(run.world.host_of("db"), None, "data that a user has deleted came back");
    run.world.contents.missing.clear();
    run.world.observe(from);
    run.expect_settled("after the user put the data back");
    for _ in 0..3 {
        let from = setup(run, true);
        let loss = DataLoss::new("is gone");
        run.world.contents.missing.insert(from, [(VOLUME.to_owned(), loss)].into());
        run.world.observe(from);
        let absence = run.wait_millis(5_000, 40_000);
        let host = run.world.host_of("db");
        assert_ne!(host, Some(from), "it runs without its data");
        assert!(absence >= FAST_TAKEOVER_DELAY || host.is_none(), "a late disk was not awaited");
        assert!(absence < FAST_TAKEOVER_DELAY + Duration::from_secs(10) || host.is_some());
        match run.rng.below(3) {
            0 => run.crash_an_agent(3_000),
            1 => run.world.isolate(from),
            _ => {}
        }
        run.world.contents.missing.clear();
        run.world.observe(from);
        run.wait_millis(0, 15_000);
        run.world.network.cut.clear();
        advance(run, Duration::from_secs(40));
        run.expect_settled("after the disk came back");
    }
}

/// The host loses power together with another one, which boots at once and has never heard from it.
pub(crate) fn deaths_with_a_reboot(run: &mut Run) {
    let from = setup(run, true);
    let other = run.world.others(from)[usize::from(run.rng.below(2) == 0)];
    run.world.power_off(from);
    run.world.power_off(other);
    run.wait_millis(0, 5_000);
    run.world.power_on(other);
    run.expect_failover("db", from);
}

/// Random power cuts, link failures and agent crashes.
pub(crate) fn chaos(run: &mut Run) {
    chaos_by(Duration::from_secs(10), run);
}

/// The same with a copy every two seconds.
pub(crate) fn chaos_fast_sync(run: &mut Run) {
    chaos_by(FAST_SYNC_INTERVAL, run);
}

fn chaos_by(step: Duration, run: &mut Run) {
    setup(run, true);
    for round in 0..8 {
        let victim = run.random_host();
        match run.rng.below(4) {
            0 if run.world.hosts[victim].powered => run.world.power_off(victim),
            1 => run.world.isolate(victim),
            2 if run.world.hosts[victim].powered => {
                run.world.kill_agent(victim);
                run.world.start_agent(victim);
            }
            _ => _ = run.world.submit(victim, shop_with_standby(true, &format!("{round}")), "up"),
        }
        let wait = run.millis(1_000, 90_000);
        advance_by(step, run, wait);
        if run.rng.below(2) == 0 {
            crate::simulator::scenario::clear_faults(run);
        }
    }
    crate::simulator::scenario::clear_faults(run);
    advance(run, Duration::from_secs(20));
    run.deploy(&shop_with_standby(true, "last"), "after everything was mended");
}

/// With two hosts, promotion is manual. The old host must not start its services before it learns of the promotion.
pub(crate) fn promoted(run: &mut Run) {
    let from = setup(run, true);
    let other = 1 - from;
    run.world.power_off(from);
    run.world.run_for(Duration::from_secs(100));
    assert_eq!(run.world.host_of("db"), None, "nobody has decided");
    let to = run.world.hosts[other].id.clone();
    run.world.event(other, Event::Promoted(VOLUME.to_owned(), to));
    run.expect_failover("db", from);
    // The old host comes back without a network.
    run.world.partition(&[from], &[other]);
    run.world.power_on(from);
    run.world.run_for(Duration::from_secs(60));
    run.world.network.cut.clear();
    advance(run, Duration::from_secs(20));
    run.expect_settled("after the host came back");
    assert_eq!(run.world.host_of("db"), Some(other));
}
