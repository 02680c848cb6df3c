//! Scheduled and manual jobs under coordinator failures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::core::Event;
use muster_model::{
    Cause, ContainerSpec, Generation, Job, Life, RestartPolicy, Revision, RunAction, RunRequest,
    RunState, Schedule, ServiceName, Variant, WallSeconds,
};

use crate::simulator::apps::{deployment, shop, shop_name};
use crate::simulator::invariants::settled;
use crate::simulator::run::{Run, SETTLE_TIMEOUT};
use crate::simulator::world::World;

/// Schedule interval in seconds.
const INTERVAL_SECONDS: u64 = 20;
/// Interval between observations.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Number of scheduled times per scenario.
const N_TICKS: u64 = 12;

fn tick() -> ServiceName {
    ServiceName::from("tick")
}

fn with_job(tag: &str) -> Revision {
    let container = ContainerSpec { image: "job:1".to_owned(), ..ContainerSpec::default() };
    let mut run = deployment(container, 1);
    (run.restart, run.life) = (RestartPolicy::Never, Life::OneShot);
    let schedule = Schedule {
        cron: format!("*/{INTERVAL_SECONDS} * * * * *"),
        timezone: None,
        concurrency: Default::default(),
        missed_fires: Default::default(),
    };
    let job = Job { deployment: run, manual: true, schedule: vec![schedule] };
    Revision { jobs: BTreeMap::from([(tick(), job)]), ..shop(2, tag) }
}

/// Job runs observed on any host at any time.
#[derive(Default)]
struct ObservedRuns {
    causes: BTreeMap<u32, Cause>,
    due_times: BTreeMap<WallSeconds, u32>,
    /// The containers created for each run, with their generations.
    containers: BTreeMap<u32, BTreeSet<(Generation, usize, String)>>,
    succeeded: BTreeSet<u32>,
    /// If set, a scheduled time may recur.
    clocks_jump: bool,
}

impl ObservedRuns {
    /// Observes the cluster for the given time.
    fn watch(&mut self, world: &mut World, time: Duration) {
        let until = world.now + time;
        while world.now < until {
            world.run_for(POLL_INTERVAL.min(until.since(world.now)));
            self.observe(world);
        }
    }

    fn observe(&mut self, world: &World) {
        for core in world.cores() {
            let Some(plan) = core.state().plan(&shop_name()) else { continue };
            let runs = plan.runs.get(&tick()).into_iter().flat_map(|runs| &runs.runs);
            for (number, run) in runs {
                let known = self.causes.entry(*number).or_insert_with(|| run.cause.clone());
                assert_eq!(*known, run.cause, "run {number} has two causes");
                if let Cause::Clock { due } = run.cause
                    && !self.clocks_jump
                {
                    let first = *self.due_times.entry(due).or_insert(*number);
                    assert_eq!(first, *number, "two runs for {due:?}");
                }
                if run.state == RunState::Succeeded {
                    self.succeeded.insert(*number);
                }
            }
        }
    }

    /// Also inspects the engines, which is more expensive.
    fn observe_containers(&mut self, world: &mut World) {
        let now = world.now;
        for (index, host) in world.hosts.iter_mut().enumerate() {
            for container in host.engine.truth(now) {
                if container.replica.service == tick() {
                    let all = self.containers.entry(container.replica.index).or_default();
                    all.insert((container.generation, index, container.id));
                }
            }
        }
    }
}

fn setup(run: &mut Run, skew: u64) -> ObservedRuns {
    for host in &mut run.world.hosts {
        host.clock_skew = run.rng.below(2 * skew + 1) as i64 - skew as i64;
    }
    run.up(&with_job("jobs"), "up");
    let app = shop_name();
    run.expect_within(SETTLE_TIMEOUT, "not settled with a job", |world| settled(world, &app));
    ObservedRuns::default()
}

/// Stops the schedule, waits until the cluster settles, and checks the retained runs against the plan.
fn finish(run: &mut Run, seen: &mut ObservedRuns, when: &str) {
    let mut revision = with_job("jobs");
    revision.jobs.values_mut().for_each(|job| job.schedule.clear());
    run.up(&revision, "up");
    seen.watch(&mut run.world, Duration::from_secs(30));
    seen.observe_containers(&mut run.world);
    run.expect_settled(when);
}

