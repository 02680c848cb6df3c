//! The status of replicas, as their hosts report it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Generation, Health, Held, NetworkName, ReplicaId, RevisionId, WallSeconds};

/// Status of a replica as reported by its host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// The replica's generation.
    pub generation: Generation,
    /// Hash of the replica's spec.
    pub spec_hash: String,
    /// The replica's phase.
    pub phase: Phase,
    /// Result of the replica's health check.
    pub health: Health,
    /// Whether the replica may receive traffic.
    pub ready: bool,
    /// The replica's addresses by network.
    #[serde(default)]
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    /// The replica's IPv6 addresses, keyed by the IPv4 address on the same network.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ipv6: BTreeMap<Ipv4Addr, Ipv6Addr>,
    /// Number of restarts.
    #[serde(default)]
    pub restarts: u32,
    /// Number of consecutive attempts that did not result in a stable run.
    #[serde(default)]
    pub failures: u32,
    /// Why the replica is not ready, for users.
    #[serde(default)]
    pub reason: Option<String>,
    /// Docker name of the container, if it exists.
    #[serde(default)]
    pub container: Option<String>,
    /// Start of this phase, for display.
    #[serde(default)]
    pub since: WallSeconds,
    /// Time of the next attempt, for display; `None` if there is none pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again: Option<WallSeconds>,
    /// Why the replica's limits differ from the plan, for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_resized: Option<String>,
    /// Exit code of the replica's process, if it has exited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Start time of the replica's process, by the engine's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<WallSeconds>,
    /// The requested state, such as stopped or paused, once the replica has reached it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Held>,
    /// Number of the last completed [`ContainerRequest`](crate::ContainerRequest).
    #[serde(default, skip_serializing_if = "super::hold::is_zero")]
    pub request: u64,
    /// Whether the replica has anonymous volumes. Only a successor on the same host gets their data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_data: bool,
    /// What happened to the replica's container before.
    #[serde(default, skip_serializing_if = "Past::is_empty")]
    pub past: Past,
    /// Progress of [`Assignment::pulls`](crate::Assignment::pulls).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull: Option<Box<PullStatus>>,
}

/// Progress of fetching the images for a replica's successor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullStatus {
    /// The revision that names the images.
    pub revision: RevisionId,
    /// Whether the host has all of the images.
    #[serde(default)]
    pub done: bool,
    /// Number of failed attempts.
    #[serde(default)]
    pub failures: u32,
    /// Why the last attempt failed.
    #[serde(default)]
    pub reason: Option<String>,
}

impl PullStatus {
    /// Number of attempts after which a pull has failed. The first attempts may fail because the hosts with the image
    /// are not known yet.
    const ATTEMPTS_MAX: u32 = 5;

    /// Returns why the images are not available, once further attempts are unlikely to help.
    pub fn failure(&self) -> Option<&str> {
        self.reason.as_deref().filter(|_| self.failures >= Self::ATTEMPTS_MAX)
    }
}

/// Phase of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Assigned to its host, but not started yet.
    Pending,
    /// The replica's image is being fetched.
    Pulling,
    /// The replica's container is being created or started.
    Starting,
    /// The replica's process is running.
    Running,
    /// The replica is being stopped.
    Stopping,
    /// The replica exited with code 0 and will not run again.
    Completed,
    /// The replica exited and will not run again, or it cannot be created.
    Failed,
    /// The replica exited and will be restarted after a delay.
    Backoff,
}

/// What Docker knows of the container of a replica, and what happened to it before its current phase.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Past {
    /// Full id of the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// When the container was created, by the engine's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<WallSeconds>,
    /// When the process exited, by the engine's clock; `None` while it is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<WallSeconds>,
    /// Exit code of the previous process, if the container was restarted since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_exit: Option<i64>,
    /// Whether a person has stopped the container with Docker, so that it stays stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_by_hand: bool,
    /// Whether the health is only `starting` because the ports do not accept connections yet. Docker runs no health
    /// check for the container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_ports: bool,
    /// The first TCP port that the container exposes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exposes: Option<u16>,
    /// The TCP ports that have accepted a connection since its process started.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub open_ports: BTreeSet<u16>,
    /// The TCP ports that muster has stopped waiting for.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub closed_ports: BTreeSet<u16>,
    /// Whether the replica is unhealthy, but may still be starting. This causes neither a restart nor a rollback.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_start_period: bool,
    /// Whether the health check needs a program that the container does not have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub check_cannot_run: bool,
    /// Whether the replica has never been ready, apart from moments before a crash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub never_ready: bool,
}

impl Past {
    /// Returns true if the replica only counts as ready because muster has stopped waiting for all of its ports.
    pub fn listens_nowhere(&self) -> bool {
        self.open_ports.is_empty() && !self.closed_ports.is_empty()
    }

    /// Returns true if there is nothing to report.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
