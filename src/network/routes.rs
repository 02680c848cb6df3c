//! Kernel routes: one per subnet of another host, one that directs service addresses to our rules, and one that rejects
//! unassigned addresses of the pool. With tunnels, there is a second table, which [`crate::client_ip`] selects for
//! replies to clients. All routes have our protocol number, so that obsolete ones can be found.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use futures_util::TryStreamExt;
use ipnet::Ipv4Net;
use nix::libc::NETLINK_ROUTE;
use rtnetlink::packet_core::Parseable;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::{Handle, RouteMessageBuilder};

use super::netlink::{ACKNOWLEDGE, BlockingSocket, DUMP, failed, find_attribute, list_routes};
use super::{BRIDGE_PREFIX, DEVICE, NetworkError};
use crate::overlay::DEVICE as TUN;
use muster_model::NetworkIntent;
use muster_model::addresses::{resolver_address, service_range};

/// Protocol number of our routes. Not listed in iproute2's `/etc/iproute2/rt_protos`.
pub(super) const PROTOCOL: RouteProtocol = RouteProtocol::Other(77);
/// Routing table for replies to clients outside the cluster that connected through another host.
pub(super) const REPLY_TABLE: u8 = 177;
/// Metric of the rejecting route: lower priority than any other route for the same network.
const REJECT_METRIC: u32 = 4_000_000_000;
/// RTM_GETROUTE.
const GET_ROUTE: u16 = 26;

/// The relevant properties of a route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    kind: Kind,
    source: Option<Ipv4Addr>,
}

/// Where a route leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Via(Ipv4Addr),
    Device(u32),
    Unreachable,
    /// Continue with the next table.
    Throw,
}

/// How packets for other hosts are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RoutingMode {
    /// Routed to the other host's own address.
    Routes,
    /// Through the TUN device with this index.
    Tun(u32),
    /// Not at all, because the TUN device does not exist.
    None,
}

/// Updates our routes to match the intent. `device` is the index of the device with our address; `replies` enables the
/// separate table for replies to clients of other hosts. Continues if a route cannot be added.
pub(super) async fn ensure(
    handle: &Handle,
    intent: &NetworkIntent,
    device: u32,
    mode: RoutingMode,
    replies: bool,
) -> Result<Vec<NetworkError>, NetworkError> {
    let (main, others) = managed_routes(handle).await?.into_iter().partition(is_main);
    let (wanted, mut problems) = desired_routes(intent, device, mode);
    problems
        .extend(ensure_table(handle, (RouteHeader::RT_TABLE_MAIN, main), wanted, intent).await?);
    let wanted = if replies { desired_reply_routes(intent.pool, mode) } else { BTreeMap::new() };
    problems.extend(ensure_table(handle, (REPLY_TABLE, others), wanted, intent).await?);
    Ok(problems)
}

/// Returns the routes of the table [`REPLY_TABLE`].
fn desired_reply_routes(pool: Ipv4Net, mode: RoutingMode) -> BTreeMap<Ipv4Net, Route> {
    let everything = Ipv4Net::default();
    let mut wanted = BTreeMap::from([
        // Packets from such a client to a container have the same mark and use the main table.
        (pool, Route { kind: Kind::Throw, source: None }),
        // This route remains if the device is deleted, so that replies do not leave through another one.
        (everything, Route { kind: Kind::Unreachable, source: None }),
    ]);
    if let RoutingMode::Tun(tun) = mode {
        for half in everything.subnets(1).into_iter().flatten() {
            wanted.insert(half, Route { kind: Kind::Device(tun), source: None });
        }
    }
    wanted
}

/// Updates a table from the existing routes `found` to the wanted ones.
async fn ensure_table(
    handle: &Handle,
    (table, found): (u8, Vec<RouteMessage>),
    wanted: BTreeMap<Ipv4Net, Route>,
    intent: &NetworkIntent,
) -> Result<Vec<NetworkError>, NetworkError> {
    let mut problems = Vec::new();
    let mut missing = wanted.clone();
    for message in found {
        match parse(&message) {
            Some((network, route)) if wanted.get(&network) == Some(&route) => {
                missing.remove(&network);
            }
            Some((network, _)) if wanted.contains_key(&network) => {}
            Some(_) | None => {
                let removed = handle.route().del(message).execute().await;
                removed.map_err(failed("remove an obsolete route"))?;
            }
        }
    }
    for (network, route) in missing {
        let host = intent.routes.get(&network).map(|hop| hop.address.ip());
        if let Err(problem) = add(handle, (table, network), &route, host).await {
            problems.push(problem);
        }
    }
    Ok(problems)
}

