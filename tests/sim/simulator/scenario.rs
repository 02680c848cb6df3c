//! Seeded scenarios: the commands and faults applied to a cluster in a run.

use std::time::Duration;

use muster_logic::core::Event;
use muster_model::{Availability, Intent, UpdatePolicy, Waiting};

use super::apps::{removed, shop, shop_name, shop_of, with_update_policy};
use super::invariants::serving;
use super::run::Run;

/// Scales, updates in two ways, removes and redeploys the app, without faults.
pub(crate) fn calm(run: &mut Run) {
    for replicas in [5, 1, 4] {
        run.apply(&shop(replicas, "1"), "scale", "after scaling");
    }
    run.up(&shop_of("slow:1", 4, "2"), "up");
    run.expect_serving(4, Duration::from_secs(45), "during a start-first update");
    run.expect_settled("after the update");
    let policy = UpdatePolicy {
        parallelism: 2,
        delay_ms: 2_000,
        start_first: Some(false),
        ..UpdatePolicy::default()
    };
    let start = run.world.now;
    run.up(&with_update_policy(shop(4, "3"), policy), "up");
    run.expect_serving(2, Duration::from_secs(6), "during a stop-first update, two at a time");
    run.expect_settled("after the second update");
    // The second batch waits until the first has been up for two seconds.
    assert!(run.world.now.since(start) >= Duration::from_secs(4));
    run.apply(&removed(Intent::Remove), "down", "after down");
    for host in run.world.running() {
        let left =
            host.engine.containers().expect("up").len() + host.engine.networks().expect("up").len();
        assert_eq!(left, 0, "{} keeps something after down", host.name);
    }
    run.deploy(&shop(2, "1"), "after the App came again");
}

/// Hosts lose power one after another and come back.
pub(crate) fn deaths(run: &mut Run) {
    for _ in 0..2 {
        let victim = run.random_host();
        run.lose_power(victim);
        run.wait_millis(0, 20_000);
        run.world.power_on(victim);
        run.expect_settled("after the host came back");
    }
    let jobs = run.world.hosts.iter().flat_map(|host| host.created.keys());
    let jobs = jobs.filter(|replica| replica.service.as_str() == "migrate").count();
    assert_eq!(jobs, 1, "a one-shot that had completed ran on another host as well");
}

/// One host loses power and comes back.
pub(crate) fn one_death(run: &mut Run) {
    let victim = run.random_host();
    run.lose_power(victim);
    run.world.power_on(victim);
    run.expect_settled("after the host came back");
}

/// Partitions the cluster, changes both sides, and heals it.
pub(crate) fn partitions(run: &mut Run) {
    for _ in 0..2 {
        let (a, b) = run.random_split();
        run.world.partition(&a, &b);
        run.wait_millis(2_000, 20_000);
        // Both sides may be changed meanwhile.
        let (left, right) = (a[0], b[0]);
        let one = run.world.submit(left, shop(4, "left"), "up");
        let other = run.rng.below(2) == 0 && run.world.submit(right, shop(5, "right"), "up");
        run.wait_millis(0, 15_000);
        run.world.network.cut.clear();
        run.expect_agreement("after the partition healed");
        let core = run.world.hosts[left].core();
        let conflict = !core.state().conflicts(&shop_name()).is_empty();
        assert!(!conflict || (one && other), "a conflict that nobody made");
        run.world.fault_counts.conflicts += u64::from(conflict);
        run.expect_settled("after the partition healed");
        run.deploy(&shop(3, "1"), "after the conflict was resolved");
    }
}

/// Drops 10 % of all packets, duplicates some, and reorders them all.
pub(crate) fn loss(run: &mut Run) {
    run.world.network.loss = 100;
    run.world.network.duplicate = 100;
    run.world.network.jitter = Duration::from_millis(40);
    run.expect_all_alive(60, "at 10 % loss");
    run.deploy(&shop(6, "2"), "at 10 % loss");
    assert!(run.world.declared_dead().is_empty());
}

