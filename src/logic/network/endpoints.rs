//! Determines the network configuration of this host from plans and the reported status of replicas. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::Ipv4Net;

use super::common::{AppNetwork, Previous, common_networks, is_internal};
use super::egress::egress_intent;
use crate::ingress::proxies::withheld;
use crate::ingress::sites::sites;
use crate::placement::shutdown;
use crate::plan::targets::{deployment_of, deployments_of, spec_of};
use crate::view::ClusterView;
use crate::view::zones::prefer_nearby;
use muster_model::{
    Affinity, AppName, Assignment, Deployment, FloatingRole, Intent, NetworkBlock, NetworkIntent,
    NetworkName, NextHop, Plan, PortMode, PortRange, Published, PublishedPort, PublishedRange, Run,
    ServiceName, ipv6_address,
};

/// Returns the desired network configuration of this host.
pub fn network_intent(view: &ClusterView<'_>, subnet: Ipv4Net) -> NetworkIntent {
    update_intent(view, subnet, &Previous(None))
}

pub(crate) fn update_intent(
    view: &ClusterView<'_>,
    subnet: Ipv4Net,
    previous: &Previous<'_, NetworkIntent>,
) -> NetworkIntent {
    let others = view.hosts.iter().filter(|(host, _)| **host != view.me);
    let routes = others.map(|(id, host)| {
        let hop = NextHop {
            host: (*id).clone(),
            address: host.facts.address,
            own_addresses: host.facts.own_addresses.clone(),
            contact: host.facts.location.contact.clone(),
        };
        (host.facts.subnet, hop)
    });
    let planned = view.plans.iter();
    let apps: Vec<App<'_>> =
        planned.map(|(app, plan)| (*app, *plan, deployments_of(view.state, plan))).collect();
    let networks = Networks::of(view, subnet);
    let containers = containers(view);
    let by_client = sticky_addresses(&apps);
    let (published, ranges) = published(view, &apps);
    let floating = view.hosts.get(view.me).into_iter().flat_map(|me| &me.facts.floating);
    NetworkIntent {
        pool: view.pool,
        subnet,
        routes: routes.collect(),
        services: services(view, &by_client, previous),
        fixed: static_addresses(&apps, &networks, subnet, &containers),
        by_client,
        published,
        ranges,
        floating: floating.map(|(at, own)| (*at, own.role == FloatingRole::Holding)).collect(),
        networks: networks.blocks.into_values().collect(),
        ways_out: egress_addresses(view, &containers),
        internal: internal_blocks(view),
        egress: egress_intent(view).map(Box::new),
        containers,
        former_resolvers: BTreeSet::new(),
        yields_dns_port: shares_host_network(view, &apps),
        ipv6: ipv6_addresses(view),
        sites: sites(view, &apps),
        withheld: withheld(view),
    }
}

/// Returns true if a replica with the host's network is assigned to this host. Such a replica may be a DNS server.
fn shares_host_network(view: &ClusterView<'_>, apps: &[App<'_>]) -> bool {
    apps.iter().any(|(_, plan, deployments)| {
        deployments.iter().any(|(service, deployment)| {
            deployment.container.uses_host_network()
                && plan.copies_of(service).any(|a| a.host == *view.me)
        })
    })
}

/// See [`NetworkIntent::ipv6`].
pub(crate) fn ipv6_addresses(view: &ClusterView<'_>) -> BTreeMap<Ipv4Addr, Ipv6Addr> {
    let mut all = BTreeMap::new();
    let Some(me) = view.hosts.get(view.me).filter(|me| me.facts.ipv6) else { return all };
    for plan in view.plans.values() {
        let Some(revision) = view.state.revision(&plan.app, &plan.revision) else { continue };
        let has_ipv6 = |network| revision.networks.get(network).is_some_and(|spec| spec.ipv6);
        let services = plan.addresses.iter().filter(|item| has_ipv6(&item.network));
        all.extend(services.map(|item| (item.address, ipv6_address(item.address))));
        // The rules must exist before the first container starts, even on a network without service addresses.
        let blocks = me.facts.blocks.iter().filter(|b| b.app == plan.app && has_ipv6(&b.network));
        let starts = blocks.map(|block| block.subnet.network());
        all.extend(starts.map(|start| (start, ipv6_address(start))));
    }
    // Replicas on a dead host may still be endpoints.
    let statuses = view.state.facts().filter_map(|(_, _, fact)| fact.as_replicas());
    all.extend(statuses.flatten().flat_map(|status| &status.ipv6));
    all
}

