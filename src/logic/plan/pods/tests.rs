//! Plans for services that share the network of another one.

use std::collections::BTreeMap;

use crate::testing::{
    Cluster, bind, constraint, dependency, deployment, n_outgoing, revision, short, volume,
};
use muster_model::{
    Assignment, Condition, Dependency, Deployment, Generation, Health, Phase, Plan, Revision,
    ServiceName, Stage, Waiting,
};

fn joining(main: &str, replicas: u32) -> Deployment {
    let joins = Some(ServiceName::from(main));
    Deployment { joins, networks: BTreeMap::new(), ..deployment("app:1", replicas) }
}

fn pod(
    sequence: u64,
    replicas: u32,
    image: &str,
    change: impl FnOnce(&mut Deployment),
) -> Revision {
    let mut app = joining("vpn", replicas);
    app.container.image = image.to_owned();
    change(&mut app);
    revision(sequence, &[("vpn", deployment("vpn:1", replicas)), ("app", app)])
}

/// Returns host and generation of a service's replicas.
fn placements(plan: &Plan, service: &str) -> Vec<String> {
    let assignments = plan.assignments.iter().filter(|a| a.replica.service.as_str() == service);
    let describe = |a: &Assignment| format!("{}@{}.g{}", a.replica.index, a.host, a.generation);
    assignments.map(describe).collect()
}

fn depends(on: &str, condition: Condition) -> BTreeMap<ServiceName, Dependency> {
    BTreeMap::from([(ServiceName::from(on), dependency(condition))])
}

#[test]
fn companions_are_placed_and_updated_with_their_main() {
    let mut cluster = Cluster::new(3);
    let plan = cluster.deploy(pod(1, 3, "app:1", |_| {}));
    assert_eq!(plan.assignments.len(), 6, "{:?}", short(&plan));
    assert_eq!(placements(&plan, "app"), placements(&plan, "vpn"));
    assert_eq!(cluster.plan(), None, "a state that is as wanted gives no plan");
    // A change of only the companion replaces both, one after the other.
    cluster.submit(pod(2, 3, "app:2", |_| {}));
    let first = cluster.plan().unwrap();
    assert_eq!(placements(&first, "app"), placements(&first, "vpn"));
    assert_eq!(n_outgoing(&first), 2, "{:?}", short(&first));
    let last = cluster.settle();
    assert_eq!(placements(&last, "app"), placements(&last, "vpn"));
    assert!(last.assignments.iter().all(|a| a.generation == Generation(2)), "{:?}", short(&last));
}

#[test]
fn pod_is_placed_where_all_services_fit() {
    let mut cluster = Cluster::new(3);
    cluster.set_label(3, "disk", "ssd");
    cluster.submit(pod(1, 1, "app:1", |app| {
        app.placement.constraints = vec![constraint("node.labels.disk", "ssd")];
    }));
    assert_eq!(placements(&cluster.settle(), "vpn"), ["1@h3.g1"]);
    // The companion's data ties the main service to the host too.
    let mut pinned = Cluster::new(3);
    pinned.submit(pod(1, 1, "app:1", |app| app.container.mounts = vec![bind("/srv")]));
    assert_eq!(short(&pinned.settle()), ["app/1@h1.g1", "vpn/1@h1.g1"]);
}

#[test]
fn companion_volume_is_pinned_with_its_main() {
    let mut cluster = Cluster::new(2);
    let plan =
        cluster.deploy(pod(1, 1, "app:1", |app| app.container.mounts = vec![volume("data")]));
    let host = &plan.assignments[0].host;
    assert_eq!(plan.pins.get("shop_data"), Some(host));
    assert!(plan.assignments.iter().all(|a| a.host == *host));
}

#[test]
fn companions_fail_over_with_their_main() {
    let mut cluster = Cluster::running(2, pod(1, 2, "app:1", |_| {}));
    cluster.kill(2);
    let plan = cluster.settle();
    assert_eq!(placements(&plan, "app"), placements(&plan, "vpn"));
    assert!(plan.assignments.iter().all(|a| a.host.as_str() == "h1"), "{:?}", short(&plan));
}

#[test]
fn companion_waits_for_its_own_main_each_time() {
    let mut cluster = Cluster::new(1);
    let waits = |app: &mut Deployment| app.depends_on = depends("vpn", Condition::Healthy);
    cluster.submit(pod(1, 1, "app:1", waits));
    assert_eq!(short(&cluster.plan().unwrap()), ["vpn/1@h1.g1"]);
    let waiting = |plan: &Plan| plan.waiting.get("shop/app/1").cloned();
    assert!(matches!(waiting(&cluster.current()), Some(Waiting::Dependency { .. })));
    cluster.report(|status| status.ready = false);
    assert_eq!(cluster.plan(), None);
    assert_eq!(short(&cluster.settle()), ["app/1@h1.g1", "vpn/1@h1.g1"]);
    assert_eq!(waiting(&cluster.current()), None);
    // The new copy of the main service is not ready yet, but the old one is.
    cluster.submit(pod(2, 1, "app:2", waits));
    let next = cluster.plan().unwrap();
    assert_eq!(short(&next), ["-app/1@h1.g1", "-vpn/1@h1.g1", "vpn/1@h1.g2"]);
    cluster.report(|status| status.ready = status.generation == Generation(1));
    assert_eq!(cluster.plan(), None);
    assert_eq!(short(&cluster.settle()), ["app/1@h1.g2", "vpn/1@h1.g2"]);
}

