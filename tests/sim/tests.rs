//! The simulator: the real `logic/` code of many hosts on one thread, in virtual time, over a seeded
//! network with loss, delay, cuts and crashes, with a fake engine on every host.
//!
//! Each run is decided by its seed alone; a failing run prints the command that replays it. After
//! every event the `invariants` must hold.

#![expect(clippy::print_stdout, reason = "a run prints what it found and how to replay it")]

mod data;
mod endpoint_removal;
mod field;
mod figures;
mod hosts;
mod largest;
mod planning;
mod regressions;
mod scale;
mod shares;
mod simulator;
mod standby;
mod sync;
mod weight;
mod witness;
mod workloads;
mod year;

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use self::hosts::{
    fleet, healing, large_state, partitions, poison, rebalance, subnets, tombstones, write_failures,
};
use self::simulator::fault_counts::FaultCounts;
use self::simulator::run::{Scenario, run};
use self::simulator::{disk, faults, run, scenario};
use self::workloads::{
    dependencies, gangs, hooks, jobs, pods, probes, reload, requests, rollouts, scaling, stateful,
    stored, vertical_scaling,
};

/// Seeds per scenario in `make test`. Set `MUSTER_SIM_SEEDS` for more.
const SEEDS: u64 = 3;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Divisor of `MUSTER_SIM_SEEDS` for scenarios in which the seed selects the faults.
const ALL_SEEDS: u64 = 1;
/// Divisor for scenarios in which the seed only affects the timing of a fault.
const ONE_IN_8: u64 = 8;
/// Divisor for very slow scenarios. Running 1,000 seeds of every scenario would take hours.
const ONE_IN_50: u64 = 50;

fn run_seeds(name: &'static str, scenario: Scenario, hosts: &[usize]) -> FaultCounts {
    run_sampled(ONE_IN_8, SEEDS, name, scenario, hosts)
}

/// Run exactly these seeds if only a few were requested.
fn seed_count(requested: u64, one_in: u64) -> u64 {
    if requested < 100 { requested } else { requested / one_in }
}

/// Runs a scenario with `seeds` seeds in `make test`, or else with one per `one_in` requested seeds.
fn run_sampled(
    one_in: u64,
    seeds: u64,
    name: &'static str,
    scenario: Scenario,
    hosts: &[usize],
) -> FaultCounts {
    let first = env_number("MUSTER_SIM_SEED").unwrap_or(1);
    let seeds =
        env_number("MUSTER_SIM_SEEDS").map_or(seeds, |requested| seed_count(requested, one_in));
    let requested = env_number("MUSTER_SIM_HOSTS").map(|hosts| vec![hosts as usize]);
    let hosts = requested.as_deref().unwrap_or(hosts);
    let next = AtomicU64::new(first);
    let some = || {
        let mut faults = FaultCounts::default();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + seeds {
                return faults;
            }
            faults.add(&run(name, scenario, seed, hosts[(seed % hosts.len() as u64) as usize]));
        }
    };
    // Use two threads so that the last scenario does not leave a core idle.
    let faults = thread::scope(|scope| {
        // The hint for replaying a failure takes the test's name from the thread.
        let test = thread::current().name().unwrap_or_default().to_owned();
        let other =
            thread::Builder::new().name(test).spawn_scoped(scope, some).expect("a thread starts");
        let mut faults = some();
        let other = other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        faults.add(&other);
        faults
    });
    println!("{name}: {seeds} seeds, {faults}");
    faults
}

/// Returns true if there are enough seeds to expect every fault to occur.
fn has_enough_seeds() -> bool {
    env_number("MUSTER_SIM_SEEDS").is_none_or(|seeds| seeds >= SEEDS)
}

#[test]
fn healthy_cluster_deploys_scales_updates_and_removes() {
    let faults = run_seeds("calm", scenario::calm, &[1, 2, 3, 5]);
    faults.require(&[("submits", faults.submits), ("pulls", faults.pulls)]);
}

#[test]
fn large_configs_reach_every_host_and_are_sent_once() {
    run_sampled(ONE_IN_50, 1, "large_configs", large_state::large_configs, &[2, 3, 5]);
}

#[test]
fn stopped_services_stay_stopped_until_started() {
    run_seeds("requests_stopped", requests::stopped, &[2, 3, 5]);
}

#[test]
fn containers_restart_once_in_sequence() {
    run_seeds("requests_restarted", requests::restarted, &[1, 2, 3]);
}

#[test]
fn offline_host_catches_up_without_duplicate_transfers() {
    run_sampled(ONE_IN_50, 1, "large_and_late", large_state::large_catch_up, &[3, 5]);
}

#[test]
fn conflicting_secret_updates_converge_after_a_partition() {
    let faults = run_seeds("stored_two_writers", stored::two_writers, &[2, 3, 5]);
    faults.require(&[("partitions", faults.partitions)]);
}

#[test]
fn returning_host_does_not_resurrect_a_removed_secret() {
    let faults = run_seeds("stored_removed_meanwhile", stored::removed_while_offline, &[2, 3, 5]);
    faults.require(&[("hosts back", faults.returns)]);
}

#[test]
fn secret_outlives_the_host_that_stored_it() {
    run_seeds("stored_removed_host", stored::removed_host, &[2, 3, 5]);
}

#[test]
fn standby_takes_over_from_a_dead_host_and_keeps_the_volume() {
    let faults = run_seeds("standby_deaths", standby::deaths, &[3, 5, 10]);
    faults.require(&[("deaths", faults.deaths)]);
}

