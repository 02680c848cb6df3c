//! Updates in small clusters that fail, wait, or are rolled back.

use crate::testing::{Cluster, deployment, host, n_outgoing, revision, short};
use muster_model::{
    Canary, FailureAction, Generation, Health, Phase, Plan, PullStatus, ReplicaStatus, Revision,
    RolloutOrder, ServiceName, Stage, UpdatePolicy,
};

fn web(sequence: u64, replicas: u32, image: &str, policy: UpdatePolicy) -> Revision {
    let mut web = deployment(image, replicas);
    web.update = policy;
    revision(sequence, &[("web", web)])
}

fn stage(plan: &Plan) -> Option<Stage> {
    plan.rollouts.get(&"web".into()).map(|rollout| rollout.stage)
}

/// Reports every replica with this spec as unhealthy, and all others as ready.
fn report_unhealthy(hash: &str) -> impl Fn(&mut ReplicaStatus) + '_ {
    move |status| {
        if status.spec_hash == hash {
            (status.health, status.ready) = (Health::Unhealthy, false);
        }
    }
}

/// Returns the number of replicas with the given spec, and with others.
fn count(plan: &Plan, hash: &str) -> (usize, usize) {
    let current = plan.assignments.iter().filter(|a| !a.outgoing);
    let (old, new): (Vec<_>, Vec<_>) = current.partition(|a| a.spec_hash == hash);
    (old.len(), new.len())
}

/// Returns a cluster that runs four replicas of `a`, with the hash of its spec and that of `b`, which was submitted.
fn updating(policy: UpdatePolicy) -> (Cluster, String, String) {
    let mut cluster = Cluster::new(2);
    cluster.submit(web(1, 4, "a", policy));
    let old = cluster.settle().assignments[0].spec_hash.clone();
    cluster.submit(web(2, 4, "b", policy));
    let plan = cluster.plan().expect("it is another spec");
    assert_eq!(stage(&plan), Some(Stage::Rolling));
    let new = plan.assignments.iter().find(|a| a.spec_hash != old).expect("one is replaced");
    let new = new.spec_hash.clone();
    (cluster, old, new)
}

#[test]
fn row_31_never_healthy_spec_stays_rolled_back() {
    let (mut cluster, old, new) = updating(UpdatePolicy::default());
    let plan = cluster.settle_with(report_unhealthy(&new));
    assert_eq!(stage(&plan), Some(Stage::RolledBack));
    assert_eq!(count(&plan, &old), (4, 0), "{:?}", short(&plan));
    assert_eq!(plan.revision, *cluster.state.winner(&plan.app).unwrap().id());
    let message = "replica `web/1` is not healthy: its health check is failing";
    assert_eq!(plan.rollouts[&"web".into()].reason.as_deref(), Some(message));
    assert_eq!(plan.undone[&plan.revision], format!("`web`: {message}"));
    // Additional replicas get the spec that is running.
    let plan = cluster.deploy(web(3, 6, "b", UpdatePolicy::default()));
    assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::RolledBack), (6, 0)));
    // Another spec starts another update, but a rollback still restores the last healthy spec.
    cluster.submit(web(4, 6, "c", UpdatePolicy::default()));
    let plan = cluster.plan().unwrap();
    assert_eq!(stage(&plan), Some(Stage::Rolling));
    assert_eq!(plan.rollouts[&"web".into()].from.spec_hash, old);
    assert_eq!(stage(&cluster.settle()), None);
}

/// Starts an update from `a` to `b` while all four replicas are unready. Returns the cluster and the old spec hash.
fn updating_while_unready(policy: UpdatePolicy) -> (Cluster, String) {
    let mut cluster = Cluster::running(2, web(1, 4, "a", policy));
    let old = cluster.current().assignments[0].spec_hash.clone();
    cluster.report(report_unhealthy(&old));
    cluster.submit(web(2, 4, "b", policy));
    assert_eq!(count(&cluster.plan().unwrap(), &old), (0, 4));
    (cluster, old)
}

#[test]
fn unready_replicas_stay_until_their_successors_are_healthy() {
    let (mut cluster, old) = updating_while_unready(UpdatePolicy::default());
    let plan = cluster.settle_with(|status| {
        if status.spec_hash != old {
            (status.health, status.ready) = (Health::Starting, false);
        }
    });
    let serving = cluster.look(|view| plan.assignments.iter().filter(|a| view.serves(a)).count());
    assert_eq!((n_outgoing(&plan), serving), (4, 4), "{:?}", short(&plan));
    let plan = cluster.settle();
    assert_eq!((stage(&plan), count(&plan, &old), n_outgoing(&plan)), (None, (0, 4), 0));
}

