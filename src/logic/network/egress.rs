//! Decides which containers of this host only reach the internet, from the setting of their project and the `x-egress`
//! of their networks. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

use super::common::is_internal;
use super::floating;
use crate::state::State;
use crate::view::ClusterView;
use muster_model::addresses::bridge_name;
use muster_model::{
    AppName, Egress, EgressIntent, NameTable, NetworkBlock, ProjectEgress, ipv6_range,
};

/// Returns the setting of a project, or `None` if it has none. A setting that cannot be read counts as restricted.
pub fn project_egress(state: &State, app: &AppName) -> Option<Egress> {
    let name = ProjectEgress::stored_name(app);
    state.stored_info(&name)?;
    Some(state.stored_json(&name).map_or(Egress::Internet, |it: ProjectEgress| it.egress()))
}

/// Returns true if the project of an app, or a network of its planned revision, is restricted.
pub fn is_restricted(view: &ClusterView<'_>, app: &AppName) -> bool {
    let planned = view.plans.get(app).and_then(|plan| view.state.revision(app, &plan.revision));
    planned.is_some_and(|revision| revision.egress().any(|(_, egress)| !egress.is_any()))
        || project_egress(view.state, app) == Some(Egress::Internet)
}

/// A network on this host.
struct Bridge<'v> {
    block: &'v NetworkBlock,
    is_internal: bool,
    /// Whether the project or the network's own setting restricts egress.
    is_restricted: bool,
}

impl<'v> Bridge<'v> {
    /// Uses the latest revision that contains the network, as replicas of an older one may still be running.
    fn of(view: &ClusterView<'_>, block: &'v NetworkBlock) -> Self {
        let known = view.state.revisions(&block.app).filter_map(|(_, revision)| {
            let (_, egress) = revision.egress().find(|(name, _)| **name == block.network)?;
            Some((revision.sequence(), !egress.is_any()))
        });
        let is_restricted = known.max().is_some_and(|(_, is_restricted)| is_restricted)
            || project_egress(view.state, &block.app) == Some(Egress::Internet);
        Self { block, is_internal: is_internal(view, block), is_restricted }
    }

    fn name(&self) -> String {
        bridge_name(self.block.app.as_str(), self.block.network.as_str())
    }
}

/// See [`NetworkIntent::egress`](muster_model::NetworkIntent::egress). A restricted app on any host is enough, so that
/// the rules exist before its first container starts here.
pub(super) fn egress_intent(view: &ClusterView<'_>) -> Option<EgressIntent> {
    let blocks = view.hosts.get(view.me).into_iter().flat_map(|host| &host.facts.blocks);
    let bridges: Vec<Bridge<'_>> = blocks.map(|block| Bridge::of(view, block)).collect();
    let apps: BTreeSet<&AppName> =
        bridges.iter().filter(|it| it.is_restricted).map(|it| &it.block.app).collect();
    if apps.is_empty() && !view.plans.keys().any(|app| is_restricted(view, app)) {
        return None;
    }
    // Docker may use an internal network for the default route of a restricted container.
    let is_open =
        |it: &Bridge<'_>| !(it.is_restricted || it.is_internal && apps.contains(&it.block.app));
    let names = |open| bridges.iter().filter(move |it| is_open(it) == open).map(Bridge::name);
    // The names are short hashes, which a member could make collide.
    let open_bridges = &names(true).collect::<BTreeSet<_>>() - &names(false).collect();
    let mut intent =
        EgressIntent { open_bridges, hosts: host_addresses(view), ..EgressIntent::default() };
    for status in view.statuses_of(view.me).filter(|it| apps.contains(&it.replica.app)) {
        let addresses = || status.addresses.values().copied();
        let is_joined = |it: &&Bridge<'_>| {
            it.block.app == status.replica.app && status.addresses.contains_key(&it.block.network)
        };
        let joined = || bridges.iter().filter(is_joined);
        let has_open_way_out = joined().any(|it| !it.is_internal && !it.is_restricted);
        if joined().any(|it| it.is_restricted) && !has_open_way_out {
            intent.restricted.extend(addresses());
            continue;
        }
        for bridge in joined().filter(|it| !is_open(it)) {
            intent.exempt.extend(addresses().map(|address| (bridge.name(), address)));
        }
    }
    Some(intent)
}

fn host_addresses(view: &ClusterView<'_>) -> BTreeSet<IpAddr> {
    let of_hosts = view.hosts.values().flat_map(|host| {
        let contacts = host.facts.location.contact.iter().flat_map(|contact| &contact.addresses);
        let own = host.facts.own_addresses.iter().flatten().copied().map(IpAddr::V4);
        contacts.chain([&host.facts.address]).map(|at| at.ip().to_canonical()).chain(own)
    });
    of_hosts.chain(floating::addresses(view.state)).collect()
}

/// Removes the `dns` servers that a restricted container may not reach, since the resolver would query them from the
/// host. Without a server of its own, a container uses the host's servers.
pub(super) fn restrict_name_servers(view: &ClusterView<'_>, table: &mut NameTable) {
    if table.servers.is_empty() {
        return;
    }
    let Some(intent) = egress_intent(view) else { return };
    let pools = [view.pool.into(), ipv6_range(view.pool).into()];
    let closed: Vec<IpNet> = intent.closed_ranges().chain(pools).collect();
    let is_own_service = |client: &Ipv4Addr, server: &IpAddr| {
        table.askers.get(client).is_some_and(|scope| {
            let mut services = view.plans.get(&scope.app).into_iter().flat_map(|it| &it.addresses);
            services.any(|it| *server == it.address && scope.networks.contains(&it.network))
        })
    };
    table.servers.retain(|client, servers| {
        if intent.restricted.contains(client) {
            servers.retain(|server| {
                !closed.iter().any(|range| range.contains(&server.to_canonical()))
                    || is_own_service(client, server)
            });
        }
        !servers.is_empty()
    });
}

#[cfg(test)]
mod tests;
