//! Rotates secrets in running replicas (`x-reload`) while agents and hosts fail.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::{FileSpec, Generation, ReplicaId, Revision};

use crate::simulator::apps::{service_mut, shop};
use crate::simulator::run::Run;

/// Replicas of `web`.
const REPLICAS: u32 = 4;

fn shop_with(secret: &str) -> Revision {
    let mut shop = shop(REPLICAS, "1");
    let web = service_mut(&mut shop, "web");
    web.reload = Some("SIGHUP".to_owned());
    web.container.files = vec![FileSpec {
        target: "/run/secrets/key".to_owned(),
        content: secret.to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        secret: true,
        external: None,
        mount: None,
    }];
    shop
}

/// Returns the running replicas of `web`.
fn copies(run: &Run) -> BTreeSet<(ReplicaId, Generation)> {
    run.world.running_of("web").map(|container| (container.replica, container.generation)).collect()
}

/// Asserts that all replicas use this secret, according to both the plan and the engines.
fn expect_secret(run: &Run, secret: &str, when: &str) {
    let specs: BTreeMap<_, _> = run.web().into_iter().map(|a| (a.replica, a.spec_hash)).collect();
    let mut found = 0;
    for host in &run.world.hosts {
        for container in host.engine.truth(run.world.now) {
            let Some(spec) = specs.get(&container.replica) else { continue };
            let request = host.engine.made(&container.id).expect("it is there");
            assert_eq!(request.spec.files[0].content, secret, "{when}: {}", run.describe());
            assert_eq!(container.files_of(), spec, "{when}: {}", run.describe());
            found += 1;
        }
    }
    assert_eq!(found, REPLICAS, "{when}: {}", run.describe());
}

fn n_signals(run: &Run) -> usize {
    run.world.hosts.iter().map(|host| host.engine.signals().len()).sum()
}

/// A secret is rotated on a calm cluster, while an agent dies, and while a host loses power.
pub(crate) fn rotated(run: &mut Run) {
    run.deploy(&shop_with("first"), "before the first rotation");
    let before = copies(run);

    run.world.serving_min = Some(REPLICAS as usize);
    run.deploy(&shop_with("second"), "after a rotation");
    expect_secret(run, "second", "after a rotation");
    assert_eq!(copies(run), before, "no replica is replaced: {}", run.describe());
    assert_eq!(n_signals(run), REPLICAS as usize, "each is told once");
    run.world.serving_min = None;

    run.up(&shop_with("third"), "up");
    run.crash_an_agent(12_000);
    run.expect_settled("after an agent died");
    expect_secret(run, "third", "after an agent died");
    assert_eq!(copies(run), before, "no replica is replaced: {}", run.describe());
    assert_eq!(n_signals(run), 2 * REPLICAS as usize, "each is told once more");

    run.up(&shop_with("fourth"), "up");
    run.wait_millis(0, 12_000);
    let victim = run.random_host();
    run.world.power_off(victim);
    run.wait_millis(0, 2_000);
    run.world.power_on(victim);
    run.expect_settled("after a power cut");
    expect_secret(run, "fourth", "after a power cut");
}
