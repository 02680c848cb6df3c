//! Ports for host mode and for the ingress that are not available on this host.

use std::collections::BTreeSet;

use crate::containers::adoption::Adoptions;
use crate::event_loop::core_handle::CoreHandle;
use crate::ingress::web_port;
use muster_logic::core::Core;
use muster_model::{PortMode, Protocol, PublishedPort, WEB_PORTS};

/// Returns the ports for host mode and the ingress that other programs use. Ignores containers that muster replaces.
pub(super) async fn in_use(core: &CoreHandle, adoptions: &Adoptions) -> BTreeSet<(u16, Protocol)> {
    // The core only stops with the agent.
    let Ok(mut wanted) = core.query(host_ports).await else { return BTreeSet::new() };
    // Even without sites: the first plan of an app depends on whether there is a reverse proxy.
    wanted.extend(WEB_PORTS.map(web_port));
    let conflicts =
        tokio::task::spawn_blocking(move || muster_network::conflicting_ports(&wanted)).await;
    let mut taken = conflicts.unwrap_or_default();
    taken.retain(|port| !adoptions.publishes(*port));
    taken
}

/// Returns every port that an app publishes in host mode.
fn host_ports(core: &Core) -> BTreeSet<PublishedPort> {
    let apps = core.state().apps().filter_map(|app| core.state().winner(app));
    let ports = apps.flat_map(|revision| revision.deployments.values()).flat_map(|d| &d.ports);
    ports.filter(|port| port.mode == PortMode::Host).cloned().collect()
}
