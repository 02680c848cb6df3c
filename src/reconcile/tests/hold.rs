//! Containers that users stop, pause, restart and signal.

use super::*;
use muster_model::{ContainerAction, ContainerRequest, Held, Replicas};

fn stopped(timeout: Option<u32>) -> Option<Hold> {
    Some(Hold { state: Held::Stopped, timeout })
}

fn held(state: Held) -> Option<Hold> {
    Some(Hold { state, timeout: None })
}

fn request(number: u64, action: ContainerAction) -> Option<ContainerRequest> {
    Some(ContainerRequest { number, action })
}

fn restart(number: u64) -> Option<ContainerRequest> {
    request(number, ContainerAction::restart(None))
}

fn running(bench: &mut Harness) {
    assert_eq!(describe(&bench.observe(&[container(1, 1, RUNNING)])), NOTHING);
}

/// Runs a step with the container in this state, and completes the operation that begins. There must be exactly one.
fn run_step(bench: &mut Harness, state: ContainerState, then: &[Container]) -> Vec<String> {
    let start = bench.observe(&[container(1, 1, state)]);
    bench.set_containers(then);
    start.iter().for_each(|(id, _)| bench.finish(*id, Ok(())));
    describe(&start)
}

#[test]
fn hold_overrides_restart_policy_until_released() {
    for policy in [RestartPolicy::Always, RestartPolicy::Never] {
        let mut bench = Harness::with_policy(policy);
        running(&mut bench);
        bench.hold = stopped(Some(3));
        let exited = container(1, 1, EXITED);
        let actions = run_step(&mut bench, RUNNING, std::slice::from_ref(&exited));
        assert_eq!(actions, ["stop c1.1 in 3 s"]);
        bench.wait(600_000);
        assert_eq!(describe(&bench.observe(std::slice::from_ref(&exited))), NOTHING, "{policy:?}");
        let status = bench.status();
        assert_eq!((status.phase, status.held), (Phase::Pending, Some(Held::Stopped)));

        bench.hold = None;
        assert_eq!(describe(&bench.step()), ["start c1.1"], "{policy:?}");
    }
}

#[test]
fn container_stopped_before_agent_start_is_released() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    bench.hold = held(Held::Stopped);
    assert_eq!(describe(&bench.observe(&[container(1, 1, DONE)])), NOTHING);
    let statuses = bench.statuses();
    let mut again = Harness::with_policy(RestartPolicy::Never);
    again.machine.restore_status(std::iter::once(statuses.as_slice()));
    assert_eq!(describe(&again.observe(&[container(1, 1, DONE)])), ["start c1.1"]);
}

#[test]
fn container_stopping_during_agent_crash_is_released() {
    let mut bench = Harness::with_policy(RestartPolicy::OnFailure { max_attempts: None });
    running(&mut bench);
    bench.hold = held(Held::Stopped);
    assert_eq!(describe(&bench.step()), ["stop c1.1"]);
    let statuses = bench.statuses();
    let mut again = Harness::with_policy(bench.deployment.restart);
    again.machine.restore_status(std::iter::once(statuses.as_slice()));
    assert_eq!(describe(&again.observe(&[container(1, 1, DONE)])), ["start c1.1"]);
}

#[test]
fn failed_stop_is_retried() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    running(&mut bench);
    bench.hold = held(Held::Stopped);
    let first = bench.step();
    bench.finish(first[0].0, Err("Docker hangs"));
    assert_eq!(describe(&bench.step()), NOTHING, "after a pause");
    assert_eq!(bench.status().reason.as_deref(), None);
    bench.wait(200);
    assert_eq!(describe(&bench.step()), ["stop c1.1"]);
}

#[test]
fn stopped_replica_gets_no_container_after_a_move() {
    let mut bench = Harness::new(&[assignment(1, 2)]);
    bench.hold = held(Held::Stopped);
    assert_eq!(describe(&bench.observe(&[])), NOTHING);
    assert_eq!(bench.status().held, Some(Held::Stopped));
    bench.hold = None;
    assert_eq!(describe(&bench.step()), ["run 1.2"]);
}

#[test]
fn removed_container_is_recreated_even_for_a_one_shot() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    running(&mut bench);
    bench.hold = held(Held::Removed);
    let exited = container(1, 1, EXITED);
    let actions = run_step(&mut bench, RUNNING, std::slice::from_ref(&exited));
    assert_eq!(actions, ["stop c1.1"]);
    assert_eq!(run_step(&mut bench, EXITED, &[]), ["remove c1.1"]);
    assert_eq!(bench.status().held, Some(Held::Removed));
    bench.hold = None;
    assert_eq!(describe(&bench.step()), ["run 1.1"]);
}

#[test]
fn kill_has_no_grace_period() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    running(&mut bench);
    bench.hold = held(Held::Killed);
    assert_eq!(describe(&bench.step()), ["send SIGKILL to c1.1"]);
}

