//! Containers that a person stops and starts with Docker.

use super::*;
use muster_model::{ContainerAction, Held};

const SECOND: i64 = 1_000_000_000;

fn running(started: i64) -> Container {
    Container { started: started * SECOND, ..container(1, 1, RUNNING) }
}

/// Returns a container that exited after `docker stop`, or otherwise without it.
fn exited(started: i64, was_stopped: bool) -> Container {
    let (started, ended) = (started * SECOND, (started + 5) * SECOND);
    Container { started, ended, was_stopped, ..container(1, 1, EXITED) }
}

fn start(number: u64) -> Option<ContainerRequest> {
    let action = ContainerAction::Restart { timeout: None, only_stopped: true };
    Some(ContainerRequest { number, action })
}

/// Waits longer than any backoff, and returns what begins then.
fn after_backoff(bench: &mut Harness, seen: &Container) -> Vec<String> {
    bench.observe(std::slice::from_ref(seen));
    bench.wait(120_000);
    describe(&bench.step())
}

#[test]
fn manually_stopped_container_stays_stopped_until_started() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[running(10)]);
    assert_eq!(after_backoff(&mut bench, &exited(10, true)), NOTHING);
    let status = bench.status();
    assert_eq!((status.held, status.phase), (Some(Held::Stopped), Phase::Pending));
    assert!(status.past.stopped_by_hand);
    // `docker start`
    assert_eq!(describe(&bench.observe(&[running(20)])), NOTHING);
    assert!(bench.status().ready);
    assert_eq!(
        after_backoff(&mut bench, &exited(20, false)),
        ["start c1.1"],
        "then it fails by itself"
    );
}

#[test]
fn up_starts_only_manually_stopped_containers() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[exited(10, true)]);
    bench.request = start(3);
    assert_eq!(describe(&bench.step()), ["restart c1.1"]);
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.request = start(3);
    assert_eq!(describe(&bench.observe(&[running(10)])), NOTHING);
    assert_eq!(bench.status().request, 3);
}

#[test]
fn container_stopped_by_the_agent_restarts() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let restart = bench.fall_ill(running(10));
    assert_eq!(describe(&restart), ["restart c1.1"]);
    bench.set_containers(&[exited(10, true)]);
    bench.finish(restart[0].0, Err("Docker hangs"));
    assert_eq!(after_backoff(&mut bench, &exited(10, true)), ["start c1.1"]);
}

/// Returns what an agent does after a restart with a container that exited, whose last reported status is this.
fn after_restart(status: &ReplicaStatus, containers: &[Container]) -> Vec<String> {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.machine.restore_status(std::iter::once(std::slice::from_ref(status)));
    bench.observe(containers);
    bench.wait(120_000);
    describe(&bench.step())
}

#[test]
fn restarted_agent_distinguishes_manual_stops_from_its_own() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[running(10)]);
    let runs = bench.status();
    assert_eq!(after_restart(&runs, &[exited(10, true)]), NOTHING, "a person stopped it");
    let sick = Container { health: Health::Unhealthy, ..running(10) };
    assert_eq!(describe(&bench.observe(&[sick])), ["restart c1.1"]);
    let restarts = bench.status();
    assert_eq!(after_restart(&restarts, &[exited(10, true)]), ["start c1.1"]);
}

#[test]
fn engine_restart_starts_all_containers() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[exited(10, true)]);
    let stopped = bench.status();
    // The engine has forgotten the request.
    let forgotten = exited(10, false);
    let other = |started| Container {
        id: "other".to_owned(),
        replica: ReplicaId { app: AppName::from("other"), ..replica(1) },
        ..running(started)
    };
    let containers = [forgotten.clone(), other(12)];
    assert_eq!(after_restart(&stopped, &containers), NOTHING, "only the agent restarted");
    let containers = [forgotten, other(60)];
    assert_eq!(after_restart(&stopped, &containers), ["start c1.1"]);
}