/// High latency with jitter: a round trip takes up to a second.
pub(crate) fn latency(run: &mut Run) {
    for (delay_ms, jitter_ms) in [(25, 10), (100, 40), (400, 100)] {
        run.world.network.delay = Duration::from_millis(delay_ms);
        run.world.network.jitter = Duration::from_millis(jitter_ms);
        let before = run.web();
        run.expect_all_alive(60, &format!("at a delay of {delay_ms} ms"));
        assert_eq!(before, run.web(), "a delay of {delay_ms} ms moved replicas");
        run.world.fault_counts.slow += 1;
    }
    run.deploy(&shop(6, "2"), "with a second between question and answer");
    assert!(run.world.declared_dead().is_empty());
}

/// One direction between two hosts is cut; a third one sees both.
pub(crate) fn one_way(run: &mut Run) {
    let (a, n) = (run.random_host(), run.n_hosts());
    let b = (a + 1 + run.rng.below(n as u64 - 1) as usize) % n;
    run.world.network.cut.insert((a, b));
    if run.rng.below(2) == 0 {
        run.world.network.cut.insert((b, a));
    }
    run.world.fault_counts.one_way += 1;
    run.expect_all_alive(30, "with a one-way cut");
    run.up(&shop(4, "2"), "up");
    run.world.run_for(Duration::from_secs(25));
    run.world.network.cut.clear();
    run.expect_settled("after the cut");
}

/// Agents are paused and resumed. A short pause moves nothing.
pub(crate) fn pauses(run: &mut Run) {
    for seconds in [3, 8] {
        let victim = run.random_host();
        let before = run.web();
        run.world.pause(victim, Duration::from_secs(seconds));
        run.world.run_for(Duration::from_secs(seconds + 6));
        assert_eq!(before, run.web(), "a pause of {seconds} s moved replicas");
        run.expect_settled("after a pause");
    }
    let victim = run.random_host();
    run.world.pause(victim, Duration::from_secs(30));
    run.world.run_for(Duration::from_secs(31));
    run.expect_settled("after a long pause");
}

/// Agents crash, also at any step of an update, and lose what they had not synced.
pub(crate) fn crashes(run: &mut Run) {
    for _ in 0..3 {
        let victim = run.random_host();
        let before = ids(run, victim);
        run.world.kill_agent(victim);
        run.wait_millis(200, 2_200);
        assert_eq!(before, ids(run, victim), "a crash of the agent touched containers");
        run.world.start_agent(victim);
        run.expect_settled("after the agent came back");
        assert_eq!(before, ids(run, victim), "the agent did not take its containers over");
    }
    run.up(&shop(3, "2"), "up");
    for _ in 0..6 {
        run.crash_an_agent(1_500);
    }
    run.expect_settled("after an update with crashes");
}

fn ids(run: &Run, host: usize) -> Vec<String> {
    let containers = run.world.hosts[host].engine.truth(run.world.now);
    containers.into_iter().map(|container| container.id).collect()
}

/// Containers are killed or become unhealthy, and engines stop responding for a while.
pub(crate) fn containers_fail(run: &mut Run) {
    for _ in 0..10 {
        inject_fault(run);
        run.wait_millis(100, 6_000);
    }
    clear_faults(run);
    run.expect_settled("after containers failed");
}

pub(crate) fn inject_fault(run: &mut Run) {
    let victim = run.random_host();
    let ids = ids(run, victim);
    let now = run.world.now;
    let engine = &mut run.world.hosts[victim].engine;
    engine.tick(now);
    if ids.is_empty() || run.rng.below(5) == 0 {
        engine.set_up(false);
        run.world.fault_counts.engines_down += 1;
    } else {
        let id = &ids[run.rng.below(ids.len() as u64) as usize];
        if run.rng.below(2) == 0 {
            engine.kill(id);
            run.world.fault_counts.killed += 1;
        } else {
            engine.sicken(id);
            run.world.fault_counts.made_unhealthy += 1;
        }
    }
    if run.rng.below(2) == 0 {
        run.world.hosts[victim].engine.set_up(true);
    }
    // An engine event may be lost, in which case the next poll finds the change.
    if run.rng.below(4) > 0 {
        run.world.observe(victim);
    }
}

