//! A single replica writes to a folder on a file server that every host mounts. [`crate::simulator::invariants`] looks
//! for a second writer after every event.

use std::collections::BTreeSet;
use std::time::Duration;

use muster::logic::core::Event;
use muster::logic::volumes::shares::explain;
use muster::logic::volumes::standby::TAKEOVER_DELAY;
use muster::model::{Availability, ContainerState, Intent, Mount, MountSource, Revision};

use crate::simulator::apps::{deployment, removed, shop, shop_name};
use crate::simulator::run::Run;
use crate::simulator::scenario::clear_faults;
use crate::simulator::world::World;

const SHARE: &str = "/mnt/nas/notes";
/// Longest time until the writer runs on another host.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(90);
/// Long enough for any failover.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(100);

/// An app with the writer `notes`, which is slow to stop, and `index`, which only reads.
fn notes(run: &Run, tag: &str) -> Revision {
    let mut app = shop(1, tag);
    let container = app.deployments[&"web".into()].container.clone();
    let hosts: BTreeSet<_> = run.world.hosts.iter().map(|host| host.id.clone()).collect();
    let service = |image: &str, read_only| {
        let mut one = deployment(container.clone(), 1);
        let source = MountSource::Bind {
            path: SHARE.to_owned(),
            create: true,
            propagation: None,
            recursive: None,
            selinux: None,
        };
        one.container.image = image.to_owned();
        one.container.mounts = vec![Mount { target: "/data".to_owned(), read_only, source }];
        one.placement.shared.insert(SHARE.to_owned(), hosts.clone());
        one
    };
    let services = [("notes", service("stubborn:1", false)), ("index", service("app:1", true))];
    app.deployments = services.map(|(name, one)| (name.into(), one)).into();
    app.volumes.clear();
    app
}

fn host_of(world: &World, service: &str) -> Option<usize> {
    world.hosts.iter().position(|host| {
        let mut all = host.engine.truth(world.now).into_iter();
        host.powered
            && all.any(|container| {
                container.replica.service.as_str() == service
                    && container.state == ContainerState::Running
            })
    })
}

/// Starts the app, and returns the host of the writer.
fn setup(run: &mut Run) -> usize {
    run.deploy(&notes(run, "1"), "with a writer");
    host_of(&run.world, "notes").expect("it runs")
}

#[track_caller]
fn expect_failover(run: &mut Run, service: &str, from: usize) -> Duration {
    let has_moved = |world: &World| host_of(world, service).is_some_and(|host| host != from);
    let took = run.world.wait_for(FAILOVER_TIMEOUT, has_moved);
    took.unwrap_or_else(|| panic!("`{service}` does not run elsewhere: {}", run.describe()))
}

/// Checks what `ps` says about the writer on a host other than its own.
#[track_caller]
fn expect_reason(run: &Run, from: usize, message: &str) {
    let view = run.world.hosts[(from + 1) % run.n_hosts()].core.as_ref().expect("it runs").view();
    let reason = explain(&view, &view.plans[&shop_name()].of_service(&"notes".into())[0]);
    assert!(reason.as_ref().is_some_and(|reason| reason.contains(message)), "{reason:?}");
}

fn cut_off(run: &mut Run, host: usize) {
    let rest: Vec<usize> = (0..run.n_hosts()).filter(|other| *other != host).collect();
    run.world.partition(&[host], &rest);
}

fn set_availability(run: &mut Run, host: usize, availability: Availability) {
    run.world.hosts[host].availability = availability;
    run.world.observe(host);
}

