//! Tests duplicate replicas and index conflicts in global services.

use crate::testing::{Cluster, deployment, host, host_number, revision, short};
use muster_model::{Assignment, Deployment, Generation, Plan, Replicas, Revision};

fn global(sequence: u64, image: &str) -> Revision {
    let every = Deployment { replicas: Replicas::Global, ..deployment(image, 1) };
    revision(sequence, &[("every", every)])
}

/// Returns `plan` with its assignments replaced by `(index, host, generation)` tuples.
fn with_replicas(plan: &Plan, number: u64, replicas: &[(u32, usize, u64)]) -> Plan {
    let assign = |&(index, on, generation): &(u32, usize, u64)| {
        let (host, generation) = (host(on), Generation(generation));
        let mut assignment = Assignment { host, generation, ..plan.assignments[0].clone() };
        assignment.replica.index = index;
        assignment
    };
    Plan { number, assignments: replicas.iter().map(assign).collect(), ..plan.clone() }
}

fn host_numbers(plan: &Plan) -> Vec<usize> {
    let mut all: Vec<usize> = plan.assignments.iter().map(|a| host_number(&a.host)).collect();
    all.sort_unstable();
    all
}

#[test]
fn partition_survivor_replaces_the_new_replica_on_its_host() {
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(global(1, "a"));
    cluster.planned_by(2, with_replicas(&before, 10, &[(1, 1, 1), (2, 3, 1)]));
    cluster.report(|_| {});
    // Our side saw host 3 before it saw the plan of the other side.
    cluster.planned_by(1, with_replicas(&before, 20, &[(1, 1, 1), (2, 2, 1), (3, 3, 1)]));
    let merged = cluster.plan().unwrap();
    assert_eq!(short(&merged), ["every/1@h1.g1", "every/2@h3.g1", "every/3@h2.g2"]);
    assert_eq!(short(&cluster.settle()), short(&merged));
}

#[test]
fn older_copy_on_another_host_does_not_replace_a_running_replica() {
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(global(1, "a"));
    let ours = [(1, 1, 1), (2, 2, 2)];
    // Both copies of index 2 are up.
    cluster.planned_by(1, with_replicas(&before, 10, &[ours[0], ours[1], (2, 3, 1)]));
    cluster.report(|_| {});
    cluster.planned_by(2, with_replicas(&before, 11, &[(2, 3, 1)]));
    cluster.planned_by(1, with_replicas(&before, 20, &ours));
    let merged = cluster.plan().unwrap();
    assert_eq!(short(&merged), ["every/1@h1.g1", "every/2@h2.g2", "every/3@h3.g1"]);
    assert_eq!(merged.away, []);
}

#[test]
fn duplicate_from_an_earlier_plan_is_removed() {
    let mut cluster = Cluster::new(2);
    let before = cluster.deploy(global(1, "a"));
    cluster.planned_by(1, with_replicas(&before, 10, &[(1, 1, 1), (2, 2, 1), (3, 2, 1)]));
    cluster.report(|status| status.ready = status.replica.index != 2);
    assert_eq!(short(&cluster.plan().unwrap()), ["every/1@h1.g1", "every/3@h2.g1"]);
}

#[test]
fn replicated_service_that_becomes_global_keeps_one_replica_per_host() {
    for image in ["a", "b"] {
        let mut cluster = Cluster::running(2, revision(1, &[("every", deployment("a", 5))]));
        assert_eq!(host_numbers(&cluster.deploy(global(2, image))), [1, 2], "image {image}");
    }
}

#[test]
fn host_drained_during_an_update_keeps_no_old_copy() {
    let mut cluster = Cluster::running(2, global(1, "a"));
    cluster.submit(global(2, "b"));
    let updating = cluster.plan().unwrap();
    assert_eq!(short(&updating), ["-every/1@h1.g1", "every/1@h1.g2", "every/2@h2.g1"]);
    cluster.drain(1);
    assert_eq!(host_numbers(&cluster.settle()), [2]);
}
