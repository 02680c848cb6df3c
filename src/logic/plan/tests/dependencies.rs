//! Dependencies: conditions, restarts, and the order of removal.

use super::*;
use muster_model::{Deployment, Health, Life, ReplicaStatus, RestartPolicy};

/// `web` depends on `db` with `restart: true`; `db` has this image.
fn with_restart_dependency(sequence: u64, db: &str, web: &str) -> Revision {
    let mut web = deployment(web, 2);
    let dependency = Dependency { condition: Condition::Started, required: true, restart: true };
    web.depends_on.insert(ServiceName::from("db"), dependency);
    revision(sequence, &[("db", deployment(db, 2)), ("web", web)])
}

fn generations(plan: &Plan, service: &str) -> Vec<u64> {
    let assignments = plan.assignments.iter().filter(|a| a.replica.service.as_str() == service);
    assignments.map(|a| a.generation.0).collect()
}

#[test]
fn dependent_with_restart_is_replaced_once_after_its_dependency() {
    let mut cluster = Cluster::new(2);
    let first = cluster.deploy(with_restart_dependency(1, "db:1", "web:1"));
    assert_eq!((generations(&first, "db"), generations(&first, "web")), (vec![1, 1], vec![1, 1]));
    cluster.submit(with_restart_dependency(2, "db:2", "web:1"));
    let mut web_began = false;
    for _ in 0..40 {
        let Some(plan) = cluster.plan() else { break };
        let db_goes_on = plan.rollouts.contains_key(&ServiceName::from("db"));
        let web = generations(&plan, "web");
        web_began |= web != [1, 1];
        assert!(!(web_began && db_goes_on), "`web` goes after `db`: {:?}", short(&plan));
        cluster.report(|_| {});
    }
    let last = cluster.settle();
    assert_eq!((generations(&last, "db"), generations(&last, "web")), (vec![2, 2], vec![2, 2]));
    // Both change at once: `web` waits for `db`, and is replaced once.
    cluster.submit(with_restart_dependency(3, "db:3", "web:3"));
    let plan = cluster.plan().unwrap();
    let until = "has been updated".to_owned();
    let waiting = Waiting::Dependency { service: "db".into(), until, over_limit: false };
    assert_eq!(plan.waiting.get("shop/web/1"), Some(&waiting), "{:?}", plan.waiting);
    let last = cluster.settle();
    assert_eq!((generations(&last, "db"), generations(&last, "web")), (vec![3, 3], vec![3, 3]));
    // A new request replaces nothing.
    let plain = |sequence| {
        let mut plain = with_restart_dependency(sequence, "db:3", "web:3");
        plain.deployments.get_mut(&ServiceName::from("web")).unwrap().depends_on.clear();
        plain
    };
    cluster.deploy(plain(4));
    cluster.submit(with_restart_dependency(5, "db:3", "web:3"));
    assert_eq!(generations(&cluster.settle(), "web"), [3, 3]);
}

#[test]
fn dependent_without_restart_is_not_replaced() {
    let mut cluster = Cluster::running(2, with_dependency(Condition::Started, true));
    let mut next = with_dependency(Condition::Started, true);
    next.sequence = 2;
    next.deployments.get_mut(&ServiceName::from("db")).unwrap().container.image = "db:2".into();
    let last = cluster.deploy(next);
    assert_eq!((generations(&last, "db"), generations(&last, "web")), (vec![2], vec![1]));
}

#[test]
fn dependency_failover_does_not_replace_dependents() {
    let mut cluster = Cluster::running(3, with_restart_dependency(1, "db:1", "web:1"));
    cluster.kill(3);
    let last = cluster.settle();
    let moved = last.assignments.iter().filter(|a| a.generation.0 > 1);
    assert!(moved.clone().all(|a| a.host != host(3)), "{:?}", short(&last));
    let untouched = last.assignments.len() - moved.count();
    assert!(untouched >= 2, "{:?}", short(&last));
}