#[test]
fn unready_replicas_honor_stop_first() {
    let policy = UpdatePolicy { start_first: Some(false), ..UpdatePolicy::default() };
    assert_eq!(n_outgoing(&updating_while_unready(policy).0.current()), 0);
}

#[test]
fn rollback_to_a_broken_spec_leaves_one_copy_of_each_replica() {
    let (mut cluster, old) = updating_while_unready(UpdatePolicy::default());
    let plan =
        cluster.settle_with(|status| (status.health, status.ready) = (Health::Unhealthy, false));
    assert_eq!(stage(&plan), Some(Stage::RollbackPaused));
    assert_eq!((count(&plan, &old), n_outgoing(&plan)), ((4, 0), 0), "{:?}", short(&plan));
}

#[test]
fn rollout_is_retried_on_request() {
    let (mut cluster, old, new) = updating(UpdatePolicy::default());
    cluster.settle_with(report_unhealthy(&new));
    let mut again = web(3, 4, "b", UpdatePolicy::default());
    again.deployments.get_mut(&"web".into()).unwrap().attempt = 1;
    cluster.submit(again);
    assert_eq!(stage(&cluster.plan().unwrap()), Some(Stage::Rolling));
    let plan = cluster.settle();
    assert_eq!((stage(&plan), count(&plan, &old)), (None, (0, 4)), "it is healthy now");
}

#[test]
fn row_28_29_rollout_tolerates_one_exit_but_not_two() {
    let (mut cluster, old, new) = updating(UpdatePolicy::default());
    let exited = |restarts, failures| {
        let new = new.clone();
        move |status: &mut ReplicaStatus| {
            if status.spec_hash == new {
                (status.phase, status.ready) = (Phase::Backoff, false);
                (status.restarts, status.failures) = (restarts, failures);
                status.reason = Some("killed: out of memory (limit 64M)".to_owned());
                status.container = Some("web".to_owned());
            }
        }
    };
    cluster.report(exited(0, 1));
    assert_eq!(cluster.plan(), None, "once is forgiven");
    cluster.report(exited(1, 2));
    let plan = cluster.plan().unwrap();
    assert_eq!(stage(&plan), Some(Stage::RollingBack));
    let reason = plan.rollouts[&"web".into()].reason.clone().unwrap();
    assert!(reason.ends_with("(it exited 2 times): killed: out of memory (limit 64M)"), "{reason}");
    assert_eq!(count(&cluster.settle(), &old), (4, 0));
}

#[test]
fn row_30_missing_image_fails_the_rollout_after_retries() {
    let (mut cluster, old, new) = updating(UpdatePolicy::default());
    let refused = |failures| {
        let new = new.clone();
        move |status: &mut ReplicaStatus| {
            if status.spec_hash == new {
                (status.phase, status.ready, status.failures) = (Phase::Failed, false, failures);
                status.reason = Some("no such image".to_owned());
            }
        }
    };
    cluster.report(refused(4));
    assert_eq!(cluster.plan(), None, "a host that has it may not have said so");
    // A host without a working Docker says nothing about an image.
    for n in 1..=2 {
        cluster.change(n, |facts| facts.engine_version.clear());
    }
    cluster.report(refused(9));
    assert_eq!(stage(&cluster.current()), Some(Stage::Rolling));
    cluster.plan();
    assert_eq!(stage(&cluster.current()), Some(Stage::Rolling));
    for n in 1..=2 {
        cluster.change(n, |facts| facts.engine_version = "20.10".to_owned());
    }
    cluster.report(refused(9));
    let plan = cluster.plan().unwrap();
    assert_eq!(stage(&plan), Some(Stage::RollingBack));
    assert_eq!(count(&cluster.settle(), &old), (4, 0));
}

