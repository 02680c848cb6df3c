//! Asks a router to forward a UDP port to this host, with PCP, NAT-PMP or UPnP. Talks to no other device.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

use crab_nat::{InternetProtocol, PortMappingOptions, TimeoutConfig};
use igd_next::aio::Gateway;
use igd_next::aio::tokio::{Tokio, search_gateway};
use igd_next::{AddAnyPortError, AddPortError, PortMappingProtocol, SearchOptions};

/// Requested lifetime in seconds. The router removes the mapping by itself after the agent has stopped.
const LEASE_SECONDS: u32 = 1200;
/// Lifetime of a UPnP mapping that never expires.
const PERMANENT_LEASE: u32 = 0;
/// Number of ports to try for it. Other hosts behind the same router may have the first ones.
const PORT_ATTEMPTS_MAX: usize = 64;
/// Timeout for the first response of the router, which is on the local network.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for all steps of UPnP.
const UPNP_TIMEOUT: Duration = Duration::from_secs(10);
/// Shown in the router's list of mappings.
const DESCRIPTION: &str = "muster";

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A port that a router forwards to this host.
#[derive(Debug)]
pub struct PortMapping(Lease);

#[derive(Debug)]
enum Lease {
    Pcp(crab_nat::PortMapping),
    Upnp { gateway: Box<Gateway<Tokio>>, local: SocketAddr, port: u16, lifetime: u32 },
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
        let upnp = tokio::time::timeout(UPNP_TIMEOUT, upnp(router, local)).await;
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
            Lease::Pcp(mapping) => mapping.lifetime().clamp(40, LEASE_SECONDS),
            Lease::Upnp { .. } => LEASE_SECONDS,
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
            Lease::Upnp { gateway, local, port, lifetime } => {
                let protocol = PortMappingProtocol::UDP;
                let added = gateway.add_port(protocol, *port, *local, *lifetime, DESCRIPTION);
                Ok(tokio::time::timeout(UPNP_TIMEOUT, added).await??)
            }
        }
    }
}

/// Tries PCP, and NAT-PMP if the router only supports that.
async fn pcp(router: Ipv4Addr, local: SocketAddr) -> Result<Lease, Failure> {
    let port = NonZeroU16::new(local.port()).ok_or("the agent has no port")?;
    let timeouts = TimeoutConfig {
        initial_timeout: RESPONSE_TIMEOUT,
        max_retries: 1,
        max_retry_timeout: None,
    };
    let options = PortMappingOptions {
        external_port: None,
        lifetime_seconds: Some(LEASE_SECONDS),
        timeout_config: Some(timeouts),
    };
    let udp = InternetProtocol::Udp;
    let mapping = crab_nat::PortMapping::new(router.into(), local.ip(), udp, port, options);
    Ok(Lease::Pcp(mapping.await?))
}

async fn upnp(router: Ipv4Addr, local: SocketAddr) -> Result<Lease, Failure> {
    let mut options = SearchOptions::default();
    options.bind_addr = SocketAddr::new(local.ip(), 0);
    options.timeout = Some(RESPONSE_TIMEOUT * 8);
    options.allowed_gateway_ips = vec![router.into()];
    lease(Box::new(search_gateway(options).await?), local).await
}

async fn lease(gateway: Box<Gateway<Tokio>>, local: SocketAddr) -> Result<Lease, Failure> {
    let udp = PortMappingProtocol::UDP;
    match gateway.add_any_port(udp, local, LEASE_SECONDS, DESCRIPTION).await {
        Ok(port) => return Ok(Lease::Upnp { gateway, local, port, lifetime: LEASE_SECONDS }),
        Err(
            AddAnyPortError::OnlyPermanentLeasesSupported
            | AddAnyPortError::RequestError(igd_next::RequestError::ErrorCode(725, _)),
        ) => {}
        Err(error) => return Err(error.into()),
    }
    // With a random port, each start of the agent would leave another mapping behind.
    for port in (local.port()..=u16::MAX).take(PORT_ATTEMPTS_MAX) {
        match gateway.add_port(udp, port, local, PERMANENT_LEASE, DESCRIPTION).await {
            Ok(()) => return Ok(Lease::Upnp { gateway, local, port, lifetime: PERMANENT_LEASE }),
            Err(AddPortError::PortInUse) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(AddPortError::PortInUse.into())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers like a router that only grants permanent leases, and has given port 7400 to another host.
    async fn serve(listener: TcpListener) {
        let fault = |code: u16| {
            format!(
                "<Fault><detail><UPnPError><errorCode>{code}</errorCode>\
                 <errorDescription>no</errorDescription></UPnPError></detail></Fault>"
            )
        };
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = String::new();
            while !request.ends_with("</s:Envelope>") {
                request.push(stream.read_u8().await.unwrap().into());
            }
            let (status, body) = if !request.contains("<NewLeaseDuration>0<") {
                (500, fault(725))
            } else if request.contains("<NewExternalPort>7400<") {
                (500, fault(718))
            } else {
                (200, "<AddPortMappingResponse/>".to_owned())
            };
            let response =
                format!("HTTP/1.0 {status} \r\n\r\n<Envelope><Body>{body}</Body></Envelope>");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn permanent_lease_uses_the_first_free_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let arguments = ["NewExternalPort", "NewLeaseDuration"].map(str::to_owned).to_vec();
        let gateway = Gateway {
            addr: listener.local_addr().unwrap(),
            root_url: "/".to_owned(),
            control_url: "/".to_owned(),
            control_schema_url: "/".to_owned(),
            control_schema: [("AddPortMapping".to_owned(), arguments)].into(),
            service_type: "urn:schemas-upnp-org:service:WANIPConnection:1".to_owned(),
            provider: Tokio,
        };
        let map = async {
            let lease = lease(Box::new(gateway), (Ipv4Addr::LOCALHOST, 7400).into()).await;
            let mut mapping = PortMapping(lease.unwrap());
            mapping.renew().await.unwrap();
            mapping.port()
        };
        tokio::select! {
            port = map => assert_eq!(port, 7401),
            () = serve(listener) => panic!("the router has stopped"),
        }
    }
}