/// Kills the coordinator's agent around a scheduled time. Each time gets at most one run. Each run gets one container,
/// unless its host is declared dead and it restarts elsewhere.
pub(crate) fn coordinators_die_when_jobs_are_due(run: &mut Run) {
    let mut seen = setup(run, 10);
    let mut killed = BTreeSet::new();
    for _ in 0..N_TICKS / 3 {
        let coordinator = run.world.coordinator_of(&shop_name());
        let wait = Duration::from_secs(run.world.until_due(coordinator, INTERVAL_SECONDS))
            + run.millis(0, 2_500);
        seen.watch(&mut run.world, wait);
        seen.observe_containers(&mut run.world);
        run.world.kill_agent(coordinator);
        killed.insert(coordinator);
        run.world.fault_counts.coordinators_killed += 1;
        let away = run.millis(500, 25_000);
        seen.watch(&mut run.world, away);
        run.world.start_agent(coordinator);
        seen.watch(&mut run.world, Duration::from_secs(INTERVAL_SECONDS));
        seen.observe_containers(&mut run.world);
    }
    finish(run, &mut seen, "after coordinators died");
    for (number, containers) in &seen.containers {
        let generations: BTreeSet<Generation> = containers.iter().map(|one| one.0).collect();
        assert_eq!(generations.len(), containers.len(), "run {number}: {containers:?}");
        let before = containers.iter().rev().skip(1);
        let lost = before.filter(|(_, host, _)| killed.contains(host)).count();
        assert_eq!(containers.len(), 1 + lost, "run {number} has run as {containers:?}");
    }
    let n_runs = seen.succeeded.len() as u64;
    assert!(n_runs >= N_TICKS / 3, "only {n_runs} runs succeeded: {:?}", seen.causes);
    run.world.fault_counts.job_runs += n_runs;
}

/// Wall clocks jump forward and back by hours and years. The schedule continues without a burst of runs.
pub(crate) fn clocks_jump_while_jobs_are_due(run: &mut Run) {
    let mut seen = ObservedRuns { clocks_jump: true, ..setup(run, 5) };
    let start = run.world.now;
    let mut leaps = 0;
    for _ in 0..N_TICKS {
        if run.rng.below(2) == 0 {
            let host = run.random_host();
            let by = [600, 90_000, 400 * 24 * 3_600][run.rng.below(3) as usize];
            let sign = if run.rng.below(2) == 0 { 1 } else { -1 };
            run.world.hosts[host].clock_skew = sign * by;
            run.world.fault_counts.clock_jumps += 1;
            leaps += 1;
        }
        let before = seen.causes.len();
        seen.watch(&mut run.world, Duration::from_secs(INTERVAL_SECONDS));
        let new = seen.causes.len() - before;
        assert!(new <= 3, "{new} runs within {INTERVAL_SECONDS} s after a leap: {:?}", seen.causes);
    }
    let most = run.world.now.since(start).as_secs() / INTERVAL_SECONDS + leaps + 2;
    let n_runs = seen.causes.len() as u64;
    assert!(n_runs <= most, "{n_runs} runs, {most} at most: {:?}", seen.causes);
    for host in &mut run.world.hosts {
        host.clock_skew = 0;
    }
    // If a clock was ahead by less than the allowed skew, the schedule waits to catch up.
    let latest = seen.causes.len();
    run.world.run_for(Duration::from_secs(600));
    seen.watch(&mut run.world, Duration::from_secs(3 * INTERVAL_SECONDS));
    assert!(seen.causes.len() > latest, "it has not gone on: {:?}", seen.causes);
    finish(run, &mut seen, "after clocks leapt");
    run.world.fault_counts.job_runs += seen.succeeded.len() as u64;
}

/// Each manual request runs exactly once, from any host and even if coordinators die.
pub(crate) fn manual_runs(run: &mut Run) {
    let mut revision = with_job("asked");
    revision.jobs.values_mut().for_each(|job| job.schedule.clear());
    run.deploy(&revision, "with a job");
    let mut seen = ObservedRuns::default();
    let mut n_requests = 0;
    for _ in 0..N_TICKS / 2 {
        let at = run.random_host();
        if run.world.request_run(at, &tick()) {
            n_requests += 1;
        }
        if run.rng.below(2) == 0 {
            let wait = run.millis(0, 300);
            seen.watch(&mut run.world, wait);
            let coordinator = run.world.coordinator_of(&shop_name());
            run.world.kill_agent(coordinator);
            run.world.fault_counts.coordinators_killed += 1;
            seen.watch(&mut run.world, Duration::from_secs(15));
            run.world.start_agent(coordinator);
        }
        seen.watch(&mut run.world, Duration::from_secs(5));
        seen.observe_containers(&mut run.world);
    }
    let done = run.world.wait_for(Duration::from_secs(60), |world| {
        seen.observe(world);
        seen.succeeded.len() == n_requests
    });
    assert!(done.is_some(), "{n_requests} asked, {:?} done: {}", seen.succeeded, run.describe());
    run.expect_settled("after all that was asked for");
    assert_eq!(seen.causes.len(), n_requests, "{:?}", seen.causes);
    run.world.fault_counts.job_runs += n_requests as u64;
}

impl World {
    /// Returns the seconds until the next scheduled time on a host's clock.
    fn until_due(&self, host: usize, every: u64) -> u64 {
        let wall = self.wall(host).0;
        every - wall % every
    }

    /// Requests a manual run on a host.
    fn request_run(&mut self, at: usize, service: &ServiceName) -> bool {
        let Some(core) = &self.hosts[at].core else { return false };
        let app = shop_name();
        let number = core.next_request(&app);
        let wish = RunAction::Run { of: service.clone(), variant: Variant::default() };
        self.event(at, Event::Asked(app, RunRequest { number, wish, by: None }));
        true
    }
}
