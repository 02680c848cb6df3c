//! Horizontal autoscaling under step and sine loads, missing metrics and coordinator failures. Hosts report usage as
//! agents do, and the running replicas share the load.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_logic::autoscale::rounded;
use muster_logic::core::Event;
use muster_model::{
    Autoscale, Measured, MeasuredReplica, Moment, Resources, Revision, ScaleBehavior, ScaleMetric,
    ScaleRule, ScaleTarget, Scaling,
};

use crate::simulator::apps::{service_mut, shop, shop_name};
use crate::simulator::run::Run;

/// Thousandths of a CPU that each replica reserves.
const RESERVED_MILLICPUS: u64 = 100;
/// Target CPUs per replica: half of the reservation.
const TARGET_CPUS: f64 = 0.05;
/// Time between two decisions.
const DECISION_INTERVAL: Duration = Duration::from_secs(15);
/// Reporting interval that agents use for this decision interval.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The scale-down window.
const SCALE_DOWN_WINDOW: Duration = Duration::from_secs(300);

/// The shop with rules for `web`.
fn scaled(replicas: u32) -> Revision {
    let mut revision = shop(replicas, "scaled");
    let web = service_mut(&mut revision, "web");
    web.container.resources =
        Resources { cpu_reserved_millis: RESERVED_MILLICPUS, ..Resources::default() };
    let rule = ScaleRule { metric: ScaleMetric::Cpu, target: ScaleTarget::Utilization(50.0) };
    web.autoscale = Some(Autoscale {
        min: 1,
        max: 40,
        rules: vec![rule],
        interval_ms: DECISION_INTERVAL.as_millis() as u64,
        tolerance: Autoscale::TOLERANCE,
        up: ScaleBehavior::up(),
        down: ScaleBehavior::down(),
        asked: None,
    });
    revision
}

/// Returns the autoscaler's result, as seen by a running host.
fn scaling(run: &Run) -> Option<Scaling> {
    run.world.latest_plan()?.scalings.get(&"web".into()).cloned()
}

fn target(run: &Run) -> u32 {
    scaling(run).map_or(0, |scaling| scaling.target)
}

/// Every running host reports its replicas' share of the total load. `None` means that no metrics are available.
fn measure(run: &mut Run, cpus: Option<f64>) {
    let n = run.world.running_of("web").count().max(1);
    let each = cpus.map(|cpus| rounded(cpus / n as f64, TARGET_CPUS));
    for index in 0..run.n_hosts() {
        if run.world.hosts[index].core.is_none() {
            continue;
        }
        let containers = run.world.containers_on(index, "web").into_iter();
        let replicas = containers.map(|container| MeasuredReplica {
            replica: container.replica,
            generation: container.generation,
            cpus: each,
            memory: None,
        });
        let replicas: Vec<_> = replicas.collect();
        let measured = Measured { replicas, ..Measured::default() };
        let all = BTreeMap::from([(shop_name(), measured)]);
        run.world.event(index, Event::Measured(all));
    }
}

/// Runs for `time` under a load given as a function of elapsed seconds. Returns the target for each second.
fn run_under_load(run: &mut Run, time: Duration, load: impl Fn(f64) -> Option<f64>) -> Vec<u32> {
    let mut targets = Vec::new();
    for second in 0..time.as_secs() {
        // Align to the clock, so that many short runs behave like one long run.
        if (run.world.now.0 / 1_000).is_multiple_of(REPORT_INTERVAL.as_secs()) {
            let cpus = load(second as f64).map(|replicas| replicas * TARGET_CPUS);
            measure(run, cpus);
        }
        run.world.run_for(Duration::from_secs(1));
        targets.push(target(run));
    }
    targets
}

/// Counts the changes of direction.
fn reversals(targets: &[u32]) -> usize {
    let signs = targets.windows(2).map(|pair| pair[1].cmp(&pair[0])).filter(|sign| sign.is_ne());
    let signs: Vec<_> = signs.collect();
    signs.windows(2).filter(|pair| pair[0] != pair[1]).count()
}

/// Deploys the shop and lets its rules scale `web` to `replicas`.
fn setup(run: &mut Run, replicas: u32) {
    run.deploy(&scaled(replicas), "with rules");
    assert_eq!(target(run), replicas, "it begins where the file says: {}", run.describe());
    // Run long enough for the initial samples to expire.
    let load = f64::from(replicas);
    let targets = run_under_load(run, SCALE_DOWN_WINDOW, |_| Some(load));
    assert!(targets.iter().all(|target| *target == replicas), "a steady load: {targets:?}");
}

/// Autoscaling measurements.
#[derive(Debug, Default)]
pub(crate) struct ScalingStats {
    /// Time from each load step until the target matched the load.
    pub(crate) reached: Vec<Duration>,
    /// Time from each load step until that many replicas ran.
    pub(crate) ran: Vec<Duration>,
    /// Maximum number of reversals in any window under the sine load.
    pub(crate) reversals: usize,
    /// The longest time with too few replicas under the sine load.
    pub(crate) underprovisioned: Duration,
    /// Changes while nothing was measured.
    pub(crate) changes_without_metrics: usize,
}

