//! Measures failure detection time, false positives, partition recovery time and their resource cost. `make sim` prints
//! each figure and checks it against its goal.

use std::path::Path;
use std::thread;
use std::time::Duration;

use muster_model::Liveness;

use crate::field::{Loss, MembershipSim};
use crate::hosts::healing::{self, HealStats};
use crate::planning::{self, Size};
use crate::workloads::scaling;
use crate::{endpoint_removal, weight};

/// Minimum number of seeds that enables the measurements that take minutes.
const FULL_RUN_SEEDS: u64 = 1_000;

/// Time from a power cut until it is detected by the first host, and by all hosts.
#[derive(Debug, Default)]
struct Detection {
    first: Vec<Duration>,
    all: Vec<Duration>,
}

/// Returns the 99th percentile in seconds.
fn p99(times: &[Duration]) -> f64 {
    let mut sorted = times.to_vec();
    sorted.sort();
    sorted[(sorted.len() * 99).div_ceil(100) - 1].as_secs_f64()
}

/// Kills one host after another and brings each back before the next.
fn detect(n: usize, loss: Loss, kills: usize, seed: u64) -> Detection {
    let mut sim = MembershipSim::new(n, loss, seed);
    let mut found = Detection::default();
    for _ in 0..kills {
        // Somewhere between two rounds.
        let wait = sim.random_below(1_000) as u64;
        sim.run_for(Duration::from_millis(wait));
        let victim = sim.random_below(n);
        sim.power_off(victim);
        let died = sim.now;
        let dead = |liveness| liveness == Liveness::Dead;
        sim.wait_until("nobody noticed", |sim| sim.liveness_of(victim).any(dead));
        found.first.push(sim.now.since(died));
        sim.wait_until("not all noticed", |sim| sim.liveness_of(victim).all(dead));
        found.all.push(sim.now.since(died));
        sim.start(victim);
        sim.wait_until("it did not come back", MembershipSim::all_agree);
    }
    found
}

/// Results of a run in which no host dies.
#[derive(Debug)]
struct IdleStats {
    /// Number of times a live host was declared dead.
    false_deaths: u64,
    /// Datagrams per second per host.
    datagrams: f64,
}

/// Runs healthy hosts for `host_hours` in total, on two threads.
fn measure_idle(n: usize, loss: Loss, host_hours: f64, seed: u64) -> IdleStats {
    let time = Duration::from_secs_f64(host_hours * 3600.0 / n as f64 / 2.0);
    let half = move |seed| {
        let mut sim = MembershipSim::new(n, loss, seed);
        sim.run_for(time);
        (sim.false_deaths, sim.datagrams)
    };
    let other = thread::spawn(move || half(seed ^ 1 << 32));
    let (deaths, datagrams) = half(seed);
    let other = other.join().expect("it panicked with a message of its own");
    let datagrams = (datagrams + other.1) as f64 / (2.0 * time.as_secs_f64()) / n as f64;
    IdleStats { false_deaths: deaths + other.0, datagrams }
}

/// Figures that are printed, and saved to `target/figures.tsv` along with those of `make bench`.
#[derive(Debug)]
pub(crate) struct Figures {
    /// What measured them.
    source: &'static str,
    records: Vec<String>,
    missed: bool,
}

impl Figures {
    /// Creates an empty set.
    pub(crate) fn of(source: &'static str) -> Self {
        Self { source, records: Vec::new(), missed: false }
    }

    /// Adds one line per figure. `model`, if available, is the result of simulating SWIM with memberlist's LAN settings
    /// under the same loss.
    pub(crate) fn add(&mut self, figure: &str, ours: f64, goal: f64, unit: &str, model: &str) {
        let good = ours <= goal;
        let verdict = if good { "good" } else { "MISSED" };
        println!(
            "{figure:<62} ours {ours:>7.3} {unit:<3} goal {goal:>6} {unit:<3} model {model:<8} {verdict}"
        );
        let source = self.source;
        self.records
            .push(format!("{source}\t{figure}\t{ours:.3} {unit}\t{goal}\t{model}\t{verdict}"));
        self.missed |= !good;
    }

