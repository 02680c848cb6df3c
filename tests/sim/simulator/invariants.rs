//! Invariants. Some are checked after every event, others once all faults have ended and the cluster has settled.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use muster_logic::core::Core;
use muster_model::{
    AppName, Assignment, ContainerState, Generation, Health, Intent, Liveness, Plan, ReplicaId,
    WallSeconds,
};
use muster_views as views;

use super::apps::shop_name;
use super::fault_counts::FaultCounts;
use super::world::World;
use crate::data::contents::data_of;

/// Checks all running containers after every event, whether or not their agents are up.
pub(crate) fn check_invariants(world: &mut World) {
    let now = world.now;
    let cut = world.diverged
        || world.fault_counts.partitions + world.fault_counts.one_way + world.fault_counts.pauses
            > 0;
    let mut writers: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    let mut copies: BTreeMap<(ReplicaId, Generation), BTreeSet<&str>> = BTreeMap::new();
    let mut first_shop_is_ready = false;
    let mut web = None;
    let mut on_share = Vec::new();
    for host in world.hosts.iter_mut().filter(|host| host.powered) {
        for container in host.engine.truth(now) {
            let key = (container.replica.clone(), container.generation);
            first_shop_is_ready |= container.replica.service.as_str() == "migrate"
                && matches!(container.state, ContainerState::Exited { code: 0, .. });
            let new = check_generation(&mut host.created, &container, &host.name);
            if new && container.replica.service.as_str() == "web" {
                web = Some(container.replica.clone());
            }
            // A coordinator that dies before publishing its plan leaves an orphaned container, which is not running
            // when the host returns.
            if container.state != ContainerState::Running {
                continue;
            }
            copies.entry(key).or_default().insert(&host.name);
            let request = host.engine.made(&container.id).expect("it was listed");
            if container.replica.service.as_str() == "notes" {
                on_share.push(host.name.as_str());
            }
            for name in data_of(request) {
                writers.entry(name.to_owned()).or_default().insert(&host.name);
            }
        }
    }
    assert!(on_share.len() <= 1, "the share is written on {on_share:?} at {now:?}");
    for (volume, hosts) in writers {
        let one = hosts.len() <= 1 || world.postgres.may_overlap;
        assert!(one, "volume {volume} is written on {hosts:?} at {now:?}");
    }
    for ((replica, generation), hosts) in copies {
        let one = hosts.len() <= 1 || cut;
        assert!(one, "{replica} generation {generation} is on {hosts:?} at {now:?}");
    }
    let early = web.filter(|_| world.fault_counts.deaths == 0 && !first_shop_is_ready);
    assert_eq!(early, None, "it was made before `migrate` had completed, at {now:?}");
}

/// Asserts that every host with a running agent routes to at least `floor` serving replicas of `web`.
pub(crate) fn check_min_serving(world: &World, floor: usize) {
    let good: BTreeSet<Ipv4Addr> = world
        .running_of("web")
        .filter(|container| matches!(container.health, Health::None | Health::Healthy))
        .flat_map(|container| container.addresses.into_values())
        .collect();
    for host in world.running() {
        let core = host.core();
        let Some(plan) = core.state().plan(&shop_name()) else { continue };
        let address = plan.addresses.iter().find(|address| address.service.as_str() == "web");
        let services = host.applied_network.as_deref();
        let Some((address, services)) = address.zip(services) else { continue };
        let endpoints = services.get(&address.address);
        let n = endpoints.map_or(0, |endpoints| endpoints.intersection(&good).count());
        assert!(n >= floor, "{} leads to {n} of {floor} at {:?}: {plan:?}", host.name, world.now);
    }
}

