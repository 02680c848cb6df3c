//! Partitions and agent pauses that last long enough to trigger failover. Containers that ran throughout are neither
//! stopped nor restarted, on either side, unless both sides gave them the same index.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_model::{
    Availability, Container, ContainerSpec, ContainerState, Replicas, Revision, ServiceName,
};

use crate::simulator::apps::{deployment, shop};
use crate::simulator::run::Run;
use crate::simulator::world::World;

/// The shop with a service that runs once on every host.
fn with_global(replicas: u32) -> Revision {
    let mut revision = shop(replicas, "1");
    let container = ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() };
    let mut everywhere = deployment(container, 1);
    everywhere.replicas = Replicas::Global;
    revision.deployments.insert(ServiceName::from("everywhere"), everywhere);
    revision
}

/// Returns the host, id and start time of every running container.
fn running(run: &Run) -> BTreeSet<(String, String, i64)> {
    let hosts = run.world.hosts.iter();
    let all = hosts.flat_map(|host| {
        let containers = host.engine.truth(run.world.now).into_iter();
        let running = containers.filter(|container| container.state == ContainerState::Running);
        running.map(|container| {
            (host.name.clone(), format!("{} {}", container.name, container.id), container.started)
        })
    });
    all.collect()
}

fn expect_untouched(run: &Run, before: &BTreeSet<(String, String, i64)>, when: &str) {
    let now = running(run);
    let lost: Vec<_> = before.difference(&now).collect();
    assert!(lost.is_empty(), "stopped or restarted {when}: {lost:?}: {}", run.describe());
}

fn setup(run: &mut Run) -> BTreeSet<(String, String, i64)> {
    let replicas = 1 + run.rng.below(6) as u32;
    run.deploy(&with_global(replicas), "with a service on every host");
    running(run)
}

/// Partitions the cluster three times, for 5 to 30 s each.
pub(crate) fn short(run: &mut Run) {
    let before = setup(run);
    for _ in 0..3 {
        let (a, b) = run.random_split();
        run.world.partition(&a, &b);
        let time = run.wait_millis(5_000, 30_000);
        expect_untouched(run, &before, &format!("during a cut of {time:?}"));
        run.world.network.cut.clear();
        // The next partition sometimes starts before the cluster has recovered.
        run.wait_millis(100, 20_000);
        expect_untouched(run, &before, "after a cut");
    }
    run.expect_settled("after several cuts");
    expect_untouched(run, &before, "after several cuts");
    assert_eq!(running(run).len(), before.len(), "something runs twice: {}", run.describe());
}

/// Pauses an agent long enough for its replicas to fail over.
pub(crate) fn long_pause(run: &mut Run) {
    let before = setup(run);
    let victim = run.random_host();
    let time = run.millis(9_000, 60_000);
    run.world.pause(victim, time);
    run.world.run_for(time + Duration::from_secs(1));
    run.expect_settled("after a long pause");
    expect_untouched(run, &before, "after a long pause");
}

/// Returns the number of running containers of the global service on each host.
fn global_replicas_per_host(world: &World) -> Vec<usize> {
    let is_running = |container: &Container| {
        container.state == ContainerState::Running
            && container.replica.service.as_str() == "everywhere"
    };
    let hosts = world.hosts.iter();
    hosts.map(|host| host.engine.truth(world.now).into_iter().filter(is_running).count()).collect()
}

/// Activates a drained host on each side of a partition, so that both sides assign the same index to their new
/// global replica.
pub(crate) fn global_index_conflict(run: &mut Run) {
    let (a, b) = run.random_split();
    let late = [a[0], b[0]];
    for host in late {
        run.world.set_availability(host, Availability::Drain);
    }
    run.expect_agreement("after draining two hosts");
    setup(run);
    run.world.partition(&a, &b);
    for host in late {
        run.wait_millis(1, 15_000);
        run.world.set_availability(host, Availability::Active);
    }
    run.wait_millis(1, 15_000);
    run.world.network.cut.clear();
    let has_two = |world: &World| global_replicas_per_host(world).iter().any(|n| *n > 1);
    let overlap = run.world.wait_for(Duration::from_secs(30), has_two);
    assert_eq!(overlap, None, "a host runs two replicas: {}", run.describe());
    run.expect_settled("after the partition");
    assert_eq!(global_replicas_per_host(&run.world), vec![1; run.n_hosts()], "{}", run.describe());
}
