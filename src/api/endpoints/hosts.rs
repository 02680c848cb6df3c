//! API types for managing the hosts of a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::{Change, Node, ReplicaView};
use muster_model::{AppName, Availability, HostId, Liveness, ReplicaId};

/// `muster node drain`, `activate` and `label`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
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
    /// Those of `leaving` whose volumes without a name are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loses_data: Vec<ReplicaId>,
}

/// A replica that cannot leave a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedReplica {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Whether its local data prevents the move. Otherwise, no other host is currently suitable.
    pub has_data: bool,
    /// The reason.
    pub reason: String,
    /// Hint for users.
    pub hint: String,
    /// The volume that keeps it on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<String>,
    /// Name of a host where it can run if the volume is moved there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fits: Option<String>,
}

/// `muster node reboot`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebootRequest {
    /// The host's name or id.
    pub host: String,
    /// Expected boot id, from [`RebootPlan::boot_id`]. Prevents a retry from rebooting the host twice. Omit it for a
    /// dry run.
    #[serde(default)]
    pub boot_id: Option<String>,
}

/// Effects of rebooting a host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RebootPlan {
    /// The host's name.
    pub host: String,
    /// Its id.
    pub id: HostId,
    /// Id of its current boot.
    pub boot_id: String,
    /// What happens to each running replica.
    pub changes: Vec<Change>,
}

/// Response to a [`HostChange`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HostDetail {
    /// The host.
    pub node: Node,
    /// Replicas on the host.
    pub replicas: Vec<ReplicaView>,
    /// Replicas that are moving to another host or being stopped.
    pub leaving: Vec<ReplicaId>,
    /// Replicas that should leave the host but cannot.
    pub stays: Vec<PinnedReplica>,
}

/// `muster events`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct EventsQuery {
    /// Only events of this app.
    #[serde(default)]
    pub app: Option<AppName>,
    /// Only events since this time, in seconds since 1970.
    #[serde(default)]
    pub since: Option<u64>,
    /// Continue with new events.
    #[serde(default)]
    pub follow: bool,
    /// Report which hosts are missing or back. Older agents ignore this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub notes: bool,
}

/// An event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEvent {
    /// Time in seconds since 1970, by the clock of the reporting host.
    pub at: u64,
    /// Name of the reporting host.
    pub host: String,
    /// Type of the event, for programs.
    pub kind: ClusterEventKind,
    /// What it concerns: a host name, an app, or a replica such as `app/service/1`.
    pub subject: String,
    /// The app, if it concerns one.
    #[serde(default)]
    pub app: Option<AppName>,
    /// Description for users.
    pub message: String,
}

/// Type of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterEventKind {
    /// An agent started.
    AgentStarted,
    /// A host responds, possibly again.
    HostAlive,
    /// A host has not responded recently.
    HostSuspect,
    /// A host is considered dead.
    HostDead,
    /// A host has been dead for so long that its replicas are moved to other hosts.
    HostGone,
    /// A host was drained, activated or labelled, or has deleted data that it had set aside.
    HostChanged,
    /// The provider decided to add or remove hosts.
    FleetDecided,
    /// A host uses a new certificate authority.
    AuthorityChanged,
    /// An app has a new revision.
    RevisionTaken,
    /// The coordinator of an app made a new plan.
    PlanMade,
    /// A rolling update of a service started.
    RolloutBegan,
    /// The canary replicas of a service are healthy; a user has to decide whether to continue.
    RolloutWaits,
    /// An update or rollback failed and was paused.
    RolloutPaused,
    /// All replicas of a service were replaced.
    RolloutDone,
    /// An update failed or was aborted, and is being rolled back.
    RollbackBegan,
    /// An update was rolled back.
    RolledBack,
    /// Autoscaling changed the number of replicas of a service.
    Scaled,
    /// A metric for autoscaling is missing, so the number of replicas stays the same.
    ScalingHeld,
    /// The CPU or memory limits of a service's replicas changed.
    Resized,
    /// The limits of a running container could not be changed.
    NotResized,
    /// The volumes of a host were backed up.
    BackedUp,
    /// The backup of a volume failed.
    BackupFailed,
    /// A volume continues from a standby copy on another host.
    TookOver,
    /// A web address got its first certificate from an authority.
    CertificateObtained,
    /// The certificate of a web address was renewed.
    CertificateRenewed,
    /// An authority did not issue a certificate.
    CertificateFailed,
    /// The image of a replica is being pulled.
    ReplicaPulling,
    /// The container of a replica is being created.
    ReplicaStarting,
    /// The process of a replica is running.
    ReplicaRunning,
    /// A replica is ready for traffic.
    ReplicaReady,
    /// A replica no longer receives traffic.
    ReplicaUnready,
    /// A replica exited and is being restarted.
    ReplicaRestarting,
    /// A replica exited with code 0 and will not be restarted.
    ReplicaCompleted,
    /// A replica exited or could not be created, and will not be restarted.
    ReplicaFailed,
    /// A replica is being stopped.
    ReplicaStopping,
    /// A replica was removed from its host.
    ReplicaGone,
}

impl ClusterEventKind {
    /// Returns true if every host observes the event, so a report from one of them is enough.
    pub fn is_seen_by_all(self) -> bool {
        match self {
            Self::HostAlive | Self::HostSuspect | Self::HostDead | Self::HostGone => true,
            Self::AgentStarted
            | Self::HostChanged
            | Self::FleetDecided
            | Self::AuthorityChanged
            | Self::RevisionTaken
            | Self::PlanMade
            | Self::Scaled
            | Self::ScalingHeld
            | Self::Resized
            | Self::NotResized
            | Self::BackedUp
            | Self::BackupFailed
            | Self::TookOver
            | Self::CertificateObtained
            | Self::CertificateRenewed
            | Self::CertificateFailed
            | Self::RolloutBegan
            | Self::RolloutWaits
            | Self::RolloutPaused
            | Self::RolloutDone
            | Self::RollbackBegan
            | Self::RolledBack
            | Self::ReplicaPulling
            | Self::ReplicaStarting
            | Self::ReplicaRunning
            | Self::ReplicaReady
            | Self::ReplicaUnready
            | Self::ReplicaRestarting
            | Self::ReplicaCompleted
            | Self::ReplicaFailed
            | Self::ReplicaStopping
            | Self::ReplicaGone => false,
        }
    }
}

/// What an agent found out about another host, for `muster doctor`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
