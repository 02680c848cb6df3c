//! The simulator: the real `logic/` code of many hosts on one thread, in virtual time, over a seeded
//! network with loss, delay, cuts and crashes, with a fake engine on every host.
//!
//! Each run is decided by its seed alone; a failing run prints the command that replays it. After
//! every event the invariants of `checks` must hold.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a run says what it met and how to replay it; a broken simulator should panic"
)]

mod apps;
mod balance;
mod checks;
mod cuts;
mod data;
mod disk;
mod faults;
mod field;
mod figures;
mod fleet;
mod gangs;
mod hands;
mod healing;
mod hooks;
mod jobs;
mod kept;
mod large;
mod leaving;
mod members;
mod met;
mod months;
mod order;
mod planning;
mod pods;
mod poison;
mod probes;
mod reload;
mod requests;
mod rollouts;
mod run;
mod scale;
mod scaling;
mod scenario;
mod shares;
mod sizes;
mod standby;
mod stored;
mod subnets;
mod unwritten;
mod weight;
mod wires;
mod world;
mod year;

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use met::Met;
use run::{Scenario, run};

/// Seeds per scenario in `make test`. Set `MUSTER_SIM_SEEDS` for more.
const SEEDS: u64 = 3;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Divisor of `MUSTER_SIM_SEEDS` for scenarios in which the seed selects the faults.
const EACH: u64 = 1;
/// Divisor for scenarios in which the seed only affects the timing of a fault.
const EIGHTH: u64 = 8;
/// Divisor for very slow scenarios. Running 1,000 seeds of every scenario would take hours.
const FIFTIETH: u64 = 50;

fn runs(name: &'static str, scenario: Scenario, hosts: &[usize]) -> Met {
    runs_of(EIGHTH, SEEDS, name, scenario, hosts)
}

/// Run exactly these seeds if only a few were requested.
fn share(asked: u64, one_in: u64) -> u64 {
    if asked < 100 { asked } else { asked / one_in }
}

/// Runs a scenario with `seeds` seeds in `make test`, or else with one per `one_in` requested seeds.
fn runs_of(
    one_in: u64,
    seeds: u64,
    name: &'static str,
    scenario: Scenario,
    hosts: &[usize],
) -> Met {
    let first = number("MUSTER_SIM_SEED").unwrap_or(1);
    let seeds = number("MUSTER_SIM_SEEDS").map_or(seeds, |asked| share(asked, one_in));
    let asked = number("MUSTER_SIM_HOSTS").map(|hosts| vec![hosts as usize]);
    let hosts = asked.as_deref().unwrap_or(hosts);
    let next = AtomicU64::new(first);
    let some = || {
        let mut met = Met::default();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + seeds {
                return met;
            }
            met.add(&run(name, scenario, seed, hosts[(seed % hosts.len() as u64) as usize]));
        }
    };
    // Use two threads so that the last scenario does not leave a core idle.
    let met = thread::scope(|scope| {
        let other = scope.spawn(some);
        let mut met = some();
        let other = other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        met.add(&other);
        met
    });
    println!("{name}: {seeds} seeds, {met}");
    met
}

/// Returns true if there are enough seeds to expect every fault to occur.
fn many() -> bool {
    number("MUSTER_SIM_SEEDS").is_none_or(|seeds| seeds >= SEEDS)
}

#[test]
fn calm_cluster_runs_scales_updates_and_removes() {
    let met = runs("calm", scenario::calm, &[1, 2, 3, 5]);
    met.require(&[("submits", met.submits), ("pulls", met.pulls)]);
}

#[test]
fn an_app_of_any_size_reaches_every_host_and_what_it_shares_is_sent_once() {
    runs_of(FIFTIETH, 1, "large_configs", large::large_configs, &[2, 3, 5]);
}

#[test]
fn what_a_user_stops_stays_stopped_until_it_is_started() {
    runs("requests_stopped", requests::stopped, &[2, 3, 5]);
}