#[test]
fn isolated_host_stops_writing_before_its_standby_takes_over() {
    let faults = run_seeds("standby_cuts", standby::cuts, &[3, 4, 5]);
    faults.require(&[("cuts", faults.partitions + faults.one_way)]);
}

#[test]
fn volume_with_standbys_never_has_two_writers() {
    run_sampled(ALL_SEEDS, SEEDS, "standby_chaos", standby::chaos, &[3, 4, 5]);
}

#[test]
fn service_waits_for_a_late_disk_and_fails_over_from_a_missing_one() {
    run_seeds("standby_missing_disks", standby::missing_disks, &[3, 5]);
}

#[test]
fn standby_takes_over_without_a_vote_during_an_upgrade() {
    run_seeds("standby_deaths_during_an_upgrade", standby::deaths_during_an_upgrade, &[3]);
}

#[test]
fn rebooted_coordinator_fails_over_on_the_word_of_another_host() {
    run_seeds("standby_deaths_with_a_reboot", standby::deaths_with_a_reboot, &[3]);
}

#[test]
fn sync_loses_no_commit_when_the_writer_fails() {
    run_seeds("sync_writer_fails", sync::writer_fails, &[2, 3, 5]);
}

#[test]
fn sync_stalls_commits_for_six_seconds_at_most_when_the_standby_fails() {
    run_seeds("sync_standby_fails", sync::standby_fails, &[2, 3, 5]);
}

#[test]
fn sync_promises_nothing_when_standby_and_writer_fail_in_turn() {
    run_seeds("sync_both_fail_in_turn", sync::both_fail_in_turn, &[2, 3, 5]);
}

#[test]
fn sync_loses_no_commit_when_the_writer_fails_between_two_sessions() {
    run_seeds("sync_between_sessions", sync::gaps::writer_fails, &[2, 3, 5]);
}

#[test]
fn sync_loses_no_commit_when_the_disk_fails_during_or_between_sessions() {
    run_seeds("sync_disk_fails", sync::gaps::disk_fails, &[2, 3, 5]);
}

#[test]
fn sync_waits_for_a_user_when_the_standby_loses_its_log() {
    run_seeds("sync_lost_log", sync::lost_log::failover_waits, &[2, 3, 5]);
}

#[test]
fn sync_does_not_hold_back_the_failover_of_a_stopped_database() {
    run_seeds("sync_stopped", sync::stopped_database_fails_over, &[2, 3]);
}

#[test]
fn sync_promises_nothing_after_a_promotion_in_a_minority() {
    run_seeds("sync_promotion", sync::promotion_in_a_minority, &[2, 3, 5]);
}

#[test]
fn sync_confirms_no_commit_of_a_server_that_outlasts_a_takeover() {
    let scenario = sync::server_outlasts_the_takeover;
    run_sampled(ONE_IN_8, 4 * SEEDS, "sync_server_outlasts", scenario, &[2, 3, 5]);
}

#[test]
fn sync_follows_changes_of_rules_members_and_the_witness() {
    run_seeds("sync_changes", sync::changes, &[2, 3, 5]);
}

#[test]
fn sync_never_hides_a_lost_commit() {
    let faults = run_sampled(ALL_SEEDS, 10 * SEEDS, "sync_chaos", sync::chaos, &[2, 3, 5]);
    faults.require_if_enough_seeds(&[("complete takeovers", faults.complete_takeovers)]);
}

#[test]
#[should_panic(expected = "a complete takeover lacks commits")]
fn sync_with_an_early_release_violates_the_invariant() {
    run("sync_early_release", sync::early_release, 1, 3);
}

#[test]
#[should_panic(expected = "a complete takeover lacks commits")]
fn sync_with_a_release_after_the_takeover_violates_the_invariant() {
    (1..=12).for_each(|seed| _ = run("sync_late_release", sync::late_release, seed, 3));
}

fn data_seeds() -> std::ops::Range<u64> {
    let first = env_number("MUSTER_SIM_SEED").unwrap_or(1);
    first..first + env_number("MUSTER_SIM_SEEDS").unwrap_or(data::SEEDS)
}

fn explore_data(hosts: data::Hosts, shared: data::Shared) {
    data::explore(data::Setup { hosts, shared }, data_seeds());
}

#[test]
fn no_sequence_of_commands_and_faults_loses_a_confirmed_write() {
    explore_data(data::Hosts::Three, data::Shared::Volume);
}

#[test]
fn no_sequence_loses_a_write_to_a_shared_folder() {
    explore_data(data::Hosts::Three, data::Shared::Folder);
}

#[test]
fn no_sequence_loses_a_write_to_merged_data() {
    explore_data(data::Hosts::Three, data::Shared::FolderOfOtherService);
}

#[test]
fn witness_lets_either_of_two_hosts_take_over() {
    run_seeds("witness_power_cuts", witness::power_cuts, &[2]);
}

#[test]
fn witness_keeps_writers_running_through_single_faults() {
    run_seeds("witness_harmless_faults", witness::harmless_faults, &[2]);
}

#[test]
fn witness_fences_a_host_whose_settings_differ() {
    run_seeds("witness_changes_in_a_partition", witness::changes_in_a_partition, &[2]);
}

#[test]
fn witness_tells_the_old_host_of_a_promotion() {
    run_seeds("witness_promotion", witness::promotion, &[2]);
}

