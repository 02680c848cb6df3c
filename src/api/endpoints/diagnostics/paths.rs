//! API for network paths between hosts, used by `muster doctor --network`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use muster_model::{Liveness, Overlay};

endpoints! {
    impl Backend {
        /// Contacts every other host and returns the results.
        fn peers() -> Vec<PeerReport> {
            GET "/v1/peers", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Lets every live host test its network paths to the others, and returns the results.
        fn network_report() -> NetworkReport {
            GET "/v1/paths", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Tests this host's DNS resolver.
        fn resolver() -> ResolverReport {
            GET "/v1/resolver", Look, timeout: LOCAL_TIMEOUT;
        }
    }
}

/// What an agent found out about another host, for `muster doctor`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PeerReport {
    /// Name of the host.
    pub name: String,
    /// Address of its agent.
    pub address: SocketAddr,
    /// Its liveness according to this agent.
    pub liveness: Liveness,
    /// Round-trip time in microseconds; `None` without a response.
    pub round_trip_us: Option<u64>,
    /// Difference of its clock to ours in milliseconds; positive if it is ahead.
    pub skew_ms: Option<i64>,
    /// Largest packet known to reach it, in bytes of UDP payload.
    pub mtu: Option<u16>,
    /// Why there was no response.
    pub error: Option<String>,
    /// The tunnel for container packets; `None` with the direct overlay.
    #[serde(default)]
    pub tunnel: Option<TunnelReport>,
}

/// The tunnel to another host, as seen by this one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TunnelReport {
    /// Whether it is currently open.
    pub open: bool,
    /// Maximum size of a container packet in bytes.
    pub packet_max: u64,
    /// Smoothed round-trip time in microseconds.
    pub round_trip_us: Option<u64>,
    /// Packets sent through this tunnel.
    pub sent: u64,
    /// Packets lost on the way.
    pub lost: u64,
    /// Container packets and bytes sent since the agent started.
    pub carried_out: (u64, u64),
    /// Container packets and bytes received since the agent started.
    pub carried_in: (u64, u64),
    /// Packets that were not sent, because there was no tunnel, its buffer was full, or they were too large.
    pub dropped: u64,
    /// Received packets that were rejected, because they were not from the host's containers to ours.
    pub refused: u64,
}

/// All hosts with their network test results.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkReport {
    /// How packets between containers on different hosts are transported.
    pub overlay: Overlay,
    /// Hosts by name.
    pub hosts: Vec<HostPaths>,
}

/// The results of one host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Found")]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResolverReport {
    /// Its address.
    pub address: Ipv4Addr,
    /// Lookup of a cluster name.
    pub cluster: NameReport,
    /// Lookup of an external name, which it forwards to another resolver.
    pub outside: NameReport,
}

/// Result of a DNS lookup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NameReport {
    /// The name.
    pub name: String,
    /// Response time in microseconds; `None` if the lookup failed.
    pub took_us: Option<u64>,
    /// Why the lookup failed.
    #[serde(default)]
    pub error: Option<String>,
}