#[test]
fn containers_restart_once_and_one_after_another() {
    runs("requests_restarted", requests::restarted, &[1, 2, 3]);
}

#[test]
fn a_host_that_was_away_gets_all_it_missed_and_nothing_of_it_twice() {
    runs_of(FIFTIETH, 1, "large_and_late", large::large_and_late, &[3, 5]);
}

#[test]
fn a_secret_changed_on_both_sides_of_a_partition_is_one_afterwards() {
    let met = runs("stored_two_writers", stored::two_writers, &[2, 3, 5]);
    met.require(&[("partitions", met.partitions)]);
}

#[test]
fn a_removed_secret_does_not_come_back_with_a_host() {
    let met = runs("stored_removed_meanwhile", stored::removed_meanwhile, &[2, 3, 5]);
    met.require(&[("hosts back", met.returns)]);
}

#[test]
fn a_secret_outlives_the_host_that_stored_it() {
    runs("stored_removed_host", stored::removed_host, &[2, 3, 5]);
}

#[test]
fn a_copy_takes_over_from_a_dead_host_and_keeps_the_volume() {
    let met = runs("standby_deaths", standby::deaths, &[3, 5]);
    met.require(&[("deaths", met.deaths)]);
}

#[test]
fn a_host_that_is_cut_off_stops_writing_before_a_copy_takes_over() {
    let met = runs("standby_cuts", standby::cuts, &[3, 4, 5]);
    met.require(&[("cuts", met.partitions + met.one_way)]);
}

#[test]
fn no_two_hosts_write_to_a_volume_with_copies_whatever_fails() {
    runs_of(EACH, SEEDS, "standby_chaos", standby::chaos, &[3, 4, 5]);
}

#[test]
fn no_order_of_commands_and_faults_loses_a_confirmed_write() {
    let first = number("MUSTER_SIM_SEED").unwrap_or(1);
    data::explore(first..first + number("MUSTER_SIM_SEEDS").unwrap_or(data::SEEDS));
}

#[test]
fn orders_of_commands_that_once_lost_data_lose_none() {
    data::replay_regressions();
}

#[test]
fn with_two_hosts_a_copy_takes_over_on_request() {
    runs("standby_promoted", standby::promoted, &[2]);
}

#[test]
fn a_single_writer_on_a_file_server_only_fails_over_once_it_has_stopped() {
    runs("shares_failures", shares::failures, &[3, 4, 5]);
}

#[test]
#[should_panic(expected = "the share is written on")]
fn a_second_writer_on_a_file_server_is_noticed() {
    shares::unfenced(&mut run::Run::begin(1, 3));
}

#[test]
fn with_two_hosts_a_single_writer_fails_over_on_request() {
    runs("shares_two_hosts", shares::two_hosts, &[2]);
}

#[test]
fn no_two_containers_write_to_a_file_server_whatever_fails() {
    runs_of(EACH, SEEDS, "shares_chaos", shares::chaos, &[2, 3, 4, 5]);
}

#[test]
fn an_app_that_was_taken_down_is_forgotten_and_does_not_come_back() {
    let met = runs("months", months::months, &[1, 2, 3, 5]);
    met.require(&[("hosts back", met.returns)]);
}

#[test]
fn row_06_07_deaths_bring_replicas_elsewhere() {
    let met = runs_of(EACH, SEEDS, "deaths", scenario::deaths, &[2, 3, 5]);
    if many() {
        met.require(&[("deaths", met.deaths), ("moved replicas", met.moved)]);
    }
}

#[test]
fn row_07_a_host_that_returns_gets_its_share_and_then_nothing_moves() {
    let met = runs("row_07", balance::returns, &[2, 3, 5]);
    met.require(&[("deaths", met.deaths), ("moved replicas", met.moved)]);
}

#[test]
fn row_07_replicas_that_are_all_on_one_host_are_spread_soon() {
    let met = runs("row_07_exposed", balance::exposed, &[2]);
    met.require(&[("deaths", met.deaths)]);
}