#[test]
fn witness_replaces_the_majority_of_a_cluster_that_has_just_shrunk() {
    run_seeds("witness_power_cut_after_a_removal", witness::power_cut_after_a_removal, &[3]);
}

#[test]
fn witness_may_be_wiped_or_restored() {
    run_seeds("witness_restored_witness", witness::restored_witness, &[2]);
}

#[test]
fn witness_with_stale_reads_is_not_trusted() {
    run_seeds("witness_stale_reads", witness::stale_reads, &[2]);
}

#[test]
fn witness_never_allows_two_writers() {
    run_sampled(ALL_SEEDS, 2 * SEEDS, "witness_chaos", witness::chaos, &[2]);
}

#[test]
#[should_panic(expected = "volume shop_data is written on")]
fn witness_that_hides_writes_violates_the_invariant() {
    run("witness_lying", witness::lying_witness, 1, 2);
}

#[test]
fn witness_takeovers_only_lose_writes_since_the_last_copy() {
    explore_data(data::Hosts::Witness, data::Shared::Volume);
}

#[test]
fn witness_takeovers_keep_a_shared_folder_with_its_volumes() {
    explore_data(data::Hosts::Witness, data::Shared::Folder);
}

#[test]
fn no_sequence_with_failing_disks_loses_a_write_on_two_hosts() {
    explore_data(data::Hosts::Auto(2), data::Shared::FolderOfOtherService);
}

#[test]
fn no_sequence_with_failing_disks_loses_a_write_on_three_hosts() {
    explore_data(data::Hosts::Auto(3), data::Shared::FolderOfOtherService);
}

#[test]
fn no_sequence_with_failing_disks_loses_a_write_on_five_hosts() {
    explore_data(data::Hosts::Auto(5), data::Shared::FolderOfOtherService);
}

#[test]
fn no_sequence_with_failing_disks_loses_a_write_with_two_copies() {
    explore_data(data::Hosts::TwoCopies, data::Shared::FolderOfOtherService);
}

#[test]
fn move_survives_a_crash_of_either_agent() {
    use data::interrupted_moves::{Outcome::Target, outcomes};
    for mishap in [data::agent::Mishap::Crash, data::agent::Mishap::PeerCrash] {
        assert_eq!(outcomes(mishap), [Target].into());
    }
}

#[test]
fn move_is_cancelled_or_fails_over_if_its_target_dies() {
    use data::interrupted_moves::{
        Outcome::{Fallback, Source},
        outcomes,
    };
    let found = outcomes(data::agent::Mishap::PowerCut);
    assert!(found.is_superset(&[Source, Fallback].into()), "{found:?}");
}

#[test]
fn app_fails_over_at_any_time_after_a_move() {
    use data::interrupted_moves::Outcome::{Fallback, Standby};
    use data::{Hosts, Setup, Shared};
    for hosts in [Hosts::Witness, Hosts::Auto(3)] {
        let setup = Setup { hosts, shared: Shared::FolderOfOtherService };
        let found = data::interrupted_moves::target_dies_after_the_commit(setup);
        assert_eq!(found, [Standby, Fallback].into(), "{hosts:?}");
    }
}

#[test]
fn move_completes_or_fails_over_if_its_source_dies() {
    use data::interrupted_moves::{
        Outcome::{Standby, Target},
        outcomes,
    };
    let found = outcomes(data::agent::Mishap::PeerPowerCut);
    assert!(found.is_superset(&[Standby, Target].into()), "{found:?}");
}

#[test]
fn move_returns_to_its_source_if_the_install_fails() {
    use data::interrupted_moves::{
        Outcome::{Source, Target},
        outcomes,
    };
    assert_eq!(outcomes(data::agent::Mishap::BadDisk), [Source, Target].into());
}

#[test]
fn takeover_with_a_lost_copy_waits_until_it_is_given_up() {
    data::lost_copy::waits_until_it_is_given_up();
}

#[test]
fn forced_removal_starts_no_app_on_old_files() {
    let routes: [(usize, &[usize]); 7] = [
        (3, &[]),
        (3, &[1]),
        (3, &[1, 2]),
        (3, &[1, 0, 2]),
        (5, &[]),
        (5, &[1, 0]),
        (5, &[1, 2, 3, 4]),
    ];
    for (n_hosts, route) in routes {
        for seed in 1..=4 {
            data::forced_removal::passes_over_old_files(n_hosts, route, seed);
        }
    }
}

#[test]
fn forced_removal_fails_over_apps_that_are_down() {
    use data::{App, Shared};
    let cases: [(Shared, &[App]); 4] = [
        (Shared::Volume, &[App::Shop]),
        (Shared::Folder, &[App::Shop, App::Blog]),
        (Shared::Folder, &[App::Blog, App::Shop]),
        (Shared::FolderOfOtherService, &[App::Shop, App::Blog]),
    ];
    for (shared, down) in cases {
        for seed in 1..=4 {
            data::forced_removal::fails_over_apps_that_are_down(shared, down, seed);
        }
    }
}

#[test]
fn up_right_after_a_forced_removal_passes_over_old_files() {
    data::forced_removal::up_waits_for_the_takeover_of_another_app();
}

#[test]
fn missing_folder_stops_all_writers_of_its_set_at_once() {
    data::stop_the_set_of_a_missing_folder();
}

#[test]
fn second_copy_takes_over_on_request_if_the_first_one_fails() {
    data::lost_copy::other_copy_takes_over_on_request();
}

#[test]
fn second_copy_is_kept_if_the_host_of_the_first_one_is_removed() {
    data::lost_copy::other_copy_outlives_the_removal_of_both_hosts();
}

