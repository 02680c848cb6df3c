//! Checks the protocol with stateright. The model runs the real `step` on two or three hosts, with two items.
//!
//! Each scenario explores every order of its requests, faults and disk writes, for each choice of links that lose and
//! delay messages. The other links deliver at once. `MUSTER_DATA_FAULTS=N` allows N more faults in each scenario, and
//! `MUSTER_DATA_SLOW_LINKS=N` N more such links; three hosts have six.

mod cluster;
mod disk;
mod events;
mod planted;
mod properties;
mod refusals;
mod shared;

use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model};

use cluster::{A, B, Cluster, HostId};
use events::{Fault, Scenario};
use muster_data::{DataId, Kind, Outcome};
use planted::Bug;
use properties::Promise;

const FAULTS: &[Fault] = &[Fault::Cut, Fault::Crash, Fault::Unplug, Fault::Failure];

/// Host 0 owns one set with automatic failover. Host 1 has a copy that lacks the last write.
fn scenario(requests: &[Kind<HostId>], n_faults: u8) -> Scenario {
    Scenario {
        start: Cluster::new(3).with_sets(&[&[A, B]], true).with_copies(&[1]).with_write(),
        requests: requests.to_vec(),
        faults: FAULTS,
        n_faults,
        n_slow_links: 1,
        n_writes: 1,
        n_updates: 0,
        outcomes: if requests.is_empty() { &[] } else { &[Outcome::Done] },
        has_takeover: true,
        bug: None,
    }
}

fn set(ids: &[DataId]) -> BTreeSet<DataId> {
    ids.iter().copied().collect()
}

fn delete(ids: &[DataId]) -> Kind<HostId> {
    Kind::Delete { ids: set(ids), set_aside: false }
}

fn regroup(sets: &[&[DataId]], auto: bool) -> Kind<HostId> {
    Kind::Regroup { sets: sets.iter().map(|ids| set(ids)).collect(), auto }
}

#[track_caller]
#[expect(clippy::print_stdout, reason = "the number of states is the result of a deeper run")]
fn check(mut scenario: Scenario) {
    let more = |name| std::env::var(name).map_or(0, |n| n.parse().expect("a small number"));
    scenario.n_faults += more("MUSTER_DATA_FAULTS");
    scenario.n_slow_links += more("MUSTER_DATA_SLOW_LINKS");
    let explore = || scenario.clone().checker().finish_when(HasDiscoveries::AnyFailures);
    let checker = explore().spawn_dfs().join();
    println!("states {}", checker.unique_state_count());
    if let Some(promise) =
        Promise::ALL.into_iter().find(|it| checker.discovery(it.name()).is_some())
    {
        // Breadth first needs more memory, and finds the shortest run.
        let until = HasDiscoveries::AnyOf([promise.name()].into());
        let shortest = explore().finish_when(until).spawn_bfs().join();
        let path = shortest.assert_any_discovery(promise.name());
        let last = path.last_state().clone();
        panic!("broken: {}\nevents: {:?}\nstate: {last:?}", promise.name(), path.into_actions());
    }
    checker.assert_properties();
}

#[track_caller]
fn assert_detects(bug: Bug, promise: Promise, scenario: Scenario) {
    let until = HasDiscoveries::AnyOf([promise.name()].into());
    let checker = Scenario { bug: Some(bug), ..scenario }.checker().finish_when(until).spawn_dfs();
    checker.join().assert_any_discovery(promise.name());
}

#[test]
fn takeover_during_an_update() {
    check(Scenario { n_updates: 1, ..scenario(&[], 1) });
}

#[test]
fn takeover_with_a_second_fault() {
    check(scenario(&[], 2));
}

#[test]
fn takeover_with_two_copies() {
    let base = scenario(&[], 2);
    let start = base.start.clone().with_copies(&[2]);
    check(Scenario { start, faults: &[Fault::Cut], n_slow_links: 2, ..base });
}

#[test]
fn takeover_after_a_disk_is_wiped() {
    let base = scenario(&[], 2);
    let start = base.start.clone().with_copies(&[2]);
    check(Scenario {
        start,
        faults: &[Fault::Cut, Fault::Wipe],
        n_updates: 1,
        n_writes: 0,
        ..base
    });
}

#[test]
fn move_to_the_standby_host() {
    let outcomes = &[
        Outcome::Done,
        Outcome::Failed,
        Outcome::TargetLost,
        Outcome::Missing,
        Outcome::Superseded,
    ];
    check(Scenario { outcomes, ..scenario(&[Kind::Move { to: 1 }], 1) });
}

