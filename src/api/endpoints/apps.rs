//! API types, serialized as JSON. Separate from the internal types, so that both can change independently.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use muster_model::{
    AppName, Availability, BootState, Capacity, Health, Held, HostId, Intent, Liveness,
    NetworkName, Overlay, Past, Phase, PublishedPort, ReplicaId, RevisionId, ServiceName,
};
use muster_runtime::version::Version;

mod authority;
mod backups;
mod changes;
mod compose;
mod history;
mod hosts;
mod images;
mod inventory;
mod jobs;
mod logs;
mod operators;
mod provider;
mod scaling;
mod stored;
mod volume_backups;
mod volumes;
mod web_addresses;

pub use authority::*;
pub use backups::*;
pub use changes::*;
pub use compose::*;
pub use history::*;
pub use hosts::*;
pub use images::*;
pub use inventory::*;
pub use jobs::*;
pub use logs::*;
pub use operators::*;
pub use provider::*;
pub use scaling::*;
pub use stored::*;
pub use volume_backups::*;
pub use volumes::*;
pub use web_addresses::*;

/// State of an agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// Version of the agent.
    pub version: String,
    /// Git commit that the agent was built from, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Name of the host.
    pub name: String,
    /// Id of the host; `None` before `init` or `join`.
    pub host: Option<HostId>,
    /// Id of the cluster; `None` before `init` or `join`.
    pub cluster: Option<String>,
    /// Address for other agents.
    pub address: Option<SocketAddr>,
    /// Its subnet of the pool.
    #[serde(rename = "slice")]
    pub subnet: Option<Ipv4Net>,
    /// The cluster's address pool.
    #[serde(default)]
    pub pool: Option<Ipv4Net>,
    /// How packets between containers on different hosts are transported; `None` before `init` or `join`.
    #[serde(default)]
    pub overlay: Option<Overlay>,
    /// Docker's version; empty if Docker does not respond.
    pub engine_version: String,
    /// Number of live hosts, including this one.
    pub hosts_alive: u32,
    /// The cluster from which this host was removed, unless it has joined another one.
    #[serde(default)]
    pub removed_from: Option<String>,
}

impl Status {
    /// Returns the version and commit of the agent.
    pub fn build(&self) -> Version {
        Version { version: self.version.clone(), commit: self.commit.clone() }
    }
}

/// `muster init`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct InitRequest {
    /// Name of the host; `None` uses its hostname.
    pub name: Option<String>,
    /// Address for other agents; `None` uses the address of the default route, or else loopback.
    pub advertise: Option<SocketAddr>,
    /// Further addresses or DNS names, each with an optional port. Without `advertise`, the first is the main one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advertise_more: Vec<String>,
    /// The cluster's address pool; `None` means 10.208.0.0/12.
    pub pool: Option<Ipv4Net>,
    /// How packets between containers on different hosts are transported; `None` means through tunnels.
    #[serde(default)]
    pub overlay: Option<Overlay>,
    /// Labels for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// `muster join`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The token as it was printed.
    pub token: String,
    /// Name of the host; `None` uses its hostname.
    pub name: Option<String>,
    /// Address for other agents; `None` uses the local address of the connection to the token's issuer.
    pub advertise: Option<SocketAddr>,
    /// Further addresses or DNS names, each with an optional port. Without `advertise`, the first is the main one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advertise_more: Vec<String>,
    /// Labels for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// `muster leave`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LeaveRequest {
    /// Whether to remove the containers of apps that are still running.
    pub force: bool,
}

/// Response to a [`LeaveRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LeaveResponse {
    /// Id of the deleted cluster.
    pub cluster: String,
    /// Apps whose containers were removed.
    pub apps: Vec<AppName>,
}

/// A host in `muster nodes`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Id.
    pub id: HostId,
    /// Name.
    pub name: String,
    /// Current address of its agent.
    pub address: SocketAddr,
    /// Its zone, from its label or from measured round trips.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// How packets get from the responding host to this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<super::RouteReport>,
    /// Its liveness according to this agent.
    pub liveness: Liveness,
    /// Whether it accepts replicas.
    pub availability: Availability,
    /// Its subnet of the pool.
    #[serde(rename = "slice")]
    pub subnet: Option<Ipv4Net>,
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// Its resources.
    pub capacity: Capacity,
    /// Resources reserved by its replicas.
    pub reserved: Capacity,
    /// Number of its replicas.
    pub replicas: u32,
    /// Devices and generic resources, and the replicas that reserve them.
    #[serde(default, skip_serializing_if = "NodeInventory::is_empty")]
    pub inventory: NodeInventory,
    /// Docker's version.
    pub engine_version: String,
    /// Whether Docker's disk has no space for another image.
    #[serde(default)]
    pub disk_full: bool,
    /// Whether the agent fails to write the cluster's state to disk.
    #[serde(default)]
    pub state_disk_failing: bool,
    /// Parts of the cluster's state that the agent cannot read or process. Each completes a sentence that starts with
    /// the agent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub state_problems: Vec<String>,
    /// Why it does not serve web addresses completely.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ingress_problems: Vec<String>,
    /// The agent's version.
    pub agent_version: String,
    /// Git commit that the agent was built from, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_commit: Option<String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Its boot state.
    #[serde(default, skip_serializing_if = "BootState::is_unknown")]
    pub boot: BootState,
    /// Whether this is the host that responds.
    pub this: bool,
}