#[test]
fn row_07_a_copy_that_does_not_come_up_where_it_moves_is_given_up() {
    let met = runs("row_07_setbacks", balance::bad_host, &[2, 3, 5]);
    met.require(&[("setbacks", met.setbacks)]);
}

#[test]
fn row_09_12_43_partitions_heal_to_one_state() {
    let met = runs_of(EACH, SEEDS, "partitions", scenario::partitions, &[2, 3, 5]);
    if many() {
        met.require(&[("partitions", met.partitions), ("conflicts", met.conflicts)]);
    }
}

#[test]
fn row_08_a_cut_of_up_to_half_a_minute_stops_nothing_that_ran_through_it() {
    let met = runs("row_08_a_cut", cuts::short, &[2, 3, 5]);
    met.require(&[("partitions", met.partitions)]);
}

#[test]
fn row_02_a_long_pause_of_an_agent_stops_nothing_that_ran_through_it() {
    let met = runs("row_02_a_long_pause", cuts::long_pause, &[2, 3, 5]);
    met.require(&[("pauses", met.pauses)]);
}

#[test]
fn row_09_data_has_one_writer_through_any_number_of_partitions() {
    // Only `make test` has to be fast.
    let scenario: Scenario = match number("MUSTER_SIM_SEEDS") {
        Some(_) => healing::fifty_partitions,
        None => healing::ten_partitions,
    };
    let met = runs_of(FIFTIETH, SEEDS, "row_09_data", scenario, &[3, 5]);
    met.require(&[("partitions", met.partitions)]);
    println!("data: {} partitions, one writer at most", met.partitions);
}

#[test]
fn row_13_loss_and_delay_kill_nobody() {
    let met = runs("loss", scenario::loss, &[3, 5]);
    met.require(&[("lost messages", met.lost), ("doubled messages", met.duplicated)]);
}

#[test]
fn row_14_slow_lines_kill_nobody() {
    let met = runs_of(FIFTIETH, SEEDS, "row_14", scenario::latency, &[2, 3, 5]);
    met.require(&[("minutes on a slow line", met.slow)]);
}

#[test]
fn row_10_11_one_way_cuts_kill_nobody() {
    let met = runs("one_way", scenario::one_way, &[3, 5]);
    met.require(&[("one-way cuts", met.one_way)]);
}

#[test]
fn row_02_pauses_that_are_short_move_nothing() {
    let met = runs("pauses", scenario::pauses, &[2, 3, 5]);
    met.require(&[("pauses", met.pauses)]);
}

#[test]
fn row_01_crashes_of_agents_stop_no_container() {
    let met = runs_of(EACH, SEEDS, "crashes", scenario::crashes, &[2, 3]);
    met.require(&[("crashes", met.crashes)]);
    if many() {
        met.require(&[("lost records", met.records_lost)]);
    }
}

#[test]
fn row_05_containers_fail_and_come_back() {
    let met = runs_of(EACH, SEEDS, "containers_fail", scenario::containers_fail, &[1, 3]);
    if many() {
        met.require(&[
            ("killed containers", met.killed),
            ("sick containers", met.sickened),
            ("engines down", met.engines_down),
        ]);
    }
}

#[test]
fn companions_stay_with_their_leaders_whatever_fails() {
    let met = runs("pods", pods::pods, &[1, 3]);
    if many() {
        met.require(&[
            ("killed containers", met.killed),
            ("crashes", met.crashes),
            ("deaths", met.deaths),
        ]);
    }
}

#[test]
fn each_replica_stays_with_its_own_volume_whatever_fails() {
    let met = runs("members", members::members, &[3, 5]);
    if many() {
        met.require(&[("partitions", met.partitions), ("deaths", met.deaths)]);
    }
}

#[test]
fn bad_revisions_take_nothing_away() {
    let met = runs("bad_revisions", scenario::bad_revisions, &[1, 3]);
    met.require(&[("bad revisions", met.bad_revisions)]);
}