    /// Replaces the previous run's figures in the file. Panics if a goal was missed.
    pub(crate) fn finish(&self) {
        const HEADER: &str = "source\tfigure\tours\tgoal\tpeer or model\tverdict";
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/figures.tsv");
        let before = std::fs::read_to_string(&path).unwrap_or_default();
        let is_other =
            |line: &&str| *line != HEADER && !line.starts_with(&format!("{}\t", self.source));
        let others = before.lines().filter(is_other);
        let mut lines = vec![HEADER];
        lines.extend(others);
        lines.extend(self.records.iter().map(String::as_str));
        std::fs::write(path, lines.join("\n") + "\n").expect("the target directory is ours");
        assert!(!self.missed, "a goal was missed");
    }
}

/// Prints every figure with its goal, using as many samples as `seeds` allows. Panics if a goal is missed.
pub(crate) fn print_all(seeds: u64, seed: u64) {
    let mut figures = Figures::of("sim");
    deaths(&mut figures, seeds, seed);
    false_positives(&mut figures, seeds, seed);
    memory(&mut figures, seeds);
    plans(&mut figures, seeds);
    partitions(&mut figures, seeds, seed);
    endpoints(&mut figures, seeds, seed);
    scaling(&mut figures, seeds, seed);
    figures.finish();
}

const LOSSY: Loss = Loss::Uniform(100_000);

fn deaths(figures: &mut Figures, seeds: u64, seed: u64) {
    let sizes = [(5, 300.min(seeds * 4), 4.0, "6.8"), (50, 300.min(seeds), 6.0, "11.8")];
    // This is slow: 1,000 hosts each send a list of 1,000 members every second.
    let large = (1_000, if seeds >= FULL_RUN_SEEDS { 4 } else { 0 }, 9.0, "14.4");
    for (n, kills, goal, model) in sizes.into_iter().chain([large]) {
        if kills == 0 {
            not_measured(&format!("a death among {n} hosts"));
            continue;
        }
        let found = detect(n, LOSSY, kills as usize, seed);
        let name = format!("a death among {n} hosts, 10 % loss, p99 of {kills}");
        figures.add(&format!("{name}, to the first"), p99(&found.first), goal, "s", model);
        figures.add(&format!("{name}, to all"), p99(&found.all), goal + 1.0, "s", "-");
    }
}

fn false_positives(figures: &mut Figures, seeds: u64, seed: u64) {
    // Keep `make test` fast.
    let hours = seeds as f64 * if seeds < 30 { 0.3 } else { 1.0 };
    let quiet_at = |loss, hours| (measure_idle(50, loss, hours, seed), hours);
    let (even, hours) = quiet_at(LOSSY, hours);
    let name = format!("called dead in vain, 10 % loss, {hours:.1} host-hours");
    figures.add(&name, even.false_deaths as f64 / hours, 0.0, "/h", "0.063");
    let name = "datagrams a second and host of 50, 10 % loss";
    figures.add(name, even.datagrams, 15.0, "/s", "5 to 8");
    let (worse, hours) = quiet_at(Loss::Uniform(200_000), hours / 4.0);
    let name = format!("called dead in vain, 20 % loss, {hours:.1} host-hours");
    figures.add(&name, worse.false_deaths as f64 / hours, 0.001, "/h", "3.6");
    let (good, bad) = (Duration::from_secs(9), Duration::from_secs(1));
    let (bursts, hours) = quiet_at(Loss::Bursts { good, bad, lost: 900_000 }, hours / 2.0);
    println!(
        "called dead in vain, bursts (9 s good, 1 s bad with 90 % lost): {:.4} /h in {hours:.1} host-hours",
        bursts.false_deaths as f64 / hours
    );
}

/// Adds the baseline memory of an agent without a cluster, as measured by `make bench`.
fn memory(figures: &mut Figures, seeds: u64) {
    for (hosts, services, goal) in [(50, 500, 40.0), (1_000, 10_000, 150.0)] {
        if hosts == 1_000 && seeds < FULL_RUN_SEEDS {
            not_measured(&format!("memory at {hosts} hosts"));
            continue;
        }
        let name = format!("memory of an agent, {hosts} hosts, {services} services");
        figures.add(&name, AGENT_BASELINE_MB + weight::memory(hosts, services), goal, "MB", "-");
    }
}