#[test]
fn services_can_depend_on_a_companion() {
    let mut cluster = Cluster::new(1);
    let mut all = pod(1, 1, "app:1", |_| {});
    let mut web = deployment("web:1", 1);
    web.depends_on = depends("app", Condition::Healthy);
    all.deployments.insert(ServiceName::from("web"), web);
    cluster.submit(all);
    assert_eq!(short(&cluster.plan().unwrap()), ["app/1@h1.g1", "vpn/1@h1.g1"]);
    assert_eq!(short(&cluster.settle()), ["app/1@h1.g1", "vpn/1@h1.g1", "web/1@h1.g1"]);
}

#[test]
fn failed_companion_rolls_back_the_pod() {
    let mut cluster = Cluster::new(2);
    cluster.submit(pod(1, 2, "app:1", |_| {}));
    let old = cluster.settle().assignments[0].spec_hash.clone();
    cluster.submit(pod(2, 2, "app:bad", |_| {}));
    cluster.plan().expect("it is another spec");
    let plan = cluster.settle_with(|status| {
        let is_bad = status.spec_hash != old && status.replica.service.as_str() == "app";
        if is_bad {
            (status.health, status.ready) = (Health::Unhealthy, false);
        }
    });
    let rollout = &plan.rollouts[&ServiceName::from("vpn")];
    assert_eq!(rollout.stage, Stage::RolledBack);
    let reason = rollout.reason.as_deref().unwrap_or_default();
    assert!(reason.contains("failed companion: `app`"), "{reason}");
    assert!(plan.assignments.iter().all(|a| a.spec_hash == old), "{:?}", short(&plan));
    assert_eq!(placements(&plan, "app"), placements(&plan, "vpn"));
}

#[test]
fn joining_a_pod_starts_above_both_generations() {
    let separate = |sequence, image: &str| {
        revision(sequence, &[("vpn", deployment("vpn:1", 1)), ("app", deployment(image, 1))])
    };
    let mut cluster = Cluster::running(1, separate(1, "app:1"));
    for sequence in 2..5 {
        cluster.deploy(separate(sequence, &format!("app:{sequence}")));
    }
    assert_eq!(short(&cluster.current()), ["app/1@h1.g4", "vpn/1@h1.g1"]);
    cluster.submit(pod(5, 1, "app:4", |_| {}));
    assert_eq!(short(&cluster.settle()), ["app/1@h1.g5", "vpn/1@h1.g5"]);
    // They are separated again.
    let apart = cluster.deploy(separate(6, "app:4"));
    assert!(apart.assignments.iter().all(|a| a.generation > Generation(5)), "{:?}", short(&apart));
}

#[test]
fn completed_companion_stays_completed() {
    let mut cluster = Cluster::new(1);
    cluster.submit(pod(1, 1, "app:1", |app| app.restart = muster_model::RestartPolicy::Never));
    cluster.plan();
    cluster.report(|status| {
        if status.replica.service.as_str() == "app" {
            (status.phase, status.ready) = (Phase::Completed, false);
        }
    });
    let plan = cluster.plan().unwrap();
    let app = plan.assignments.iter().find(|a| a.replica.service.as_str() == "app").unwrap();
    assert!(app.done);
}

#[test]
fn pod_serves_once_all_services_start_and_survives_one_failing() {
    let mut cluster = Cluster::new(1);
    let plan = cluster.deploy(pod(1, 1, "app:1", |_| {}));
    let vpn = plan.assignments.iter().find(|a| a.replica.service.as_str() == "vpn").unwrap();
    let mut serves = |phase, health, failures| {
        cluster.report(|status| {
            if status.replica.service.as_str() == "app" {
                (status.phase, status.health, status.failures) = (phase, health, failures);
                status.ready = false;
            }
        });
        cluster.look(|view| view.serves(vpn))
    };
    assert!(!serves(Phase::Pulling, Health::None, 0));
    assert!(!serves(Phase::Running, Health::Starting, 0));
    assert!(serves(Phase::Running, Health::Healthy, 0));
    assert!(serves(Phase::Running, Health::Unhealthy, 0));
    assert!(serves(Phase::Starting, Health::None, 1));
}