#[test]
fn row_28_29_30_31_a_bad_version_is_undone_and_takes_nothing_away() {
    let met = runs("row_28_29_30_31", rollouts::bad_versions, &[1, 3]);
    met.require(&[("bad revisions", met.bad_revisions), ("undone", met.undone)]);
}

#[test]
fn row_29_what_ends_a_moment_after_its_first_start_is_never_taken_for_good() {
    let met = runs("row_29_what_ends", rollouts::bad_first, &[1, 3]);
    met.require(&[("bad revisions", met.bad_revisions)]);
}

#[test]
fn row_29_an_update_that_crashes_after_up_has_returned_is_undone() {
    let met = runs("row_29_an_update_that_crashes", rollouts::watched, &[1, 3]);
    met.require(&[("undone", met.undone)]);
}

#[test]
fn row_45_an_update_that_is_undone_survives_its_coordinator_at_each_step() {
    let met = runs("row_45_an_update_that", rollouts::coordinator_dies_while_undoing, &[3, 5]);
    met.require(&[("undone", met.undone)]);
    if many() {
        met.require(&[("killed coordinators", met.coordinators_killed)]);
    }
}

#[test]
fn row_29_31_both_sides_of_a_partition_undo_a_bad_version() {
    let met = runs("row_29_31", rollouts::bad_version_in_a_partition, &[2, 3, 5]);
    met.require(&[("partitions", met.partitions), ("undone", met.undone)]);
}

#[test]
fn a_canary_waits_until_somebody_decides() {
    runs("a_canary", rollouts::canary, &[3, 5]);
}

#[test]
fn row_31_an_update_that_fails_is_paused_where_people_want_that() {
    let met = runs("row_31_an_update", rollouts::paused, &[1, 3]);
    met.require(&[("bad revisions", met.bad_revisions)]);
}

#[test]
fn row_31_replicas_that_do_not_answer_are_left_out_or_started_again() {
    let met = runs("row_31_probes", probes::ready_and_live, &[1, 2, 3]);
    met.require(&[("questions", met.probes), ("crashes", met.crashes)]);
}

#[test]
fn row_31_a_version_that_never_answers_is_undone() {
    let met = runs("row_31_never_ready", rollouts::never_ready, &[1, 3]);
    met.require(&[("bad revisions", met.bad_revisions), ("undone", met.undone)]);
}

#[test]
fn a_changed_secret_reaches_replicas_that_go_on() {
    let met = runs("reload", reload::rotated, &[1, 3]);
    met.require(&[("crashes", met.crashes), ("deaths", met.deaths)]);
}

#[test]
fn services_go_after_those_that_depend_on_them() {
    let met = runs("order_down", order::down, &[1, 2, 3]);
    met.require(&[("crashes", met.crashes)]);
}

#[test]
fn services_are_replaced_after_those_they_follow() {
    let met = runs("order_follow", order::follow, &[1, 2, 3]);
    met.require(&[("crashes", met.crashes), ("killed containers", met.killed)]);
}

#[test]
fn hooks_run_as_often_as_they_should() {
    let met = runs("hooks_calm", hooks::calm, &[1, 2, 3]);
    met.require(&[("killed containers", met.killed)]);
}

#[test]
fn hooks_go_on_when_agents_die() {
    let met = runs("hooks_agents_die", hooks::agents_die, &[1, 3]);
    met.require(&[("crashes", met.crashes)]);
}

#[test]
fn row_32_a_container_is_stopped_when_nobody_sends_to_it_any_more() {
    let met = runs("row_32", rollouts::stops, &[1, 3, 5]);
    met.require(&[("containers seen off", met.seen_off)]);
}

#[test]
fn a_job_that_is_due_runs_once_also_when_its_coordinator_dies() {
    let met = runs("a_job_that_is_due", jobs::coordinators_die_when_jobs_are_due, &[2, 3, 5]);
    met.require(&[("fires", met.fires), ("killed coordinators", met.coordinators_killed)]);
}

