//! IPv6 for containers on networks with `enable_ipv6`: kernel settings and routes, with [`rules`] for nftables. Only
//! with tunnels, and only while the cluster has such a network.

pub(super) mod rules;

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use ipnet::Ipv6Net;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteType,
};
use rtnetlink::{Handle, RouteMessageBuilder};

use super::netlink::{failed, list_routes, with_handle};
use super::routes::{self, Kind, PROTOCOL, REPLY_TABLE};
use super::{NetworkError, device, nft, sysctl};
use crate::client_ip;
use crate::firewall::iptables::{self, Family};
use crate::overlay::DEVICE as TUN;
use muster_model::{NetworkIntent, ipv6_range};

/// Table, destination and target of a route.
type Route = (u8, Ipv6Net, Kind);

/// Returns true if the kernel supports IPv6.
pub fn has_ipv6() -> bool {
    sysctl::exists("net.ipv6")
}

/// Sets up kernel settings and routes.
pub(super) async fn ensure(intent: &NetworkIntent) -> Result<(), NetworkError> {
    with_handle(|handle| async move {
        let links = device::links(&handle).await?;
        let tun = links.iter().find(|link| link.name == TUN).ok_or(NetworkError::NoDevice)?;
        sysctl::enable_ipv6_forwarding(links.iter().map(|link| link.name.as_str()))?;
        // The kernel turns IPv6 off on a device whose MTU is below 1280.
        sysctl::enable_ipv6(TUN).map_err(|_| NetworkError::TooNarrow)?;
        client_ip::ensure(&handle, AddressFamily::Inet6).await?;
        set_routes(&handle, desired_routes(intent, tun.index)).await
    })
    .await
}

/// Removes the routes and rules. Does nothing if there are no routes.
pub(super) async fn remove() -> Result<(), NetworkError> {
    if !has_ipv6()
        || with_handle(|handle| async move { managed_routes(&handle).await }).await?.is_empty()
    {
        return Ok(());
    }
    iptables::remove(Family::Ipv6).await?;
    nft::remove(nft::IPV6_TABLE).await?;
    with_handle(|handle| async move {
        client_ip::remove_rule(&handle, AddressFamily::Inet6).await?;
        set_routes(&handle, BTreeSet::new()).await
    })
    .await
}

fn desired_routes(intent: &NetworkIntent, tun: u32) -> BTreeSet<Route> {
    let (main, pool) = (RouteHeader::RT_TABLE_MAIN, ipv6_range(intent.pool));
    let hosts = intent.routes.keys().map(|subnet| (main, ipv6_range(*subnet), Kind::Device(tun)));
    // As for IPv4, the route that rejects replies remains if the device is deleted.
    let halves = Ipv6Net::default().subnets(1).into_iter().flatten();
    let replies = halves.map(|half| (REPLY_TABLE, half, Kind::Device(tun)));
    let others = [
        (main, pool, Kind::Unreachable),
        (REPLY_TABLE, pool, Kind::Throw),
        (REPLY_TABLE, Ipv6Net::default(), Kind::Unreachable),
    ];
    hosts.chain(replies).chain(others).collect()
}

async fn set_routes(handle: &Handle, mut missing: BTreeSet<Route>) -> Result<(), NetworkError> {
    for message in managed_routes(handle).await? {
        if !parse(&message).is_some_and(|route| missing.remove(&route)) {
            let removed = handle.route().del(message).execute().await;
            removed.map_err(failed("remove an obsolete IPv6 route"))?;
        }
    }
    for (table, network, kind) in missing {
        let message = RouteMessageBuilder::<Ipv6Addr>::new_static()
            .destination_prefix(network.network(), network.prefix_len())
            .table_id(table.into())
            .protocol(PROTOCOL);
        let message = match kind {
            Kind::Device(index) => message.output_interface(index),
            Kind::Throw => message.kind(RouteType::Throw),
            Kind::Unreachable | Kind::Via(_) => message.kind(RouteType::Unreachable),
        };
        let added = handle.route().replace(message.build()).execute().await;
        added.map_err(failed(format!("add the route to `{network}`")))?;
    }
    Ok(())
}

async fn managed_routes(handle: &Handle) -> Result<Vec<RouteMessage>, NetworkError> {
    let all = list_routes(handle, AddressFamily::Inet6).await?;
    Ok(all.into_iter().filter(|message| message.header.protocol == PROTOCOL).collect())
}

fn parse(message: &RouteMessage) -> Option<Route> {
    let start = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet6(address)) => Some(*address),
        _ => None,
    });
    let length = message.header.destination_prefix_length;
    let network = Ipv6Net::new(start.unwrap_or(Ipv6Addr::UNSPECIFIED), length).ok()?;
    Some((message.header.table, network, routes::kind(message)?))
}
