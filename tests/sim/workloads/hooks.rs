//! Pre-start steps, and post-start and pre-stop hooks, while agents are killed.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_model::{ContainerSpec, Hook, Hooks, Revision, Step};

use crate::simulator::apps::{service_mut, shop};
use crate::simulator::run::Run;

fn hook(word: &str) -> Vec<Hook> {
    vec![Hook { command: vec![word.to_owned()], ..Hook::default() }]
}

/// The shop with one shared pre-start step for `web`, one step per replica, and hooks in the containers.
fn with_hooks(replicas: u32, tag: &str) -> Revision {
    let mut revision = shop(replicas, tag);
    let step = |per_replica| Step {
        container: ContainerSpec { image: "job:1".to_owned(), ..ContainerSpec::default() },
        networks: vec!["default".into()],
        per_replica,
    };
    service_mut(&mut revision, "web").container.hooks = Hooks {
        pre_start: vec![step(false), step(true)],
        post_start: hook("hello"),
        pre_stop: hook("bye"),
    };
    revision
}

/// How often a command was run in each container, on all hosts.
fn exec_counts(run: &Run, word: &str) -> BTreeMap<(usize, String), usize> {
    let mut counts = BTreeMap::new();
    for (index, host) in run.world.hosts.iter().enumerate() {
        for (_, id, command) in host.engine.executed() {
            if command == &[word] {
                *counts.entry((index, id.clone())).or_default() += 1;
            }
        }
    }
    counts
}

/// Without faults, every hook runs the expected number of times.
pub(crate) fn calm(run: &mut Run) {
    let n_steps = |run: &Run| -> u64 { run.world.hosts.iter().map(|h| h.engine.n_steps()).sum() };
    run.deploy(&with_hooks(3, "1"), "with hooks");
    assert_eq!(n_steps(run), 1 + 3, "one for all, and one for each");
    assert_eq!(exec_counts(run, "hello").len(), 3);
    run.apply(&with_hooks(5, "1"), "scale", "after scaling");
    assert_eq!(n_steps(run), 1 + 5, "what is for all is not run again for more replicas");
    run.deploy(&with_hooks(5, "2"), "after an update");
    assert_eq!(n_steps(run), 1 + 5 + 1 + 5, "a changed spec runs all of them again");
    assert_eq!(exec_counts(run, "bye").len(), 5, "each old copy was told");
    let hello = exec_counts(run, "hello");
    assert_eq!(hello.len(), 10);
    assert!(hello.values().all(|n| *n == 1), "{hello:?}");
    // A container that exits on its own gets no pre-stop hook, but every start runs the post-start hook.
    let (victim, id) = run.world.first_container("web");
    run.world.hosts[victim].engine.kill(&id);
    run.world.fault_counts.killed += 1;
    run.world.observe(victim);
    run.expect_settled("after one was killed");
    assert_eq!(exec_counts(run, "bye").len(), 5);
    assert_eq!(exec_counts(run, "hello")[&(victim, id)], 2);
    for (host, left) in
        run.world.hosts.iter().map(|host| (&host.name, host.engine.truth(run.world.now)))
    {
        assert!(left.iter().all(|container| container.step.is_none()), "{host} keeps steps");
    }
}

/// Agents are killed during steps and hooks, and their successors resume them.
pub(crate) fn agents_die(run: &mut Run) {
    for round in 0..3 {
        run.up(&with_hooks(4, &format!("{round}")), "up");
        for _ in 0..4 {
            run.crash_an_agent(2_000);
        }
        run.expect_settled("after agents died");
        let hello = exec_counts(run, "hello");
        for (index, host) in run.world.hosts.iter().enumerate() {
            for container in host.engine.truth(run.world.now) {
                assert!(container.step.is_none(), "a step was left behind: {container:?}");
                let is_web = container.replica.service.as_str() == "web";
                let has_run = hello.contains_key(&(index, container.id.clone()));
                assert!(!is_web || has_run, "nobody greeted {container:?}");
            }
        }
    }
    // A restarted agent does not repeat the post-start hooks of running containers.
    let before = exec_counts(run, "hello");
    for host in 0..run.n_hosts() {
        run.world.kill_agent(host);
        run.world.run_for(Duration::from_millis(300));
        run.world.start_agent(host);
    }
    run.expect_settled("after all agents came back");
    assert_eq!(exec_counts(run, "hello"), before);
}