#[test]
fn paused_rollout_waits_for_a_user_decision() {
    let policy = UpdatePolicy { failure_action: FailureAction::Pause, ..UpdatePolicy::default() };
    let decide = |order: RolloutOrder| {
        let (mut cluster, old, new) = updating(policy);
        let plan = cluster.settle_with(report_unhealthy(&new));
        assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::Paused), (3, 1)));
        assert_eq!(n_outgoing(&plan), 1, "its old copy runs");
        let mut decided = web(3, 4, "b", policy);
        decided.deployments.get_mut(&"web".into()).unwrap().order = Some(order);
        cluster.submit(decided);
        (cluster, old, new)
    };
    let (mut cluster, old, _) = decide(RolloutOrder::Abort);
    let plan = cluster.settle();
    assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::RolledBack), (4, 0)));
    let (mut cluster, old, new) = decide(RolloutOrder::Force);
    let plan = cluster.settle_with(report_unhealthy(&new));
    assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::Rolling), (0, 4)));
    assert_eq!(n_outgoing(&plan), 4, "nothing is lost");
    assert_eq!(stage(&cluster.settle()), None, "they became healthy");
}

#[test]
fn rollout_honors_max_failure_ratio() {
    let policy = |max_failure_ratio| UpdatePolicy { max_failure_ratio, ..UpdatePolicy::default() };
    for (ratio, final_stage) in [(0.0, Some(Stage::RolledBack)), (0.25, Some(Stage::Rolling))] {
        let (mut cluster, _, new) = updating(policy(ratio));
        let plan = cluster.settle_with(|status| {
            if status.spec_hash == new && status.replica.index == 1 {
                (status.health, status.ready) = (Health::Unhealthy, false);
            }
        });
        assert_eq!(stage(&plan), final_stage, "{ratio}: {:?}", short(&plan));
        if ratio > 0.0 {
            assert_eq!(count(&plan, &new), (4, 0), "the others were replaced all the same");
        }
    }
}

#[test]
fn canary_count_holds_when_replicas_move() {
    let policy =
        UpdatePolicy { canary: Some(Canary::Count(1)), parallelism: 3, ..UpdatePolicy::default() };
    let (mut cluster, old, _) = updating(policy);
    let plan = cluster.settle();
    assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::Canary), (3, 1)));
    cluster.drain(2);
    let plan = cluster.settle();
    assert!(plan.assignments.iter().all(|a| a.host == host(1)), "{:?}", short(&plan));
    assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::Canary), (3, 1)));
    // Additional replicas get the old spec.
    cluster.submit(web(3, 6, "b", policy));
    assert_eq!(count(&cluster.settle(), &old), (5, 1));
    let mut promoted = web(4, 6, "b", policy);
    promoted.deployments.get_mut(&"web".into()).unwrap().order = Some(RolloutOrder::Promote);
    let plan = cluster.deploy(promoted);
    assert_eq!((stage(&plan), count(&plan, &old)), (None, (0, 6)));
}

#[test]
fn failing_rollback_is_not_retried_forever() {
    let (mut cluster, old, new) = updating(UpdatePolicy::default());
    let all_unhealthy = |status: &mut ReplicaStatus| {
        if status.spec_hash == new || status.generation > Generation(1) {
            (status.health, status.ready) = (Health::Unhealthy, false);
        }
    };
    let plan = cluster.settle_with(all_unhealthy);
    assert_eq!((stage(&plan), count(&plan, &old)), (Some(Stage::RollbackPaused), (4, 0)));
    let outgoing = plan.assignments.iter().filter(|a| a.outgoing && a.spec_hash == old).count();
    assert_eq!(outgoing, 1, "the copy that ran before runs on: {:?}", short(&plan));
}

#[test]
fn rollback_revision_is_retained_while_needed() {
    let (mut cluster, old, new) = updating(UpdatePolicy::default());
    let first = cluster.current().rollouts[&"web".into()].from.revision.clone();
    cluster.settle_with(report_unhealthy(&new));
    for sequence in 3..30 {
        let replicas = 4 + u32::try_from(sequence % 2).unwrap();
        cluster.deploy(web(sequence, replicas, "b", Default::default()));
    }
    assert!(cluster.state.revision(&"shop".into(), &first).is_some());
    assert_eq!(count(&cluster.current(), &old), (5, 0));
    // Afterwards, the revision is part of the history like any other.
    cluster.deploy(web(30, 4, "c", UpdatePolicy::default()));
    assert!(cluster.state.revision(&"shop".into(), &first).is_none());
}

#[test]
fn replica_with_anonymous_volumes_is_replaced_on_the_same_host() {
    for (own_data, expected) in [(true, 0), (false, 1)] {
        let mut cluster = Cluster::new(2);
        cluster.submit(web(1, 1, "a", UpdatePolicy::default()));
        let before = cluster.settle().assignments[0].host.clone();
        // The other host has more room now.
        cluster.report(|status| status.own_data = own_data);
        cluster.submit(web(2, 1, "b", UpdatePolicy::default()));
        let plan = cluster.plan().expect("it is another spec");
        assert_eq!(n_outgoing(&plan), expected, "copies that still run: {:?}", short(&plan));
        if own_data {
            assert_eq!(plan.assignments[0].host, before);
        }
    }
}