/// A revision that cannot run causes no downtime, and the next one replaces it.
pub(crate) fn bad_revisions(run: &mut Run) {
    for image in ["crash:1", "sick:1", "none:1", "latecrash:1"] {
        let first = with_update_policy(shop_of(image, 3, "2"), UpdatePolicy::default());
        run.up(&first, "up");
        run.world.fault_counts.bad_revisions += 1;
        // A version that crashes only after serving for a while is caught at the first replica.
        let least = if image == "latecrash:1" { 2 } else { 3 };
        run.expect_serving(least, Duration::from_secs(60), "beside a bad revision");
        let core = run.world.cores().next();
        let now = serving(&run.world, 0, &shop_name());
        assert!(core.is_some() && now >= least);
        run.deploy(&shop(3, "1"), "after a bad revision was replaced");
    }
}

/// A host is drained: its replicas move one by one, its data stays.
pub(crate) fn drain(run: &mut Run) {
    let victim = run.random_host();
    let id = run.world.hosts[victim].id.clone();
    run.world.fault_counts.moved += run.web().iter().filter(|a| a.host == id).count() as u64;
    run.world.set_availability(victim, Availability::Drain);
    run.expect_serving(3, Duration::from_secs(30), "during a drain");
    run.expect_settled("after the drain");
    assert!(run.web().iter().all(|a| a.host != id), "replicas stayed: {}", run.describe());
    run.world.set_availability(victim, Availability::Active);
    run.expect_settled("after the host is active again");
}

/// More than half of the hosts fail at once. The rest take over gradually, up to their capacity.
pub(crate) fn mass_failure(run: &mut Run) {
    const MEMORY: u64 = 1 << 30;
    const REPLICAS: u32 = 24;
    for host in 0..run.n_hosts() {
        run.world.hosts[host].memory = MEMORY;
        run.world.observe(host);
    }
    run.apply(&shop(REPLICAS, "1"), "scale", "with many replicas");
    let order = run.shuffled();
    let n_dead = run.n_hosts() / 2 + 1;
    let (dead, alive) = order.split_at(n_dead);
    let (dead, alive) = (dead.to_vec(), alive.to_vec());
    for host in &dead {
        run.world.power_off(*host);
    }
    let before: usize = alive.iter().map(|host| ids(run, *host).len()).sum();
    let mut last = before;
    for _ in 0..60 {
        run.world.run_for(Duration::from_millis(500));
        let now: usize = alive.iter().map(|host| ids(run, *host).len()).sum();
        // Each host starts two at a time, and a start takes about as long as this step.
        assert!(now <= last + 5 * alive.len(), "a storm: from {last} to {now} containers");
        last = now;
    }
    let core = run.world.hosts[alive[0]].core();
    let plan = core.state().plan(&shop_name()).expect("it has one");
    let reasons = plan.waiting.values();
    let short = reasons.filter(|w| matches!(w, Waiting::NoHostFits { .. })).count() as u64;
    for host in &alive {
        // 1 GiB fits eight replicas without reservations, in addition to the existing ones.
        let web = ids(run, *host).len();
        assert!(web <= 11, "{web} containers on a small host: {}", run.describe());
    }
    run.world.fault_counts.throttled += short;
    for host in dead {
        run.world.power_on(host);
    }
    run.expect_settled("after the hosts came back");
}

/// A dead host is removed and comes back; a living one is removed by force.
pub(crate) fn removal(run: &mut Run) {
    let victim = run.random_host();
    let volumes = volumes_of(run, victim);
    run.lose_power(victim);
    let kept = remove(run, victim);
    run.expect_settled("after a dead host was removed");
    expect_untouched(run, victim, &kept);
    run.world.power_on(victim);
    expect_empty(run, victim);
    assert_eq!(volumes_of(run, victim), volumes, "volumes of a removed host stay on its disk");
    run.expect_settled_except(victim, "after the removed host came back");
    run.world.kill_agent(victim);
    run.world.start_agent(victim);
    expect_empty(run, victim);
    run.world.kill_agent(victim);
    // Two hosts would write one volume for a moment if this one held it.
    let living = (0..run.n_hosts())
        .find(|host| run.world.hosts[*host].core.is_some() && volumes_of(run, *host).is_empty());
    if let Some(living) = living {
        run.world.fault_counts.moved += 1;
        let kept = remove(run, living);
        expect_empty(run, living);
        run.expect_settled_except(living, "after a living host was removed");
        expect_untouched(run, living, &kept);
    }
}

