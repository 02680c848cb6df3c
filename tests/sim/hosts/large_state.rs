//! State that exceeds the message size still reaches every host, despite network faults.

use std::time::Duration;

use muster_model::{FileSpec, Revision};
use muster_swarm::MESSAGE_MAX;

use crate::simulator::apps::{service_mut, shop};
use crate::simulator::invariants::agree;
use crate::simulator::run::Run;

/// Size of a 1 MB config in base64.
const CONFIG_SIZE: usize = 1_400_000;
/// Number of configs that exceed the message size together.
const N_CONFIGS: usize = MESSAGE_MAX / CONFIG_SIZE + 1;

/// Large configs. Each `edition` has different ones.
pub(crate) fn configs(edition: usize, n: usize) -> Vec<FileSpec> {
    let file = |n: usize| {
        let line = format!("{edition}+{n}/");
        FileSpec {
            target: format!("/etc/config-{n}"),
            content: line.repeat(CONFIG_SIZE / line.len()),
            uid: 0,
            gid: 0,
            mode: 0o444,
            secret: false,
            external: None,
            mount: None,
        }
    };
    (0..n).map(file).collect()
}

/// The shop with large configs.
fn with_configs(tag: &str, edition: usize, n: usize) -> Revision {
    let mut revision = shop(2, tag);
    service_mut(&mut revision, "web").container.files = configs(edition, n);
    revision
}

/// An app with large configs reaches every host. An update of the image does not send the configs again.
pub(crate) fn large_configs(run: &mut Run) {
    run.deploy(&with_configs("1", 0, N_CONFIGS), "with large configs");
    let sent = run.world.network.bytes;
    run.deploy(&with_configs("2", 0, N_CONFIGS), "with the same configs in another revision");
    let again = run.world.network.bytes - sent;
    assert!(again < CONFIG_SIZE as u64, "{again} bytes were sent for a new tag");
}

/// A host that missed many changes catches up, even if the transfer is interrupted.
pub(crate) fn large_catch_up(run: &mut Run) {
    run.deploy(&with_configs("1", 0, 1), "before a host leaves");
    let late = run.rng.below(run.n_hosts() as u64) as usize;
    run.world.power_off(late);
    run.world.run_for(Duration::from_secs(20));
    let running = (0..run.n_hosts()).find(|index| *index != late).expect("there are others");
    for edition in 1..=3 {
        let revision = with_configs("2", edition, N_CONFIGS / 3);
        assert!(run.world.submit(running, revision, "up"), "its home answers");
        run.world.run_for(Duration::from_secs(2));
    }
    let before = run.world.network.bytes;
    run.world.power_on(late);
    let others = run.world.others(late);
    for _ in 0..3 {
        run.world.run_for(Duration::from_millis(700));
        run.world.network.partition(&[late], &others);
        run.world.run_for(Duration::from_millis(300));
        run.world.network.cut.clear();
    }
    assert!(run.world.wait_for(Duration::from_secs(60), agree).is_some(), "it lacks something");
    let sent = run.world.network.bytes - before;
    let needed = 3 * (N_CONFIGS / 3 * CONFIG_SIZE) as u64;
    assert!(sent < needed * 3 / 2, "{sent} bytes were sent for {needed}");
    run.expect_settled("after a host got what it had missed");
}
