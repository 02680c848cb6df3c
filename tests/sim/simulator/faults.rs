//! Seeded disk, power and user faults. While `scenario` disrupts hosts and links, these scenarios disrupt a host's
//! stored state and its inputs.

use std::time::Duration;

use muster_model::{ContainerState, Intent, SealedRevision};

use super::apps::{removed, shop, shop_name};
use super::invariants::{all_serve, settled};
use super::run::{Run, SETTLE_TIMEOUT};
use super::world::SubmitOutcome;

/// Repeatedly cuts the power during disk writes while apps change.
pub(crate) fn power_cuts(run: &mut Run) {
    for round in 0..6 {
        let victim = run.random_host();
        let calls = 1 + run.rng.below(12);
        run.world.hosts[victim].disk.files.power_for(calls);
        // Some of these go to the victim, and are not acknowledged.
        for change in 0..3 {
            let at = run.random_host();
            let revision = shop(2 + run.rng.below(4) as u32, &format!("{round}.{change}"));
            run.world.submit(at, revision, "up");
            run.wait_millis(0, 400);
        }
        run.wait_millis(0, 9_000);
        if run.world.hosts[victim].powered {
            run.world.power_off(victim);
        }
        run.wait_millis(0, 3_000);
        run.world.power_on(victim);
    }
    run.deploy(&shop(3, "last"), "after power cuts");
}

/// Minimum size in bytes at which a truncated file still contains a change.
const TRUNCATED_SIZE_MIN: usize = 1024;

/// Truncates a disk's data or flips bits in it while its host is off.
pub(crate) fn damaged_disks(run: &mut Run) {
    for round in 0..2 {
        let victim = run.random_host();
        run.up(&shop(3, &format!("{round}")), "up");
        run.wait_millis(0, 2_000);
        run.world.power_off(victim);
        let (cut, draw) = (run.rng.below(2) == 0, run.rng.next_u64());
        run.world.hosts[victim].disk.files.corrupt(|newest| {
            // A file truncated before its first change has no usable content, and the agent refuses to start from it.
            // The journal tests cover that case.
            let least = if cut { newest.len().min(TRUNCATED_SIZE_MIN) } else { 0 };
            let at = least + (draw % (newest.len() - least).max(1) as u64) as usize;
            if cut {
                newest.truncate(at);
            } else {
                newest[at] ^= 1 << (draw % 8);
            }
        });
        run.world.fault_counts.damages += 1;
        run.wait_millis(0, 9_000);
        run.world.power_on(victim);
        run.expect_settled("after a disk was damaged");
    }
}

/// All disks are full or read-only. Changes are rejected, but containers keep running and are still restarted. The
/// cluster recovers once the disks are writable again.
pub(crate) fn unwritable_disks(run: &mut Run) {
    let full = run.rng.below(2) == 0;
    for host in &run.world.hosts {
        if full {
            host.disk.files.set_room(Some(0));
        } else {
            host.disk.files.set_read_only(true);
        }
    }
    let before = winner(run);
    for at in 0..run.n_hosts() {
        let taken = run.world.submit(at, shop(5, "refused"), "up");
        assert!(!taken, "a change was taken that no disk can keep");
        run.world.run_for(Duration::from_secs(2));
        assert_eq!(winner(run), before, "a change that was refused is there all the same");
    }
    let victim = run.random_host();
    kill_all(run, victim);
    // Hosts do not gossip their decisions now, so their state may differ.
    let app = shop_name();
    run.expect_within(SETTLE_TIMEOUT, "not settled with disks that refuse everything", |world| {
        settled(world, &app)
    });
    for host in &run.world.hosts {
        host.disk.files.set_room(None);
        host.disk.files.set_read_only(false);
    }
    run.deploy(&shop(4, "room"), "after the disks had room again");
}

/// Disk syncs fail intermittently, followed by a power cut.
pub(crate) fn failing_syncs(run: &mut Run) {
    for round in 0..8 {
        let victim = run.random_host();
        run.world.hosts[victim].disk.files.fail_next_sync();
        let at = run.random_host();
        run.world.submit(at, shop(2 + round % 4, &format!("{round}")), "up");
        run.wait_millis(0, 3_000);
        if run.rng.below(2) == 0 {
            run.world.power_off(victim);
            run.wait_millis(0, 3_000);
            run.world.power_on(victim);
        }
    }
    run.deploy(&shop(3, "last"), "after disks failed to sync");
}

/// A link goes down for 2 s every 10 s.
pub(crate) fn flapping_link(run: &mut Run) {
    let victim = run.random_host();
    let rest = run.world.others(victim);
    let before = run.web();
    for _ in 0..6 {
        run.world.network.partition(&[victim], &rest);
        run.world.run_for(Duration::from_secs(2));
        run.world.network.cut.clear();
        run.world.fault_counts.flaps += 1;
        run.world.run_for(Duration::from_secs(8));
        assert_eq!(run.web(), before, "a link that was down for 2 s moved replicas");
    }
    run.expect_settled("after a link flapped");
}