fn desired_routes(
    intent: &NetworkIntent,
    device: u32,
    mode: RoutingMode,
) -> (BTreeMap<Ipv4Net, Route>, Vec<NetworkError>) {
    // Other hosts only accept packets from this host with its pool address as source.
    let source = Some(resolver_address(intent.subnet));
    let mut wanted = BTreeMap::from([
        (intent.pool, Route { kind: Kind::Unreachable, source: None }),
        (service_range(intent.pool), Route { kind: Kind::Device(device), source }),
    ]);
    let mut problems = Vec::new();
    for (subnet, hop) in &intent.routes {
        let kind = match (mode, hop.address.ip()) {
            (RoutingMode::Tun(tun), _) => Kind::Device(tun),
            (RoutingMode::Routes, IpAddr::V4(host)) => Kind::Via(host),
            (RoutingMode::Routes, host @ IpAddr::V6(_)) => {
                let reason = "it has an IPv6 address, but containers use IPv4".to_owned();
                problems.push(NetworkError::NextHop { host, reason });
                continue;
            }
            (RoutingMode::None, _) => continue,
        };
        wanted.insert(*subnet, Route { kind, source });
    }
    if mode == RoutingMode::None && !intent.routes.is_empty() {
        problems.push(NetworkError::NoDevice);
    }
    (wanted, problems)
}

async fn add(
    handle: &Handle,
    (table, network): (u8, Ipv4Net),
    route: &Route,
    host: Option<IpAddr>,
) -> Result<(), NetworkError> {
    let mut message = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(network.network(), network.prefix_len())
        .table_id(table.into())
        .protocol(PROTOCOL);
    match route.kind {
        Kind::Via(next_hop) => {
            check_next_hop(handle, next_hop).await?;
            message = message.gateway(next_hop);
        }
        Kind::Device(index) => message = message.output_interface(index).scope(RouteScope::Link),
        Kind::Unreachable => message = message.kind(RouteType::Unreachable).priority(REJECT_METRIC),
        Kind::Throw => message = message.kind(RouteType::Throw),
    }
    if let Some(source) = route.source {
        message = message.pref_source(source);
    }
    let added = handle.route().replace(message.build()).execute().await;
    added.map_err(failed(match host {
        Some(host) => format!("route `{network}` through the host at `{host}`"),
        None => format!("add the route to `{network}`"),
    }))
}

/// The kernel would only report "Network is unreachable"; this explains the cause.
async fn check_next_hop(handle: &Handle, host: Ipv4Addr) -> Result<(), NetworkError> {
    let refused = |reason: String| NetworkError::NextHop { host: IpAddr::V4(host), reason };
    let request = RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(host, 32).build();
    let request = handle.route().lookup(request).map_err(failed("look up a route"))?;
    let answers: Result<Vec<_>, _> = request.execute().try_collect().await;
    let Ok(answers) = answers else {
        return Err(refused("this machine has no route to it".to_owned()));
    };
    for answer in answers {
        if answer.header.kind == RouteType::Local {
            return Err(refused("it is also an address of this machine".to_owned()));
        }
        if let Some(gateway) = answer.attributes.iter().find_map(gateway) {
            let reason = format!(
                "it is behind the router `{gateway}`, not on a local network of this machine"
            );
            return Err(refused(reason));
        }
    }
    Ok(())
}

/// Returns all IPv4 routes with our protocol number.
async fn managed_routes(handle: &Handle) -> Result<Vec<RouteMessage>, NetworkError> {
    Ok(list_routes(handle, AddressFamily::Inet).await?.into_iter().filter(is_managed).collect())
}

fn is_managed(message: &RouteMessage) -> bool {
    message.header.protocol == PROTOCOL
}

pub(super) fn is_main(message: &RouteMessage) -> bool {
    message.header.table == RouteHeader::RT_TABLE_MAIN
}

