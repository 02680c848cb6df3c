//! This host's own addresses and its router. Changes nothing.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressHeaderFlags, AddressMessage, AddressScope};

use super::floating::interfaces::subnet;
use super::netlink::{list_addresses, list_routes, with_handle};
use super::{NetworkError, device, is_internal, routes};

/// Returns the addresses at which other hosts might reach this one, IPv4 first.
///
/// # Errors
/// [`NetworkError::Kernel`] if they cannot be read.
pub async fn local_addresses(pool: Ipv4Net) -> Result<BTreeSet<IpAddr>, NetworkError> {
    with_handle(|handle| async move {
        let links = device::links(&handle).await?;
        let internal = links.iter().filter(|link| is_internal(&link.name)).map(|link| link.index);
        let internal: BTreeSet<u32> = internal.collect();
        let all = list_addresses(&handle).await?;
        let outer = all.iter().filter(|message| !internal.contains(&message.header.index));
        // The pool's address may be on `lo`, and leads into the tunnels themselves.
        let in_pool = |ip: &IpAddr| matches!(ip, IpAddr::V4(ip) if pool.contains(ip));
        Ok(outer.filter_map(usable).filter(|ip| !in_pool(ip)).collect())
    })
    .await
}

fn usable(message: &AddressMessage) -> Option<IpAddr> {
    // Floating addresses are deprecated.
    let unusable = AddressHeaderFlags::Tentative | AddressHeaderFlags::Deprecated;
    if message.header.scope != AddressScope::Universe || message.header.flags.intersects(unusable) {
        return None;
    }
    subnet(message).map(|net| net.addr())
}

/// Returns the gateway of the default IPv4 route.
///
/// # Errors
/// [`NetworkError::Kernel`] if the routes cannot be read.
pub async fn default_router() -> Result<Option<Ipv4Addr>, NetworkError> {
    with_handle(|handle| async move {
        let all = list_routes(&handle, AddressFamily::Inet).await?;
        let main = all.iter().filter(|route| routes::is_main(route));
        // The kernel lists the route with the lowest metric first.
        let mut defaults = main.filter(|route| route.header.destination_prefix_length == 0);
        Ok(defaults.find_map(|route| route.attributes.iter().find_map(routes::gateway)))
    })
    .await
}