/// Returns the addresses of each container of this host.
fn containers(view: &ClusterView<'_>) -> BTreeSet<BTreeSet<Ipv4Addr>> {
    let local = view.statuses_of(view.me);
    let addresses = local.map(|status| status.addresses.values().copied().collect());
    addresses.filter(|addresses: &BTreeSet<_>| !addresses.is_empty()).collect()
}

/// See [`NetworkIntent::ways_out`].
fn egress_addresses(
    view: &ClusterView<'_>,
    containers: &BTreeSet<BTreeSet<Ipv4Addr>>,
) -> BTreeSet<Ipv4Net> {
    let blocks = view.hosts.get(view.me).into_iter().flat_map(|host| &host.facts.blocks);
    let open = blocks.filter(|block| !is_internal(view, block)).map(|block| block.subnet);
    let mut all: BTreeSet<Ipv4Net> = open.collect();
    // Docker may use an internal network for a container's default route.
    let is_open = |address: &Ipv4Addr| all.iter().any(|block| block.contains(address));
    let siblings = containers.iter().filter(|addresses| addresses.iter().any(is_open)).flatten();
    let siblings: Vec<Ipv4Net> = siblings
        .filter(|address| !is_open(address))
        .map(|address| Ipv4Net::from(*address))
        .collect();
    all.extend(siblings);
    all
}

/// See [`NetworkIntent::internal`].
fn internal_blocks(view: &ClusterView<'_>) -> BTreeSet<Ipv4Net> {
    let blocks = view.hosts.get(view.me).into_iter().flat_map(|host| &host.facts.blocks);
    let is_rehearsal = |block: &NetworkBlock| {
        let all = view.state.revisions(&block.app).map(|(_, revision)| revision);
        let last = all.filter(|one| one.intent == Intent::Run).max_by_key(|one| one.sequence());
        last.is_none_or(|last| last.is_rehearsal())
    };
    blocks
        .filter(|block| is_internal(view, block) && !is_rehearsal(block))
        .map(|block| block.subnet)
        .collect()
}

/// A running app: its plan and revision.
pub(crate) type App<'v> = (&'v AppName, &'v Plan, BTreeMap<&'v ServiceName, &'v Deployment>);

/// The networks with a block on this host. Changes to other networks do not affect its rules.
struct Networks<'v> {
    /// The cluster-wide name of each network that several apps share.
    shared: BTreeMap<AppNetwork<'v>, &'v str>,
    /// The address blocks of each network on all hosts.
    blocks: BTreeMap<NetworkId<'v>, BTreeSet<Ipv4Net>>,
}

/// Identifies a network by its cluster-wide name, or else by app and key.
type NetworkId<'v> = (Option<&'v str>, Option<AppNetwork<'v>>);

impl<'v> Networks<'v> {
    fn of(view: &ClusterView<'v>, subnet: Ipv4Net) -> Self {
        let shared = common_networks(view).into_iter();
        let shared = shared
            .flat_map(|(name, places)| places.into_iter().map(move |network| (network, name)))
            .collect();
        let mut networks = Self { shared, blocks: BTreeMap::new() };
        let all = || view.hosts.values().flat_map(|host| &host.facts.blocks);
        let id = |block: &'v NetworkBlock| networks.network_id((&block.app, &block.network));
        let local = all().filter(|block| subnet.contains(&block.subnet));
        let mut blocks: BTreeMap<_, _> = local.map(|block| (id(block), Vec::new())).collect();
        for block in all() {
            if let Some(subnets) = blocks.get_mut(&id(block)) {
                subnets.push(block.subnet);
            }
        }
        networks.blocks =
            blocks.into_iter().map(|(id, subnets)| (id, subnets.into_iter().collect())).collect();
        networks
    }

    fn network_id<'p>(&self, network: AppNetwork<'p>) -> NetworkId<'p>
    where
        'v: 'p,
    {
        self.shared.get(&network).map_or((None, Some(network)), |name| (Some(*name), None))
    }
}

