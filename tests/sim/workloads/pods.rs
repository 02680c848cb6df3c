//! Services that join another service's network namespace.

use muster_model::ReplicaId;

use crate::simulator::apps::shop_with_companion;
use crate::simulator::run::Run;
use crate::simulator::scenario::{clear_faults, inject_fault};

/// Containers, agents and hosts fail while a pod runs and is updated. A container that joins a network ends up on the
/// same host as the network's owner, and starts after it.
pub(crate) fn pods(run: &mut Run) {
    run.deploy(&shop_with_companion(3, "1"), "with companions");
    check_colocated(run);
    for round in 0..4 {
        if run.rng.below(2) == 0 {
            run.up(&shop_with_companion(3, &format!("{round}")), "up");
        }
        for _ in 0..3 {
            inject_fault(run);
            run.wait_millis(100, 4_000);
        }
        let victim = run.random_host();
        if run.n_hosts() > 1 && run.rng.below(2) == 0 {
            run.world.power_off(victim);
        } else {
            run.world.kill_agent(victim);
        }
        run.wait_millis(100, 12_000);
        clear_faults(run);
        run.expect_settled("after a pod failed");
        check_colocated(run);
    }
}

fn check_colocated(run: &Run) {
    let now = run.world.now;
    let mut found = 0;
    for host in &run.world.hosts {
        let containers = host.engine.truth(now);
        for own in containers.iter().filter(|c| c.replica.service.as_str() == "beside") {
            let main = ReplicaId { service: "web".into(), ..own.replica.clone() };
            let is_it =
                |c: &&muster_model::Container| c.replica == main && c.generation == own.generation;
            let joined = containers.iter().find(is_it);
            let joined = joined.unwrap_or_else(|| panic!("alone: {}", run.describe()));
            assert!(own.started >= joined.started, "left behind: {}", run.describe());
            found += 1;
        }
    }
    assert_eq!(found, 3, "one beside each: {}", run.describe());
}
