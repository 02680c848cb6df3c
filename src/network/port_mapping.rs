//! Asks a router to forward a UDP port to this host, with PCP, NAT-PMP or UPnP. Talks to no other device.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

use crab_nat::{InternetProtocol, PortMappingOptions, TimeoutConfig};
use igd_next::aio::Gateway;
use igd_next::aio::tokio::{Tokio, search_gateway};
use igd_next::{PortMappingProtocol, SearchOptions};

/// Requested lifetime in seconds. The router removes the mapping by itself after the agent has stopped.
const LIFETIME: u32 = 1200;
/// Timeout for the first response of the router, which is on the local network.
const PATIENCE: Duration = Duration::from_millis(500);
/// Timeout for all steps of UPnP.
const UPNP_LIMIT: Duration = Duration::from_secs(10);
/// Shown in the router's list of mappings.
const DESCRIPTION: &str = "muster";

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A port that a router forwards to this host.
#[derive(Debug)]
pub struct PortMapping(Lease);

#[derive(Debug)]
enum Lease {
    Pcp(crab_nat::PortMapping),
    Upnp { gateway: Box<Gateway<Tokio>>, local: SocketAddr, port: u16 },
}

impl PortMapping {
    /// Asks `router` to forward a port to `local`.
    ///
    /// # Errors
    /// If it supports none of the protocols, or refuses.
    pub async fn request(router: Ipv4Addr, local: SocketAddr) -> Result<Self, Failure> {
        let pcp = match pcp(router, local).await {
            Ok(lease) => return Ok(Self(lease)),
            Err(error) => error,
        };
        let upnp = tokio::time::timeout(UPNP_LIMIT, upnp(router, local)).await;
        let upnp = upnp.unwrap_or_else(|late| Err(late.into()));
        upnp.map(Self).map_err(|upnp| format!("PCP and NAT-PMP: {pcp}; UPnP: {upnp}").into())
    }

    /// Returns the port on the outside of the router.
    pub fn port(&self) -> u16 {
        match &self.0 {
            Lease::Pcp(mapping) => mapping.external_port().get(),
            Lease::Upnp { port, .. } => *port,
        }
    }

    /// Returns when to call [`PortMapping::renew`]. That also restores the mapping after the router has restarted.
    pub fn renew_after(&self) -> Duration {
        let granted = match &self.0 {
            Lease::Pcp(mapping) => mapping.lifetime().clamp(40, LIFETIME),
            Lease::Upnp { .. } => LIFETIME,
        };
        Duration::from_secs(u64::from(granted) / 4)
    }

    /// Extends the lifetime.
    ///
    /// # Errors
    /// If the router does not respond or refuses.
    pub async fn renew(&mut self) -> Result<(), Failure> {
        match &mut self.0 {
            Lease::Pcp(mapping) => Ok(mapping.renew().await?),
            Lease::Upnp { gateway, local, port } => {
                let protocol = PortMappingProtocol::UDP;
                let added = gateway.add_port(protocol, *port, *local, LIFETIME, DESCRIPTION);
                Ok(tokio::time::timeout(UPNP_LIMIT, added).await??)
            }
        }
    }
}

/// Tries PCP, and NAT-PMP if the router only supports that.
async fn pcp(router: Ipv4Addr, local: SocketAddr) -> Result<Lease, Failure> {
    let port = NonZeroU16::new(local.port()).ok_or("the agent has no port")?;
    let timeouts =
        TimeoutConfig { initial_timeout: PATIENCE, max_retries: 1, max_retry_timeout: None };
    let options = PortMappingOptions {
        external_port: None,
        lifetime_seconds: Some(LIFETIME),
        timeout_config: Some(timeouts),
    };
    let udp = InternetProtocol::Udp;
    let mapping = crab_nat::PortMapping::new(router.into(), local.ip(), udp, port, options);
    Ok(Lease::Pcp(mapping.await?))
}

async fn upnp(router: Ipv4Addr, local: SocketAddr) -> Result<Lease, Failure> {
    let mut options = SearchOptions::default();
    options.bind_addr = SocketAddr::new(local.ip(), 0);
    options.timeout = Some(PATIENCE * 8);
    options.allowed_gateway_ips = vec![router.into()];
    let gateway = search_gateway(options).await?;
    let port = gateway.add_any_port(PortMappingProtocol::UDP, local, LIFETIME, DESCRIPTION).await?;
    Ok(Lease::Upnp { gateway: Box::new(gateway), local, port })
}