#[test]
fn rival_takeovers_of_two_apps_end_on_one_host() {
    (0..2).for_each(data::rivals::one_takeover_wins);
}

#[test]
fn owner_resumes_despite_a_claim_without_votes() {
    for n_hosts in [3, 5] {
        data::votes::cut_off_at(data::votes::Stage::Claimed, n_hosts);
    }
}

#[test]
fn owner_waits_for_a_winner_that_was_cut_off() {
    for n_hosts in [3, 5] {
        data::votes::cut_off_at(data::votes::Stage::Won, n_hosts);
    }
}

#[test]
fn owner_waits_for_a_takeover_whose_coordinator_was_cut_off() {
    for n_hosts in [3, 5] {
        data::votes::cut_off_at(data::votes::Stage::Planned, n_hosts);
    }
}

#[test]
fn claim_that_was_never_stored_supersedes_no_owner() {
    [2, 3, 5].into_iter().for_each(data::votes::claim_on_a_failing_disk);
}

#[test]
fn owner_learns_of_votes_from_hosts_with_stalled_disks() {
    [2, 3, 5].into_iter().for_each(data::votes::voters_with_stalled_disks);
}

#[test]
fn row_24_owner_with_a_stalled_disk_stops_before_the_takeover() {
    [2, 3, 5].into_iter().for_each(data::votes::owner_with_a_stalled_disk);
}

#[test]
fn faults_during_a_vote_lose_no_later_write() {
    data_seeds().for_each(data::votes::random_faults);
}

#[test]
fn removing_a_lost_winner_lets_the_owner_resume() {
    data::votes::removed_winner();
}

#[test]
fn takeover_prefers_an_intact_copy() {
    data::lost_copy::intact_copy_takes_over();
}

#[test]
fn takeover_with_a_lost_copy_does_not_use_an_old_volume() {
    data::lost_copy::old_volume_does_not_stand_in();
}

#[test]
fn takeover_with_a_lost_copy_does_not_use_an_empty_volume() {
    data::lost_copy::empty_volume_does_not_stand_in();
}

#[test]
fn recovery_of_a_blocked_takeover_survives_crashes() {
    for shared in [data::Shared::Volume, data::Shared::Folder] {
        data::lost_copy::recovery_survives_a_crash_after_each_write(shared);
    }
}

#[test]
fn late_removal_deletes_nothing_on_a_host_whose_clock_is_behind() {
    data::late_removal::keeps_the_volume_as_a_local_copy();
}

#[test]
fn late_removal_spares_data_that_a_concurrent_command_uses() {
    data::late_removal::leaves_the_volume_of_a_concurrent_command();
}

#[test]
fn app_fails_over_although_its_partner_has_just_gone_down() {
    data::fail_over_without_the_leader();
}

#[test]
fn rollback_with_data_waits_for_a_lease() {
    data::roll_back_without_a_lease();
}

#[test]
fn data_loss_regressions_stay_fixed() {
    data::replay_regressions();
}

#[test]
fn standby_is_promoted_manually_with_two_hosts() {
    run_seeds("standby_promoted", standby::promoted, &[2]);
}

#[test]
fn single_writer_on_a_file_server_only_fails_over_once_it_has_stopped() {
    run_seeds("shares_failures", shares::failures, &[3, 4, 5]);
}

#[test]
fn terminating_writer_is_killed_before_a_takeover() {
    run_seeds("shares_terminating", shares::cut_off_while_terminating, &[3, 4, 5]);
}

#[test]
#[should_panic(expected = "the share is written on")]
fn second_writer_on_a_file_server_is_detected() {
    shares::unfenced(&mut run::Run::start(1, 3));
}

#[test]
fn with_two_hosts_a_single_writer_fails_over_on_request() {
    run_seeds("shares_two_hosts", shares::two_hosts, &[2]);
}

#[test]
fn file_server_never_has_two_writers() {
    run_sampled(ALL_SEEDS, SEEDS, "shares_chaos", shares::chaos, &[2, 3, 4, 5]);
}

#[test]
fn removed_app_is_purged_and_never_resurrected() {
    let faults = run_seeds("months", tombstones::months, &[1, 2, 3, 5]);
    faults.require(&[("hosts back", faults.returns)]);
}

#[test]
fn row_06_07_host_deaths_reschedule_replicas() {
    let faults = run_sampled(ALL_SEEDS, SEEDS, "deaths", scenario::deaths, &[2, 3, 5]);
    faults.require_if_enough_seeds(&[("deaths", faults.deaths), ("moved replicas", faults.moved)]);
}

#[test]
fn row_07_cluster_rebalances_once_when_a_host_returns() {
    let faults = run_seeds("row_07", rebalance::host_returns, &[2, 3, 5]);
    faults.require(&[("deaths", faults.deaths), ("moved replicas", faults.moved)]);
}

#[test]
fn row_07_replicas_on_a_single_host_are_spread_quickly() {
    let faults = run_seeds("row_07_exposed", rebalance::all_on_one_host, &[2]);
    faults.require(&[("deaths", faults.deaths)]);
}

#[test]
fn row_07_move_is_abandoned_if_the_replica_fails_to_start() {
    let faults = run_seeds("row_07_setbacks", rebalance::bad_host, &[2, 3, 5]);
    faults.require(&[("setbacks", faults.failed_moves)]);
}

