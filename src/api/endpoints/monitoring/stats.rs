//! API for resource usage and connection counts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use muster_model::{AppName, ReplicaId, ServiceName, Usage};

endpoints! {
    impl Backend {
        /// Returns the resource usage and connections of an app on all hosts.
        fn stats(app: &AppName) -> AppStats {
            GET "/v1/apps/{app}/stats", LookApp, timeout: LOCAL_TIMEOUT;
        }
    }
}

/// Resource usage of an app on all hosts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppStats {
    /// App name.
    pub app: AppName,
    /// Its services, by name.
    pub services: Vec<ServiceStats>,
    /// Its running containers, by replica and host.
    pub replicas: Vec<ReplicaStats>,
    /// Hosts that returned no data.
    pub silent: Vec<SilentHost>,
}

/// Resource usage of a service on all hosts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceStats {
    /// Service name.
    pub service: ServiceName,
    /// Number of replicas that receive traffic.
    pub ready: u32,
    /// Desired number of replicas.
    pub wanted: u32,
    /// Number of containers that were measured.
    pub measured: u32,
    /// Total CPU usage, in CPUs.
    pub cpus: f64,
    /// Total memory usage in bytes.
    pub memory: u64,
    /// Received bytes per second.
    pub received_per_second: f64,
    /// Sent bytes per second.
    pub sent_per_second: f64,
    /// Total connections through its address and published ports, from all hosts.
    pub connections: u64,
    /// New connections per second.
    pub connections_per_second: f64,
}

/// Resource usage of a running container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaStats {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Name of its host.
    pub host: String,
    /// Name of the container in Docker.
    pub container: String,
    /// Resource usage since it started.
    pub usage: Usage,
    /// CPU usage in CPUs; `None` before the second measurement.
    pub cpus: Option<f64>,
    /// Received bytes per second.
    pub received_per_second: Option<f64>,
    /// Sent bytes per second.
    pub sent_per_second: Option<f64>,
    /// Total connections from all hosts.
    #[serde(default)]
    pub connections: u64,
}

/// A host that returned no data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SilentHost {
    /// Name of the host.
    pub host: String,
    /// The reason.
    pub reason: String,
}

/// Resource usage and connections of an app, as measured on one host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct HostStats {
    /// Containers on this host.
    pub replicas: Vec<ReplicaStats>,
    /// Connections by service that this host created, to containers on any host.
    pub services: Vec<ServiceConnections>,
    /// The same connections by replica.
    pub endpoints: Vec<(ReplicaId, u64)>,
}

/// Connections to a service that one host created.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ServiceConnections {
    /// App name.
    pub app: AppName,
    /// Service name.
    pub service: ServiceName,
    /// Whether they used a published port instead of the service's address.
    pub by_port: bool,
    /// Total number.
    pub connections: u64,
    /// New connections per second.
    #[serde(default)]
    pub per_second: Option<f64>,
}
