//! Rebalancing: a returning host gets its share back, one replica at a time while all others keep serving. After that,
//! placement is stable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_docker::fake::{Behaviour, FakeHealth, FakeImage};
use muster_model::{Assignment, Health, HostId, Plan, ServiceName};

use crate::simulator::apps::{images, shop, shop_name};
use crate::simulator::invariants;
use crate::simulator::run::Run;

/// Timeout for one move, which only starts after everything has been ready for a minute.
const MOVE_TIMEOUT: Duration = Duration::from_secs(90);

/// Timeout for abandoning a replica that fails to start. One that reports nothing gets ten minutes.
const ABANDON_TIMEOUT: Duration = Duration::from_secs(660);

/// Timeout for a dead host's replicas to serve elsewhere.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

fn expect_failover(run: &mut Run, replicas: u32) {
    let found = run.world.wait_for(FAILOVER_TIMEOUT, |world| {
        let mut hosts = (0..world.hosts.len()).filter(|host| world.hosts[*host].core.is_some());
        hosts.all(|host| invariants::serving(world, host, &shop_name()) >= replicas)
    });
    assert!(found.is_some(), "not {replicas} serve without the dead host: {}", run.describe());
}

/// A host dies and comes back.
pub(crate) fn host_returns(run: &mut Run) {
    let wanted = 2 * run.n_hosts();
    run.apply(&shop(wanted as u32, "1"), "scale", "with two replicas for each host");
    let victim = run.random_host();
    run.lose_power(victim);
    run.world.power_on(victim);
    run.expect_settled("after the host came back");
    let start = run.web();
    run.world.serving_min = Some(wanted);
    let limit = MOVE_TIMEOUT * (wanted as u32);
    let n = run.n_hosts();
    let even = run.world.wait_for_by(Duration::from_secs(1), limit, |world| {
        world.plan().is_some_and(|plan| {
            let web = web(plan);
            let outgoing = web.iter().filter(|a| a.outgoing).count();
            assert!(outgoing <= 1, "{outgoing} are on their way at once");
            outgoing == 0 && imbalance(&web, n) <= 1
        })
    });
    assert!(even.is_some(), "it was not evened out: {}", run.describe());
    run.expect_settled("after it was evened out");
    let after = run.web();
    run.world.fault_counts.moved += after.iter().filter(|a| !start.contains(a)).count() as u64;
    run.world.run_for(MOVE_TIMEOUT * 3);
    run.world.serving_min = None;
    assert_eq!(run.web(), after, "something moved when all was even");
}

/// While one host is down, the other runs all replicas. When it returns, one replica moves within seconds, without the
/// usual one-minute delay.
pub(crate) fn all_on_one_host(run: &mut Run) {
    run.apply(&shop(4, "1"), "scale", "with four replicas on two hosts");
    let victim = run.random_host();
    run.lose_power(victim);
    expect_failover(run, 4);
    run.world.power_on(victim);
    // The host that came back must also know that they serve.
    expect_failover(run, 4);
    run.world.serving_min = Some(4);
    run.expect_within(Duration::from_secs(30), "all are still on one host", |world| {
        world.plan().is_some_and(|plan| {
            web(plan).iter().map(|a| &a.host).collect::<BTreeSet<_>>().len() == 2
        })
    });
    run.world.serving_min = None;
}

/// A returning host cannot start any replica. Moves to it are abandoned without disturbing serving replicas, and it
/// gets its share once it is repaired.
pub(crate) fn bad_host(run: &mut Run) {
    let wanted = 2 * run.n_hosts();
    run.apply(&shop(wanted as u32, "1"), "scale", "with two replicas for each host");
    let victim = run.random_host();
    let id = run.world.hosts[victim].id.clone();
    run.lose_power(victim);
    let images = images();
    let image = |name: &str| {
        let found = images.iter().find(|(one, _)| *one == name);
        found.expect("it is one of them").1.clone()
    };
    // The last one never becomes healthy or unhealthy.
    let health = FakeHealth { after: Duration::from_secs(86_400), verdict: Health::Healthy };
    let never = Behaviour { health: Some(health), ..image("app:1").behaviour };
    let bad = [image("sick:1"), image("crash:1"), FakeImage::new(never)];
    let bad = bad[run.rng.below(3) as usize].clone();
    run.world.hosts[victim].engine.add_image("app:1", bad);
    run.world.power_on(victim);
    expect_failover(run, wanted as u32);
    run.world.serving_min = Some(wanted);
    let on_victim = |plan: &Plan| web(plan).iter().filter(|a| a.host == id).count();
    let given_up =
        run.world.wait_for_by(Duration::from_secs(1), MOVE_TIMEOUT + ABANDON_TIMEOUT, |world| {
            world.plan().is_some_and(|plan| {
                let backoff =
                    plan.setbacks.get(&ServiceName::from("web")).and_then(|hosts| hosts.get(&id));
                backoff.is_some_and(|backoff| backoff.times == 1) && on_victim(plan) == 0
            })
        });
    assert!(given_up.is_some(), "it was not given up: {}", run.describe());
    run.expect_settled("after a move was given up");
    run.world.fault_counts.failed_moves += 1;
    run.world.hosts[victim].engine.add_image("app:1", image("app:1"));
    let n = run.n_hosts();
    let limit = MOVE_TIMEOUT * (2 + wanted as u32);
    let even = run.world.wait_for_by(Duration::from_secs(1), limit, |world| {
        let web = world.plan().map(web);
        web.is_some_and(|web| web.iter().all(|a| !a.outgoing) && imbalance(&web, n) <= 1)
    });
    assert!(even.is_some(), "the mended host was not used: {}", run.describe());
    run.world.serving_min = None;
    run.expect_settled("after it was evened out");
    let left = run.world.plan().map(|plan| plan.setbacks.len());
    assert_eq!(left, Some(0), "what works there now is no setback: {}", run.describe());
}

fn web(plan: &Plan) -> Vec<&Assignment> {
    plan.assignments.iter().filter(|a| a.replica.service.as_str() == "web").collect()
}

/// Returns the difference in replica count between the fullest and the emptiest host.
fn imbalance(web: &[&Assignment], n_hosts: usize) -> usize {
    let mut on: BTreeMap<&HostId, usize> = BTreeMap::new();
    for assignment in web {
        *on.entry(&assignment.host).or_default() += 1;
    }
    let least = if on.len() < n_hosts { 0 } else { on.values().copied().min().unwrap_or(0) };
    on.values().copied().max().unwrap_or(0) - least
}
