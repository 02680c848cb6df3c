//! Which replicas move to a new host, and that rebalancing terminates.

use std::collections::BTreeMap;

use crate::testing::{
    Cluster, bind, deployment, host, host_number, n_outgoing, revision, short, volume,
};
use muster_model::{Deployment, Phase, Plan, Replicas, RestartPolicy, ServiceName};

/// Returns the number of assignments by host, except for outgoing ones.
fn counts(plan: &Plan, n: usize) -> Vec<usize> {
    let on = |index| plan.assignments.iter().filter(move |a| a.host == host(index) && !a.outgoing);
    (1..=n).map(|index| on(index).count()).collect()
}

/// Returns hosts of which the last one joins after everything was deployed on the others.
fn joined(n: usize, deployments: &[(&str, Deployment)]) -> Cluster {
    let mut cluster = Cluster::new(n);
    cluster.kill(n);
    cluster.deploy(revision(1, deployments));
    cluster.revive(n);
    cluster
}

/// Plans until nothing changes. At most one replica moves at any time. Returns the plan and the number of moves.
#[track_caller]
fn settle(cluster: &mut Cluster) -> (Plan, usize) {
    let mut moves = 0;
    for _ in 0..200 {
        cluster.report(|_| {});
        let Some(plan) = cluster.plan() else { return (cluster.current(), moves) };
        let outgoing = n_outgoing(&plan);
        assert!(outgoing <= 1, "{:?}", short(&plan));
        moves += outgoing;
    }
    panic!("never ends: {:?}", short(&cluster.current()));
}

fn reserving(memory: u64, replicas: u32) -> Deployment {
    let mut deployment = deployment("a", replicas);
    deployment.container.resources.memory_reserved = memory;
    deployment
}

#[test]
fn new_host_gets_its_share_one_replica_at_a_time() {
    let mut cluster = joined(3, &[("web", deployment("a", 6))]);
    let (plan, moves) = settle(&mut cluster);
    assert_eq!((counts(&plan, 3), moves), (vec![2, 2, 2], 2), "{:?}", short(&plan));
}

#[test]
fn row_07_recovered_host_regains_its_share_and_converges() {
    let mut cluster = Cluster::new(3);
    let before =
        cluster.deploy(revision(1, &[("api", deployment("b", 3)), ("web", deployment("a", 5))]));
    cluster.kill(2);
    cluster.settle();
    cluster.revive(2);
    let (plan, moves) = settle(&mut cluster);
    let sorted = |plan: &Plan| {
        let mut counts = counts(plan, 3);
        counts.sort_unstable();
        counts
    };
    assert_eq!(sorted(&before), sorted(&plan), "{:?}", short(&plan));
    assert!(moves <= 3, "{moves} moves");
}

#[test]
fn imbalance_of_one_replica_is_tolerated() {
    let mut cluster = joined(3, &[("one", deployment("a", 1)), ("two", deployment("b", 2))]);
    let (_, moves) = settle(&mut cluster);
    assert_eq!(moves, 0);
}

#[test]
fn stateful_and_one_shot_replicas_do_not_move() {
    let mut once = deployment("once", 4);
    once.restart = RestartPolicy::Never;
    let mut db = deployment("db", 4);
    db.container.mounts.push(volume("data"));
    let mut files = deployment("files", 4);
    files.container.mounts.push(bind("/srv"));
    let mut every = deployment("every", 1);
    every.replicas = Replicas::Global;
    let all = [("db", db), ("files", files), ("once", once), ("every", every)];
    let mut cluster = joined(2, &all);
    let (plan, moves) = settle(&mut cluster);
    assert_eq!((counts(&plan, 2), moves), (vec![13, 1], 0), "{:?}", short(&plan));
}