#[test]
fn row_19_clocks_that_leap_make_no_storm_of_jobs() {
    let met = runs("row_19_clocks_that_leap", jobs::clocks_leap_while_jobs_are_due, &[1, 2, 3]);
    met.require(&[("fires", met.fires), ("clock jumps", met.clock_jumps)]);
}

#[test]
fn a_gang_runs_whole_or_not_at_all_when_hosts_die() {
    let met = runs("a_gang_runs_whole", gangs::hosts_die, &[2, 3, 5]);
    met.require(&[("gangs", met.gangs), ("deaths", met.deaths)]);
}

#[test]
fn a_gang_begins_again_as_often_as_it_may_when_members_fail() {
    let met = runs("a_gang_begins_again", gangs::members_fail, &[1, 3]);
    met.require(&[("gangs", met.gangs)]);
}

#[test]
fn what_is_asked_for_runs_once() {
    let met = runs("what_is_asked_for", jobs::what_is_asked_for_runs_once, &[1, 3, 5]);
    met.require(&[("fires", met.fires)]);
}

#[test]
fn drain_moves_replicas_without_a_gap() {
    let met = runs("drain", scenario::drain, &[2, 3, 5]);
    if many() {
        met.require(&[("moved replicas", met.moved)]);
    }
}

#[test]
fn row_49_mass_failure_makes_no_storm() {
    let met = runs("mass_failure", scenario::mass_failure, &[3, 5]);
    met.require(&[("brakes", met.braked)]);
}

#[test]
fn row_03_04_an_engine_that_hangs_kills_no_host() {
    let met = runs("engine_away", faults::engine_away, &[1, 2, 3]);
    met.require(&[("engines down", met.engines_down)]);
}

#[test]
fn row_03_replicas_that_end_with_an_engine_run_elsewhere() {
    let met = runs("engine_stops", faults::engine_stops, &[2, 3, 5]);
    met.require(&[("engines down", met.engines_down)]);
}

#[test]
fn row_08_a_link_that_flaps_moves_nothing() {
    let met = runs("flapping_link", faults::flapping_link, &[2, 3, 5]);
    met.require(&[("flaps", met.flaps)]);
}

#[test]
fn row_15_messages_that_come_twice_do_nothing_twice() {
    let met = runs("duplicates", faults::duplicates, &[2, 3, 5]);
    met.require(&[("doubled messages", met.duplicated)]);
}

#[test]
fn row_16_messages_that_are_overtaken_take_nothing_back() {
    let met = runs("reorder", faults::reorder, &[2, 3, 5]);
    met.require(&[("overtaken messages", met.overtaken)]);
}

#[test]
fn row_19_clocks_that_jump_decide_nothing() {
    let met = runs("clocks_jump", faults::clocks_jump, &[1, 2, 3]);
    met.require(&[("clock jumps", met.clock_jumps)]);
}

#[test]
fn row_20_22_disks_that_refuse_lose_nothing() {
    let met = runs("refusing_disks", faults::refusing_disks, &[1, 2, 3]);
    met.require(&[("refused writes", met.refused_writes)]);
}

#[test]
fn row_20_22_what_a_disk_refuses_nobody_else_hears_of() {
    let met = runs("row_20_22_what", unwritten::disks_refuse_for_a_while, &[2, 3, 5]);
    met.require(&[("refused writes", met.refused_writes)]);
}

#[test]
fn row_51_what_makes_agents_panic_stops_nothing_else() {
    let met = runs("row_51", poison::bad_facts_reach_all, &[2, 3, 5]);
    met.require(&[("crashes", met.crashes)]);
}

#[test]
fn row_23_disks_that_fail_to_sync_lose_nothing() {
    let met = runs("failing_syncs", faults::failing_syncs, &[2, 3]);
    if many() {
        met.require(&[("refused writes", met.refused_writes)]);
    }
}

