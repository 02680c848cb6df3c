//! Init containers, and hooks after the start and before the stop.

use super::*;
use muster_model::{Hook, Hooks, Step};

fn hook(word: &str) -> Hook {
    Hook { command: vec![word.to_owned()], ..Hook::default() }
}

fn init_hooks(per_replica: &[bool]) -> Hooks {
    let step = |per_replica| Step { container: <_>::default(), networks: Vec::new(), per_replica };
    Hooks { pre_start: per_replica.iter().copied().map(step).collect(), ..Hooks::default() }
}

fn setup(hooks: Hooks, leads: bool) -> Harness {
    let mut bench = Harness::new(&[Assignment { leads, ..assignment(1, 1) }]);
    bench.deployment.container.hooks = hooks;
    bench
}

/// Returns an init container of replica 1, generation 1.
fn step(number: u32, state: ContainerState) -> Container {
    let (id, name) = (format!("s{number}"), format!("shop-web-1.1-pre{}", number + 1));
    Container { id, name, step: Some(number), ..container(1, 1, state) }
}

#[test]
fn init_containers_run_in_order_before_the_main_container() {
    let mut bench = setup(init_hooks(&[false, true]), true);
    let first = bench.observe(&[]);
    assert_eq!(describe(&first), ["run 1.1 step 0"]);
    assert_eq!(describe(&bench.observe(&[step(0, RUNNING)])), NOTHING);
    bench.finish(first[0].0, Ok(()));
    assert_eq!(describe(&bench.step()), NOTHING, "it is not over");
    let status = bench.status();
    assert_eq!((status.phase, status.ready), (Phase::Starting, false));
    assert_eq!(status.reason.as_deref(), Some("is running its pre_start step 1 of 2"));
    let second = bench.observe(&[step(0, DONE)]);
    assert_eq!(describe(&second), ["run 1.1 step 1"]);
    bench.finish(second[0].0, Ok(()));
    let third = bench.observe(&[step(0, DONE), step(1, DONE)]);
    assert_eq!(describe(&third), ["run 1.1"]);
    bench.finish(third[0].0, Ok(()));
    let containers = [step(0, DONE), step(1, DONE), container(1, 1, RUNNING)];
    assert_eq!(
        describe(&bench.observe(&containers)),
        ["remove s0", "remove s1"],
        "they are not needed"
    );
    assert!(bench.status().ready);
    // Restarts do not run the init containers again.
    bench.observe(&[container(1, 1, EXITED)]);
    bench.wait(200);
    assert_eq!(describe(&bench.step()), ["start c1.1"]);
}

#[test]
fn init_containers_resume_after_agent_crash() {
    let hooks = init_hooks(&[true, true]);
    assert_eq!(describe(&setup(hooks.clone(), false).observe(&[step(0, RUNNING)])), NOTHING);
    assert_eq!(
        describe(&setup(hooks.clone(), false).observe(&[step(0, DONE)])),
        ["run 1.1 step 1"]
    );
    let created = step(0, ContainerState::Created);
    assert_eq!(describe(&setup(hooks, false).observe(&[created])), ["run 1.1 step 0"]);
}

#[test]
fn one_time_init_containers_run_on_the_lead_replica() {
    let hooks = init_hooks(&[false, true]);
    assert_eq!(describe(&setup(hooks, false).observe(&[])), ["run 1.1 step 1"]);
}

#[test]
fn failed_init_container_is_reported_and_retried_with_backoff() {
    let mut bench = setup(init_hooks(&[true]), false);
    for failures in 1..4 {
        assert_eq!(describe(&bench.observe(&[step(0, EXITED)])), NOTHING);
        assert_eq!(describe(&bench.step()), NOTHING, "counted once");
        let status = bench.status();
        assert_eq!((status.phase, status.failures), (Phase::Failed, failures));
        let why = "pre_start step 1 exited with code 1; run `muster logs web` for details";
        assert_eq!(status.reason.as_deref(), Some(why));
        bench.now = bench.machine.next_deadline().expect("it waits");
        let removed = bench.step();
        assert_eq!(describe(&removed), ["remove s0"]);
        bench.observe(&[]);
        bench.finish(removed[0].0, Ok(()));
        let again = bench.step();
        assert_eq!(describe(&again), ["run 1.1 step 0"]);
        bench.finish(again[0].0, Ok(()));
    }
}

#[test]
fn failed_init_container_fails_a_one_shot() {
    let mut bench = setup(init_hooks(&[true]), false);
    bench.deployment.restart = RestartPolicy::Never;
    assert_eq!(describe(&bench.observe(&[step(0, EXITED)])), NOTHING);
    bench.wait(60_000);
    assert_eq!(describe(&bench.step()), NOTHING);
    let status = bench.status();
    assert_eq!((status.phase, status.container.is_some()), (Phase::Failed, true));
    // This status tells the coordinator that the one-shot is over, and `up` runs it again.
    assert_eq!((status.exit_code, status.again), (Some(1), None));
}

#[test]
fn obsolete_init_containers_are_removed_before_new_ones_start() {
    let mut bench = setup(init_hooks(&[true]), false);
    bench.want(&[assignment(1, 2)]);
    let removed = bench.observe(&[step(0, RUNNING)]);
    assert_eq!(describe(&removed), ["remove s0"]);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(describe(&bench.observe(&[])), ["run 1.2 step 0"]);
}

fn post_start_hooks() -> Hooks {
    Hooks { post_start: vec![hook("a"), hook("b")], ..Hooks::default() }
}

