//! Users stop, start and restart services while agents and hosts fail.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_model::{
    ContainerAction, ContainerRequest, ContainerState, Deployment, Held, Hold, Revision,
};

use crate::simulator::apps::shop;
use crate::simulator::run::Run;

/// Replicas of `web`.
const REPLICAS: u32 = 3;

/// Returns the shop with a change to every service except `migrate`, which has finished.
fn shop_with(change: impl Fn(&mut Deployment)) -> Revision {
    let mut shop = shop(REPLICAS, "1");
    let services = shop.deployments.iter_mut();
    services
        .filter(|(name, _)| name.as_str() != "migrate")
        .for_each(|(_, deployment)| change(deployment));
    shop
}

fn held(state: Held) -> Revision {
    shop_with(|deployment| deployment.held = Some(Hold { state, timeout: None }))
}

fn request(action: &ContainerAction) -> Revision {
    shop_with(|deployment| {
        deployment.request = Some(ContainerRequest { number: 0, action: action.clone() });
    })
}

/// The start count of each container, by host and id.
fn starts(run: &Run) -> BTreeSet<(usize, String, u32)> {
    let hosts = run.world.hosts.iter().enumerate();
    let all = hosts.flat_map(|(index, host)| {
        let containers = host.engine.truth(run.world.now).into_iter();
        let containers =
            containers.filter(|container| container.replica.service.as_str() != "migrate");
        containers.map(move |container| {
            let n_starts = host.engine.n_starts(&container.id);
            (index, container.id, n_starts)
        })
    });
    all.collect()
}

fn n_in(run: &Run, state: &ContainerState) -> usize {
    let hosts = run.world.hosts.iter();
    let all = hosts.flat_map(|host| host.engine.truth(run.world.now));
    all.filter(|container| container.state == *state).count()
}

fn n_running(run: &Run) -> usize {
    n_in(run, &ContainerState::Running)
}

/// Services stay stopped while agents and hosts fail and recover, and run again after `start`.
pub(crate) fn stopped(run: &mut Run) {
    let all = REPLICAS as usize + 1;
    run.apply(&held(Held::Stopped), "stop", "after a stop");
    assert_eq!(n_running(run), 0, "{}", run.describe());

    run.crash_an_agent(1_000);
    let victim = run.random_host();
    run.world.power_off(victim);
    run.wait_millis(0, 20_000);
    run.world.power_on(victim);
    run.expect_settled("after a power cut");
    assert_eq!(n_running(run), 0, "{}", run.describe());

    run.apply(&shop(REPLICAS, "1"), "start", "after a start");
    assert_eq!(n_running(run), all, "{}", run.describe());

    run.apply(&held(Held::Paused), "pause", "after a pause");
    assert_eq!(n_in(run, &ContainerState::Paused), all, "{}", run.describe());
    run.apply(&held(Held::Removed), "rm", "after the containers were removed");
    assert!(starts(run).is_empty(), "{}", run.describe());
    run.deploy(&shop(REPLICAS, "1"), "at the end");
    assert_eq!(n_running(run), all, "{}", run.describe());
}

/// Every container restarts exactly once, one after another, even if an agent fails. The other replicas stay ready.
pub(crate) fn restarted(run: &mut Run) {
    let before = starts(run);
    run.world.serving_min = Some(REPLICAS as usize - 1);
    run.apply(&request(&ContainerAction::restart(None)), "restart", "after a restart");
    run.world.serving_min = None;
    let once: BTreeSet<_> = before.into_iter().map(|(host, id, n)| (host, id, n + 1)).collect();
    assert_eq!(starts(run), once, "{}", run.describe());

    run.up(&request(&ContainerAction::restart(None)), "restart");
    run.crash_an_agent(6_000);
    run.expect_settled("after an agent died during a restart");
    let ids = |all: BTreeSet<(usize, String, u32)>| {
        all.into_iter().map(|(host, id, _)| (host, id)).collect::<BTreeSet<_>>()
    };
    let after = starts(run);
    let first = once.iter().map(|(_, _, n)| *n).min().unwrap_or_default();
    assert!(after.iter().all(|(_, _, n)| *n > first), "{after:?}: {}", run.describe());
    assert_eq!(ids(after), ids(once.clone()), "no container is replaced: {}", run.describe());

    run.deploy(&request(&ContainerAction::Recreate), "after all were replaced");
    run.world.run_for(Duration::from_secs(1));
    let new = ids(starts(run));
    assert!(
        new.len() == ids(once.clone()).len() && new.is_disjoint(&ids(once)),
        "{}",
        run.describe()
    );
}