#[test]
fn row_09_12_43_partitions_heal_and_converge() {
    let faults = run_sampled(ALL_SEEDS, SEEDS, "partitions", scenario::partitions, &[2, 3, 5]);
    faults.require_if_enough_seeds(&[
        ("partitions", faults.partitions),
        ("conflicts", faults.conflicts),
    ]);
}

#[test]
fn row_08_short_partition_stops_no_running_container() {
    let faults = run_seeds("row_08_a_cut", partitions::short, &[2, 3, 5]);
    faults.require(&[("partitions", faults.partitions)]);
}

#[test]
fn global_service_keeps_one_replica_per_host_after_a_partition() {
    let faults = run_seeds("global_service", partitions::global_index_conflict, &[3, 4, 5]);
    faults.require(&[("partitions", faults.partitions)]);
}

#[test]
fn row_02_long_pause_stops_no_running_container() {
    let faults = run_seeds("row_02_a_long_pause", partitions::long_pause, &[2, 3, 5]);
    faults.require(&[("pauses", faults.pauses)]);
}

#[test]
fn row_09_data_has_one_writer_through_any_number_of_partitions() {
    // Only `make test` has to be fast.
    let scenario: Scenario = match env_number("MUSTER_SIM_SEEDS") {
        Some(_) => healing::fifty_partitions,
        None => healing::ten_partitions,
    };
    let faults = run_sampled(ONE_IN_50, SEEDS, "row_09_data", scenario, &[3, 5]);
    faults.require(&[("partitions", faults.partitions)]);
    println!("data: {} partitions, one writer at most", faults.partitions);
}

#[test]
fn row_13_loss_and_delay_mark_no_host_dead() {
    let faults = run_seeds("loss", scenario::loss, &[3, 5]);
    faults.require(&[("lost messages", faults.lost), ("doubled messages", faults.duplicated)]);
}

#[test]
fn row_14_high_latency_marks_no_host_dead() {
    let faults = run_sampled(ONE_IN_50, SEEDS, "row_14", scenario::latency, &[2, 3, 5]);
    faults.require(&[("minutes on a slow line", faults.slow)]);
}

#[test]
fn row_10_11_one_way_cuts_mark_no_host_dead() {
    let faults = run_seeds("one_way", scenario::one_way, &[3, 5]);
    faults.require(&[("one-way cuts", faults.one_way)]);
}

#[test]
fn row_02_short_pauses_move_nothing() {
    let faults = run_seeds("pauses", scenario::pauses, &[2, 3, 5]);
    faults.require(&[("pauses", faults.pauses)]);
}

#[test]
fn row_01_agent_crashes_stop_no_container() {
    let faults = run_sampled(ALL_SEEDS, SEEDS, "crashes", scenario::crashes, &[2, 3]);
    faults.require(&[("crashes", faults.crashes)]);
    faults.require_if_enough_seeds(&[("lost records", faults.records_lost)]);
}

#[test]
fn row_05_containers_fail_and_recover() {
    let faults =
        run_sampled(ALL_SEEDS, SEEDS, "containers_fail", scenario::containers_fail, &[1, 3]);
    faults.require_if_enough_seeds(&[
        ("killed containers", faults.killed),
        ("sick containers", faults.made_unhealthy),
        ("engines down", faults.engines_down),
    ]);
}

#[test]
fn pods_stay_together_under_faults() {
    let faults = run_seeds("pods", pods::pods, &[1, 3]);
    faults.require_if_enough_seeds(&[
        ("killed containers", faults.killed),
        ("crashes", faults.crashes),
        ("deaths", faults.deaths),
    ]);
}

#[test]
fn replicas_stay_with_their_volumes_under_faults() {
    let faults = run_seeds("members", stateful::members, &[3, 5]);
    faults.require_if_enough_seeds(&[("partitions", faults.partitions), ("deaths", faults.deaths)]);
}

#[test]
fn bad_revisions_cause_no_downtime() {
    let faults = run_seeds("bad_revisions", scenario::bad_revisions, &[1, 3]);
    faults.require(&[("bad revisions", faults.bad_revisions)]);
}

#[test]
fn row_28_29_30_31_bad_versions_roll_back_without_downtime() {
    let faults = run_seeds("row_28_29_30_31", rollouts::bad_versions, &[1, 3]);
    faults.require(&[("bad revisions", faults.bad_revisions), ("undone", faults.rollbacks)]);
}

#[test]
fn row_31_never_healthy_version_rolls_back_after_its_start_period() {
    let faults = run_seeds("row_31_never_healthy", rollouts::never_healthy, &[1]);
    faults.require(&[("bad revisions", faults.bad_revisions)]);
}

#[test]
fn row_29_first_deploy_that_crashes_early_never_counts_as_stable() {
    let faults = run_seeds("row_29_what_ends", rollouts::bad_first_deploy, &[1, 3]);
    faults.require(&[("bad revisions", faults.bad_revisions)]);
}

#[test]
fn monitor_period_ends_without_an_event() {
    run_seeds("monitor_period_ends", rollouts::monitored_without_events, &[1]);
}

#[test]
fn row_29_update_that_crashes_after_up_returns_is_rolled_back() {
    let faults = run_seeds("row_29_an_update_that_crashes", rollouts::watched, &[1, 3]);
    faults.require(&[("undone", faults.rollbacks)]);
}

#[test]
fn row_45_rollback_survives_coordinator_crash_at_each_step() {
    let faults =
        run_seeds("row_45_an_update_that", rollouts::coordinator_dies_during_rollback, &[3, 5]);
    faults.require(&[("undone", faults.rollbacks)]);
    faults.require_if_enough_seeds(&[("killed coordinators", faults.coordinators_killed)]);
}

