//! Measures how quickly an unready endpoint stops getting traffic: from the moment its own host can know until every
//! host has updated its rules.

use std::net::Ipv4Addr;
use std::time::Duration;

use muster_model::ContainerState;

use crate::simulator::run::Run;
use crate::simulator::world::World;

/// Longest wait for all hosts.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Polling interval for the hosts' rules, which limits the resolution of the figures.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Measurements, one per removed endpoint.
#[derive(Debug, Default)]
pub(crate) struct RemovalTimes {
    /// Time until the endpoint's own host stopped routing to it.
    pub(crate) local: Vec<Duration>,
    /// Time until all hosts stopped routing to it.
    pub(crate) all: Vec<Duration>,
}

/// Kills a `web` replica or fails the health check of `db` on one of `n` hosts. Repeats this `times` times, while the
/// network drops `loss` messages per thousand.
pub(crate) fn measure_removal(n: usize, times: usize, loss: u64, seed: u64) -> RemovalTimes {
    let mut run = Run::start(seed, n);
    let mut left = RemovalTimes::default();
    for round in 0..times {
        run.world.network.loss = loss;
        run.wait_millis(500, 1_500);
        let service = ["web", "db"][round % 2];
        let (host, container, address) = ready_replica(&run.world, service, round);
        let engine = &mut run.world.hosts[host].engine;
        engine.tick(run.world.now);
        match service {
            "web" => engine.kill(&container),
            _ => engine.sicken(&container),
        }
        // Docker emits an event.
        run.world.observe(host);
        let start = run.world.now;
        let mut own = None;
        // A host is done once it has dropped the endpoint, because the endpoint soon returns.
        let mut holds: Vec<usize> = (0..n).collect();
        loop {
            holds.retain(|holder| routes_to(&run.world, *holder, address));
            let took = run.world.now.since(start);
            if !holds.contains(&host) {
                own.get_or_insert(took);
            }
            if holds.is_empty() {
                left.local.extend(own);
                left.all.push(took);
                break;
            }
            assert!(took < REMOVAL_TIMEOUT, "{address} is still handed out: {}", run.describe());
            run.world.run_for(POLL_INTERVAL);
        }
        run.world.network.loss = 0;
        run.expect_settled("after a replica was restarted");
    }
    left
}

/// Returns the host, container and address of a running replica, rotating by round.
fn ready_replica(world: &World, service: &str, round: usize) -> (usize, String, Ipv4Addr) {
    let mut found = Vec::new();
    for host in 0..world.hosts.len() {
        let containers = world.containers_on(host, service).into_iter();
        for container in containers.filter(|container| container.state == ContainerState::Running) {
            let address = container.addresses.values().next().copied();
            found.extend(address.map(|address| (host, container.id, address)));
        }
    }
    let at = round % found.len();
    found.swap_remove(at)
}

fn routes_to(world: &World, host: usize, address: Ipv4Addr) -> bool {
    let intent = world.hosts[host].network.as_deref();
    intent.is_some_and(|intent| intent.values().any(|ready| ready.contains(&address)))
}
