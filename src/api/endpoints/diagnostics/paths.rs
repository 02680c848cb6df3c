//! API types for network paths between hosts, used by `muster doctor --network`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::TunnelReport;
use muster_model::{Liveness, Overlay};

/// All hosts with their network test results.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NetworkReport {
    /// How packets between containers on different hosts are transported.
    pub overlay: Overlay,
    /// Hosts by name.
    pub hosts: Vec<HostPaths>,
}

/// The results of one host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HostPaths {
    /// Name of the host.
    pub host: String,
    /// Address of its agent.
    pub address: SocketAddr,
    /// Its liveness according to the contacted host.
    pub liveness: Liveness,
    /// Its results, or `None` if it returned none.
    pub found: Option<PathResults>,
    /// Why it returned no results.
    #[serde(default)]
    pub error: Option<String>,
}

/// The test results of a host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PathResults {
    /// Paths to every other known host, by name.
    pub paths: Vec<PathReport>,
    /// Its resolver.
    pub resolver: ResolverReport,
    /// The router that translates its packets; `None` if other hosts see its own address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub router: Option<RouterReport>,
}

/// A router with network address translation (NAT) in front of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouterReport {
    /// Its address as other hosts see it.
    pub address: IpAddr,
    /// The UDP port of the agent behind it.
    pub port: u16,
    /// Whether it is known to use another port for each destination (symmetric NAT).
    pub varying_ports: bool,
    /// The port that it forwards at the agent's request.
    pub mapped: Option<u16>,
}

/// How packets currently get from one host to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteReport {
    /// Where they are sent, if the path is direct.
    pub address: Option<SocketAddr>,
    /// Name of the host that relays them, if it is not.
    pub via: Option<String>,
    /// Shortest recent round-trip time in microseconds.
    pub round_trip_us: Option<u64>,
    /// Packets sent between the agents in the last minute or two.
    pub sent: u64,
    /// How many of them were lost.
    pub lost: u64,
}

/// The path from one host to another.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PathReport {
    /// Name of the other host.
    pub to: String,
    /// Requests to its agent, on the connection between agents.
    pub agent: RoundTrips,
    /// Why its agent did not respond.
    #[serde(default)]
    pub agent_error: Option<String>,
    /// Packets to its pool address, on the path that container packets take.
    pub packets: RoundTrips,
    /// Why packets could not be sent.
    #[serde(default)]
    pub packets_error: Option<String>,
    /// Path MTU in bytes, including the IP header.
    pub mtu: Option<u16>,
    /// The tunnel used; `None` with the direct overlay.
    #[serde(default)]
    pub tunnel: Option<TunnelReport>,
    /// Whether the path is direct or relayed; `None` if there is none, with the direct overlay, and for older agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<RouteReport>,
}

/// Number of packets and their round-trip times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RoundTrips {
    /// Packets sent.
    pub sent: u16,
    /// Packets answered.
    pub answered: u16,
    /// Minimum round-trip time in microseconds.
    pub min_us: Option<u64>,
    /// Average round-trip time in microseconds.
    pub avg_us: Option<u64>,
    /// Maximum round-trip time in microseconds.
    pub max_us: Option<u64>,
}

/// Test results of a host's DNS resolver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolverReport {
    /// Its address.
    pub address: Ipv4Addr,
    /// Lookup of a cluster name.
    pub cluster: NameReport,
    /// Lookup of an external name, which it forwards to another resolver.
    pub outside: NameReport,
}

/// Result of a DNS lookup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameReport {
    /// The name.
    pub name: String,
    /// Response time in microseconds; `None` if the lookup failed.
    pub took_us: Option<u64>,
    /// Why the lookup failed.
    #[serde(default)]
    pub error: Option<String>,
}