#[test]
fn post_start_runs_once_before_traffic() {
    let mut bench = setup(post_start_hooks(), false);
    let run = bench.observe(&[]);
    assert_eq!(describe(&bench.observe(&[container(1, 1, RUNNING)])), NOTHING);
    bench.finish(run[0].0, Ok(()));
    let greet = bench.step();
    assert_eq!(describe(&greet), ["greet c1.1 2"]);
    assert!(!bench.status().ready);
    bench.finish(greet[0].0, Ok(()));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert!(bench.status().ready);
    // Each start runs its own hooks.
    bench.observe(&[container(1, 1, EXITED)]);
    bench.wait(200);
    let start = bench.step();
    assert_eq!(describe(&start), ["start c1.1"]);
    bench.observe(&[container(1, 1, RUNNING)]);
    bench.finish(start[0].0, Ok(()));
    assert_eq!(describe(&bench.step()), ["greet c1.1 2"]);
}

#[test]
fn failed_post_start_fails_the_replica_regardless_of_exit_code() {
    let mut bench = setup(post_start_hooks(), false);
    bench.deployment.restart = RestartPolicy::OnFailure { max_attempts: None };
    let greet = bench.observe(&[container(1, 1, RUNNING)]);
    assert_eq!(describe(&greet), ["greet c1.1 2"]);
    // When the container is stopped because of the failure, it exits with code 0.
    bench.observe(&[container(1, 1, DONE)]);
    bench.finish(greet[0].0, Err("post_start 1 exited with code 3"));
    assert_eq!(describe(&bench.step()), NOTHING);
    let status = bench.status();
    assert_eq!((status.phase, status.failures), (Phase::Backoff, 1));
    assert_eq!(status.reason.as_deref(), Some("post_start 1 exited with code 3"));
    bench.wait(200);
    assert_eq!(describe(&bench.step()), ["start c1.1"]);
}

#[test]
fn restarted_agent_skips_post_start_if_reported_running() {
    let mut before = setup(post_start_hooks(), false);
    let run = before.observe(&[container(1, 1, RUNNING)]);
    let mut status = before.status();
    assert_eq!(status.phase, Phase::Starting, "the agent is killed while it greets");
    let mut after = setup(post_start_hooks(), false);
    after.machine.restore_status([std::slice::from_ref(&status)].into_iter());
    assert_eq!(describe(&after.observe(&[container(1, 1, RUNNING)])), ["greet c1.1 2"]);
    before.finish(run[0].0, Ok(()));
    before.step();
    status = before.status();
    assert_eq!(status.phase, Phase::Running, "the agent is killed when it has greeted");
    let mut after = setup(post_start_hooks(), false);
    after.machine.restore_status([std::slice::from_ref(&status)].into_iter());
    assert_eq!(describe(&after.observe(&[container(1, 1, RUNNING)])), NOTHING);
    assert!(after.status().ready);
}

#[test]
fn pre_stop_runs_only_in_running_containers() {
    let pre_stop = Some(PreStopHooks { hooks: vec![hook("bye")], limit_ms: 10_000 });
    let with = |state| Container { farewell: pre_stop.clone(), ..container(1, 1, state) };
    let mut bench = Harness::new(&[]);
    bench.known.insert(app(), KnownApp { intent: Intent::Remove, ..KnownApp::default() });
    assert_eq!(describe(&bench.observe(&[with(RUNNING)])), ["remove c1.1 after 1"]);
    let mut bench = Harness::new(&[]);
    assert_eq!(describe(&bench.observe(&[with(EXITED)])), ["remove c1.1"]);
    let mut bench = Harness::new(&[assignment(1, 1)]);
    assert_eq!(describe(&bench.fall_ill(with(RUNNING))), ["restart c1.1 after 1"]);
}

#[test]
fn terminating_replica_is_reported_until_gone_across_restarts() {
    let mut before = Harness::new(&[assignment(1, 1)]);
    before.observe(&[container(1, 1, RUNNING)]);
    let status = before.status();
    // The agent is killed, and the container is no longer wanted when the next agent starts.
    let mut after = Harness::new(&[]);
    after.machine.restore_status([std::slice::from_ref(&status)].into_iter());
    after.set_containers(&[container(1, 1, RUNNING)]);
    let reported = |bench: &mut Harness| {
        let mut machine = bench.machine.clone();
        machine.statuses(WallSeconds(0), &[]).remove(&app()).unwrap_or_default()
    };
    assert_eq!(reported(&mut after).len(), 1, "before it decides anything");
    after.step();
    assert_eq!(reported(&mut after)[0].phase, Phase::Stopping);
    after.observe(&[]);
    assert_eq!(reported(&mut after), []);
}

#[test]
fn unassigned_replica_is_reported_while_the_engine_creates_its_container() {
    for (progress, expected) in [(Phase::Pulling, None), (Phase::Running, Some(Phase::Stopping))] {
        let mut bench = Harness::new(&[assignment(1, 1)]);
        let (operation, _) = bench.observe(&[])[0];
        bench.machine.handle_progress(operation, progress, None);
        bench.want(&[]);
        let all = bench.machine.statuses(WallSeconds(0), &[]);
        assert_eq!(all.values().flatten().next().map(|status| status.phase), expected);
    }
}

#[test]
fn unassigned_replica_is_reported_before_its_removal_begins() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[container(1, 1, RUNNING)]);
    bench.want(&[]);
    assert_eq!(bench.status().phase, Phase::Stopping, "before it decides anything");

    let mut bench = Harness::new(&[assignment(1, 1)]);
    assert_eq!(describe(&bench.fall_ill(container(1, 1, RUNNING))), ["restart c1.1"]);
    bench.want(&[]);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().phase, Phase::Stopping, "while another operation is pending");

    bench.known.clear();
    bench.step();
    assert_eq!(bench.machine.statuses(WallSeconds(0), &[]), BTreeMap::new(), "of an unknown app");
}