/// Asserts that no live host still routes to a serving container when it is stopped.
pub(crate) fn check_drained(world: &mut World, on: usize, id: &str) {
    let FaultCounts { partitions, one_way, pauses, flaps, crashes, deaths, .. } =
        world.fault_counts;
    let disturbed = partitions + one_way + pauses + flaps + crashes + deaths > 0;
    if disturbed || world.network.loss > 0 || world.network.late > 0 {
        return;
    }
    let containers = world.hosts[on].engine.truth(world.now);
    let Some(container) = containers.into_iter().find(|container| container.id == id) else {
        return;
    };
    let (state, app) = (world.hosts[on].core().state(), &container.replica.app);
    // The plan for a `down` does not drain, even if the next `up` has already arrived.
    let runs = state.winner(app).is_some_and(|revision| revision.intent == Intent::Run)
        && state.plan(app).is_some_and(|plan| plan.intent == Intent::Run);
    if container.state != ContainerState::Running || !runs {
        return;
    }
    world.fault_counts.graceful_stops += 1;
    for host in world.running() {
        let services = host.applied_network.iter().flat_map(|kernel| kernel.values());
        let existing = services.flatten().find(|ip| container.addresses.values().any(|a| a == *ip));
        let (name, at) = (&host.name, world.now);
        assert_eq!(
            existing, None,
            "{} is stopped while {name} sends there at {at:?}",
            container.name
        );
    }
}

/// Asserts that a new container's generation is not older than its predecessors' on the same host. Returns true if the
/// container is new.
fn check_generation(
    created: &mut BTreeMap<ReplicaId, (Generation, String)>,
    container: &muster_model::Container,
    host: &str,
) -> bool {
    let known = created.entry(container.replica.clone()).or_default();
    let (generation, id) = (container.generation, container.id.clone());
    // The fake engine's ids increase, so a lower id cannot be a new container.
    let new = id > known.1;
    if new {
        let replica = &container.replica;
        let before = known.0;
        assert!(generation >= before, "{replica} went from {before} to {generation} on {host}");
        *known = (generation, id);
    }
    new
}

/// Returns true if every running agent sees the desired state.
pub(crate) fn settled(world: &World, app: &AppName) -> bool {
    let mut details = world.cores().map(|core| views::app(core, app, WallSeconds(0)));
    details.all(|detail| detail.is_ok_and(|detail| detail.settled))
}

/// Returns true if all running agents have the same state and consider each other alive.
pub(crate) fn agree(world: &World) -> bool {
    let Some(first) = world.cores().next() else { return true };
    let n_running = world.cores().count();
    world.cores().all(|core| {
        let members = core.membership().members().values();
        let alive = members.filter(|m| m.liveness == Liveness::Alive).count();
        alive + 1 == n_running && core.state().hashes().eq(first.state().hashes())
    })
}

/// Counts the `web` assignments in a host's current plan that are on hosts it considers routable.
pub(crate) fn serving(world: &World, host: usize, app: &AppName) -> u32 {
    let Some(core) = &world.hosts[host].core else { return 0 };
    let view = core.view();
    let assignments = view.plans.get(app).map(|plan| plan.assignments.as_slice());
    let web = |a: &&Assignment| a.replica.service.as_str() == "web" && view.serves(a);
    assignments.unwrap_or_default().iter().filter(web).count() as u32
}

/// Returns true if every host sees exactly `count` serving replicas of `web`.
pub(crate) fn all_serve(world: &World, count: u32) -> bool {
    (0..world.hosts.len()).all(|host| serving(world, host, &shop_name()) == count)
}

