//! Vertical autoscaling of running replicas. Containers keep their ids and start times across resizes, while
//! coordinators die, an engine rejects a resize, and the file turns the feature off.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::core::Event;
use muster_model::{
    Bounds, Container, Limits, Measured, MeasuredReplica, Peak, Revision, Sizing, Vertical,
};

use crate::simulator::apps::{service_mut, shop, shop_name};
use crate::simulator::run::Run;

const MIB: u64 = 1 << 20;
const SIZING_WINDOW: Duration = Duration::from_secs(60);
/// The limits in the file, and below, the limits that idle replicas end up with.
const FILE_LIMITS: (u64, u64) = (1_000, 256);
const IDLE: (u64, u64) = (230, 46);

/// The shop with limits for `web`, which are autoscaled if `vertical` is set.
fn sized(replicas: u32, vertical: bool) -> Revision {
    let mut revision = shop(replicas, "sized");
    let web = service_mut(&mut revision, "web");
    let resources = &mut web.container.resources;
    resources.cpu_limit_millis = Some(FILE_LIMITS.0);
    resources.memory_limit = Some(FILE_LIMITS.1 * MIB);
    web.vertical = vertical.then_some(Vertical {
        cpu_millis: Some(Bounds { min: 50, max: 2_000 }),
        memory: Some(Bounds { min: 32 * MIB, max: 1024 * MIB }),
        window_ms: SIZING_WINDOW.as_millis() as u64,
    });
    revision
}

fn sizing(run: &Run) -> Option<Sizing> {
    run.world.latest_plan()?.sizes.get(&"web".into()).cloned()
}

fn containers(run: &Run) -> Vec<Container> {
    run.world.running_of("web").collect()
}

/// Returns all containers with their start times.
fn starts(run: &Run) -> BTreeSet<(String, String, i64)> {
    containers(run).into_iter().map(|c| (c.name, c.id, c.started)).collect()
}

fn limits((millis, mib): (u64, u64)) -> Limits {
    Limits { cpu_millis: Some(millis), memory: Some(mib * MIB) }
}

fn all_have_limits(run: &Run, amounts: (u64, u64)) -> bool {
    let all = containers(run);
    !all.is_empty() && all.iter().all(|container| container.limits == limits(amounts))
}

/// Runs for `time` while every host reports its replicas' current usage and recommended size.
fn run_under_load(run: &mut Run, time: Duration, (cpus, mib): (f64, f64)) {
    for second in 0..time.as_secs() {
        if second.is_multiple_of(5) {
            for index in 0..run.n_hosts() {
                measure(run, index, cpus, mib * MIB as f64);
            }
        }
        run.world.run_for(Duration::from_secs(1));
    }
}

fn measure(run: &mut Run, index: usize, cpus: f64, memory: f64) {
    if run.world.hosts[index].core.is_none() {
        return;
    }
    let containers = run.world.containers_on(index, "web").into_iter();
    let replicas: Vec<MeasuredReplica> = containers
        .map(|container| MeasuredReplica {
            replica: container.replica,
            generation: container.generation,
            cpus: Some(cpus),
            memory: Some(memory),
        })
        .collect();
    let peak = Peak { cpus: 0.2, memory: 40.0 * MIB as f64 };
    let peaks = if replicas.is_empty() { BTreeMap::new() } else { [("web".into(), peak)].into() };
    let measured = Measured { replicas, peaks, ..Measured::default() };
    run.world.event(index, Event::Measured([(shop_name(), measured)].into()));
}

