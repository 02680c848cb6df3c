//! Two hosts with a witness, whose clocks differ by up to two days and run up to 5 % apart.
//! [`crate::simulator::invariants`] looks for two writers after every event.

use std::time::Duration;

use muster_logic::core::Event;
use muster_logic::placement::whatif::plans_without;
use muster_logic::volumes::shares::is_only_cut_off;

use crate::shares::notes;
use crate::simulator::apps::shop_name;
use crate::simulator::run::Run;
use crate::simulator::scenario::clear_faults;
use crate::standby::{self, VOLUME, advance, shop_with_standby};

/// Twice the time of a takeover.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(45);

/// Returns the host of the database, and the one with its copy.
fn setup(run: &mut Run, auto: bool) -> (usize, usize) {
    run.world.set_witness(0, Some("first"));
    let from = standby::setup(run, auto);
    (from, 1 - from)
}

fn heal(run: &mut Run) {
    clear_faults(run);
    advance(run, Duration::from_secs(20));
    run.expect_settled("after all faults");
}

/// Asserts that the database runs on this host without interruption, or nowhere.
#[track_caller]
fn expect_steady(run: &mut Run, host: Option<usize>, when: &str) {
    let changed = run.world.wait_for(OBSERVATION_PERIOD, |world| world.host_of("db") != host);
    assert_eq!(changed, None, "{when}: {}", run.describe());
}

fn predicts_takeover(run: &Run, at: usize, lost: usize) -> bool {
    let lost = &run.world.hosts[lost].id;
    plans_without(&run.world.hosts[at].core().view(), lost)[&shop_name()].pins[VOLUME] != *lost
}

/// Each host loses power in turn, and then each boots alone.
pub(crate) fn power_cuts(run: &mut Run) {
    for _ in 0..2 {
        let (from, to) = setup(run, true);
        run.wait_millis(0, 2_000);
        assert!(predicts_takeover(run, from, from) && predicts_takeover(run, to, from));
        run.world.power_off(from);
        let took = run.expect_failover("db", from);
        assert!((19..24).contains(&took.as_secs()), "after {took:?}");
        for _ in 0..2 {
            run.world.power_off(to);
            run.world.power_on(from);
            expect_steady(run, None, "the old host is alone");
            run.world.power_off(from);
            run.world.power_on(to);
            run.expect_failover("db", from);
        }
        heal(run);
        assert_eq!(run.world.host_of("db"), Some(to));
    }
}

/// No single fault interrupts the database, except the loss of its own host.
pub(crate) fn harmless_faults(run: &mut Run) {
    let (from, to) = setup(run, true);
    run.world.witness.cut = [from, to].into();
    expect_steady(run, Some(from), "without the witness");
    assert!(!predicts_takeover(run, from, from));
    heal(run);
    run.world.isolate(from);
    expect_steady(run, Some(from), "with a cut cable");
    assert!(is_only_cut_off(&run.world.hosts[to].core().view(), &run.world.hosts[from].id));
    for host in [from, to] {
        heal(run);
        run.world.isolate_one_way(host, true);
        expect_steady(run, Some(from), "with a one-way cut");
    }
    heal(run);
    run.world.kill_agent(from);
    expect_steady(run, Some(from), "without its agent");
    heal(run);
    run.world.unplug(to);
    expect_steady(run, Some(from), "without the other host");
    run.world.power_off(from);
    run.world.witness.cut.clear();
    expect_steady(run, None, "the copy has missed too much to take over");
    run.world.power_on(from);
    heal(run);
    run.world.unplug(to);
    run.world.kill_agent(from);
    run.world.start_agent(from);
    expect_steady(run, Some(from), "after a restart of the only agent");
    run.world.admit(from, |_| {});
    run.world.isolate(to);
    run.world.run_for(OBSERVATION_PERIOD);
    expect_steady(run, Some(from), "with a replacement for the other host");
}

/// Only one side of a partition learns of new rules, or that the witness is gone.
pub(crate) fn changes_in_a_partition(run: &mut Run) {
    let (from, to) = setup(run, false);
    run.world.unplug(from);
    run.wait_millis(4_000, 6_000);
    assert!(run.world.submit(to, shop_with_standby(true, "1"), "up"));
    expect_steady(run, Some(from), "its host knows only manual failover");
    for change in 0..3 {
        heal(run);
        let (from, _) = setup(run, true);
        run.world.unplug(from);
        run.wait_millis(4_000, 6_000);
        match change {
            0 => assert!(run.world.submit(from, shop_with_standby(false, "1"), "up")),
            1 => run.world.set_witness(from, None),
            _ => {
                run.world.partition(&[2], &[1 - from]);
                run.world.admit(from, |_| {});
            }
        }
        run.expect_failover("db", from);
        run.world.run_for(OBSERVATION_PERIOD);
    }
}