fn volumes_of(run: &Run, host: usize) -> Vec<String> {
    let volumes = run.world.hosts[host].engine.volumes().expect("its engine answers");
    volumes.into_iter().map(|volume| volume.name).collect()
}

/// Removes a host through another one, and asserts that all hosts know within 5 s. Returns the containers that each
/// host had.
fn remove(run: &mut Run, victim: usize) -> Vec<Vec<String>> {
    let kept = (0..run.n_hosts()).map(|host| ids(run, host)).collect();
    let id = run.world.hosts[victim].id.clone();
    let by =
        (0..run.n_hosts()).find(|host| *host != victim && run.world.hosts[*host].core.is_some());
    run.world.event(by.expect("another host runs"), Event::Removed(id.clone()));
    run.world.fault_counts.removals += 1;
    run.expect_within(Duration::from_secs(5), "not all know of a removal", |world| {
        let mut others = world.running().filter(|host| host.id != id);
        others.all(|host| {
            let core = host.core();
            let known = core.view().hosts.contains_key(&id);
            host.refused.contains(&id) && !known && core.state().is_removed(&id)
        })
    });
    kept
}

fn expect_untouched(run: &Run, removed: usize, kept: &[Vec<String>]) {
    for host in (0..run.n_hosts()).filter(|host| *host != removed) {
        let now = ids(run, host);
        let gone: Vec<_> = kept[host].iter().filter(|id| !now.contains(id)).collect();
        let message = "the removal of another host touched";
        assert!(gone.is_empty(), "{message} {gone:?}: {}", run.describe());
    }
}

fn expect_empty(run: &mut Run, host: usize) {
    run.expect_within(Duration::from_secs(30), "a removed host keeps containers", |world| {
        let host = &world.hosts[host];
        host.engine.truth(world.now).is_empty()
            && host.engine.networks().is_ok_and(|n| n.is_empty())
    });
}

/// Everything at once.
pub(crate) fn chaos(run: &mut Run) {
    let n = run.n_hosts();
    run.world.network.loss = 50;
    run.world.network.duplicate = 20;
    for round in 0..14 {
        let victim = run.random_host();
        match run.rng.below(9) {
            0 if run.world.hosts[victim].powered => run.world.power_off(victim),
            1 => run.world.kill_agent(victim),
            2 => run.world.isolate(victim),
            3 => {
                let (tag, replicas) = (format!("{round}"), 2 + run.rng.below(5) as u32);
                run.world.submit(victim, shop(replicas, &tag), "up");
            }
            4 => {
                run.world.network.cut.insert((victim, (victim + 1) % n));
                run.world.fault_counts.one_way += 1;
            }
            5 => {
                let pause = run.millis(500, 15_000);
                run.world.pause(victim, pause);
            }
            6 => {
                run.world.hosts[victim].clock_skew += run.rng.below(20_000_000) as i64 - 10_000_000;
                inject_fault(run);
            }
            _ => clear_faults(run),
        }
        run.wait_millis(200, 8_000);
    }
    clear_faults(run);
    run.world.network.loss = 0;
    run.world.run_for(Duration::from_secs(15));
    run.deploy(&shop(3, "last"), "after everything was mended");
}

pub(crate) fn clear_faults(run: &mut Run) {
    run.world.witness.cut.clear();
    run.world.witness.is_slow = false;
    run.world.network.cut.clear();
    for index in 0..run.n_hosts() {
        let host = &mut run.world.hosts[index];
        host.engine.set_up(true);
        if !host.powered {
            run.world.power_on(index);
        } else if host.core.is_none() {
            run.world.start_agent(index);
        } else {
            run.world.observe(index);
        }
    }
}