/// All hosts lose power, and all but one return in random order.
pub(crate) fn cold_start(run: &mut Run) {
    let (data, _) = run.world.first_container("db");
    let others = run.world.others(data);
    let missing = others[run.rng.below(others.len() as u64) as usize];
    for host in 0..run.n_hosts() {
        run.world.power_off(host);
    }
    run.world.run_for(Duration::from_secs(60));
    let mut order = run.world.others(missing);
    run.rng.shuffle(&mut order);
    for host in order {
        run.wait_millis(0, 8_000);
        // Clocks without a battery start at an arbitrary time.
        run.world.hosts[host].clock_skew = run.rng.below(4_000_000_000) as i64 - 1_800_000_000;
        run.world.power_on(host);
    }
    let start = run.world.now;
    let took = run.expect_within(Duration::from_secs(30), "not healthy within 30 s", |world| {
        let running = world.running_of("web").count() + world.running_of("db").count();
        running == 4 && settled(world, &shop_name())
    });
    assert_eq!(took, run.world.now.since(start));
    run.world.fault_counts.cold_start = run.world.fault_counts.cold_start.max(took);
    run.world.power_on(missing);
    run.expect_settled("after the last host came back");
}

/// Two users change the app concurrently from the same revision. One of them gets a conflict.
pub(crate) fn concurrent_ups(run: &mut Run) {
    for round in 0..3 {
        let (one, other) = (run.random_host(), run.random_host());
        let seen = winner(run);
        let first = shop(4, &format!("first {round}"));
        let second = shop(5, &format!("second {round}"));
        let outcomes = [(one, first), (other, second)].map(|(at, revision)| {
            run.world.submit_to_coordinator(at, revision, Some(seen.id()), "up")
        });
        assert_eq!(
            outcomes,
            [SubmitOutcome::Accepted, SubmitOutcome::Conflict],
            "in round {round}"
        );
        run.expect_settled("after two changes at once");
        let core = run.world.cores().next().expect("it runs");
        assert!(core.state().conflicts(&shop_name()).is_empty());
        assert_eq!(run.web().len(), 4, "what was refused runs");
    }
}

/// Kills the coordinator's agent at each step of an update, and its successor continues. The desired number of replicas
/// is always up, with at most two extra containers: one starting and one stopping.
pub(crate) fn coordinator_dies_at_each_step(run: &mut Run) {
    const REPLICAS: usize = 3;
    let first = run.rng.below(6) as usize;
    for step in first..first + 2 {
        run.up(&shop(REPLICAS as u32, &format!("step {step}")), "up");
        let mut seen = plan_number(run);
        let mut killed = None;
        for _ in 0..1200 {
            run.world.run_for(Duration::from_millis(50));
            let up = run.world.running_of("web").count();
            assert!(up >= REPLICAS, "{up} copies run at step {step}: {}", run.describe());
            // A killed agent's containers keep running, regardless of the plan.
            let coordinator = killed.map(|(coordinator, _)| coordinator);
            let created = run.world.count_containers("web", coordinator);
            assert!(created <= REPLICAS + 2, "{created} copies at step {step}: {}", run.describe());
            let number = plan_number(run);
            if killed.is_none() && number > seen + step as u64 {
                let coordinator = run.world.coordinator_of(&shop_name());
                run.world.kill_agent(coordinator);
                killed = Some((coordinator, run.world.now));
            }
            seen = if killed.is_some() { number } else { seen };
            if killed.is_some_and(|(_, at)| run.world.now.since(at) > Duration::from_secs(20)) {
                break;
            }
        }
        if let Some((coordinator, _)) = killed {
            run.world.fault_counts.coordinators_killed += 1;
            run.world.start_agent(coordinator);
        }
        run.expect_settled("after the coordinator died in an update");
    }
}