/// Returns the static addresses that containers of this host may use. A container on several networks may send from its
/// address on any of them.
fn static_addresses(
    apps: &[App<'_>],
    networks: &Networks<'_>,
    subnet: Ipv4Net,
    containers: &BTreeSet<BTreeSet<Ipv4Addr>>,
) -> BTreeMap<(Ipv4Net, Ipv4Addr), Ipv4Addr> {
    let mut all = BTreeMap::new();
    for (app, plan, deployments) in apps {
        for item in &plan.addresses {
            let attached =
                deployments.get(&item.service).and_then(|d| d.networks.get(&item.network));
            let Some(fixed) = attached.and_then(|attachment| attachment.fixed) else { continue };
            let of_it = networks.blocks.get(&networks.network_id((app, &item.network)));
            for block in of_it.into_iter().flatten().filter(|block| subnet.contains(*block)) {
                // Submits reject a static address that another app already uses. If there are two anyway, the first one
                // keeps it.
                all.entry((*block, fixed)).or_insert(item.address);
                let joined = |all: &&BTreeSet<_>| all.iter().any(|address| block.contains(address));
                let addresses = containers.iter().filter(joined).flatten();
                for other in addresses.filter(|address| !block.contains(*address)) {
                    all.entry((Ipv4Net::from(*other), fixed)).or_insert(item.address);
                }
            }
        }
    }
    all
}

/// Returns the ready replicas of a service on a network, ordered by index. Skips superseded replicas.
pub fn ready<'v>(
    view: &'v ClusterView<'_>,
    app: &'v AppName,
    service: &'v ServiceName,
    network: &'v NetworkName,
) -> impl Iterator<Item = (&'v Assignment, Ipv4Addr)> {
    let assignments = view.plans.get(app).into_iter().flat_map(|plan| plan.copies_of(service));
    let assignments = assignments.filter(move |a| !view.is_superseded(a));
    assignments.filter_map(move |a| Some((a, *view.serving_status(a)?.addresses.get(network)?)))
}

/// Returns the endpoints for connections to a service: its ready replicas on hosts that this host can reach. If there
/// are none, returns the replicas that were ready last. Their packets may be lost, but clients repeat them until the
/// host is back or another replica is ready, while many would give up after a refusal.
///
/// Nearby replicas are preferred, except with affinity: a client must find its replica through any host.
pub(crate) fn endpoints<'v>(
    view: &'v ClusterView<'_>,
    app: &'v AppName,
    service: &'v ServiceName,
    network: &'v NetworkName,
    affinity: Affinity,
) -> Vec<(&'v Assignment, Ipv4Addr)> {
    let ready = ready(view, app, service, network).filter(|(a, _)| view.reaches(&a.host));
    let ready = shutdown::filter_endpoints(view, ready.collect());
    if !ready.is_empty() {
        return match affinity {
            Affinity::None => prefer_nearby(view, ready, |(assignment, _)| &assignment.host),
            Affinity::Client => ready,
        };
    }
    let copies = view.plans.get(app).into_iter().flat_map(|plan| plan.copies_of(service));
    let silent = copies.filter(|a| view.served(a));
    silent.filter_map(|a| Some((a, *view.last_status(a)?.addresses.get(network)?))).collect()
}

/// Like [`endpoints`], but falls back to a service's only replica while it is stopping for an update or a restart. As
/// with Docker Compose, that replica receives connections until it exits.
fn connection_endpoints<'v>(
    view: &'v ClusterView<'_>,
    (app, plan): (&'v AppName, &'v Plan),
    service: &'v ServiceName,
    network: &'v NetworkName,
    affinity: Affinity,
) -> Vec<(&'v Assignment, Ipv4Addr)> {
    let found = endpoints(view, app, service, network, affinity);
    match plan.of_service(service) {
        [only] if found.is_empty() => {
            let old = view.stopping_predecessor(plan, only);
            Vec::from_iter(old.and_then(|old| Some((only, *old.addresses.get(network)?))))
        }
        _ => found,
    }
}

fn services(
    view: &ClusterView<'_>,
    by_client: &BTreeSet<Ipv4Addr>,
    previous: &Previous<'_, NetworkIntent>,
) -> BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>> {
    let mut services = BTreeMap::new();
    for (app, plan) in &view.plans {
        for item in &plan.addresses {
            if let Some(same) =
                previous.of(app).and_then(|intent| intent.services.get(&item.address))
            {
                services.insert(item.address, same.clone());
                continue;
            }
            let sticky = by_client.contains(&item.address);
            let affinity = if sticky { Affinity::Client } else { Affinity::None };
            let endpoints =
                connection_endpoints(view, (app, plan), &item.service, &item.network, affinity);
            services.insert(item.address, endpoints.iter().map(|(_, address)| *address).collect());
        }
    }
    services
}

