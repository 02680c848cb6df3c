//! Partitions clusters of full cores many times, to measure recovery time and to check that data stays safe.

use std::time::Duration;

use crate::simulator::apps::shop;
use crate::simulator::invariants::agree;
use crate::simulator::run::{Run, SETTLE_TIMEOUT};
use crate::weight;

/// Timeout for all hosts to converge.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// What [`heal`] measured.
#[derive(Debug)]
pub(crate) struct HealStats {
    /// Time from the end of each partition until all hosts had the same state and considered each other alive.
    pub(crate) durations: Vec<Duration>,
    /// Packets per second per host while idle, at 10 % loss.
    pub(crate) packets: f64,
    /// Bytes per second per host under the same conditions.
    pub(crate) bytes: f64,
}

/// Splits `n` hosts in half until each side declares the other dead, changes both sides, and heals the partition.
/// Repeats this `times` times.
pub(crate) fn heal(n: usize, times: usize, seed: u64) -> HealStats {
    let mut run = Run::start(seed, n);
    let (packets, bytes) = weight::traffic(&mut run);
    let mut durations = Vec::new();
    for _ in 0..times {
        let order = run.shuffled();
        let (a, b) = order.split_at(n / 2);
        run.world.partition(a, b);
        run.wait_millis(25_000, 35_000);
        run.world.submit(a[0], shop(4, "left"), "up");
        run.world.submit(b[0], shop(5, "right"), "up");
        run.wait_millis(5_000, 10_000);
        run.world.network.cut.clear();
        durations.push(run.expect_within(CONVERGENCE_TIMEOUT, "no agreement", agree));
        run.deploy(&shop(3, "1"), "after the partition healed");
    }
    HealStats { durations, packets, bytes }
}

/// Repeatedly partitions and heals a cluster with a stateful replica, at random times and during updates. After every
/// event, checks that the replica never runs on two hosts.
pub(crate) fn fifty_partitions(run: &mut Run) {
    partitions_in_a_row(run, 50);
}

/// A shorter version of [`fifty_partitions`].
pub(crate) fn ten_partitions(run: &mut Run) {
    partitions_in_a_row(run, 10);
}

fn partitions_in_a_row(run: &mut Run, times: usize) {
    for round in 0..times {
        let (a, b) = run.random_split();
        if run.rng.below(4) == 0 {
            for (x, y) in a.iter().flat_map(|x| b.iter().map(move |y| (*x, *y))) {
                run.world.network.cut.insert((x, y));
            }
            run.world.fault_counts.one_way += 1;
        } else {
            run.world.network.partition(&a, &b);
        }
        run.world.fault_counts.partitions += 1;
        // From a blip to long enough for replicas to move.
        let wait = if run.rng.below(3) == 0 { (6_000, 14_000) } else { (100, 6_000) };
        run.wait_millis(wait.0, wait.1);
        if run.rng.below(4) == 0 {
            let nth = run.random_host();
            let at = *a.iter().chain(&b).nth(nth).expect("each host is in one part");
            let replicas = 1 + run.rng.below(5) as u32;
            // It does not matter whether the submit is accepted.
            run.world.submit(at, shop(replicas, &format!("{round}")), "up");
        }
        run.wait_millis(0, 2_000);
        run.world.network.cut.clear();
        run.wait_millis(0, 4_000);
    }
    run.expect_within(SETTLE_TIMEOUT, &format!("no agreement after {times} partitions"), agree);
    run.deploy(&shop(3, "1"), "after many partitions");
}