/// Applies load steps between replica counts, then a sine load, then 30 minutes without metrics.
pub(crate) fn track_load(hosts: usize, steps: &[(u32, u32)], seed: u64) -> ScalingStats {
    let mut scaled = ScalingStats::default();
    let mut run = Run::start(seed, hosts);
    for (from, to) in steps {
        setup(&mut run, *from);
        // Somewhere between two decisions.
        let wait = run.millis(0, DECISION_INTERVAL.as_millis() as u64);
        run_under_load(&mut run, Duration::from_secs(wait.as_secs()), |_| Some(f64::from(*from)));
        step(&mut run, *to, &mut scaled);
        run.deploy(&shop(*from, "1"), "without rules");
    }
    setup(&mut run, 10);
    let cycle = 1_200.0;
    let load = |at: f64| 10.0 + 8.0 * (at / cycle * std::f64::consts::TAU).sin();
    let targets = run_under_load(&mut run, Duration::from_secs(3 * 1_200), |at| Some(load(at)));
    let window = SCALE_DOWN_WINDOW.as_secs() as usize;
    scaled.reversals = targets.windows(window).map(reversals).max().unwrap_or_default();
    let (mut seconds, mut longest) = (0, 0);
    for (second, target) in targets.iter().enumerate() {
        let needed = load(second as f64) / (1.0 + Autoscale::TOLERANCE);
        seconds = if needed > f64::from(*target) { seconds + 1 } else { 0 };
        longest = longest.max(seconds);
    }
    scaled.underprovisioned = Duration::from_secs(longest);
    let blind = run_under_load(&mut run, Duration::from_secs(1_800), |_| None);
    scaled.changes_without_metrics = blind.windows(2).filter(|pair| pair[0] != pair[1]).count();
    let held = scaling(&run).and_then(|scaling| scaling.hold);
    assert_eq!(held.as_deref(), Some("`cpu` is missing: no replica was measured"));
    scaled
}

/// Steps the load to a level that needs `to` replicas.
fn step(run: &mut Run, to: u32, scaled: &mut ScalingStats) {
    let start = run.world.now;
    let (mut reached, mut ran) = (None, None);
    for _ in 0..60 {
        run_under_load(run, Duration::from_secs(1), |_| Some(f64::from(to)));
        let since = run.world.now.since(start);
        if reached.is_none() && target(run) == to {
            reached = Some(since);
        }
        if ran.is_none() && run.world.running_of("web").count() == to as usize {
            ran = Some(since);
        }
    }
    scaled.reached.push(reached.unwrap_or_else(|| panic!("not {to}: {}", run.describe())));
    scaled.ran.push(ran.unwrap_or_else(|| panic!("not {to} run: {}", run.describe())));
    let after = run_under_load(run, SCALE_DOWN_WINDOW, |_| Some(f64::from(to)));
    assert!(after.iter().all(|target| *target == to), "it stays: {after:?}");
}

/// The load drops and the coordinator dies within the window. Its successor remembers the earlier load, and waits at
/// most one extra window. Then metrics disappear while a coordinator dies, and nothing changes.
pub(crate) fn coordinators_die(run: &mut Run) {
    setup(run, 2);
    let up = run_under_load(run, 3 * DECISION_INTERVAL, |_| Some(6.0));
    assert_eq!(up.last(), Some(&6), "{up:?}");
    let before: Moment = run.world.now;
    let some = run.rng.below(200) + 20;
    run_under_load(run, Duration::from_secs(some), |_| Some(1.0));
    assert_eq!(target(run), 6, "within the window");
    let coordinator = run.world.coordinator_of(&shop_name());
    let decided = scaling(run).map(|scaling| scaling.decisions).unwrap_or_default();
    run.world.kill_agent(coordinator);
    run.world.fault_counts.coordinators_killed += 1;
    let mut fell = None;
    for _ in 0..2 * SCALE_DOWN_WINDOW.as_secs() + 120 {
        run_under_load(run, Duration::from_secs(1), |_| Some(1.0));
        if target(run) < 6 {
            fell = Some(run.world.now.since(before));
            break;
        }
    }
    let fell = fell.unwrap_or_else(|| panic!("it never shrinks: {}", run.describe()));
    assert!(
        fell >= SCALE_DOWN_WINDOW - DECISION_INTERVAL,
        "after {fell:?}, sooner than the window"
    );
    let known = scaling(run).map(|scaling| scaling.decisions).unwrap_or_default();
    assert!(known.starts_with(&decided), "the next coordinator goes on: {decided:?}, {known:?}");
    run.world.start_agent(coordinator);
    run.expect_settled("with the coordinator back");
    let coordinator = run.world.coordinator_of(&shop_name());
    let held = target(run);
    run_under_load(run, 2 * DECISION_INTERVAL, |_| None);
    run.world.kill_agent(coordinator);
    let blind = run_under_load(run, Duration::from_secs(900), |_| None);
    assert!(blind.iter().all(|target| *target == held), "nothing is known: {blind:?}");
    run.world.start_agent(coordinator);
    run.expect_settled("with both back");
}
