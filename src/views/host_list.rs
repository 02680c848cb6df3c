//! Hosts as users see them.

use super::inventory::inventory;
use muster_api::HostSummary;
use muster_logic::core::Core;
use muster_logic::plan::load_of_others;

/// Returns every host that has reported its properties.
pub fn host_list(core: &Core) -> Vec<HostSummary> {
    let view = core.view();
    let load = load_of_others(&view, None);
    let mut hosts: Vec<HostSummary> = view
        .hosts
        .iter()
        .map(|(id, host)| HostSummary {
            id: (*id).clone(),
            name: host.facts.name.clone(),
            address: host.facts.address,
            zone: host.zone.map(str::to_owned),
            route: None,
            liveness: host.liveness,
            availability: host.availability(),
            subnet: Some(host.facts.subnet),
            platform: host.facts.platform.clone(),
            capacity: host.facts.capacity,
            reserved: load.reserved(id),
            replicas: load.replicas(id),
            inventory: inventory(&view, &load, id, host),
            engine_version: host.facts.engine_version.clone(),
            disk_full: host.facts.disk_full,
            state_disk_failing: host.facts.store_failing || host.facts.steps_aside,
            state_problems: host.facts.state_problems.clone(),
            ingress_problems: host.facts.ingress_problems.clone(),
            agent_version: host.facts.agent_version.clone(),
            agent_commit: Some(host.facts.agent_commit.clone()).filter(|commit| !commit.is_empty()),
            labels: host.labels().clone(),
            boot: host.facts.boot.clone(),
            this: *id == core.me(),
        })
        .collect();
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}