#[test]
fn row_29_31_both_sides_of_a_partition_roll_back_a_bad_version() {
    let faults = run_seeds("row_29_31", rollouts::bad_version_in_a_partition, &[2, 3, 5]);
    faults.require(&[("partitions", faults.partitions), ("undone", faults.rollbacks)]);
}

#[test]
fn canary_waits_for_a_decision() {
    run_seeds("a_canary", rollouts::canary, &[3, 5]);
}

#[test]
fn row_31_failed_update_is_paused_if_configured() {
    let faults = run_seeds("row_31_an_update", rollouts::paused, &[1, 3]);
    faults.require(&[("bad revisions", faults.bad_revisions)]);
}

#[test]
fn row_31_failed_probes_exclude_or_restart_replicas() {
    let faults = run_seeds("row_31_probes", probes::ready_and_live, &[1, 2, 3]);
    faults.require(&[("questions", faults.probes), ("crashes", faults.crashes)]);
}

#[test]
fn row_31_never_ready_version_is_rolled_back() {
    let faults = run_seeds("row_31_never_ready", rollouts::never_ready, &[1, 3]);
    faults.require(&[("bad revisions", faults.bad_revisions), ("undone", faults.rollbacks)]);
}

#[test]
fn rotated_secret_reaches_running_replicas() {
    let faults = run_seeds("reload", reload::rotated, &[1, 3]);
    faults.require(&[("crashes", faults.crashes), ("deaths", faults.deaths)]);
}

#[test]
fn down_stops_dependents_first() {
    let faults = run_seeds("order_down", dependencies::down, &[1, 2, 3]);
    faults.require(&[("crashes", faults.crashes)]);
}

#[test]
fn dependents_follow_a_replaced_dependency() {
    let faults = run_seeds("order_follow", dependencies::cascading_update, &[1, 2, 3]);
    faults.require(&[("crashes", faults.crashes), ("killed containers", faults.killed)]);
}

#[test]
fn hooks_run_the_expected_number_of_times() {
    let faults = run_seeds("hooks_calm", hooks::calm, &[1, 2, 3]);
    faults.require(&[("killed containers", faults.killed)]);
}

#[test]
fn hooks_resume_when_agents_die() {
    let faults = run_seeds("hooks_agents_die", hooks::agents_die, &[1, 3]);
    faults.require(&[("crashes", faults.crashes)]);
}

#[test]
fn row_32_container_stops_only_after_traffic_is_drained() {
    let faults = run_seeds("row_32", rollouts::stops, &[1, 3, 5]);
    faults.require(&[("containers seen off", faults.graceful_stops)]);
}

#[test]
fn scheduled_job_runs_once_even_if_its_coordinator_dies() {
    let faults =
        run_seeds("a_job_that_is_due", jobs::coordinators_die_when_jobs_are_due, &[2, 3, 5]);
    faults.require(&[
        ("fires", faults.job_runs),
        ("killed coordinators", faults.coordinators_killed),
    ]);
}

#[test]
fn row_19_clock_jumps_cause_no_job_storm() {
    let faults =
        run_seeds("row_19_clocks_that_leap", jobs::clocks_jump_while_jobs_are_due, &[1, 2, 3]);
    faults.require(&[("fires", faults.job_runs), ("clock jumps", faults.clock_jumps)]);
}

#[test]
fn gang_is_all_or_nothing_when_hosts_die() {
    let faults = run_seeds("a_gang_runs_whole", gangs::hosts_die, &[2, 3, 5]);
    faults.require(&[("gangs", faults.gangs), ("deaths", faults.deaths)]);
}

#[test]
fn gang_restarts_up_to_its_limit_when_members_fail() {
    let faults = run_seeds("a_gang_begins_again", gangs::workers_fail, &[1, 3]);
    faults.require(&[("gangs", faults.gangs)]);
}

#[test]
fn manual_runs_execute_once() {
    let faults = run_seeds("what_is_asked_for", jobs::manual_runs, &[1, 3, 5]);
    faults.require(&[("fires", faults.job_runs)]);
}

#[test]
fn drain_moves_replicas_without_downtime() {
    let faults = run_seeds("drain", scenario::drain, &[2, 3, 5]);
    faults.require_if_enough_seeds(&[("moved replicas", faults.moved)]);
}

#[test]
fn row_49_mass_failure_causes_no_rescheduling_storm() {
    let faults = run_seeds("mass_failure", scenario::mass_failure, &[3, 5]);
    faults.require(&[("brakes", faults.throttled)]);
}

#[test]
fn row_03_04_hung_engine_marks_no_host_dead() {
    let faults = run_seeds("engine_away", faults::engine_unavailable, &[1, 2, 3]);
    faults.require(&[("engines down", faults.engines_down)]);
}

#[test]
fn row_03_replicas_are_rescheduled_when_their_engine_stops() {
    let faults = run_seeds("engine_stops", faults::engine_stops, &[2, 3, 5]);
    faults.require(&[("engines down", faults.engines_down)]);
}

#[test]
fn row_08_flapping_link_moves_nothing() {
    let faults = run_seeds("flapping_link", faults::flapping_link, &[2, 3, 5]);
    faults.require(&[("flaps", faults.flaps)]);
}

