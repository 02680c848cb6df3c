//! Replicas with volumes of their own, such as the members of a clustered database.

use std::collections::BTreeMap;

use muster_model::ContainerState;

use crate::simulator::apps::shop_with_members;
use crate::simulator::run::Run;
use crate::simulator::scenario::{clear_faults, inject_fault};

/// Hosts, agents and links fail during an update, and each replica stays with its volume. The invariants
/// ensure that no volume has two writers.
pub(crate) fn members(run: &mut Run) {
    run.deploy(&shop_with_members("1"), "with members");
    let first = volume_hosts(run);
    assert_eq!(first.len(), 3, "{first:?}");
    for round in 0..4 {
        inject_fault(run);
        if run.rng.below(2) == 0 {
            let (one, other) = run.random_split();
            run.world.partition(&one, &other);
        } else {
            let victim = run.random_host();
            run.world.power_off(victim);
        }
        if run.rng.below(2) == 0 {
            run.up(&shop_with_members(&format!("{round}")), "up");
        }
        run.wait_millis(1_000, 30_000);
        clear_faults(run);
        run.expect_settled("after a fault");
        assert_eq!(volume_hosts(run), first, "{}", run.describe());
    }
}

/// Returns the host on which each volume is in use.
fn volume_hosts(run: &Run) -> BTreeMap<String, String> {
    let mut places = BTreeMap::new();
    for host in &run.world.hosts {
        let containers = host.engine.truth(run.world.now).into_iter();
        let members = containers.filter(|container| {
            container.replica.service.as_str() == "member"
                && container.state == ContainerState::Running
        });
        for member in members {
            let request = host.engine.made(&member.id).expect("it was listed");
            let (volume, index) = (request.volumes["member"].clone(), member.replica.index);
            assert_eq!(volume, format!("member-{index}"));
            assert_eq!(places.insert(volume, host.name.clone()), None, "it has one user");
        }
    }
    places
}