fn sticky_addresses(apps: &[App<'_>]) -> BTreeSet<Ipv4Addr> {
    let mut addresses = BTreeSet::new();
    for (_, plan, deployments) in apps {
        let sticky = plan.addresses.iter().filter(|item| {
            let deployment = deployments.get(&item.service);
            deployment.is_some_and(|deployment| deployment.affinity == Affinity::Client)
        });
        addresses.extend(sticky.map(|item| item.address));
    }
    addresses
}

/// Returns where a replica listens for a published port. During an update, replicas may have different specs.
fn target(
    view: &ClusterView<'_>,
    plan: &Plan,
    assignment: &Assignment,
    port: &PublishedPort,
) -> u16 {
    let own = deployment_of(view.state, plan, assignment).map(|own| own.ports.as_slice());
    let same = |own: &&PublishedPort| {
        (own.published, own.protocol, own.host_ip) == (port.published, port.protocol, port.host_ip)
    };
    own.unwrap_or_default().iter().find(same).map_or(port.target, |own| own.target)
}

fn published(
    view: &ClusterView<'_>,
    apps: &[App<'_>],
) -> (BTreeSet<Published>, BTreeSet<PublishedRange>) {
    let mut published = BTreeSet::new();
    for (app, plan, deployments) in apps {
        for (service, deployment) in deployments {
            // Any network works, because the container listens on all of them. Use the first one by name, which Docker
            // also uses for the default route.
            let Some(network) = deployment.networks.keys().next() else { continue };
            for PortRange { first: port, last } in &PortRange::group(&deployment.ports) {
                let endpoints =
                    connection_endpoints(view, (app, plan), service, network, deployment.affinity);
                let mut endpoints: BTreeSet<(Ipv4Addr, u16)> = endpoints
                    .into_iter()
                    .filter(|_| !plan.blocks_traffic())
                    .filter(|(a, _)| port.mode == PortMode::Ingress || a.host == *view.me)
                    .map(|(a, address)| (address, target(view, plan, a, port)))
                    .collect();
                if let Some(&(_, common)) = endpoints.first().filter(|_| *last > port.published) {
                    // The rule for a range has one mapping of ports, even while an update changes it.
                    endpoints.retain(|(_, target)| *target == common);
                }
                let listens = port.mode == PortMode::Ingress
                    || plan.copies_of(service).any(|a| a.host == *view.me);
                if listens {
                    let first = Published {
                        host_ip: port.host_ip,
                        port: port.published,
                        protocol: port.protocol,
                        endpoints,
                        affinity: deployment.affinity,
                    };
                    published.insert(PublishedRange { first, last: *last });
                }
            }
        }
        publish_runs(view, plan, &mut published);
    }
    let (singles, ranges): (BTreeSet<_>, _) =
        published.into_iter().partition(|range| range.last == range.first.port);
    (singles.into_iter().map(|range| range.first).collect(), ranges)
}

/// Adds the ports of one-off containers, which replace the ports of a service without endpoints.
fn publish_runs(view: &ClusterView<'_>, plan: &Plan, published: &mut BTreeSet<PublishedRange>) {
    let publishes = |run: &Run| {
        let extras = &run.variant.extras;
        extras.service_ports || !extras.ports.is_empty()
    };
    for (assignment, _) in plan.open_runs().filter(|(_, run)| publishes(run)) {
        let Some(deployment) = spec_of(view.state, plan, assignment) else { continue };
        let Some(network) = deployment.networks.keys().next() else { continue };
        let serves = view.serves(assignment) && view.reaches(&assignment.host);
        let status = view.status(assignment).filter(|_| serves);
        let address = status.and_then(|status| status.addresses.get(network));
        let is_here =
            |port: &&PublishedPort| port.mode == PortMode::Ingress || assignment.host == *view.me;
        for PortRange { first: port, last } in
            PortRange::group(deployment.ports.iter().filter(is_here))
        {
            let item = Published {
                host_ip: port.host_ip,
                port: port.published,
                protocol: port.protocol,
                endpoints: address.map(|address| (*address, port.target)).into_iter().collect(),
                affinity: deployment.affinity,
            };
            let idle = Published { endpoints: BTreeSet::new(), ..item };
            published.remove(&PublishedRange { first: idle, last });
            published.insert(PublishedRange { first: item, last });
        }
    }
}

#[cfg(test)]
mod tests;