/// A table of sizes: the largest ones have goals, the smaller ones show how the cost grows.
fn plans(figures: &mut Figures, seeds: u64) {
    const LARGEST: u32 = 10_000;
    // The timings are meaningless in an unoptimised build.
    if seeds < OPTIMISED_SEEDS_MIN {
        return not_measured("what a Plan for 10000 replicas on 1000 hosts costs");
    }
    println!("{:<42} {:>9} {:>9} {:>9} {:>7}", "a Plan", "first", "as it is", "deaths", "memory");
    for size in planning::SIZES {
        let cost = planning::cost(size);
        let Size { hosts, replicas, services } = size;
        let name = format!("{replicas} replicas of {services} services on {hosts} hosts");
        let ms = |seconds: f64| format!("{:.1} ms", seconds * 1e3);
        println!(
            "{name:<42} {:>9} {:>9} {:>9} {:>4.0} MB; {:.1} us a replica",
            ms(cost.initial),
            ms(cost.unchanged),
            ms(cost.failover),
            cost.memory,
            cost.slowest() * 1e6 / f64::from(replicas)
        );
        if replicas == LARGEST {
            figures.add(&format!("a Plan of {name}"), cost.slowest(), 1.0, "s", "-");
            figures.add(&format!("memory for {name}"), cost.memory, 500.0, "MB", "-");
        }
    }
}

/// This many seeds imply a run by `make sim`, which uses an optimised build.
const OPTIMISED_SEEDS_MIN: u64 = 100;

/// Resident MB of an agent with almost no state, from `make bench FIGURES=memory`.
pub(crate) const AGENT_BASELINE_MB: f64 = 26.5;

fn partitions(figures: &mut Figures, seeds: u64, seed: u64) {
    // A cluster of 1,000 full cores needs more than 20 GB.
    not_measured("heal of a partition at 1000 hosts");
    for (n, times, goal) in
        [(50, 100.min(seeds / 100), 5.0), (200, seeds / FULL_RUN_SEEDS / 2, 15.0)]
    {
        if times == 0 {
            not_measured(&format!("heal of a partition and traffic at {n} hosts"));
            continue;
        }
        let HealStats { durations, packets, bytes } = healing::heal(n, times as usize, seed);
        let name = format!("from a partition's end to equal state, {n} hosts, p99 of {times}");
        figures.add(&name, p99(&durations), goal, "s", "15 to 30");
        if n == 50 {
            let name = "packets a second and host of 50, streams too, 10 % loss";
            figures.add(name, packets, 15.0, "/s", "-");
            let name = "kilobytes a second and host of 50, with headers";
            figures.add(name, bytes / 1e3, 10.0, "kB", "-");
        }
    }
}

fn endpoints(figures: &mut Figures, seeds: u64, seed: u64) {
    let times = 20.min(seeds / 10);
    if times == 0 {
        return not_measured("an endpoint that is no longer ready, at 50 hosts");
    }
    for (loss, name) in [(0, "no loss"), (100, "10 % loss")] {
        let left = endpoint_removal::measure_removal(50, times as usize, loss, seed);
        let name =
            format!("an endpoint not ready to not handed out, 50 hosts, {name}, p99 of {times}");
        figures.add(&format!("{name}, its host"), p99(&left.local), 0.25, "s", "-");
        figures.add(&format!("{name}, all"), p99(&left.all), 1.0, "s", "-");
    }
}

/// The goals are two 15 s decision intervals, and one reversal per window. The model is the Kubernetes autoscaler with
/// its defaults: every 15 s it reads metrics that are up to 15 s old.
fn scaling(figures: &mut Figures, seeds: u64, seed: u64) {
    let all = [(2, 6), (1, 5), (4, 8), (6, 12), (3, 7), (5, 10), (1, 4), (2, 5), (8, 16), (10, 20)];
    let n = (seeds as usize).clamp(2, all.len());
    let scaled = scaling::track_load(3, &all[..n], seed);
    let name = format!("a step of load up to 5-fold, to the target it asks for, worst of {n}");
    let worst = |times: &[Duration]| times.iter().max().map_or(0.0, Duration::as_secs_f64);
    figures.add(&name, worst(&scaled.reached), 30.0, "s", "30 to 45");
    let name = format!("the same, until as many replicas run, worst of {n}");
    figures.add(&name, worst(&scaled.ran), 40.0, "s", "-");
    let name = "a sine of load, 20 min a cycle, turns within any window of 5 min";
    figures.add(name, scaled.reversals as f64, 1.0, "", "1");
    let name = "the same, longest time with fewer replicas than it takes";
    figures.add(name, scaled.underprovisioned.as_secs_f64(), 30.0, "s", "30 to 45");
    let name = "half an hour without measurements, changes of the number of replicas";
    figures.add(name, scaled.changes_without_metrics as f64, 0.0, "", "0");
}

fn not_measured(what: &str) {
    println!("NOT MEASURED, for want of seeds or memory: {what}");
}