/// Runs the full lifecycle.
pub(crate) fn lifecycle(run: &mut Run) {
    run.deploy(&sized(3, true), "with `vertical`");
    let first = starts(run);
    assert!(all_have_limits(run, FILE_LIMITS), "{}", run.describe());
    let idle = (0.1, 30.0);
    run_under_load(run, 3 * SIZING_WINDOW, idle);
    assert!(all_have_limits(run, IDLE), "{:?} {}", sizing(run), run.describe());
    assert_eq!(starts(run), first, "nothing is started again");
    coordinators_die(run, idle);
    container_dies(run, idle);
    engine_rejects_resize(run);
    let before = starts(run);
    run.deploy(&sized(3, false), "without `vertical`");
    run.world.run_for(Duration::from_secs(10));
    assert!(all_have_limits(run, FILE_LIMITS), "the file counts again: {}", run.describe());
    assert_eq!(starts(run), before, "and nothing is started again");
}

/// The next coordinator keeps the assigned limits instead of recomputing them.
fn coordinators_die(run: &mut Run, idle: (f64, f64)) {
    let decided = sizing(run).expect("it is in the Plan").decisions;
    assert_eq!(decided.len(), 1, "{decided:?}");
    let before = starts(run);
    let coordinator = run.world.coordinator_of(&shop_name());
    run.world.kill_agent(coordinator);
    run.world.fault_counts.coordinators_killed += 1;
    // Too short for the host to count as permanently lost.
    run_under_load(run, Duration::from_secs(2), idle);
    run.world.start_agent(coordinator);
    run.expect_settled("with the coordinator back");
    run_under_load(run, 5 * SIZING_WINDOW, idle);
    assert_eq!(sizing(run).map(|sizing| sizing.decisions), Some(decided));
    assert!(all_have_limits(run, IDLE), "{}", run.describe());
    assert_eq!(starts(run), before, "nothing is started again");
}

/// A restarted or recreated container keeps its assigned limits.
fn container_dies(run: &mut Run, idle: (f64, f64)) {
    let victim = containers(run).remove(0);
    let host = run.world.hosts.iter().position(|host| {
        host.engine.truth(run.world.now).iter().any(|container| container.name == victim.name)
    });
    let host = host.expect("some host has it");
    run.world.hosts[host].engine.kill(&victim.id);
    run_under_load(run, Duration::from_secs(20), idle);
    run.expect_settled("with one started again");
    assert!(all_have_limits(run, IDLE), "{}", run.describe());
    run.deploy(&sized(4, true), "with one more");
    assert!(all_have_limits(run, IDLE), "a new one begins so: {}", run.describe());
    run.deploy(&sized(3, true), "with one less");
}

/// One host cannot change limits. This is reported, the others are resized, and no replica is disturbed.
fn engine_rejects_resize(run: &mut Run) {
    let before = starts(run);
    let (stubborn, _) = run.world.first_container("web");
    run.world.hosts[stubborn].engine.fix_limits(true);
    // The replicas hit their limit, so it is raised by 50 %.
    run_under_load(run, SIZING_WINDOW, (0.225, 30.0));
    let more = (350, IDLE.1);
    let refused = |run: &Run| {
        let host = run.world.hosts[stubborn].core();
        let view = host.view();
        let statuses = view.statuses().map(|(_, status)| status);
        statuses.filter_map(|status| status.not_resized.clone()).collect::<Vec<_>>()
    };
    let existing = run.world.hosts[stubborn].engine.truth(run.world.now);
    let names: Vec<String> = existing.into_iter().map(|container| container.name).collect();
    for container in containers(run) {
        let amounts = if names.contains(&container.name) { IDLE } else { more };
        assert_eq!(container.limits, limits(amounts), "{}", run.describe());
    }
    let reasons = refused(run);
    assert!(!reasons.is_empty(), "{}", run.describe());
    assert!(reasons.iter().all(|why| why.contains("the cgroup does not take it")), "{reasons:?}");
    run.world.fault_counts.refused_resizes += 1;
    run.world.hosts[stubborn].engine.fix_limits(false);
    run_under_load(run, 2 * SIZING_WINDOW, (0.28, 30.0));
    assert!(all_have_limits(run, more), "{:?} {}", sizing(run), run.describe());
    assert_eq!(refused(run), [""; 0]);
    assert_eq!(starts(run), before, "nothing is started again");
}
