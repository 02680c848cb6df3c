//! Checks synchronous replication with stateright. The model runs the real `SyncLedger::step` and `is_in_sync`.
//!
//! Host 0 has the database, and host 1 its standby. Any host may act on any ledger that host 0 has ever published, and
//! host 0 hears from any set of hosts. That covers delays, partitions, and restarts that lose what others had sent.
//! Commits have no effect on the protocol, so it is enough to follow one, which may come at any time.

mod events;
mod state;

use stateright::{Checker, HasDiscoveries, Model};

use events::{Bug, COMPLETE, RECORDED, Scenario};

const THREE: Scenario =
    Scenario { members: &[3], has_witness: false, n_sessions: 3, has_neighbour: false, bug: None };
const FIVE: Scenario = Scenario { members: &[5], n_sessions: 2, ..THREE };
/// Two hosts have joined, and a takeover may not know about them.
const GROWN: Scenario = Scenario { members: &[3, 5], n_sessions: 1, ..THREE };
const WITNESS: Scenario = Scenario { members: &[2], has_witness: true, n_sessions: 2, ..THREE };

#[track_caller]
#[expect(clippy::print_stdout, reason = "the number of states is the result of a deeper run")]
fn check(scenario: Scenario) {
    let checker = scenario.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    println!("states {}", checker.unique_state_count());
    for promise in [COMPLETE, RECORDED] {
        let events = checker.discovery(promise).map(stateright::Path::into_actions);
        assert_eq!(events, None, "broken: {promise}");
    }
    checker.assert_properties();
}

#[track_caller]
fn assert_detects(bug: Bug, promises: &[&'static str], scenario: Scenario) {
    let until = HasDiscoveries::AllOf(promises.iter().copied().collect());
    let checker = Scenario { bug: Some(bug), ..scenario }.checker().finish_when(until);
    let checker = checker.spawn_bfs().join();
    for promise in promises {
        checker.assert_any_discovery(promise);
    }
}

#[test]
fn three_hosts() {
    check(THREE);
}

#[test]
fn four_hosts() {
    check(Scenario { members: &[4], n_sessions: 2, ..THREE });
}

#[test]
fn five_hosts() {
    check(FIVE);
}

#[test]
fn hosts_have_joined() {
    check(GROWN);
}

#[test]
fn second_database_on_the_host() {
    check(Scenario { has_neighbour: true, n_sessions: 1, ..THREE });
}

#[test]
fn two_hosts_and_a_witness() {
    check(WITNESS);
}

#[test]
fn third_host_has_joined_two_with_a_witness() {
    check(Scenario { members: &[2, 3], n_sessions: 1, ..WITNESS });
}

#[test]
fn finds_a_release_without_a_majority() {
    assert_detects(Bug::ReleasesAlone, &[COMPLETE, RECORDED], THREE);
}

#[test]
fn finds_a_release_without_the_witness() {
    assert_detects(Bug::ReleasesAlone, &[COMPLETE, RECORDED], WITNESS);
}

#[test]
fn finds_a_release_without_a_majority_of_the_former_members() {
    assert_detects(Bug::ForgetsFormerMembers, &[COMPLETE, RECORDED], GROWN);
}

#[test]
fn finds_a_server_that_starts_before_the_end_is_recorded() {
    assert_detects(Bug::StartsEarly, &[COMPLETE, RECORDED], THREE);
}

#[test]
fn finds_a_copy_from_before_commits_waited() {
    assert_detects(Bug::CountsEarlyCopy, &[COMPLETE], THREE);
}

#[test]
fn finds_a_copy_from_another_session() {
    assert_detects(Bug::IgnoresSessionIds, &[COMPLETE], THREE);
}

#[test]
fn finds_a_takeover_that_ignores_what_others_have_recorded() {
    for scenario in [THREE, WITNESS] {
        assert_detects(Bug::IgnoresRecorded, &[COMPLETE], scenario);
    }
}

#[test]
fn finds_a_takeover_without_a_majority() {
    assert_detects(Bug::TakesOverAlone, &[COMPLETE], THREE);
}

#[test]
fn finds_a_lease_that_counts_despite_a_claim() {
    assert_detects(Bug::IgnoresClaim, &[COMPLETE, RECORDED], WITNESS);
}
