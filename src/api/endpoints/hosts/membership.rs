//! The status of an agent, and how hosts create, join and leave a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::body::Body;
use axum::response::Response;
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::with_body;
use crate::{Change, Principal};
use muster_model::{AppName, HostId, Liveness, Overlay};
use muster_runtime::version::Version;

endpoints! {
    impl Backend {
        /// Returns the agent's identity, and its cluster if it belongs to one.
        fn status() -> Status {
            GET "/v1/status", Any, timeout: LOCAL_TIMEOUT;
        }
        /// Creates a cluster with this host as its first member.
        fn init(request: InitRequest) -> Status {
            POST "/v1/init", Here, timeout: CLUSTER_TIMEOUT;
        }
        /// Joins this host to the cluster of the token.
        fn join(request: JoinRequest) -> Status {
            POST "/v1/join", Here, timeout: CLUSTER_TIMEOUT;
        }
        /// Deletes the cluster if this host is its only member, so that the host can join another cluster.
        fn leave(request: LeaveRequest) -> LeaveResponse {
            POST "/v1/leave", Here, timeout: CLUSTER_TIMEOUT;
        }
        /// Permanently removes a host from the cluster, or returns what that would change.
        fn remove_node(principal: &Principal, request: RemoveRequest) -> Removal {
            /// Returns what removing a host would change.
            POST "/v1/nodes/remove/plan", Look, handler: plan_removal;
            /// Permanently removes a host from the cluster.
            POST "/v1/nodes/remove", Change;
        }
    }
}

/// State of an agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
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
    /// The host's subnet of the pool.
    #[serde(rename = "slice")]
    #[schemars(with = "Option<String>")]
    pub subnet: Option<Ipv4Net>,
    /// The cluster's address pool.
    #[serde(default)]
    #[schemars(with = "Option<String>")]
    pub pool: Option<Ipv4Net>,
    /// How packets between containers on different hosts are transported; `None` before `init` or `join`.
    #[serde(default)]
    pub overlay: Option<Overlay>,
    /// Docker's version; empty if Docker does not respond.
    pub engine_version: String,
    /// Number of live hosts, including this one.
    pub hosts_alive: u32,
    /// The cluster from which this host was removed, unless it has joined another cluster.
    #[serde(default)]
    pub removed_from: Option<String>,
    /// Set if the host belongs to a cluster, but the agent cannot find its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_state: Option<crate::ApiError>,
}

impl Status {
    /// Returns the version and commit of the agent.
    pub fn build(&self) -> Version {
        Version { version: self.version.clone(), commit: self.commit.clone() }
    }
}

/// `muster cluster init`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InitRequest {
    /// Name of the host; `None` uses its hostname.
    pub name: Option<String>,
    /// Address for other agents; `None` uses the address of the default route, or else loopback.
    pub advertise: Option<SocketAddr>,
    /// Further addresses or DNS names, each with an optional port. Without `advertise`, the first is the main address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advertise_more: Vec<String>,
    /// The cluster's address pool; `None` means 10.208.0.0/12.
    #[schemars(with = "Option<String>")]
    pub pool: Option<Ipv4Net>,
    /// How packets between containers on different hosts are transported; `None` means through tunnels.
    #[serde(default)]
    pub overlay: Option<Overlay>,
    /// Labels for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// `muster cluster join`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JoinRequest {
    /// The token as it was printed.
    pub token: String,
    /// Name of the host; `None` uses its hostname.
    pub name: Option<String>,
    /// Address for other agents; `None` uses the local address of the connection to the token's issuer.
    pub advertise: Option<SocketAddr>,
    /// Further addresses or DNS names, each with an optional port. Without `advertise`, the first is the main address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advertise_more: Vec<String>,
    /// Labels for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// `muster cluster leave`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveRequest {
    /// Whether to remove the containers of apps that are still running.
    pub force: bool,
}

/// Response to a [`LeaveRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Left")]
pub struct LeaveResponse {
    /// Id of the deleted cluster.
    pub cluster: String,
    /// Apps whose containers were removed.
    pub apps: Vec<AppName>,
}

/// `muster host forget`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveRequest {
    /// The host's name or id.
    pub host: String,
    /// Remove the host even if it is alive or has data of apps.
    #[serde(default)]
    pub force: bool,
    /// Only return what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response to `muster host forget`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Removal {
    /// Id of the host.
    pub id: HostId,
    /// The host's name.
    pub name: String,
    /// The host's liveness according to this agent.
    pub liveness: Liveness,
    /// Effects on the host's replicas.
    pub changes: Vec<Change>,
    /// Whether the host was actually removed.
    pub removed: bool,
    /// Number of hosts that have stored the removal on disk.
    pub stored: u32,
    /// Number of remaining live hosts.
    pub alive: u32,
}

async fn plan_removal(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request| {
        let request = RemoveRequest { dry_run: true, ..request };
        // Nothing is changed, so the client does not matter.
        cx.backend.remove_node(&Principal::Local, request).await
    })
    .await
}

impl Client {
    /// [`crate::Backend::remove_node`].
    pub async fn remove_node(&self, request: &RemoveRequest) -> Result<Removal, ClientError> {
        let path = if request.dry_run { "/v1/nodes/remove/plan" } else { "/v1/nodes/remove" };
        self.post(path, request, CLUSTER_TIMEOUT).await
    }
}
