//! Large clusters: idle traffic, the time for a new host to sync, and behaviour under constant churn.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use muster_model::Liveness;

use crate::figures::{AGENT_BASELINE_MB, Figures};
use crate::hosts::large_state::configs;
use crate::planning::{peak_memory, timed};
use crate::simulator::world::World;
use crate::weight::proc_status;
use crate::year::{app, app_name, monthly_usage};

/// Configs of 1.4 MB in one app.
const CONFIGS: usize = 10;
/// Longest wait for anything.
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
/// Fraction of hosts that leave per minute. The same number return.
const CHURN_RATE: f64 = 0.05;

/// Returns true if all hosts consider each other alive and have the same state.
pub(crate) fn is_converged(world: &World) -> bool {
    let n = world.running().count();
    let Some(first) = world.cores().next().map(|core| core.state().summary()) else { return true };
    world.cores().all(|core| {
        let members = core.membership().members().values();
        let n_alive = members.filter(|member| member.liveness == Liveness::Alive).count();
        core.state().summary() == first && n_alive + 1 == n
    })
}

/// Measures the state left by a year of updates. Panics if a goal is missed.
pub(crate) fn print_year() {
    let mut figures = Figures::of("scale year");
    let months = monthly_usage(50, 100, 12);
    let name = "memory of an agent after a year of updates, 50 hosts, 100 apps";
    figures.add(name, AGENT_BASELINE_MB + months[11].memory, 60.0, "MB", "-");
    // By then, each app has reached its revision limit.
    let name = "its store on disk, the last month's largest size by the second's";
    figures.add(name, months[11].disk / months[1].disk, 1.1, "", "-");
    figures.finish();
}

/// Checks the goals for a cluster with a large state.
pub(crate) fn print_configs() {
    let mut figures = Figures::of("scale configs");
    let joined = measured(|| join_with_configs(15));
    figures.add("a new host of 4 has a state of 200 MB", joined.as_secs_f64(), 30.0, "s", "-");
    figures.finish();
}

/// Checks the goals for a large cluster with ten replicas per host.
pub(crate) fn print_replicas(hosts: usize) {
    let mut figures = Figures::of("scale replicas");
    let ScaleStats { idle, join_time, copies } = measured(|| large(hosts, hosts / 10, 100));
    figures.add(
        &format!("copies of each change that a host of {hosts} receives"),
        copies,
        2.0,
        "",
        "-",
    );
    let name = format!("a new host has the state of {hosts} hosts and {} replicas", 10 * hosts);
    figures.add(&name, join_time.as_secs_f64(), 30.0, "s", "-");
    let name = format!("kilobytes a second and host of {hosts} while nothing changes");
    figures.add(&name, idle.bytes / 1e3, 5.0, "kB", "-");
    figures.finish();
}

/// Checks the goals for a cluster in which some hosts are always offline.
pub(crate) fn print_churn(hosts: usize) {
    let mut figures = Figures::of("scale churn");
    let ChurnStats { traffic, convergence_time, memory_growth } = measured(|| churn(hosts, 3));
    let name = format!("packets a second and host of {hosts}, 5 % a minute come and go, 10 % loss");
    figures.add(&name, traffic.packets, 100.0, "/s", "-");
    figures.add("the same, until all are equal", convergence_time.as_secs_f64(), 30.0, "s", "-");
    figures.add("the same, growth of each host's memory", memory_growth / 1e6, 1.0, "MB", "-");
    figures.finish();
}

/// Prints what the simulation itself costs.
fn measured<T>(run: impl FnOnce() -> T) -> T {
    let (took, result) = timed(run);
    println!(
        "{:.0} s of processor time, {} MB at most",
        took.as_secs_f64(),
        peak_memory() / 1_000_000
    );
    result
}

fn setup(hosts: usize) -> World {
    let mut world = World::new(1, hosts);
    wait(&mut world, "after the start", is_converged);
    world
}

fn wait(world: &mut World, when: &str, done: fn(&World) -> bool) -> Duration {
    let took = world.wait_for_by(Duration::from_millis(500), WAIT_TIMEOUT, done);
    let took = took.unwrap_or_else(|| panic!("the hosts have different states {when}"));
    println!("{when}: all hosts had the same state after {:.1} s", took.as_secs_f64());
    took
}

/// Adds a host. Returns how long it takes until it has all state.
fn join(world: &mut World) -> Duration {
    world.admit(0, |_| ());
    wait(world, "after a host joined", is_converged)
}

/// Packets and bytes that each host sends in a second.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) packets: f64,
    pub(crate) bytes: f64,
}

/// Measures what is sent while `run` runs.
fn traffic(world: &mut World, run: impl FnOnce(&mut World)) -> Traffic {
    let (start, hosts) = (world.now, world.hosts.len());
    world.sent = Some(BTreeMap::new());
    run(world);
    let sent = world.sent.take().expect("it was set");
    let each = |count: u64| count as f64 / world.now.since(start).as_secs_f64() / hosts as f64;
    for (kind, (packets, bytes)) in &sent {
        println!("  {kind:<8} {:>6.1} packets/s {:>8.0} B/s", each(*packets), each(*bytes));
    }
    let sum = |part: fn(&(u64, u64)) -> u64| each(sent.values().map(part).sum());
    Traffic { packets: sum(|sent| sent.0), bytes: sum(|sent| sent.1) }
}

