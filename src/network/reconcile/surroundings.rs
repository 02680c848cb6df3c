//! Finds out what the rules for restricted containers need to know about this host. Changes nothing.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use ipnet::IpNet;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteType,
};
use tokio::time::Instant;

use crate::floating::interfaces::subnet;
use crate::listeners::has_foreign_listener;
use crate::netlink::{list_addresses, list_routes, with_handle};
use crate::ruleset::egress::Surroundings;
use crate::{NetworkError, has_ipv6};
use muster_model::{NetworkIntent, Protocol, WEB_PORTS};

/// Minimum interval between searches for other programs on the ports of the ingress. Listing TCP sockets is slow.
const LISTENERS_INTERVAL: Duration = Duration::from_secs(10);
/// Larger on-link prefixes are not a LAN, but the way of a VPN to the internet.
const PREFIX_LEN_MIN: u8 = 8;

/// The last findings.
#[derive(Default)]
pub(super) struct Observer {
    pub(super) found: Surroundings,
    listed_at: Option<Instant>,
}

impl Observer {
    /// Updates the findings, if the intent restricts containers. After an error, the last subnets remain.
    pub(super) async fn update(&mut self, intent: &NetworkIntent) -> Result<(), NetworkError> {
        if intent.egress.is_none() {
            *self = Self::default();
            return Ok(());
        }
        if intent.sites.routes.is_empty() {
            (self.found.web_ports, self.listed_at) = (Vec::new(), None);
        } else if self.listed_at.is_none_or(|at| at.elapsed() >= LISTENERS_INTERVAL) {
            let all = [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()];
            let is_taken =
                |port| all.iter().any(|at| has_foreign_listener(Protocol::Tcp, (*at, port).into()));
            self.found.web_ports = WEB_PORTS.into_iter().filter(|port| !is_taken(*port)).collect();
            self.listed_at = Some(Instant::now());
        }
        let mut subnets = on_link_subnets().await?;
        // Bridges come and go, and would cause needless updates of the rules.
        let pools = [intent.pool.into(), muster_model::ipv6_range(intent.pool).into()];
        subnets.retain(|it| !pools.iter().any(|pool: &IpNet| pool.contains(it)));
        self.found.subnets = Some(subnets);
        Ok(())
    }
}

/// Returns the subnets of this host's addresses, and the subnets that a router or DHCP server has announced as on-link.
async fn on_link_subnets() -> Result<BTreeSet<IpNet>, NetworkError> {
    with_handle(|handle| async move {
        let addresses = list_addresses(&handle).await?;
        let mut all: Vec<IpNet> = addresses.iter().filter_map(subnet).collect();
        let ipv6 = has_ipv6().then_some(AddressFamily::Inet6);
        for family in ipv6.into_iter().chain([AddressFamily::Inet]) {
            all.extend(list_routes(&handle, family).await?.iter().filter_map(on_link));
        }
        Ok(all.iter().filter(|it| it.prefix_len() >= PREFIX_LEN_MIN).map(IpNet::trunc).collect())
    })
    .await
}

fn on_link(route: &RouteMessage) -> Option<IpNet> {
    let sources = [RouteProtocol::Kernel, RouteProtocol::Ra, RouteProtocol::Dhcp];
    let has_gateway = route.attributes.iter().any(|attribute| {
        matches!(
            attribute,
            RouteAttribute::Gateway(_) | RouteAttribute::Via(_) | RouteAttribute::MultiPath(_)
        )
    });
    let header = &route.header;
    if has_gateway || header.kind != RouteType::Unicast || !sources.contains(&header.protocol) {
        return None;
    }
    let start = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(address)) => Some(IpAddr::V4(*address)),
        RouteAttribute::Destination(RouteAddress::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    });
    IpNet::new(start?, header.destination_prefix_length).ok()
}