/// The writer's host has a hung agent, loses power, is cut off, and is drained.
pub(crate) fn failures(run: &mut Run) {
    let from = setup(run);
    run.world.hosts[from].paused_until =
        run.world.now + OBSERVATION_PERIOD + Duration::from_secs(1);
    run.world.fault_counts.pauses += 1;
    run.world.run_for(OBSERVATION_PERIOD);
    assert_eq!(host_of(&run.world, "notes"), Some(from), "its kernel answers");
    expect_reason(run, from, "restart the agent");
    run.expect_settled("after a hung agent");

    let from = host_of(&run.world, "notes").expect("it runs");
    run.world.power_off(from);
    run.world.run_for(TAKEOVER_DELAY / 2);
    assert_eq!(host_of(&run.world, "notes"), None);
    expect_reason(run, from, "failing over after 60 s");
    expect_failover(run, "notes", from);
    // Its new host cannot measure the silence any more, and still has to start it.
    let to = host_of(&run.world, "notes").expect("it runs");
    run.world.power_off(to);
    run.world.power_on(to);
    expect_failover(run, "notes", from);
    clear_faults(run);
    run.expect_settled("after a power cut");

    let from = host_of(&run.world, "notes").expect("it runs");
    cut_off(run, from);
    let took = expect_failover(run, "notes", from);
    assert!(took >= TAKEOVER_DELAY, "after {took:?}");
    clear_faults(run);
    run.expect_settled("after a cut");

    let from = host_of(&run.world, "notes").expect("it runs");
    set_availability(run, from, Availability::Drain);
    expect_failover(run, "notes", from);
    run.expect_settled("after a drain");

    let from = host_of(&run.world, "index").expect("it runs");
    run.world.power_off(from);
    let took = expect_failover(run, "index", from);
    assert!(took < TAKEOVER_DELAY / 4, "a reader waited for {took:?}");
}

/// A service that tolerates a second copy is replaced while its agent hangs.
pub(crate) fn unfenced(run: &mut Run) {
    let mut app = notes(run, "1");
    app.deployments.values_mut().for_each(|deployment| deployment.update.start_first = Some(true));
    run.deploy(&app, "with a writer");
    let from = host_of(&run.world, "notes").expect("it runs");
    run.world.hosts[from].paused_until = run.world.now + OBSERVATION_PERIOD;
    run.world.fault_counts.pauses += 1;
    run.world.run_for(TAKEOVER_DELAY / 2);
}

/// With two hosts, the writer stays where it is until a user removes its host.
pub(crate) fn two_hosts(run: &mut Run) {
    let from = setup(run);
    cut_off(run, from);
    run.world.run_for(OBSERVATION_PERIOD);
    assert_eq!(host_of(&run.world, "notes"), Some(from), "nobody can take over");
    expect_reason(run, from, "muster node rm --force");
    run.world.power_off(from);
    let id = run.world.hosts[from].id.clone();
    run.world.event(1 - from, Event::Removed(id));
    expect_failover(run, "notes", from);
    // It returns without a network, unaware of its removal.
    run.world.power_on(from);
    run.world.run_for(OBSERVATION_PERIOD);
    assert_eq!(host_of(&run.world, "notes"), Some(1 - from));
}

/// Faults and commands at any moment. No host is cut off while its agent is down, as nothing would stop its containers.
pub(crate) fn chaos(run: &mut Run) {
    setup(run);
    for round in 0..10 {
        let any = run.random_host();
        let victim = host_of(&run.world, "notes").filter(|_| run.rng.below(3) > 0).unwrap_or(any);
        let is_up = run.world.hosts[victim].powered;
        let is_whole = run.world.network.cut.is_empty();
        let mut wait =
            if run.rng.below(2) == 0 { run.millis(1, 3_000) } else { run.millis(1, 90_000) };
        match run.rng.below(8) {
            0 if is_up => run.world.power_off(victim),
            1 => cut_off(run, victim),
            2 => {
                let is_out = run.rng.below(2) == 0;
                let rest = (0..run.n_hosts()).filter(|host| *host != victim);
                let cut = rest.map(|host| if is_out { (victim, host) } else { (host, victim) });
                run.world.network.cut.extend(cut);
                run.world.fault_counts.one_way += 1;
            }
            3 if is_up && is_whole => {
                run.world.kill_agent(victim);
                run.world.run_for(wait);
                _ = run.world.submit(any, notes(run, &format!("{round}")), "up");
                run.world.run_for(wait);
                run.world.start_agent(victim);
                wait = run.millis(1, 20_000);
            }
            4 if is_up => {
                for host in 0..run.n_hosts() {
                    run.world.hosts[host].availability = Availability::Active;
                }
                set_availability(run, victim, Availability::Drain);
            }
            5 => {
                _ = run.world.submit(any, removed(Intent::Remove), "down");
                run.wait_millis(1, 3_000);
                _ = run.world.submit(any, notes(run, "again"), "up");
            }
            _ => _ = run.world.submit(any, notes(run, &format!("{round}")), "up"),
        }
        run.world.run_for(wait);
        if run.rng.below(2) == 0 {
            clear_faults(run);
        }
    }
    for host in &mut run.world.hosts {
        host.availability = Availability::Active;
    }
    clear_faults(run);
    run.world.run_for(Duration::from_secs(20));
    run.deploy(&notes(run, "last"), "after everything was mended");
}
