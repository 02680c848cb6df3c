//! API for managing the hosts of a cluster.

pub(crate) mod authority;
pub(crate) mod backup;
pub(crate) mod inventory;
pub(crate) mod membership;
pub(crate) mod provider;
pub(crate) mod whatif;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, LOCAL_TIMEOUT};
use crate::{Change, InventoryView, ReplicaView};
use muster_model::{Availability, BootState, Capacity, HostId, Liveness, ReplicaId};
use muster_runtime::version::Version;

endpoints! {
    impl Backend {
        /// Returns every known host.
        fn nodes() -> Vec<HostSummary> {
            GET "/v1/nodes", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Returns a host by name or id, with its replicas.
        fn host(host: &str) -> HostDetail {
            GET "/v1/nodes/{host}", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Returns what draining, activating or labelling a host would change.
        fn plan_host(change: HostChange) -> HostPlan {
            POST "/v1/nodes/plan", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Drains, activates or labels a host, which may be offline. Stores the change durably on min(2, live) hosts.
        fn change_host(principal: &Principal, change: HostChange) -> HostChanged {
            POST "/v1/nodes/change", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Reboots a host. Without `boot_id`, only returns the plan.
        fn reboot_host(principal: &Principal, request: RebootRequest) -> RebootPlan, unsupported: "reboot hosts" {
            POST "/v1/reboot", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// A host in `muster host ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Node")]
pub struct HostSummary {
    /// Id.
    pub id: HostId,
    /// Name.
    pub name: String,
    /// Current address of the host's agent.
    pub address: SocketAddr,
    /// The host's zone, from its label or from measured round trips.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// How packets get from the responding host to this host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<super::RouteReport>,
    /// The host's liveness according to this agent.
    pub liveness: Liveness,
    /// Whether the host accepts replicas.
    pub availability: Availability,
    /// The host's subnet of the pool.
    #[serde(rename = "slice")]
    #[schemars(with = "Option<String>")]
    pub subnet: Option<Ipv4Net>,
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// The host's resources.
    pub capacity: Capacity,
    /// Resources reserved by the host's replicas.
    pub reserved: Capacity,
    /// Number of the host's replicas.
    pub replicas: u32,
    /// Devices and generic resources, and the replicas that reserve them.
    #[serde(default, skip_serializing_if = "InventoryView::is_empty")]
    pub inventory: InventoryView,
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
    /// Why the host does not serve sites completely.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ingress_problems: Vec<String>,
    /// The agent's version.
    pub agent_version: String,
    /// Git commit that the agent was built from, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_commit: Option<String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// The host's boot state.
    #[serde(default, skip_serializing_if = "BootState::is_unknown")]
    pub boot: BootState,
    /// Whether this is the host that responds.
    pub this: bool,
}

impl HostSummary {
    /// Returns the version and commit of its agent.
    pub fn build(&self) -> Version {
        Version { version: self.agent_version.clone(), commit: self.agent_commit.clone() }
    }
}

/// `muster host drain`, `activate` and `label`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostChange {
    /// The host's name or id.
    pub host: String,
    /// Whether the host accepts replicas; `None` leaves this unchanged.
    #[serde(default)]
    pub availability: Option<Availability>,
    /// Labels to set. A label without a value is removed.
    #[serde(default)]
    pub labels: BTreeMap<String, Option<String>>,
}

/// Effects of a [`HostChange`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostPlan {
    /// The host's name.
    pub host: String,
    /// False if the host is already in the requested state.
    pub changed: bool,
    /// Changes by replica, such as `app/service/1`.
    pub changes: Vec<Change>,
    /// Replicas that would move to other hosts.
    pub leaving: Vec<ReplicaId>,
    /// Replicas that cannot move.
    pub stays: Vec<PinnedReplica>,
    /// The replicas in `leaving` whose anonymous volumes are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loses_data: Vec<ReplicaId>,
}

/// A replica that cannot leave a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Stays")]
pub struct PinnedReplica {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Whether the replica's local data prevents the move. Otherwise, no other host is currently suitable.
    pub has_data: bool,
    /// The reason.
    pub reason: String,
    /// Hint for users.
    pub hint: String,
    /// The volume that keeps the replica on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<String>,
    /// Name of a host where the replica can run if the volume is moved there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fits: Option<String>,
}

/// `muster host reboot`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RebootRequest {
    /// The host's name or id.
    pub host: String,
    /// Expected boot id, from [`RebootPlan::boot_id`]. Prevents a retry from rebooting the host twice. Omit it for a
    /// dry run.
    #[serde(default)]
    pub boot_id: Option<String>,
}

/// Effects of rebooting a host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RebootPlan {
    /// The host's name.
    pub host: String,
    /// The host's id.
    pub id: HostId,
    /// Id of the host's current boot.
    pub boot_id: String,
    /// What happens to each running replica.
    pub changes: Vec<Change>,
}

/// Response to a [`HostChange`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HostChanged {
    /// The host's name.
    pub host: String,
    /// False if the host was already in the requested state. Then nothing was written, and the counts are 0.
    pub changed: bool,
    /// Number of hosts that have stored the change on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// A host with its replicas.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HostDetail {
    /// The host.
    pub node: HostSummary,
    /// Replicas on the host.
    pub replicas: Vec<ReplicaView>,
    /// Replicas that are moving to another host or being stopped.
    pub leaving: Vec<ReplicaId>,
    /// Replicas that should leave the host but cannot.
    pub stays: Vec<PinnedReplica>,
}

impl Client {
    /// Like [`Client::nodes`], but returns none for a member, who may not see them.
    pub async fn visible_nodes(&self) -> Result<Vec<HostSummary>, ClientError> {
        self.nodes().await.or_else(|error| match error.is_forbidden() {
            true => Ok(Vec::new()),
            false => Err(error),
        })
    }
}