#[test]
fn unhealthy_or_starting_replicas_block_rebalancing() {
    let mut cluster = joined(2, &[("web", deployment("a", 4))]);
    cluster.report(|status| status.ready = status.replica.index != 3);
    assert_eq!(cluster.plan(), None, "one is not ready");
    cluster.submit(revision(2, &[("web", deployment("b", 4))]));
    cluster.report(|_| {});
    let plan = cluster.plan().expect("it is updated");
    assert_eq!(n_outgoing(&plan), 1, "the update comes first: {:?}", short(&plan));
    let plan = settle(&mut cluster).0;
    assert_eq!(counts(&plan, 2), [2, 2]);
}

/// Reports replicas on host `n` as failing, and all others as healthy.
fn report_unhealthy_on(cluster: &mut Cluster, n: usize) {
    let assignments = cluster.current().assignments;
    let assignments: Vec<_> = assignments.into_iter().filter(|a| a.host == host(n)).collect();
    cluster.report(|status| {
        let is_there = |a: &muster_model::Assignment| {
            a.replica == status.replica && a.generation == status.generation
        };
        if assignments.iter().any(is_there) {
            (status.ready, status.phase, status.failures) = (false, Phase::Failed, 5);
            status.reason = Some("no such image".to_owned());
        }
    });
}

#[test]
fn failed_move_is_cancelled_and_others_continue() {
    let both = [("api", deployment("b", 2)), ("web", deployment("a", 6))];
    let mut cluster = joined(3, &both);
    let before = cluster.current();
    cluster.report(|_| {});
    let first = cluster.plan().expect("one moves").clone();
    let moved = first.moves().map(|(new, _)| new.clone()).next().expect("it is on its way");
    assert_eq!((moved.host.clone(), moved.replica.service.as_str()), (host(3), "web"));
    report_unhealthy_on(&mut cluster, 3);
    let given_up = cluster.plan().expect("it is given up");
    let copies_in = |plan: &Plan| plan.of_replica(&moved.replica).to_vec();
    assert_eq!(
        copies_in(&given_up),
        copies_in(&before),
        "it stays as it was: {:?}",
        short(&given_up)
    );
    let backoff = &given_up.setbacks[&ServiceName::from("web")][&host(3)];
    assert_eq!((backoff.times, backoff.index), (1, moved.replica.index));
    assert_eq!(backoff.reason, "cannot start: no such image");
    assert_eq!(
        given_up.given_up[&ServiceName::from("web")][&moved.replica.index],
        moved.generation
    );
    // Nothing else moves there, and the replica keeps running.
    let (plan, moves) = settle(&mut cluster);
    assert_eq!((moves, counts(&plan, 3)[2]), (0, 0), "{:?}", short(&plan));
    // A replica that is placed there later because no other host is suitable has a higher generation.
    assert_eq!(copies_in(&plan)[0].host, host(2));
    cluster.kill(2);
    cluster.drain(1);
    let plan = cluster.settle();
    let assignment = copies_in(&plan).pop().expect("it runs");
    assert_eq!(assignment.host, host(3), "a last choice is one: {:?}", short(&plan));
    assert!(assignment.generation > moved.generation, "{:?}", short(&plan));
    assert!(plan.given_up.is_empty() && plan.setbacks.is_empty(), "{plan:?}");
}

#[test]
fn failed_eviction_tries_the_next_host_or_reports_the_reason() {
    let mut cluster = Cluster::new(3);
    cluster.submit(revision(1, &[("web", deployment("a", 1))]));
    let before = cluster.settle().assignments.remove(0);
    let from = host_number(&before.host);
    cluster.drain(from);
    let mut tried = Vec::new();
    for _ in 0..2 {
        let plan = cluster.plan().expect("it leaves");
        let to = plan.moves().next().expect("it is on its way").0.host.clone();
        let to = host_number(&to);
        assert!(to != from && !tried.contains(&to), "{tried:?} {to}");
        tried.push(to);
        report_unhealthy_on(&mut cluster, to);
    }
    let plan = cluster.plan().expect("it stays");
    assert_eq!(plan.assignments, [before], "{:?}", short(&plan));
    let message = plan.waiting["shop/web/1"].to_string();
    assert!(message.starts_with("not moved yet: on `name"), "{message}");
    assert!(message.ends_with("it cannot start: no such image"), "{message}");
    cluster.report(|_| {});
    assert_eq!(cluster.plan(), None, "it is not tried again at once");
}

