//! Stopping, starting and restarting services in small clusters.

use std::collections::BTreeMap;

use crate::testing::{Cluster, dependency, deployment, revision};
use muster_model::{
    Condition, ContainerAction, ContainerRequest, Dependency, Deployment, Held, Hold, Phase, Plan,
    ReplicaStatus, RestartPolicy, Revision, ServiceName,
};

const STOPPED: Option<Hold> = Some(Hold { state: Held::Stopped, timeout: None });

fn needs(on: &str, restart: bool) -> BTreeMap<ServiceName, Dependency> {
    let dependency = Dependency { condition: Condition::Started, required: true, restart };
    BTreeMap::from([(on.into(), dependency)])
}

/// `web` with two replicas that depends on `db`.
fn shop(sequence: u64, change: impl Fn(&mut Deployment)) -> Revision {
    let mut web = deployment("web", 2);
    web.depends_on = needs("db", true);
    let mut db = deployment("db", 1);
    change(&mut web);
    change(&mut db);
    revision(sequence, &[("web", web), ("db", db)])
}

fn restart(number: u64) -> Option<ContainerRequest> {
    Some(ContainerRequest { number, action: ContainerAction::restart(None) })
}

fn held(plan: &Plan) -> Vec<&str> {
    plan.held.keys().map(ServiceName::as_str).collect()
}

fn stop(status: &mut ReplicaStatus) {
    (status.phase, status.ready, status.held) = (Phase::Pending, false, Some(Held::Stopped));
}

fn stop_web(status: &mut ReplicaStatus) {
    if status.replica.service.as_str() == "web" {
        stop(status);
    }
}

fn due(plan: &Plan, service: &str) -> Vec<u32> {
    let progress = &plan.requests[&ServiceName::from(service)];
    progress.due.iter().copied().collect()
}

#[test]
fn dependents_stop_first_and_start_last() {
    let mut cluster = Cluster::running(2, shop(1, |_| {}));
    cluster.submit(shop(2, |deployment| deployment.held = STOPPED));
    assert_eq!(held(&cluster.plan().expect("it changed")), ["web"]);
    cluster.report(stop_web);
    assert_eq!(held(&cluster.plan().expect("`web` has stopped")), ["db", "web"]);
    cluster.report(stop);
    assert_eq!(cluster.plan(), None, "it stays like this");

    cluster.submit(shop(3, |_| {}));
    let plan = cluster.plan().expect("it starts");
    assert_eq!(held(&plan), ["web"]);
    let waits = plan.waiting.values().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(waits, ["waiting until `db` has started"; 2]);
    cluster.report(stop_web);
    let plan = cluster.plan().expect("`db` has started");
    assert_eq!((held(&plan), plan.waiting.len()), (vec![], 0));
}

#[test]
fn service_starts_without_a_dependency_that_stays_stopped() {
    let mut cluster = Cluster::new(1);
    cluster.submit(shop(1, |deployment| deployment.held = STOPPED));
    cluster.plan();
    cluster.report(stop);
    cluster.plan();
    let only_db = |deployment: &mut Deployment| {
        deployment.held = STOPPED.filter(|_| deployment.container.image == "db");
    };
    cluster.submit(shop(2, only_db));
    assert_eq!(held(&cluster.plan().expect("it changed")), ["db"]);
}

#[test]
fn stopped_replica_moves_off_a_dead_host_and_stays_stopped() {
    let mut cluster = Cluster::new(2);
    cluster.submit(shop(1, |deployment| deployment.held = STOPPED));
    cluster.plan();
    cluster.report(stop);
    cluster.kill(2);
    while cluster.plan().is_some() {
        cluster.report(stop);
    }
    let plan = cluster.current();
    assert!(plan.assignments.iter().all(|a| a.host.as_str() == "h1"), "{plan:?}");
    assert_eq!((plan.assignments.len(), held(&plan)), (3, vec!["db", "web"]));
}

#[test]
fn stopped_service_is_updated_without_a_rollout() {
    let mut cluster = Cluster::running(1, shop(1, |_| {}));
    cluster.submit(shop(2, |deployment| {
        deployment.held = STOPPED;
        deployment.container.image.push('2');
    }));
    for _ in 0..4 {
        cluster.report(stop);
        cluster.plan();
    }
    let plan = cluster.current();
    assert!(plan.rollouts.is_empty() && plan.assignments.len() == 3, "{plan:?}");
    let generations: Vec<u64> = plan.assignments.iter().map(|a| a.generation.0).collect();
    assert_eq!(generations.iter().filter(|generation| **generation > 1).count(), 3);
}