/// Asserts, once settled, that all running agents have the same state, that the containers match the plan, and that
/// names and addresses resolve to them.
pub(crate) fn converged(world: &World, app: &AppName) {
    let first = world.running().next().expect("some agent runs");
    let first_core = first.core();
    let plan = first_core.state().plan(app).expect("a settled App has a Plan");
    let revision = first_core.state().winner(app).expect("a settled App has a Revision");
    for host in world.running() {
        let core = host.core();
        let same = core.state().winner(app).map(|revision| revision.id());
        assert_eq!(same, Some(revision.id()), "{} runs another Revision", host.name);
        assert_eq!(core.state().plan(app), Some(plan), "{} holds another Plan", host.name);
        let next = muster_logic::plan::plan(&core.view(), app, revision);
        // Each host tracks on its own how long the cluster has been stable, so a host other than the coordinator may
        // think that a rebalance is due.
        let is_coordinator = *core.coordinator(app) == host.id;
        let next = next.filter(|next| is_coordinator || !is_rebalance(plan, next));
        assert_eq!(next, None, "planning a converged state gives a Plan on {}", host.name);
        let derived =
            muster_logic::network::endpoints::network_intent(&core.view(), core.facts().subnet);
        let published = host.network.as_deref();
        assert_eq!(published, Some(&derived.services), "{} has outdated packet rules", host.name);
        // Packet loss can briefly make a path look broken.
        let reaches_all = |core: &Core| core.view().hosts.keys().all(|id| core.view().reaches(id));
        if reaches_all(core) && reaches_all(first_core) {
            let expected = first.network.as_deref();
            assert_eq!(published, expected, "{} sends packets elsewhere", host.name);
        }
        for (app, id, sequence) in &world.acknowledged {
            let newest = core.state().winner(app).map_or(0, |winner| winner.sequence);
            let is_closed = core.state().plan(app).is_some_and(|plan| plan.closed);
            let is_old = newest > sequence + 10 || is_closed;
            let kept = core.state().revision(app, id).is_some() || is_old;
            assert!(kept, "{} lost revision {} of sequence {sequence}", host.name, id.short());
        }
    }
    assert!(agree(world), "the hosts hold different things");
    let mut planned: BTreeMap<&str, BTreeSet<(ReplicaId, Generation)>> = BTreeMap::new();
    for assignment in &plan.assignments {
        let host = world.hosts.iter().find(|host| host.id == assignment.host).expect("a host");
        let key = (assignment.replica.clone(), assignment.generation);
        planned.entry(&host.name).or_default().insert(key);
    }
    for host in world.running() {
        let existing: BTreeSet<(ReplicaId, Generation)> = host
            .engine
            .truth(world.now)
            .into_iter()
            .filter(|container| container.replica.app == *app)
            .map(|container| (container.replica, container.generation))
            .collect();
        let mut expected = planned.remove(host.name.as_str()).unwrap_or_default();
        // Finished replicas no longer need a container, and neither do stopped ones.
        let is_held = |a: &Assignment| {
            let held = plan.held.get(&a.replica.service);
            held.is_some_and(|held| held.state.is_stopped())
        };
        let done = plan.assignments.iter().filter(|a| a.done || is_held(a));
        for assignment in done {
            let key = (assignment.replica.clone(), assignment.generation);
            if !existing.contains(&key) {
                expected.remove(&key);
            }
        }
        assert_eq!(existing, expected, "{} runs something else than planned", host.name);
    }
    if revision.intent == Intent::Run {
        check_dns(world, app);
    }
}

/// Returns true if a plan only moves one replica to a host with fewer replicas.
fn is_rebalance(before: &Plan, next: &Plan) -> bool {
    let is_kept = |a: &&Assignment| before.assignments.contains(a);
    let outgoing = next.assignments.iter().filter(|a| a.outgoing).count();
    let unchanged = next.assignments.iter().filter(is_kept).count();
    before.assignments.iter().all(|a| !a.outgoing)
        && outgoing == 1
        && unchanged + 1 == before.assignments.len()
        && next.assignments.len() == before.assignments.len() + 1
        && next.waiting == before.waiting
}

/// Every replica can look up every Service it shares a network with.
fn check_dns(world: &World, app: &AppName) {
    for host in world.running() {
        let core = host.core();
        let plan = core.state().plan(app).expect("it has one");
        for (asker, scope) in host.names.askers.iter().filter(|(_, scope)| scope.app == *app) {
            let names = host.names.views.get(scope).expect("every scope has a view");
            for address in &plan.addresses {
                let found = names.get(address.service.as_str());
                let right = found.is_some_and(|found| found.contains(&address.address));
                assert!(right, "{asker} on {} cannot look up {}", host.name, address.service);
            }
        }
    }
}