#[test]
fn row_15_message_duplicates_have_no_effect() {
    let faults = run_seeds("duplicates", faults::duplicates, &[2, 3, 5]);
    faults.require(&[("doubled messages", faults.duplicated)]);
}

#[test]
fn row_16_reordered_messages_revert_nothing() {
    let faults = run_seeds("reorder", faults::reorder, &[2, 3, 5]);
    faults.require(&[("overtaken messages", faults.reordered)]);
}

#[test]
fn row_19_clock_jumps_affect_no_decisions() {
    let faults = run_seeds("clocks_jump", faults::clocks_jump, &[1, 2, 3]);
    faults.require(&[("clock jumps", faults.clock_jumps)]);
}

#[test]
fn row_20_22_unwritable_disks_lose_nothing() {
    let faults = run_seeds("refusing_disks", faults::unwritable_disks, &[1, 2, 3]);
    faults.require(&[("refused writes", faults.refused_writes)]);
}

#[test]
fn row_20_22_unwritten_decisions_are_not_gossiped() {
    let faults = run_seeds("row_20_22_what", write_failures::transient_write_failures, &[2, 3, 5]);
    faults.require(&[("refused writes", faults.refused_writes)]);
}

#[test]
fn row_51_poison_records_are_quarantined() {
    let faults = run_seeds("row_51", poison::poison_reaches_all_hosts, &[2, 3, 5]);
    faults.require(&[("crashes", faults.crashes)]);
}

#[test]
fn row_23_disks_that_fail_to_sync_lose_nothing() {
    let faults = run_seeds("failing_syncs", faults::failing_syncs, &[2, 3]);
    faults.require_if_enough_seeds(&[("refused writes", faults.refused_writes)]);
}

#[test]
fn row_25_damaged_disks_are_repaired_from_peers() {
    let faults = run_seeds("damaged_disks", faults::damaged_disks, &[2, 3]);
    faults.require(&[("damaged disks", faults.damages)]);
    faults.require_if_enough_seeds(&[("damages that were noticed", faults.damaged)]);
}

#[test]
fn row_26_power_cuts_during_writes_lose_nothing() {
    let faults = run_sampled(ALL_SEEDS, SEEDS, "power_cuts", faults::power_cuts, &[1, 2, 3]);
    faults.require_if_enough_seeds(&[("power cuts during a write", faults.torn_writes)]);
}

#[test]
fn row_26_store_keeps_acknowledged_writes_after_any_power_cut() {
    const CUTS: u64 = 100;
    let first = env_number("MUSTER_SIM_SEED").unwrap_or(1);
    let seeds =
        env_number("MUSTER_SIM_SEEDS").map_or(SEEDS, |requested| seed_count(requested, ONE_IN_8));
    (first..first + seeds).for_each(|seed| disk::cut_power(seed, CUTS));
    println!("store: {} power cuts, nothing acknowledged was lost", seeds * CUTS);
}

#[test]
fn row_27_cold_start_recovers_with_one_host_missing() {
    let faults = run_seeds("cold_start", faults::cold_start, &[2, 3, 5]);
    faults.require(&[("deaths", faults.deaths)]);
}

#[test]
fn row_42_one_of_two_concurrent_ups_gets_a_conflict() {
    let faults = run_seeds("two_ups_at_once", faults::concurrent_ups, &[1, 2, 3]);
    faults.require(&[("submits", faults.submits)]);
}

#[test]
fn row_45_update_survives_coordinator_crash_at_each_step() {
    let faults =
        run_seeds("home_dies_at_each_step", faults::coordinator_dies_at_each_step, &[3, 5]);
    faults.require_if_enough_seeds(&[("killed coordinators", faults.coordinators_killed)]);
}

#[test]
fn row_53_autoscaling_survives_coordinator_and_metric_loss() {
    let faults = run_sampled(ONE_IN_50, SEEDS, "row_53", scaling::coordinators_die, &[2, 3]);
    faults.require(&[("killed coordinators", faults.coordinators_killed)]);
}

#[test]
fn row_53_replicas_are_resized_without_a_restart() {
    let faults =
        run_sampled(ONE_IN_50, SEEDS, "row_53_sizes", vertical_scaling::lifecycle, &[1, 3, 5]);
    faults.require(&[
        ("killed coordinators", faults.coordinators_killed),
        ("refusals", faults.refused_resizes),
    ]);
}

#[test]
fn host_is_added_once_despite_crashes_and_removed_when_empty() {
    let faults = run_sampled(ONE_IN_50, SEEDS, "fleet_grows", fleet::scale_up, &[3, 5]);
    faults
        .require(&[("machines", faults.machines), ("killed deciders", faults.coordinators_killed)]);
}

#[test]
fn oscillating_load_causes_no_host_churn() {
    let faults = run_sampled(ONE_IN_50, SEEDS, "fleet_swings", fleet::oscillating_load, &[2, 3]);
    faults.require(&[("machines", faults.machines)]);
}

#[test]
fn failing_provider_is_retried_with_backoff() {
    let faults = run_sampled(ONE_IN_50, SEEDS, "fleet_fails", fleet::provider_fails, &[2, 3]);
    faults.require(&[("machines", faults.machines)]);
}

#[test]
fn concurrent_joins_get_distinct_subnets() {
    run_seeds("hosts_that_join", subnets::concurrent_joins, &[2, 3, 5]);
}

#[test]
fn subnet_conflict_renumbers_one_host() {
    let faults = run_seeds("of_two_hosts", subnets::partitioned_joins, &[2, 3, 5]);
    faults.require(&[("partitions", faults.partitions), ("renumbered hosts", faults.renumbered)]);
}