#[test]
fn slowly_stopping_container_is_killed_once() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    running(&mut bench);
    bench.hold = held(Held::Stopped);
    let stop = bench.step();
    assert_eq!(describe(&stop), ["stop c1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING, "it is stopping");
    bench.hold = held(Held::Killed);
    let kill = bench.step();
    assert_eq!(describe(&kill), ["send SIGKILL to c1.1"]);
    bench.finish(kill[0].0, Ok(()));
    assert_eq!(describe(&bench.step()), NOTHING);
    bench.finish(stop[0].0, Ok(()));
    assert_eq!(describe(&bench.observe(&[container(1, 1, EXITED)])), NOTHING);
    assert_eq!(bench.status().held, Some(Held::Killed));
}

#[test]
fn restart_request_starts_a_stopped_container_once() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    bench.hold = held(Held::Stopped);
    assert_eq!(describe(&bench.observe(&[container(1, 1, DONE)])), NOTHING);
    (bench.hold, bench.request) = (None, restart(7));
    assert_eq!(run_step(&mut bench, DONE, &[container(1, 1, RUNNING)]), ["start c1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().request, 7);
}

#[test]
fn agent_unpauses_only_containers_it_paused() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    assert_eq!(describe(&bench.observe(&[container(1, 1, ContainerState::Paused)])), NOTHING);
    running(&mut bench);
    bench.hold = held(Held::Paused);
    let paused = container(1, 1, ContainerState::Paused);
    let actions = run_step(&mut bench, RUNNING, std::slice::from_ref(&paused));
    assert_eq!(actions, ["pause c1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING);
    let status = bench.status();
    assert_eq!((status.held, status.ready), (Some(Held::Paused), false));
    bench.hold = None;
    let runs = container(1, 1, RUNNING);
    assert_eq!(run_step(&mut bench, ContainerState::Paused, &[runs]), ["unpause c1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING);
}

#[test]
fn restart_request_runs_once_and_in_turn() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    running(&mut bench);
    (bench.request, bench.is_due) = (restart(7), false);
    assert_eq!(describe(&bench.step()), NOTHING, "others come first");
    bench.is_due = true;
    assert_eq!(run_step(&mut bench, RUNNING, &[container(1, 1, RUNNING)]), ["restart c1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().request, 7);

    let statuses = bench.statuses();
    let mut again = Harness::new(&[assignment(1, 1)]);
    again.request = restart(7);
    again.machine.restore_status(std::iter::once(statuses.as_slice()));
    running(&mut again);
    again.request = restart(8);
    assert_eq!(describe(&again.step()), ["restart c1.1"]);
}

#[test]
fn restarted_one_shot_completes_again() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    assert_eq!(describe(&bench.observe(&[container(1, 1, DONE)])), NOTHING);
    bench.request = restart(2);
    assert_eq!(run_step(&mut bench, DONE, &[container(1, 1, DONE)]), ["restart c1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().phase, Phase::Completed);
}

#[test]
fn container_created_after_a_request_does_not_restart() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    (bench.request, bench.is_due) = (restart(7), false);
    let run = bench.observe(&[]);
    bench.finish(run[0].0, Ok(()));
    bench.is_due = true;
    running(&mut bench);
}

#[test]
fn failed_signal_is_not_retried() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    running(&mut bench);
    bench.request = request(3, ContainerAction::Signal("SIGHUP".to_owned()));
    let start = bench.step();
    assert_eq!(describe(&start), ["send SIGHUP to c1.1"]);
    bench.finish(start[0].0, Err("refused"));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().phase, Phase::Running);
}

#[test]
fn replica_drains_before_restart() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.deployment.replicas = Replicas::Count(2);
    running(&mut bench);
    assert!(bench.status().ready);
    bench.request = restart(2);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert!(!bench.status().ready);
    bench.wait(1_000);
    assert_eq!(describe(&bench.step()), ["restart c1.1"]);
}

#[test]
fn recreate_request_runs_once_even_for_a_one_shot() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    assert_eq!(describe(&bench.observe(&[container(1, 1, DONE)])), NOTHING);
    bench.request = request(2, ContainerAction::Recreate);
    // An exited container is restarted after a backoff.
    bench.wait(60_000);
    assert_eq!(run_step(&mut bench, DONE, &[]), ["remove c1.1"]);
    let run = bench.step();
    let [(id, Operation::Run(_))] = run.as_slice() else { panic!("{:?}", describe(&run)) };
    bench.set_containers(&[container(1, 1, DONE)]);
    bench.finish(*id, Ok(()));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().request, 2);
}

#[test]
fn container_that_cannot_start_after_a_stop_is_recreated() {
    let mut bench = Harness::with_policy(RestartPolicy::Always);
    bench.hold = stopped(None);
    assert_eq!(describe(&bench.observe(&[container(1, 1, EXITED)])), NOTHING);
    bench.hold = None;
    let start = bench.step();
    bench.finish(start[0].0, Err("not a directory"));
    bench.request = request(2, ContainerAction::Recreate);
    bench.wait(60_000);
    assert_eq!(run_step(&mut bench, EXITED, &[]), ["remove c1.1"]);
    assert!(matches!(bench.step().as_slice(), [(_, Operation::Run(_))]));
}