#[test]
fn row_25_damaged_disks_are_mended_by_the_others() {
    let met = runs("damaged_disks", faults::damaged_disks, &[2, 3]);
    met.require(&[("damaged disks", met.damages)]);
    if many() {
        met.require(&[("damages that were noticed", met.damaged)]);
    }
}

#[test]
fn row_26_power_cuts_during_writes_lose_nothing() {
    let met = runs_of(EACH, SEEDS, "power_cuts", faults::power_cuts, &[1, 2, 3]);
    if many() {
        met.require(&[("power cuts during a write", met.torn_writes)]);
    }
}

#[test]
fn row_26_a_store_keeps_what_it_acknowledged_at_whatever_call_the_power_goes() {
    const CUTS: u64 = 100;
    let first = number("MUSTER_SIM_SEED").unwrap_or(1);
    let seeds = number("MUSTER_SIM_SEEDS").map_or(SEEDS, |asked| share(asked, EIGHTH));
    (first..first + seeds).for_each(|seed| disk::cut_power(seed, CUTS));
    println!("store: {} power cuts, nothing acknowledged was lost", seeds * CUTS);
}

#[test]
fn row_27_all_hosts_but_one_start_cold_and_are_healthy() {
    let met = runs("cold_start", faults::cold_start, &[2, 3, 5]);
    met.require(&[("deaths", met.deaths)]);
}

#[test]
fn row_42_of_two_ups_at_once_one_is_told() {
    let met = runs("two_ups_at_once", faults::two_ups_at_once, &[1, 2, 3]);
    met.require(&[("submits", met.submits)]);
}

#[test]
fn row_45_an_update_survives_its_coordinator_at_each_step() {
    let met = runs("home_dies_at_each_step", faults::coordinator_dies_at_each_step, &[3, 5]);
    if many() {
        met.require(&[("killed coordinators", met.coordinators_killed)]);
    }
}

#[test]
fn row_53_replicas_follow_the_load_whatever_becomes_of_coordinators_and_numbers() {
    let met = runs_of(FIFTIETH, SEEDS, "row_53", scaling::coordinators_die, &[2, 3]);
    met.require(&[("killed coordinators", met.coordinators_killed)]);
}

#[test]
fn row_53_replicas_are_given_what_they_need_without_a_stop() {
    let met = runs_of(FIFTIETH, SEEDS, "row_53_sizes", sizes::follow, &[1, 3, 5]);
    met.require(&[
        ("killed coordinators", met.coordinators_killed),
        ("refusals", met.refused_sizes),
    ]);
}

#[test]
fn a_host_is_added_once_whoever_dies_and_is_given_back_when_it_is_empty() {
    let met = runs_of(FIFTIETH, SEEDS, "fleet_grows", fleet::grows, &[3, 5]);
    met.require(&[("machines", met.machines), ("killed deciders", met.coordinators_killed)]);
}

#[test]
fn hosts_do_not_come_and_go_with_a_load_that_swings() {
    let met = runs_of(FIFTIETH, SEEDS, "fleet_swings", fleet::swings, &[2, 3]);
    met.require(&[("machines", met.machines)]);
}

#[test]
fn a_provider_that_fails_is_asked_ever_more_seldom() {
    let met = runs_of(FIFTIETH, SEEDS, "fleet_fails", fleet::fails, &[2, 3]);
    met.require(&[("machines", met.machines)]);
}

#[test]
fn hosts_that_join_at_the_same_moment_have_addresses_of_their_own() {
    runs("hosts_that_join", subnets::admitted_at_once, &[2, 3, 5]);
}

#[test]
fn of_two_hosts_with_the_same_addresses_one_moves() {
    let met = runs("of_two_hosts", subnets::admitted_apart, &[2, 3, 5]);
    met.require(&[("partitions", met.partitions), ("renumbered hosts", met.renumbered)]);
}

