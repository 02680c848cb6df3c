//! Networks of an app, and how its services are reached.

mod egress;
mod floating;
pub(crate) mod intent;
pub(crate) mod ipv6;
pub(crate) mod location;
mod port_range;
pub(crate) mod subnets;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::egress::{EgressIntent, ProjectEgress};
pub use self::floating::*;
pub use self::port_range::PortRange;
use super::{AppName, NetworkName};

/// `deploy.endpoint_mode` in the Compose Specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndpointMode {
    /// A stable address in front of the ready replicas.
    #[default]
    Vip,
    /// The name resolves to the replicas' own addresses.
    Dnsrr,
}

/// Session affinity (`x-affinity`; `sessionAffinity` in Kubernetes).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Affinity {
    /// Connections go to any replica.
    #[default]
    None,
    /// Connections from the same client address go to the same replica while it is ready.
    Client,
}

impl Affinity {
    /// Returns true for the default.
    pub fn is_none(&self) -> bool {
        *self == Self::None
    }
}

/// A published port of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct PublishedPort {
    /// The address; `None` means all, `0.0.0.0` all IPv4 and `::` all IPv6 addresses.
    #[serde(default)]
    pub host_ip: Option<IpAddr>,
    /// The published port.
    pub published: u16,
    /// The port in the container.
    pub target: u16,
    /// The transport protocol.
    pub protocol: Protocol,
    /// Whether the port is published on every host, or only on hosts with a replica.
    pub mode: PortMode,
}

impl PublishedPort {
    /// Returns true if both need the same port on the same address of a host.
    pub fn collides(&self, other: &Self) -> bool {
        self.published == other.published
            && self.protocol == other.protocol
            && addresses_overlap(self.host_ip, other.host_ip)
    }
}

/// Returns true if both include the same address.
fn addresses_overlap(one: Option<IpAddr>, other: Option<IpAddr>) -> bool {
    let (Some(addr), Some(other)) = (one, other) else { return true };
    let (addr, other) = (addr.to_canonical(), other.to_canonical());
    let is_all = addr.is_unspecified() || other.is_unspecified();
    addr == other || is_all && addr.is_ipv4() == other.is_ipv4()
}

/// Transport protocol of a port. An agent that does not know the value cannot parse the revision, and therefore rejects
/// it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP, on hosts whose kernel supports it.
    Sctp,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    /// Returns `tcp`, `udp` or `sctp`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }
}

/// `ports.mode` in the Compose Specification.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum PortMode {
    /// Every host publishes the port, and distributes connections among all ready replicas.
    Ingress,
    /// Only the host of a replica publishes the port, for that replica.
    Host,
}

/// Properties of a deployment on a network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Attachment {
    /// Additional names on this network.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// The service's static address in the Compose file (`ipv4_address`). Containers on the network reach the service
    /// there, but no container has this address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fixed: Option<Ipv4Addr>,
    /// Repeats [`NetworkSpec::ipv6`], so that containers are replaced when it changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipv6: bool,
}

/// A network of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// Docker name: `<project>_<key>` unless specified otherwise.
    pub name: String,
    /// Whether the network's containers cannot send packets outside the cluster.
    #[serde(default)]
    pub internal: bool,
    /// Labels of the Docker network.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Name of the cluster-wide network to which this network belongs (`external: true`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    /// Whether the network's containers also get IPv6 addresses (`enable_ipv6`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipv6: bool,
    /// What the network's containers may reach outside the cluster (`x-egress`).
    #[serde(default, skip_serializing_if = "Egress::is_any")]
    pub egress: Egress,
}

/// What containers may reach outside the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Egress {
    /// Everything that the containers' host reaches.
    #[default]
    Any,
    /// Public addresses, but not the LAN, the hosts or link-local addresses.
    Internet,
}

impl Egress {
    /// Returns true for the default.
    pub fn is_any(&self) -> bool {
        *self == Self::Any
    }

    /// Returns `any` or `internet`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Internet => "internet",
        }
    }
}

impl NetworkSpec {
    /// Returns the name by which networks of several apps are identified as the same.
    pub fn common_name(&self) -> &str {
        self.shared.as_deref().unwrap_or(&self.name)
    }
}

/// The addresses of a network on a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NetworkBlock {
    /// The app.
    pub app: AppName,
    /// The network.
    pub network: NetworkName,
    /// The addresses, of which the bridge has the first.
    pub subnet: Ipv4Net,
}