#[test]
fn two_sides_of_a_partition_add_one_host() {
    let faults = run_sampled(ONE_IN_50, SEEDS, "fleet_partition", fleet::partition, &[2, 3]);
    faults.require(&[("machines", faults.machines), ("partitions", faults.partitions)]);
}

#[test]
fn row_48_host_that_missed_a_down_does_not_resurrect_the_app() {
    let faults = run_seeds("deleted_while_away", faults::deleted_while_offline, &[2, 3]);
    faults.require(&[("late returns", faults.returns)]);
}

#[test]
fn row_47_removed_host_gives_up_its_containers_when_it_returns() {
    let faults = run_seeds("row_47", scenario::removal, &[3, 5]);
    faults.require(&[("removals", faults.removals), ("moved replicas", faults.moved)]);
}

#[test]
fn chaos_converges() {
    let faults = run_sampled(ALL_SEEDS, SEEDS, "chaos", scenario::chaos, &[3, 5]);
    faults.require_if_enough_seeds(&[
        ("deaths", faults.deaths),
        ("partitions", faults.partitions),
        ("crashes", faults.crashes),
        ("pauses", faults.pauses),
    ]);
}

#[test]
fn fifty_hosts_lose_one_and_converge() {
    let seed = env_number("MUSTER_SIM_SEED").unwrap_or(1);
    let faults = run("fifty_hosts", scenario::one_death, seed, 50);
    println!("fifty_hosts: {faults}");
    faults.require(&[("deaths", faults.deaths)]);
}

/// Sample sizes scale with the number of seeds. The goals are defined for 1,000 seeds.
#[test]
fn deaths_are_detected_quickly_without_false_positives() {
    let seeds = env_number("MUSTER_SIM_SEEDS").unwrap_or(SEEDS);
    let seed = env_number("MUSTER_SIM_SEED").unwrap_or(1);
    figures::print_all(seeds, seed);
}

/// Returns the number of hosts in the largest clusters.
fn large_cluster_size() -> usize {
    env_number("MUSTER_SIM_HOSTS").unwrap_or(1_000) as usize
}

#[test]
#[ignore = "takes minutes: `make scale` runs it"]
fn scale_year() {
    scale::print_year();
}

#[test]
#[ignore = "takes minutes: `make scale` runs it"]
fn scale_configs() {
    scale::print_configs();
}

#[test]
#[ignore = "takes minutes: `make scale` runs it"]
fn scale_replicas() {
    scale::print_replicas(large_cluster_size());
}

#[test]
#[ignore = "takes minutes: `make scale` runs it"]
fn scale_churn() {
    scale::print_churn(large_cluster_size());
}

#[test]
fn new_host_syncs_quickly_and_idle_traffic_is_low() {
    let scale::ScaleStats { idle, join_time, copies } = scale::large(34, 1, 34);
    println!("34 hosts: {idle:?}, a new one has all state after {join_time:?}");
    assert!(copies <= 2.0, "each change arrived {copies} times");
    assert!(idle.bytes < 5_000.0 && join_time <= Duration::from_secs(5));
}

#[test]
fn row_50_state_converges_under_host_churn() {
    let scale::ChurnStats { traffic, convergence_time, memory_growth: _ } = scale::churn(34, 2);
    println!("34 hosts, 5 % a minute come and go: {traffic:?}, equal after {convergence_time:?}");
    assert!(traffic.packets < 50.0 && convergence_time <= Duration::from_secs(10));
}

#[test]
fn updates_leave_nothing_behind() {
    let held = year::year(2, 2, 3, 12);
    assert_eq!(held[1], held[2], "a host has more and more: {held:?}");
    let months = year::monthly_usage(3, 3, 3);
    println!("3 hosts, 3 apps: {months:?}");
    let [_, before, after] = months[..] else { panic!("three months") };
    assert!(after.memory < before.memory + 1.0, "the memory grows: {months:?}");
    assert!(after.disk < 1.1 * before.disk, "the store grows: {months:?}");
}

/// The process that [`year::monthly_usage`] starts.
#[test]
#[ignore = "weighs this process: only for one that does nothing else"]
fn weigh_a_year() {
    year::measure_year();
}

/// The process that [`weight::memory`] starts.
#[test]
#[ignore = "weighs this process: only for one that does nothing else"]
fn weigh_a_core() {
    weight::measure_core();
}

/// Measures planning cost by cluster size, for `make bench`.
#[test]
#[ignore = "a measurement; `make bench` and `make sim` print it beside its goals"]
fn measure_plans() {
    for size in planning::SIZES {
        let cost = planning::cost(size);
        println!(
            "plan {} {} {} {:.4} {:.4} {:.4} {:.0}",
            size.hosts,
            size.replicas,
            size.services,
            cost.initial,
            cost.unchanged,
            cost.failover,
            cost.memory
        );
    }
}

/// The process that [`planning::cost`] starts.
#[test]
#[ignore = "measures this process: only for one that does nothing else"]
fn plan_of_one_size() {
    planning::measure_one();
}

/// Prints the real time a core takes for each kind of event.
#[test]
#[ignore = "a measurement, not a check"]
fn measure_events() {
    let hosts = env_number("MUSTER_SIM_HOSTS").unwrap_or(50) as usize;
    let replicas = env_number("MUSTER_SIM_REPLICAS").unwrap_or(100) as u32;
    run::measure(hosts, replicas);
}