#[test]
fn overloaded_drained_or_unsuitable_host_gets_no_replicas() {
    type Change = fn(&mut muster_model::HostFacts);
    let changes: [Change; 4] = [
        |facts| facts.inventory.busy = 3,
        |facts| facts.availability = muster_model::Availability::Drain,
        |facts| facts.disk_full = true,
        |facts| facts.capacity.memory = 1 << 20,
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut cluster = joined(2, &[("web", reserving(64 << 20, 4))]);
        cluster.change(2, change);
        assert_eq!(settle(&mut cluster).1, 0, "case {index}");
        cluster.change(2, |facts| *facts = crate::testing::facts(2));
        assert_eq!(settle(&mut cluster).1, 2, "case {index}");
    }
}

#[test]
fn zone_spread_is_rebalanced_across_zones() {
    let mut web = deployment("a", 8);
    web.placement.spread = vec!["node.labels.zone".to_owned()];
    let mut cluster = joined(3, &[("web", web)]);
    for (index, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        cluster.set_label(index, "zone", zone);
    }
    let (plan, moves) = settle(&mut cluster);
    assert_eq!((counts(&plan, 3), moves), (vec![2, 2, 4], 4), "{:?}", short(&plan));
}

#[test]
fn only_small_replicas_move_off_a_crowded_host() {
    let small: Vec<(String, Deployment)> =
        (0..12).map(|n| (format!("s{n}"), reserving(600 << 20, 1))).collect();
    let small: Vec<(&str, Deployment)> =
        small.iter().map(|(name, deployment)| (name.as_str(), deployment.clone())).collect();
    let mut cluster = joined(2, &small);
    let (plan, moves) = settle(&mut cluster);
    let on = counts(&plan, 2);
    assert!(moves > 0 && on[1] == moves, "{on:?} after {moves} moves");
    assert!(on[0] > on[1], "not so far that it could turn round: {on:?}");
    let mut cluster = joined(2, &[("large", reserving(5 << 30, 1))]);
    assert_eq!(settle(&mut cluster).1, 0);
}

/// In arbitrary clusters, rebalancing terminates, and a further call changes nothing.
#[test]
fn rebalancing_always_terminates() {
    let mut rng = crate::Rng::new(3);
    for round in 0..20 {
        let n = 2 + rng.below(4) as usize;
        let services: BTreeMap<String, Deployment> = (0..1 + rng.below(4))
            .map(|index| {
                let mut deployment = reserving(rng.below(900) << 20, 1 + rng.below(7) as u32);
                if rng.below(3) == 0 {
                    deployment.placement.spread = vec!["node.labels.zone".to_owned()];
                }
                deployment.placement.max_replicas_per_host = (rng.below(4) == 0).then_some(3);
                (format!("s{index}"), deployment)
            })
            .collect();
        let services: Vec<(&str, Deployment)> =
            services.iter().map(|(name, deployment)| (name.as_str(), deployment.clone())).collect();
        let mut cluster = Cluster::new(n);
        for index in 1..=n {
            let zone = format!("z{}", rng.below(2));
            let memory = 2 + rng.below(6);
            cluster.change(index, |facts| {
                facts.labels.insert("zone".to_owned(), zone);
                facts.capacity.memory = memory << 30;
            });
        }
        cluster.kill(n);
        cluster.deploy(revision(1, &services));
        cluster.revive(n);
        let (plan, moves) = settle(&mut cluster);
        assert!(moves <= plan.assignments.len(), "round {round}: {moves} moves");
        cluster.report(|_| {});
        assert_eq!(cluster.plan(), None, "round {round}");
    }
}