#[test]
fn replicas_restart_sequentially_after_their_dependency() {
    let mut cluster = Cluster::running(2, shop(1, |_| {}));
    cluster.submit(shop(2, |deployment| deployment.request = restart(2)));
    let plan = cluster.plan().expect("it changed");
    assert_eq!((due(&plan, "db"), due(&plan, "web")), (vec![1], vec![]));
    cluster.report(|_| {});
    assert_eq!(cluster.plan(), None, "`db` has not restarted yet");
    let has_restarted = |service: &'static str, most: u32| {
        move |status: &mut ReplicaStatus| {
            let name = status.replica.service.as_str();
            let done = name == "db" || name == service && status.replica.index <= most;
            status.request = if done { 2 } else { 0 };
        }
    };
    cluster.report(has_restarted("db", 1));
    let plan = cluster.plan().expect("`db` is done");
    assert!(plan.requests[&ServiceName::from("db")].done);
    let next = cluster.plan().expect("`web` follows");
    assert_eq!(due(&next, "web"), [1]);
    cluster.report(has_restarted("web", 1));
    assert_eq!(due(&cluster.plan().expect("one is done"), "web"), [1, 2]);
    cluster.report(has_restarted("web", 2));
    let last = cluster.plan().expect("all are done");
    assert!(last.requests.values().all(|progress| progress.done));
    assert_eq!(cluster.plan(), None);
}

#[test]
fn rolling_restart_halts_at_an_unready_replica() {
    let mut cluster = Cluster::running(1, revision(1, &[("web", deployment("a", 3))]));
    let web = Deployment { request: restart(2), ..deployment("a", 3) };
    cluster.submit(revision(2, &[("web", web)]));
    cluster.report(|status| status.ready = status.replica.index != 3);
    // A replica that is not ready can restart at any time.
    assert_eq!(due(&cluster.plan().expect("it changed"), "web"), [3]);
    cluster.report(|status| {
        (status.ready, status.request) = (status.replica.index != 3, 0);
        if status.replica.index == 3 {
            status.request = 2;
        }
    });
    assert_eq!(cluster.plan(), None);
}

#[test]
fn restart_reruns_a_one_shot() {
    let mut cluster = Cluster::new(1);
    let job = |request| {
        let restart = RestartPolicy::Never;
        revision(1, &[("job", Deployment { restart, request, ..deployment("a", 1) })])
    };
    let exited = |request| {
        move |status: &mut ReplicaStatus| {
            (status.phase, status.ready, status.exit_code) = (Phase::Completed, false, Some(0));
            status.request = request;
        }
    };
    cluster.submit(job(None));
    cluster.plan();
    cluster.report(exited(0));
    cluster.plan();
    assert!(cluster.current().assignments[0].done);
    cluster.submit(Revision { sequence: 2, ..job(restart(2)) });
    assert!(!cluster.plan().expect("it changed").assignments[0].done);
    cluster.report(exited(0));
    assert_eq!(cluster.plan(), None, "that was the run before");
    cluster.report(exited(2));
    assert!(cluster.plan().expect("it has ended again").assignments[0].done);
}

#[test]
fn dependents_wait_for_a_one_shot_rerun() {
    let mut cluster = Cluster::new(1);
    let app = |sequence, held, request| {
        let restart = RestartPolicy::Never;
        let job = Deployment { restart, held, request, ..deployment("a", 1) };
        let depends_on = [("job".into(), dependency(Condition::CompletedSuccessfully))].into();
        let web = Deployment { held, depends_on, ..deployment("b", 1) };
        revision(sequence, &[("job", job), ("web", web)])
    };
    let exited = |request| {
        move |status: &mut ReplicaStatus| match status.replica.service.as_str() {
            "job" => {
                (status.phase, status.ready, status.exit_code) = (Phase::Completed, false, Some(0));
                status.request = request;
            }
            _ => stop(status),
        }
    };
    cluster.submit(app(1, STOPPED, None));
    cluster.plan();
    cluster.submit(app(2, None, None));
    cluster.plan();
    cluster.report(exited(0));
    cluster.plan();
    cluster.submit(app(3, STOPPED, None));
    cluster.plan();
    cluster.report(exited(0));
    cluster.plan();

    cluster.submit(app(4, None, restart(4)));
    assert_eq!(held(&cluster.plan().expect("it changed")), ["web"]);
    cluster.report(exited(0));
    assert_eq!(cluster.plan(), None, "that was the run before");
    cluster.report(exited(4));
    assert_eq!(held(&cluster.plan().expect("it has ended again")), [""; 0]);
}
