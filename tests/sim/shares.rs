//! A single replica writes to a folder on a file server that every host mounts. [`crate::simulator::invariants`] looks
//! for a second writer after every event.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_logic::core::Event;
use muster_logic::volumes::shares::explain;
use muster_logic::volumes::witness::FAST_TAKEOVER_DELAY;
use muster_model::{Availability, Intent, Mount, MountSource, Revision};

use crate::simulator::apps::{deployment, removed, shop, shop_name};
use crate::simulator::run::Run;
use crate::simulator::scenario::clear_faults;

const SHARE: &str = "/mnt/nas/notes";
/// Long enough for any failover.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(100);

/// An app with the writer `notes`, which is slow to stop, and `index`, which only reads.
pub(crate) fn notes(run: &Run, tag: &str) -> Revision {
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

/// Starts the app, and returns the host of the writer.
fn setup(run: &mut Run) -> usize {
    run.deploy(&notes(run, "1"), "with a writer");
    run.world.host_of("notes").expect("it runs")
}

/// Checks what `ps` says about the writer on a host other than its own.
#[track_caller]
fn expect_reason(run: &Run, from: usize, message: &str) {
    let view = run.world.hosts[(from + 1) % run.n_hosts()].core().view();
    let reason = explain(&view, &view.plans[&shop_name()].of_service(&"notes".into())[0]);
    assert!(reason.as_ref().is_some_and(|reason| reason.contains(message)), "{reason:?}");
}

/// The writer's host has a hung agent, loses power, is cut off, and is drained.
pub(crate) fn failures(run: &mut Run) {
    let from = setup(run);
    run.world.pause(from, OBSERVATION_PERIOD + Duration::from_secs(1));
    run.world.run_for(OBSERVATION_PERIOD);
    assert_eq!(run.world.host_of("notes"), Some(from), "its kernel answers");
    expect_reason(run, from, "restart the agent");
    run.expect_settled("after a hung agent");

    let from = run.world.host_of("notes").expect("it runs");
    run.world.power_off(from);
    run.world.run_for(FAST_TAKEOVER_DELAY / 2);
    assert_eq!(run.world.host_of("notes"), None);
    expect_reason(run, from, "failing over after 20 s");
    run.expect_failover("notes", from);
    // The replica's new host cannot measure the silence any more, and still has to start the replica.
    let to = run.world.host_of("notes").expect("it runs");
    run.world.power_off(to);
    run.world.power_on(to);
    run.expect_failover("notes", from);
    clear_faults(run);
    run.expect_settled("after a power cut");

    let from = run.world.host_of("notes").expect("it runs");
    run.world.isolate(from);
    let took = run.expect_failover("notes", from);
    assert!(took >= FAST_TAKEOVER_DELAY, "after {took:?}");
    clear_faults(run);
    run.expect_settled("after a cut");

    let from = run.world.host_of("notes").expect("it runs");
    run.world.set_availability(from, Availability::Drain);
    run.expect_failover("notes", from);
    run.expect_settled("after a drain");

    let from = run.world.host_of("index").expect("it runs");
    run.world.power_off(from);
    let took = run.expect_failover("index", from);
    assert!(took < FAST_TAKEOVER_DELAY * 3 / 4, "a reader waited for {took:?}");
}

/// Partitions the writer's host during a graceful shutdown that takes longer than the failover.
pub(crate) fn cut_off_while_terminating(run: &mut Run) {
    let lingering = |run: &Run, tag: &str| {
        let mut app = notes(run, tag);
        let writer = &mut app.deployments.get_mut(&"notes".into()).expect("it exists").container;
        (writer.image, writer.stop_grace_ms) = ("lingering:1".to_owned(), Some(90_000));
        app
    };
    run.deploy(&lingering(run, "1"), "with a writer");
    for is_update in [true, false] {
        let from = run.world.host_of("notes").expect("it runs");
        if is_update {
            run.up(&lingering(run, "2"), "up");
        } else {
            run.world.set_availability(from, Availability::Drain);
        }
        run.wait_millis(2_000, 5_000);
        run.world.isolate(from);
        let took = run.expect_failover("notes", from);
        assert!(took < 2 * FAST_TAKEOVER_DELAY, "after {took:?}");
        clear_faults(run);
        run.expect_settled("after a cut");
    }
}

/// A service that tolerates a second copy is replaced while its agent hangs.
pub(crate) fn unfenced(run: &mut Run) {
    let mut app = notes(run, "1");
    app.deployments.values_mut().for_each(|deployment| deployment.update.start_first = Some(true));
    run.deploy(&app, "with a writer");
    let from = run.world.host_of("notes").expect("it runs");
    run.world.pause(from, OBSERVATION_PERIOD);
    run.world.run_for(FAST_TAKEOVER_DELAY);
}

/// With two hosts, the writer stays where it is until a user removes its host.
pub(crate) fn two_hosts(run: &mut Run) {
    let from = setup(run);
    run.world.isolate(from);
    run.world.run_for(OBSERVATION_PERIOD);
    assert_eq!(run.world.host_of("notes"), Some(from), "nobody can take over");
    expect_reason(run, from, "muster host forget --force");
    run.world.power_off(from);
    let id = run.world.hosts[from].id.clone();
    run.world.event(1 - from, Event::Removed(id));
    run.expect_failover("notes", from);
    // The old host returns without a network, unaware of its removal.
    run.world.power_on(from);
    run.world.run_for(OBSERVATION_PERIOD);
    assert_eq!(run.world.host_of("notes"), Some(1 - from));
}

/// Faults and commands at any moment. No host is cut off while its agent is down, as nothing would stop its containers.
pub(crate) fn chaos(run: &mut Run) {
    setup(run);
    for round in 0..10 {
        let any = run.random_host();
        let victim = run.world.host_of("notes").filter(|_| run.rng.below(3) > 0).unwrap_or(any);
        let is_up = run.world.hosts[victim].powered;
        let is_whole = run.world.network.cut.is_empty();
        let mut wait =
            if run.rng.below(2) == 0 { run.millis(1, 3_000) } else { run.millis(1, 90_000) };
        match run.rng.below(8) {
            0 if is_up => run.world.power_off(victim),
            1 => run.world.isolate(victim),
            2 => run.world.isolate_one_way(victim, run.rng.below(2) == 0),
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
                run.world.set_availability(victim, Availability::Drain);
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