impl Node {
    /// Returns the version and commit of its agent.
    pub fn build(&self) -> Version {
        Version { version: self.agent_version.clone(), commit: self.agent_commit.clone() }
    }
}

/// An app in `muster ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AppSummary {
    /// Name.
    pub app: AppName,
    /// Id of the current revision.
    pub revision: RevisionId,
    /// Its sequence number.
    pub sequence: u64,
    /// Whether the app should run or is being removed.
    pub intent: Intent,
    /// Desired number of replicas.
    pub wanted: u32,
    /// Number of replicas that are ready or completed.
    pub ready: u32,
    /// Concurrent revisions of the same app that lost against the current one. Normally empty.
    pub conflicts: Vec<RevisionId>,
    /// The app's coordinator.
    #[serde(rename = "home")]
    pub coordinator: Option<HostId>,
}

/// An app in `muster ps`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AppDetail {
    /// The summary.
    pub summary: AppSummary,
    /// Every replica that is planned or still exists.
    pub replicas: Vec<ReplicaView>,
    /// Every service.
    pub services: Vec<ServiceView>,
    /// True if the deployment is complete: all desired replicas run the current revision and are ready or completed,
    /// those without a health check have stayed up for the observation time, and no old containers remain.
    pub settled: bool,
    /// True if all containers of the current revision have been started, whether or not they are ready or have exited
    /// since.
    #[serde(default)]
    pub started: bool,
    /// Remaining observation time in milliseconds for replicas that have just started; `None` if they are not the only
    /// thing that is pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watched_ms: Option<u64>,
    /// Services that are already serving, but are still being watched for crashes or still have old replicas to
    /// remove. Empty if anything else is pending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub watched: Vec<ServiceName>,
    /// True if something failed that requires action by a user.
    pub failed: bool,
    /// Why services that share a network cannot reach each other as the Compose file says.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReplicaView {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Name of its host, or the host's id if the name is unknown; empty if it has no host.
    pub host: String,
    /// Its phase; `None` if its host has not reported one yet.
    pub phase: Option<Phase>,
    /// Result of its health check.
    pub health: Health,
    /// Whether it receives traffic.
    pub ready: bool,
    /// Whether it runs the current spec.
    pub current: bool,
    /// Image name.
    pub image: String,
    /// Its addresses by network.
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    /// Number of restarts.
    pub restarts: u32,
    /// The container's name in Docker.
    pub container: Option<String>,
    /// Seconds since it entered this phase. Depends on the clocks of its host and this one.
    pub age_seconds: u64,
    /// Why it is not ready.
    pub reason: Option<String>,
    /// Whether it needs action by a user.
    #[serde(default)]
    pub stuck: bool,
    /// Set once the replica is stopped or paused as requested. The phase of a stopped replica is `pending`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Held>,
    /// Exit code of the process, if it has exited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Start time of a process that has exited, in seconds since 1970. Distinguishes the runs of a container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<u64>,
    /// What happened to the container before.
    #[serde(default, skip_serializing_if = "Past::is_empty")]
    pub past: Past,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ServiceView {
    /// Service name.
    pub service: ServiceName,
    /// Its stable address on each network.
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    /// Published ports.
    pub ports: Vec<PublishedPort>,
    /// URLs of its web addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<String>,
    /// Number of ready replicas.
    pub ready: u32,
    /// Desired number of replicas; 0 while the service is stopped.
    pub wanted: u32,
    /// Number of ready replicas that exited with code 0 and will not be restarted.
    #[serde(default)]
    pub completed: u32,
    /// Progress of its update; `None` if all replicas have the current spec and are healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutView>,
    /// Autoscaling state; `None` without autoscaling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling: Option<ScalingView>,
    /// Set while the service is stopped or paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Held>,
}

/// Availability of an image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ImageKnown {
    /// Names of the hosts that have it.
    pub hosts: Vec<String>,
}

/// An error returned by the API.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// Type of the error, which determines the exit code of the command line.
    pub kind: ErrorKind,
    /// Error message.
    pub message: String,
    /// Hint for users.
    #[serde(default)]
    pub hint: Option<String>,
}

impl ApiError {
    /// Returns an error that the user can fix.
    pub fn user(message: impl Into<String>) -> Self {
        Self { kind: ErrorKind::User, message: message.into(), hint: None }
    }

    /// Returns an error of the cluster or of a host.
    pub fn cluster(message: impl Into<String>) -> Self {
        Self { kind: ErrorKind::Cluster, message: message.into(), hint: None }
    }

    /// Returns the error for an app that does not exist. It names no other app.
    pub fn unknown_app(app: &AppName) -> Self {
        let hint = Some("run `muster ls` to see all apps, or `muster up` to start one".to_owned());
        Self { kind: ErrorKind::NotFound, message: format!("no app `{app}` in this cluster"), hint }
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Self {
        self.hint_if(Some(hint))
    }

    /// Adds an optional hint.
    #[must_use]
    pub fn hint_if(self, hint: Option<impl Into<String>>) -> Self {
        let hint = hint.map(Into::into).or(self.hint);
        Self { hint, ..self }
    }
}

/// Type of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// The user can fix it; exit code 1.
    User,
    /// The client lacks permission; exit code 1.
    Forbidden,
    /// The app has changed since the user looked at it; exit code 1.
    Conflict,
    /// The app, host or service does not exist; exit code 1.
    NotFound,
    /// This host belongs to no cluster; exit code 1.
    NotInCluster,
    /// An error of the cluster; exit code 3.
    Cluster,
}