/// An app is taken down while one of its hosts is offline. The host returns six months later.
///
/// No state ever expires by age, so the six months are simulated as a jump of all wall clocks plus ten minutes of
/// monotonic time.
pub(crate) fn deleted_while_offline(run: &mut Run) {
    const HALF_A_YEAR: i64 = 182 * 24 * 3600;
    let away = run.random_host();
    let by_agent = run.rng.below(2) == 0;
    if by_agent {
        // Its containers keep running throughout.
        run.world.kill_agent(away);
    } else {
        run.world.power_off(away);
    }
    run.world.run_for(Duration::from_secs(15));
    if run.n_hosts() > 1 {
        let intent = if run.rng.below(2) == 0 { Intent::Remove } else { Intent::RemoveWithVolumes };
        run.up(&removed(intent), "down");
    }
    run.world.run_for(Duration::from_secs(600));
    for host in &mut run.world.hosts {
        host.clock_skew += HALF_A_YEAR;
    }
    if by_agent {
        run.world.start_agent(away);
    } else {
        run.world.power_on(away);
    }
    run.expect_settled("after a host came back that had missed a `down`");
    for host in run.world.running() {
        let left = host.engine.containers().expect("up").len();
        assert_eq!(left, 0, "{} runs what was taken down", host.name);
    }
    run.world.fault_counts.returns += 1;
}

/// Wall clocks jump by an hour, by ten years or to 1970, on both running and starting hosts.
pub(crate) fn clocks_jump(run: &mut Run) {
    const HOUR: i64 = 3600;
    const TEN_YEARS: i64 = 10 * 365 * 24 * HOUR;
    const TO_1970: i64 = -1_800_000_000;
    let before = run.web();
    for jump in [HOUR, -HOUR, TEN_YEARS, TO_1970] {
        let victim = run.random_host();
        run.world.hosts[victim].clock_skew = jump;
        run.world.run_for(Duration::from_secs(12));
        assert_eq!(run.web(), before, "a clock that jumped by {jump} s moved replicas");
        assert!(run.world.declared_dead().is_empty(), "a clock killed a host");
        run.world.kill_agent(victim);
        run.world.run_for(Duration::from_secs(1));
        run.world.start_agent(victim);
        run.expect_settled("after a start with a wrong clock");
        assert_eq!(run.web(), before, "a start with a clock off by {jump} s moved replicas");
        run.world.fault_counts.clock_jumps += 1;
    }
    run.deploy(&shop(4, "after"), "with clocks that are wrong");
}

/// An engine hangs or disappears for a while. Its host stays alive, and the others keep working.
pub(crate) fn engine_unavailable(run: &mut Run) {
    let victim = run.random_host();
    let now = run.world.now;
    run.world.hosts[victim].engine.tick(now);
    run.world.hosts[victim].engine.set_up(false);
    run.world.observe(victim);
    run.world.fault_counts.engines_down += 1;
    run.expect_all_alive(20, "as one has no Docker");
    if run.n_hosts() > 1 {
        run.up(&shop(5, "2"), "up");
        run.world.run_for(Duration::from_secs(20));
    }
    run.world.hosts[victim].engine.set_up(true);
    run.world.observe(victim);
    run.expect_settled("after an engine came back");
}

/// Stops an engine, which ends all containers on its host.
pub(crate) fn engine_stops(run: &mut Run) {
    let victim = run.random_host();
    let n_there = run.world.containers_on(victim, "web").len() as u32;
    run.world.hosts[victim].engine.set_up(false);
    run.world.fault_counts.engines_down += 1;
    kill_all(run, victim);
    run.expect_within(Duration::from_secs(1), "some host still sends there", |world| {
        all_serve(world, 3 - n_there)
    });
    run.expect_within(Duration::from_secs(12), "it does not run elsewhere", |world| {
        all_serve(world, 3)
    });
    run.world.hosts[victim].engine.set_up(true);
    run.world.observe(victim);
    run.expect_settled("after a stopped engine came back");
}

/// Duplicates 10 % of all messages.
pub(crate) fn duplicates(run: &mut Run) {
    run.world.network.duplicate = 100;
    for replicas in [5, 2] {
        run.deploy(&shop(replicas, &format!("{replicas}")), "with messages that come twice");
    }
}

/// Reorders 25 % of all messages by delaying them for up to 500 ms.
pub(crate) fn reorder(run: &mut Run) {
    run.world.network.late = 250;
    for replicas in [5, 2] {
        run.deploy(&shop(replicas, &format!("{replicas}")), "with messages that are overtaken");
    }
    assert!(run.world.declared_dead().is_empty());
}

fn winner(run: &Run) -> SealedRevision {
    let all = run.world.cores().filter_map(|core| core.state().winner(&shop_name()).cloned());
    all.max_by_key(|revision| (revision.sequence, revision.id().clone())).expect("the App is there")
}

fn plan_number(run: &Run) -> u64 {
    run.world.latest_plan().expect("it is planned").number
}

pub(crate) fn kill_all(run: &mut Run, victim: usize) {
    let now = run.world.now;
    let containers = run.world.hosts[victim].engine.truth(now);
    let running = containers.into_iter().filter(|c| c.state == ContainerState::Running);
    for container in running {
        run.world.hosts[victim].engine.kill(&container.id);
        run.world.fault_counts.killed += 1;
    }
    run.world.observe(victim);
}