fn parse(message: &RouteMessage) -> Option<(Ipv4Net, Route)> {
    let network = destination(message)?;
    let kind = kind(message)?;
    let source = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::PrefSource(RouteAddress::Inet(source)) => Some(*source),
        _ => None,
    });
    Some((network, Route { kind, source }))
}

pub(super) fn kind(message: &RouteMessage) -> Option<Kind> {
    Some(match (message.header.kind, message.attributes.iter().find_map(gateway)) {
        (RouteType::Unreachable, _) => Kind::Unreachable,
        (RouteType::Throw, _) => Kind::Throw,
        (_, Some(gateway)) => Kind::Via(gateway),
        (_, None) => Kind::Device(device(message)?),
    })
}

fn destination(message: &RouteMessage) -> Option<Ipv4Net> {
    let address = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(address)) => Some(*address),
        _ => None,
    });
    // The default route has no destination.
    let address = address.unwrap_or(Ipv4Addr::UNSPECIFIED);
    Ipv4Net::new(address, message.header.destination_prefix_length).ok()
}

pub(super) fn gateway(attribute: &RouteAttribute) -> Option<Ipv4Addr> {
    match attribute {
        RouteAttribute::Gateway(RouteAddress::Inet(gateway)) => Some(*gateway),
        _ => None,
    }
}

fn device(message: &RouteMessage) -> Option<u32> {
    message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Oif(index) => Some(*index),
        _ => None,
    })
}

/// Returns the devices, except for ours, that our routes use.
pub(super) async fn egress_devices(handle: &Handle) -> Result<BTreeSet<u32>, NetworkError> {
    let ours = managed_routes(handle).await?;
    let through = ours.iter().filter(|route| route.attributes.iter().any(|a| gateway(a).is_some()));
    Ok(through.filter_map(device).collect())
}

/// Deletes all our routes. Returns the devices that those to other hosts used.
pub(super) async fn remove(handle: &Handle) -> Result<BTreeSet<u32>, NetworkError> {
    let egress = egress_devices(handle).await?;
    for message in managed_routes(handle).await? {
        let gone = handle.route().del(message).execute().await;
        gone.map_err(failed("remove a route"))?;
    }
    Ok(egress)
}

/// Returns the first route of this machine that overlaps the pool and is not ours, with its device. Ignores default
/// routes.
pub(super) fn overlap(pool: Ipv4Net) -> Result<Option<(Ipv4Net, Option<String>)>, NetworkError> {
    let failed = |cause| NetworkError::Kernel { action: "list the routes".to_owned(), cause };
    let mut found = Vec::new();
    // The header of a route message, with only the family set.
    let request = [2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let socket = BlockingSocket::new(NETLINK_ROUTE).map_err(failed)?;
    let take = |body: &[u8]| found.extend(RouteMessage::parse(body).ok());
    socket.request(GET_ROUTE, DUMP, &request, take).map_err(failed)?;
    let overlapping = found.iter().filter(|message| is_main(message) && !is_managed(message));
    for message in overlapping {
        let Some(network) = destination(message).filter(|network| network.prefix_len() > 0) else {
            continue;
        };
        if !network.contains(&pool) && !pool.contains(&network) {
            continue;
        }
        let device = device(message).and_then(device_name);
        let ours = |name: &String| name.starts_with(BRIDGE_PREFIX) || name == DEVICE || name == TUN;
        if !device.as_ref().is_some_and(ours) {
            return Ok(Some((network, device)));
        }
    }
    Ok(None)
}

/// Returns the name of a device, without an async runtime.
fn device_name(index: u32) -> Option<String> {
    /// RTM_GETLINK, and the attribute with the name.
    const GET_LINK: u16 = 18;
    const NAME: u16 = 3;
    /// Length of the header of a link message; the index is at offset 4.
    const HEADER_LEN: usize = 16;
    let mut request = [0; HEADER_LEN];
    request[4..8].copy_from_slice(&index.to_ne_bytes());
    let mut name = None;
    let socket = BlockingSocket::new(NETLINK_ROUTE).ok()?;
    let take = |body: &[u8]| {
        let bytes = find_attribute(body.get(HEADER_LEN..).unwrap_or_default(), NAME);
        name = bytes.map(|bytes| String::from_utf8_lossy(bytes).trim_end_matches('\0').to_owned());
    };
    socket.request(GET_LINK, ACKNOWLEDGE, &request, take).ok()?;
    name
}