#[test]
fn two_sides_of_a_partition_add_one_host() {
    let met = runs_of(FIFTIETH, SEEDS, "fleet_partition", fleet::partition, &[2, 3]);
    met.require(&[("machines", met.machines), ("partitions", met.partitions)]);
}

#[test]
fn row_48_a_host_that_missed_a_down_brings_nothing_back() {
    let met = runs("deleted_while_away", faults::deleted_while_away, &[2, 3]);
    met.require(&[("late returns", met.returns)]);
}

#[test]
fn row_47_a_removed_host_gives_up_its_containers_when_it_returns() {
    let met = runs("row_47", scenario::removal, &[3, 5]);
    met.require(&[("removals", met.removals), ("moved replicas", met.moved)]);
}

#[test]
fn chaos_ends_in_one_state() {
    let met = runs_of(EACH, SEEDS, "chaos", scenario::chaos, &[3, 5]);
    if many() {
        met.require(&[
            ("deaths", met.deaths),
            ("partitions", met.partitions),
            ("crashes", met.crashes),
            ("pauses", met.pauses),
        ]);
    }
}

#[test]
fn fifty_hosts_lose_one_and_converge() {
    let seed = number("MUSTER_SIM_SEED").unwrap_or(1);
    let met = run("fifty_hosts", scenario::one_death, seed, 50);
    println!("fifty_hosts: {met}");
    met.require(&[("deaths", met.deaths)]);
}

/// Sample sizes scale with the number of seeds. The goals are defined for 1,000 seeds.
#[test]
fn deaths_are_noticed_soon_and_nobody_is_called_dead_in_vain() {
    let seeds = number("MUSTER_SIM_SEEDS").unwrap_or(SEEDS);
    let seed = number("MUSTER_SIM_SEED").unwrap_or(1);
    figures::print_all(seeds, seed);
}

/// Returns the number of hosts in the largest clusters.
fn large() -> usize {
    number("MUSTER_SIM_HOSTS").unwrap_or(1_000) as usize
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
    scale::print_replicas(large());
}

#[test]
#[ignore = "takes minutes: `make scale` runs it"]
fn scale_churn() {
    scale::print_churn(large());
}

#[test]
fn a_new_host_has_all_state_soon_and_idle_hosts_send_little() {
    let scale::Large { idle, joined } = scale::large(34, 1, 34);
    println!("34 hosts: {idle:?}, a new one has all state after {joined:?}");
    assert!(idle.bytes < 5_000.0 && joined <= Duration::from_secs(5));
}

#[test]
fn row_50_hosts_come_and_go_and_all_stay_equal() {
    let scale::Churn { traffic, equal, grown: _ } = scale::churn(34, 2);
    println!("34 hosts, 5 % a minute come and go: {traffic:?}, equal after {equal:?}");
    assert!(traffic.packets < 50.0 && equal <= Duration::from_secs(10));
}

#[test]
fn updates_leave_nothing_behind() {
    let held = year::year(2, 2, 3, 12);
    assert_eq!(held[1], held[2], "a host has more and more: {held:?}");
    let months = year::weighed(3, 3, 3);
    println!("3 hosts, 3 apps: {months:?}");
    let [_, before, after] = months[..] else { panic!("three months") };
    assert!(after.memory < before.memory + 1.0, "the memory grows: {months:?}");
    assert!(after.disk < 1.1 * before.disk, "the store grows: {months:?}");
}

/// The process that [`year::weighed`] starts.
#[test]
#[ignore = "weighs this process: only for one that does nothing else"]
fn weigh_a_year() {
    year::weigh();
}

/// The process that [`weight::memory`] starts.
#[test]
#[ignore = "weighs this process: only for one that does nothing else"]
fn weigh_a_core() {
    weight::weigh();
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
            cost.first,
            cost.again,
            cost.deaths,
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
    let hosts = number("MUSTER_SIM_HOSTS").unwrap_or(50) as usize;
    let replicas = number("MUSTER_SIM_REPLICAS").unwrap_or(100) as u32;
    run::measure(hosts, replicas);
}