/// The old host reaches only the witness after a manual takeover, and after its removal.
pub(crate) fn promotion(run: &mut Run) {
    let (from, to) = setup(run, false);
    run.world.power_off(from);
    run.world.unplug(to);
    run.wait_millis(5_000, 30_000);
    run.world.event(to, Event::Promoted(VOLUME.to_owned(), run.world.hosts[to].id.clone()));
    expect_steady(run, None, "the witness has not recorded the takeover");
    run.world.witness.cut.clear();
    run.expect_failover("db", from);
    run.world.power_on(from);
    expect_steady(run, Some(to), "the old host is back");
    run.world.event(to, Event::Removed(run.world.hosts[from].id.clone()));
    expect_steady(run, Some(to), "the old host was removed");
}

/// The host of the database loses power just after the cluster has shrunk to two hosts.
pub(crate) fn power_cut_after_a_removal(run: &mut Run) {
    let from = standby::setup(run, true);
    let lost = run.world.others(from)[0];
    run.world.power_off(lost);
    run.world.event(from, Event::Removed(run.world.hosts[lost].id.clone()));
    run.world.set_witness(from, Some("first"));
    advance(run, Duration::from_secs(12));
    run.world.power_off(from);
    run.expect_failover("db", from);
}

/// The witness is restored from a backup while the old host waits.
pub(crate) fn restored_witness(run: &mut Run) {
    let (from, to) = setup(run, true);
    let backup = run.world.witness.leases.clone();
    run.world.unplug(from);
    run.expect_failover("db", from);
    run.world.witness.cut.clear();
    for leases in [backup, [].into()] {
        run.wait_millis(0, 4_000);
        run.world.witness.leases = leases;
        expect_steady(run, Some(to), "after the witness has lost the claim");
    }
}

/// Hosts that have noticed stale reads trust the witness no longer.
pub(crate) fn stale_reads(run: &mut Run) {
    let (from, _) = setup(run, true);
    run.world.witness.cache = Some(run.world.witness.leases.clone());
    expect_steady(run, Some(from), "with stale reads");
    run.world.isolate(from);
    run.world.run_for(OBSERVATION_PERIOD);
    expect_steady(run, None, "with neither the peer nor a usable witness");
}

/// The witness breaks its contract just as the cable fails. This shows that the invariant can fail.
pub(crate) fn lying_witness(run: &mut Run) {
    let (from, _) = setup(run, true);
    run.world.witness.cache = Some(run.world.witness.leases.clone());
    run.world.isolate(from);
    run.world.run_for(OBSERVATION_PERIOD);
}

/// Random faults and changes, for a volume with a copy or for a single writer on a file server.
pub(crate) fn chaos(run: &mut Run) {
    setup(run, true);
    let is_shared = run.rng.below(4) == 0;
    let app = |run: &Run, auto, tag: &str| {
        if is_shared { notes(run, tag) } else { shop_with_standby(auto, tag) }
    };
    run.deploy(&app(run, true, "1"), "before the faults");
    for round in 0..20 {
        let (victim, tag) = (run.random_host(), round.to_string());
        let is_on = run.world.hosts[victim].powered;
        match run.rng.below(14) {
            0..=2 if !is_on => run.world.power_on(victim),
            0 | 1 => run.world.power_off(victim),
            2 => {
                run.world.kill_agent(victim);
                run.world.start_agent(victim);
            }
            3..=5 => run.world.unplug(victim),
            6 => run.world.isolate_one_way(victim, true),
            7 => run.world.witness.cut = [victim].into(),
            8 => run.world.witness.cut.clear(),
            9 => run.world.witness.is_slow = true,
            10 => run.world.witness.leases.clear(),
            11 => run.world.set_witness(victim, (round % 4 != 3).then_some(tag.as_str())),
            12 => {
                let cut = std::mem::take(&mut run.world.network.cut);
                run.wait_millis(1, 2_000);
                run.world.network.cut = cut;
            }
            _ => _ = run.world.submit(victim, app(run, round % 4 != 3, &tag), "up"),
        }
        let wait = run.millis(0, 30_000);
        advance(run, wait);
        run.wait_millis(0, 2_000);
        if run.rng.below(3) == 0 {
            clear_faults(run);
            advance(run, wait / 2);
        }
    }
    clear_faults(run);
    advance(run, Duration::from_secs(20));
    run.deploy(&app(run, true, "last"), "after all faults");
}