/// `web` waits for the completion of `db`, a migration that changes with every release.
fn with_migration(n: u64, mut web: Deployment) -> Revision {
    let condition = Condition::CompletedSuccessfully;
    web.depends_on.insert("db".into(), Dependency { condition, required: true, restart: false });
    let migration = Deployment { life: Life::OneShot, ..deployment(&format!("db:{n}"), 1) };
    revision(n, &[("db", migration), ("web", web)])
}

#[test]
fn update_waits_until_a_new_migration_has_completed() {
    let release = |n: u64| with_migration(n, deployment(&format!("web:{n}"), 1));
    let mut cluster = Cluster::new(2);
    let mut run = |n: u64, phase: Phase| {
        cluster.submit(release(n));
        for _ in 0..5 {
            cluster.plan();
            report(&mut cluster, |status| (status.phase, status.ready) = (phase, false));
        }
        generations(&cluster.current(), "web").into_iter().max()
    };
    assert_eq!(run(1, Phase::Completed), Some(1));
    assert_eq!(run(2, Phase::Running), Some(1));
    assert_eq!(run(2, Phase::Failed), Some(1));
    assert_eq!(run(3, Phase::Completed), Some(2));
}

#[test]
fn retry_waiting_for_a_migration_is_preserved() {
    let release = |n: u64| {
        let (life, restart, attempt) = (Life::OneShot, RestartPolicy::Never, n as u32);
        with_migration(n, Deployment { life, restart, attempt, ..deployment("tests", 1) })
    };
    let mut cluster = Cluster::new(2);
    let mut run = |n: Option<u64>, migration: Phase| {
        if let Some(n) = n {
            cluster.submit(release(n));
        }
        for _ in 0..5 {
            cluster.plan();
            cluster.report(|status| {
                let is_migration = status.replica.service.as_str() == "db";
                status.phase = if is_migration { migration } else { Phase::Failed };
                (status.ready, status.exit_code) = (false, Some(i64::from(!is_migration)));
            });
        }
        generations(&cluster.current(), "web").into_iter().max()
    };
    assert_eq!(run(Some(1), Phase::Completed), Some(1));
    assert_eq!(run(Some(2), Phase::Running), Some(1));
    assert_eq!(run(None, Phase::Completed), Some(2));
}

/// Reports the status of each replica, modified by `change` for `db`.
fn report(cluster: &mut Cluster, change: impl Fn(&mut ReplicaStatus)) {
    cluster.report(|status| {
        status.container = Some("c".to_owned());
        if status.replica.service.as_str() == "db" {
            change(status);
        }
    });
}

#[test]
fn optional_dependency_may_be_failed_unhealthy_or_unschedulable() {
    type Change = fn(&mut ReplicaStatus);
    let failed: Change = |status| (status.phase, status.ready) = (Phase::Failed, false);
    let ill: Change = |status| (status.health, status.ready) = (Health::Unhealthy, false);
    let starts: Change = |status| (status.health, status.ready) = (Health::Starting, false);
    let cases = [
        (failed, "is healthy; it failed", true),
        (ill, "is healthy; its health check is failing", true),
        (starts, "is healthy", false),
    ];
    for (change, message, is_excused) in cases {
        for required in [true, false] {
            let mut cluster = Cluster::new(1);
            cluster.submit(with_dependency(Condition::Healthy, required));
            cluster.plan().unwrap();
            report(&mut cluster, change);
            let plan = cluster.plan().unwrap_or_else(|| cluster.current());
            let waits = plan.waiting.get("shop/web/1").map(ToString::to_string);
            let expected = format!("waiting until `db` {message}");
            let expected = (required || !is_excused).then_some(expected);
            assert_eq!(waits, expected, "required: {required}");
        }
    }
    let mut cluster = Cluster::new(1);
    let mut nowhere = with_dependency(Condition::Started, false);
    let db = nowhere.deployments.get_mut(&ServiceName::from("db")).unwrap();
    db.placement.platform = Some("linux/riscv64".to_owned());
    let plan = cluster.deploy(nowhere);
    assert_eq!(short(&plan), ["web/1@h1.g1"], "{:?}", plan.waiting);
}