#[test]
fn update_waits_for_a_replica_in_its_start_period() {
    let (mut cluster, _, new) = updating(UpdatePolicy::default());
    let plan = cluster.settle_with(|status| {
        report_unhealthy(&new)(status);
        status.past.in_start_period = status.spec_hash == new;
    });
    assert_eq!(stage(&plan), Some(Stage::Rolling));
    let plan = cluster.settle_with(|status| {
        report_unhealthy(&new)(status);
        status.past.id = Some(status.spec_hash.clone());
    });
    assert_eq!(stage(&plan), Some(Stage::RolledBack));
    assert_eq!(plan.rollouts[&"web".into()].failed_container, Some(new));
}

#[test]
fn spec_that_was_never_ready_is_not_restored() {
    let crash = |status: &mut ReplicaStatus| {
        (status.phase, status.ready, status.past.never_ready) = (Phase::Backoff, false, true);
        (status.restarts, status.failures) = (3, 4);
    };
    let mut cluster = Cluster::new(2);
    cluster.submit(web(1, 2, "a", UpdatePolicy::default()));
    let old = cluster.settle_with(crash).assignments[0].spec_hash.clone();
    cluster.submit(web(2, 2, "b", UpdatePolicy::default()));
    let plan = cluster.settle_with(crash);
    assert_eq!((stage(&plan), count(&plan, &old), n_outgoing(&plan)), (None, (0, 2), 0));
    assert_eq!(Vec::from_iter(plan.never_ready.values().flatten()), [&ServiceName::new("web")]);
}

#[test]
fn update_requires_the_ports_that_all_old_replicas_served() {
    let mut cluster = Cluster::running(2, web(1, 3, "a", UpdatePolicy::default()));
    cluster.report(|status| {
        let ports: [&[u16]; 3] = [&[80, 443], &[80], &[]];
        status.past.open_ports.extend(ports[status.replica.index as usize - 1]);
    });
    cluster.submit(web(2, 3, "b", UpdatePolicy::default()));
    assert_eq!(cluster.plan().unwrap().rollouts[&"web".into()].from.ports, [80].into());
}

/// Returns a cluster that has planned a new image for two replicas that stop first, and their assignments before.
fn pulling() -> (Cluster, Vec<String>) {
    let policy = UpdatePolicy { start_first: Some(false), ..UpdatePolicy::default() };
    let mut cluster = Cluster::running(1, web(1, 2, "a", policy));
    cluster.change(1, |facts| facts.pulls_first = true);
    let before = short(&cluster.current());
    cluster.submit(web(2, 2, "b", policy));
    let plan = cluster.settle();
    let pulls = plan.assignments.iter().map(|a| a.pulls.as_ref());
    assert_eq!(Vec::from_iter(pulls), [Some(&plan.revision), None]);
    assert_eq!(short(&plan), before);
    (cluster, before)
}

fn report_pull(cluster: &Cluster, done: bool) -> impl Fn(&mut ReplicaStatus) + use<> {
    let (revision, reason) = (cluster.current().revision, (!done).then(|| "gone".to_owned()));
    let pull = PullStatus { revision, done, failures: 5, reason };
    move |status| status.pull = Some(Box::new(pull.clone()))
}

#[test]
fn replica_that_stops_first_runs_until_its_host_has_the_new_image() {
    let (mut cluster, _) = pulling();
    let plan = cluster.settle_with(report_pull(&cluster, true));
    assert_eq!((stage(&plan), short(&plan).join(" ")), (None, "web/1@h1.g2 web/2@h1.g2".into()));
    assert!(plan.assignments.iter().all(|a| a.pulls.is_none()));
}

#[test]
fn failed_pull_rolls_back_without_replacing_a_container() {
    let (mut cluster, before) = pulling();
    let plan = cluster.settle_with(report_pull(&cluster, false));
    assert_eq!((stage(&plan), short(&plan)), (Some(Stage::RolledBack), before));
    let reason = plan.rollouts[&"web".into()].reason.as_deref();
    assert_eq!(reason, Some("replica `web/1` cannot get its new image: gone"));
}
