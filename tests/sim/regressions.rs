//! Regression tests: seeds that once failed, each named after the case that it exposed.

use crate::hosts::{fleet, healing, tombstones};
use crate::simulator::run::run;
use crate::simulator::{faults, scenario};
use crate::workloads::{pods, requests, rollouts};
use crate::{shares, standby};

#[test]
fn death_is_detected_in_time_when_the_host_is_probed_last() {
    run("deaths", scenario::deaths, 101, 5);
    run("deaths", scenario::deaths, 218, 5);
}

#[test]
fn eight_second_pause_moves_no_replicas() {
    run("pauses", scenario::pauses, 201, 2);
}

#[test]
fn rival_coordinators_do_not_replan_in_a_loop() {
    run("mass_failure", scenario::mass_failure, 60, 3);
    run("chaos", scenario::chaos, 52, 3);
}

#[test]
fn plan_ahead_of_its_revision_keeps_unchanged_replicas() {
    run("one_way", scenario::one_way, 39, 5);
    run("partitions", scenario::partitions, 16, 3);
}

#[test]
fn one_shot_completed_across_a_partition_needs_no_container() {
    run("chaos", scenario::chaos, 139, 5);
}

#[test]
fn stale_plan_does_not_create_an_older_generation() {
    run("row_09_data", healing::fifty_partitions, 115, 5);
}

#[test]
fn returning_coordinator_builds_on_the_latest_plan() {
    run("mass_failure", scenario::mass_failure, 24, 3);
}

#[test]
fn generations_converge_after_hosts_run_in_turn() {
    run("power_cuts", faults::power_cuts, 64, 2);
}

#[test]
fn old_replica_is_removed_after_its_replacement_restarts() {
    run("damaged_disks", faults::damaged_disks, 590, 2);
}

#[test]
fn gossip_is_not_mistaken_for_a_response() {
    run("damaged_disks", faults::damaged_disks, 641, 3);
}

#[test]
fn history_is_purged_despite_a_slow_clock() {
    run("months", tombstones::months, 4, 1);
}

#[test]
fn new_machine_retries_a_failed_join() {
    run("fleet_grows", fleet::scale_up, 12, 3);
}

#[test]
fn restarted_agent_does_not_wait_for_a_completed_restart() {
    run("requests_restarted", requests::restarted, 123, 1);
    run("requests_restarted", requests::restarted, 44, 3);
}

#[test]
fn rebalance_right_after_settling_still_converges() {
    run("pods", pods::pods, 55, 3);
    run("deaths", scenario::deaths, 111, 2);
}

#[test]
fn returning_host_does_not_trigger_an_early_standby_takeover() {
    run("standby_chaos_often", standby::chaos_fast_sync, 9, 3);
    run("standby_chaos_often", standby::chaos_fast_sync, 43, 4);
}

#[test]
fn plan_does_not_overtake_the_status_of_a_successor() {
    run("row_31_never_ready", rollouts::never_ready, 17, 3);
    run("row_31_never_ready", rollouts::never_ready, 18, 12);
}

#[test]
fn restarted_agent_reports_a_reassigned_writer() {
    run("shares_chaos", shares::chaos, 58, 4);
}

#[test]
fn writers_do_not_overlap_when_a_partition_heals_mid_update() {
    run("shares_chaos", shares::chaos, 200, 2);
    run("shares_chaos", shares::chaos, 115, 5);
}