/// `web` depends on `api`, which depends on `db`.
fn chain() -> Revision {
    let on = |image: &str, other: &str| {
        let mut deployment = deployment(image, 1);
        deployment.depends_on.insert(ServiceName::from(other), dependency(Condition::Started));
        deployment
    };
    let db = deployment("db:1", 1);
    revision(1, &[("api", on("api:1", "db")), ("db", db), ("web", on("web:1", "api"))])
}

fn services(plan: &Plan) -> Vec<&str> {
    plan.assignments.iter().map(|a| a.replica.service.as_str()).collect()
}

#[test]
fn services_stop_in_reverse_order_unless_they_have_no_container() {
    for intent in [Intent::Remove, Intent::RemoveWithVolumes] {
        let mut cluster = Cluster::running(3, chain());
        report(&mut cluster, |_| {});
        assert_eq!(cluster.plan(), None);
        let down = Revision { intent, ..revision(2, &[]) };
        cluster.submit(down);
        let plan = cluster.plan().unwrap();
        assert_eq!(services(&plan), ["api", "db"], "`web` goes first");
        assert_eq!(plan.addresses.len(), 2, "those that stay keep their addresses");
        assert_eq!(cluster.plan(), None, "as long as hosts have it, the others wait");
        report(&mut cluster, |_| {});
        let plan = cluster.plan().unwrap();
        assert_eq!(services(&plan), ["db"]);
        report(&mut cluster, |_| {});
        let plan = cluster.plan().unwrap();
        assert_eq!(services(&plan), [""; 0]);
        assert_eq!(plan.addresses, []);
    }
    // Replicas that never started are not created just to be removed.
    let mut cluster = Cluster::running(3, chain());
    cluster.submit(Revision { intent: Intent::Remove, ..revision(2, &[]) });
    assert_eq!(services(&cluster.plan().unwrap()), [""; 0]);
}

#[test]
fn removed_services_stop_in_reverse_order_ignoring_dead_hosts() {
    let mut cluster = Cluster::new(3);
    let plan = cluster.deploy(chain());
    report(&mut cluster, |_| {});
    let mut rest = chain();
    rest.sequence = 2;
    rest.deployments.retain(|name, _| name.as_str() == "db");
    rest.deployments.insert("other".into(), deployment("other:1", 1));
    cluster.submit(rest);
    let next = cluster.plan().unwrap();
    assert_eq!(services(&next), ["api", "db", "other"]);
    let host_of = |service: &str| {
        let mut all = plan.assignments.iter();
        all.find(|a| a.replica.service.as_str() == service).unwrap().host.clone()
    };
    // The host of `web` dies while it is being stopped.
    let web = host_number(&host_of("web"));
    assert!(host_of("api") != host_of("web"), "one a host");
    if web != 1 {
        cluster.kill(web);
        let next = cluster.settle();
        assert_eq!(services(&next), ["db", "other"]);
    }
}

#[test]
fn pod_stops_as_a_unit_after_its_dependents() {
    let mut with_pod = chain();
    let mut side = deployment("side:1", 1);
    side.joins = Some("api".into());
    side.networks.clear();
    let dependency = Dependency { condition: Condition::Started, required: true, restart: true };
    side.depends_on.insert(ServiceName::from("api"), dependency);
    with_pod.deployments.insert("side".into(), side);
    let mut cluster = Cluster::new(2);
    let plan = cluster.deploy(with_pod);
    assert_eq!(services(&plan), ["api", "db", "side", "web"]);
    report(&mut cluster, |_| {});
    assert_eq!(cluster.plan(), None);
    cluster.submit(Revision { intent: Intent::Remove, ..revision(2, &[]) });
    let mut seen = Vec::new();
    for _ in 0..9 {
        let Some(plan) = cluster.plan() else { break };
        seen.push(services(&plan).join(" "));
        report(&mut cluster, |_| {});
    }
    assert_eq!(seen, ["api db side", "db", ""]);
}
