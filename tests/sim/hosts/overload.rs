//! Hosts that answer late, as many virtual machines on one server do.

use std::time::Duration;

use crate::scale::{is_converged, received};
use crate::simulator::world::World;
use crate::year::app;

const N_HOSTS: usize = 20;

fn cluster() -> World {
    let mut world = World::new(1, N_HOSTS);
    world.wait_for(Duration::from_secs(10), is_converged).expect("the hosts meet");
    world
}

fn membership_changes(world: &World) -> u64 {
    world.cores().map(|core| core.membership().changes()).sum()
}

/// Stalls three hosts per second in round-robin order, which gives probe latency a long tail.
fn stall_hosts(world: &mut World, seconds: usize) {
    for second in 0..seconds {
        for n in 3 * second..3 * (second + 1) {
            world.pause(n % N_HOSTS, Duration::from_millis(900));
        }
        world.run_for(Duration::from_secs(1));
    }
}

#[track_caller]
fn assert_failure_detected(world: &mut World, timeout: Duration) {
    world.power_off(0);
    let noticed = world.wait_for(timeout, |world| world.declared_dead().len() == N_HOSTS - 1);
    assert!(noticed.is_some(), "{:?}", world.declared_dead());
}

#[test]
fn timeouts_adapt_to_high_latency_and_still_detect_dead_hosts() {
    let mut world = cluster();
    world.network.delay = Duration::from_millis(450);
    world.run_for(Duration::from_secs(20));
    let before = membership_changes(&world);
    world.run_for(Duration::from_secs(20));
    assert_eq!(membership_changes(&world), before, "hosts still suspect each other");
    assert_failure_detected(&mut world, Duration::from_secs(20));
}

#[test]
fn stalls_cause_few_suspicions_and_timeouts_recover() {
    let mut world = cluster();
    stall_hosts(&mut world, 30);
    let before = membership_changes(&world);
    stall_hosts(&mut world, 30);
    // Each host sees a suspicion begin and end.
    let n_suspicions = (membership_changes(&world) - before) as usize / (2 * N_HOSTS);
    assert!(n_suspicions <= 15, "90 stalls caused {n_suspicions} suspicions");
    world.run_for(Duration::from_secs(32));
    assert_failure_detected(&mut world, Duration::from_secs(6));
}

#[test]
fn packet_loss_and_one_paused_host_do_not_extend_timeouts() {
    let mut world = cluster();
    world.network.loss = 100;
    world.pause(0, Duration::from_secs(3));
    world.run_for(Duration::from_secs(10));
    assert!(world.cores().skip(1).all(|core| core.membership().timeout_extension().is_zero()));
}

#[test]
fn stalls_cause_few_duplicate_updates() {
    let mut world = cluster();
    stall_hosts(&mut world, 10);
    let before = received(&world);
    assert!(world.submit(0, app(0, 30, "1"), "up"));
    stall_hosts(&mut world, 15);
    let after = received(&world);
    let copies = (after.0 - before.0) as f64 / (after.1 - before.1) as f64;
    assert!(copies <= 2.0, "each change arrived {copies} times");
}