/// What [`large`] measured.
#[derive(Debug)]
pub(crate) struct ScaleStats {
    /// While nothing changes.
    pub(crate) idle: Traffic,
    /// How long a new host needs until it has all state.
    pub(crate) join_time: Duration,
    /// Copies of each change received per host during the rollout.
    pub(crate) copies: f64,
}

/// Returns how many changes all hosts have received, and how many of them were new.
pub(crate) fn received(world: &World) -> (u64, u64) {
    world
        .cores()
        .map(|core| core.received())
        .fold((0, 0), |sum, own| (sum.0 + own.0, sum.1 + own.1))
}

/// Runs apps with `replicas` replicas each, waits, and adds a host.
pub(crate) fn large(hosts: usize, apps: usize, replicas: u32) -> ScaleStats {
    let mut world = World::new(1, hosts);
    // The simulated disks would count as memory.
    world.discards_writes = true;
    wait(&mut world, "after the start", is_converged);
    let before = received(&world);
    for n in 0..apps {
        assert!(world.submit(n % hosts, app(n, replicas, "1"), "up"), "it is taken");
    }
    let serving = |world: &World| {
        let view = world.hosts[0].core().view();
        let plans = (0..apps).filter_map(|n| view.plans.get(&app_name(n)));
        plans
            .flat_map(|plan| &plan.assignments)
            .filter(|assignment| view.serves(assignment))
            .count()
    };
    let all = apps * replicas as usize;
    let took = world.wait_for_by(Duration::from_secs(1), WAIT_TIMEOUT, |world| {
        let n_serving = serving(world);
        println!(
            "  {n_serving} of {all} replicas serve; peak memory is {} MB",
            peak_memory() / 1_000_000
        );
        n_serving == all
    });
    let took = took.unwrap_or_else(|| panic!("{} of {all} replicas serve", serving(&world)));
    println!("{all} replicas serve after {:.0} s", took.as_secs_f64());
    wait(&mut world, "after the rollout", is_converged);
    // Wait for the last gossip to propagate.
    world.run_for(Duration::from_secs(60));
    let idle = traffic(&mut world, |world| world.run_for(Duration::from_secs(30)));
    let after = received(&world);
    let copies = (after.0 - before.0) as f64 / (after.1 - before.1) as f64;
    ScaleStats { idle, copies, join_time: join(&mut world) }
}

/// Returns how long a new host takes to sync `apps` apps with 14 MB of configs each.
pub(crate) fn join_with_configs(apps: usize) -> Duration {
    let mut world = setup(3);
    for n in 0..apps {
        let mut revision = app(n, 0, "1");
        let site = revision.deployments.values_mut().next().expect("it has one");
        site.container.files = configs(n, CONFIGS);
        assert!(world.submit(0, revision, "up"), "it is taken");
        wait(&mut world, "after an update", is_converged);
    }
    join(&mut world)
}

/// What [`churn`] measured.
#[derive(Debug)]
pub(crate) struct ChurnStats {
    /// While hosts came and went.
    pub(crate) traffic: Traffic,
    /// How long it took until all hosts had the same state, after the last one had come back.
    pub(crate) convergence_time: Duration,
    /// Growth of this process in bytes per host, from the first minute to the last.
    pub(crate) memory_growth: f64,
}

/// Runs host churn for `minutes`, at 10 % loss.
pub(crate) fn churn(hosts: usize, minutes: u32) -> ChurnStats {
    let mut world = setup(hosts);
    world.network.loss = 100;
    let mut away = VecDeque::new();
    minute(&mut world, &mut away);
    let before = proc_status("RssAnon:") as f64;
    let traffic = traffic(&mut world, |world| (1..minutes).for_each(|_| minute(world, &mut away)));
    let memory_growth = (proc_status("RssAnon:") as f64 - before) / hosts as f64;
    away.into_iter().for_each(|host| world.power_on(host));
    ChurnStats {
        traffic,
        convergence_time: wait(&mut world, "after the last host came back", is_converged),
        memory_growth,
    }
}

fn minute(world: &mut World, away: &mut VecDeque<usize>) {
    let n = world.hosts.len();
    let each_minute = (n as f64 * CHURN_RATE).ceil();
    for _ in 0..each_minute as usize {
        let victim = world.rng.below(n as u64) as usize;
        if world.hosts[victim].powered {
            world.power_off(victim);
            away.push_back(victim);
        }
        // Each is away for half a minute.
        if away.len() as f64 > each_minute / 2.0 {
            let back = away.pop_front().expect("there is one");
            world.power_on(back);
        }
        world.run_for(Duration::from_secs_f64(60.0 / each_minute));
    }
}