#[test]
fn move_to_a_host_without_a_copy() {
    check(scenario(&[Kind::Move { to: 2 }], 1));
}

#[test]
fn move_survives_the_death_of_any_host() {
    for to in [1, 2] {
        check(Scenario { faults: &[Fault::Death], ..scenario(&[Kind::Move { to }], 1) });
    }
}

#[test]
fn move_there_and_back() {
    let requests = [Kind::Move { to: 1 }, Kind::Move { to: 0 }];
    check(Scenario { has_takeover: false, ..scenario(&requests, 0) });
}

#[test]
fn cancelled_and_repeated_requests() {
    let requests = [Kind::Move { to: 1 }, Kind::Move { to: 1 }];
    check(Scenario {
        start: Cluster::new(2).with_sets(&[&[A, B]], false).with_write(),
        n_slow_links: 2,
        faults: &[Fault::Cancel, Fault::Repeat, Fault::Crash],
        outcomes: &[Outcome::Done, Outcome::Cancelled],
        has_takeover: false,
        ..scenario(&requests, 2)
    });
}

#[test]
fn capture() {
    check(scenario(&[Kind::Capture], 1));
}

#[test]
fn replace() {
    check(Scenario { n_updates: 1, n_writes: 0, ..scenario(&[Kind::Replace], 1) });
}

#[test]
fn delete_all_items() {
    check(scenario(&[delete(&[A, B])], 1));
}

#[test]
fn delete_one_item() {
    check(scenario(&[delete(&[B])], 1));
}

#[test]
fn merge() {
    let start = Cluster::new(3).with_sets(&[&[A], &[B]], true).with_copies(&[1]).with_write();
    check(Scenario { start, ..scenario(&[regroup(&[&[A, B]], true)], 1) });
}

#[test]
fn split() {
    check(scenario(&[regroup(&[&[A], &[B]], true)], 1));
}

#[test]
fn turn_automatic_failover_off() {
    check(scenario(&[regroup(&[&[A, B]], false)], 2));
}

#[test]
fn promote() {
    check(scenario(&[Kind::Promote], 1));
}

#[test]
fn promote_during_a_move() {
    check(Scenario {
        start: Cluster::new(3).with_sets(&[&[A, B]], false).with_copies(&[1]).with_write(),
        has_takeover: false,
        ..scenario(&[Kind::Move { to: 2 }, Kind::Promote], 0)
    });
}

fn with_witness(scenario: Scenario) -> Scenario {
    let start = Cluster::new(2).with_witness().with_sets(&[&[A, B]], true);
    Scenario { start: start.with_copies(&[1]).with_write(), ..scenario }
}

#[test]
fn takeover_through_a_witness() {
    check(with_witness(scenario(&[], 2)));
}

#[test]
fn move_beside_a_witness() {
    check(with_witness(scenario(&[Kind::Move { to: 1 }], 1)));
}

#[test]
fn replace_beside_a_witness() {
    check(with_witness(scenario(&[Kind::Replace], 1)));
}

#[test]
fn finds_a_voter_that_ignores_its_lease() {
    assert_detects(Bug::IgnoresLeases, Promise::OneWriter, scenario(&[], 1));
}

#[test]
fn finds_a_move_without_the_final_sync() {
    let scenario = scenario(&[Kind::Move { to: 1 }], 0);
    assert_detects(Bug::SkipsFinalSync, Promise::MovesKeepWrites, scenario);
}

#[test]
fn finds_a_takeover_with_a_half_updated_copy() {
    assert_detects(
        Bug::ForgetsToApply,
        Promise::WholeSets,
        Scenario { n_updates: 1, ..scenario(&[], 2) },
    );
}

#[test]
fn finds_an_old_owner_that_deletes_its_files() {
    assert_detects(Bug::DeletesSuperseded, Promise::NothingLost, scenario(&[], 1));
}

#[test]
fn finds_an_operation_that_does_not_wait_for_the_majority() {
    assert_detects(Bug::ConfirmsAlone, Promise::CurrentCopies, scenario(&[Kind::Replace], 1));
}

#[test]
fn finds_an_owner_that_ignores_the_epochs_of_a_request() {
    let scenario = scenario(&[Kind::Replace, delete(&[A, B])], 0);
    assert_detects(Bug::IgnoresRequestEpochs, Promise::ExactRequests, scenario);
}

#[test]
fn finds_a_move_that_waits_for_a_dead_target() {
    let scenario = Scenario { faults: &[Fault::Death], ..scenario(&[Kind::Move { to: 1 }], 1) };
    assert_detects(Bug::NeverCancels, Promise::Recovery, scenario);
}
