//! The state of containers as reported by an engine, reduced to what muster needs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Generation, LanRoutes, Limits, PreStopHooks, ReplicaId};

/// A container with muster's labels, as currently reported by its engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    /// The container's id.
    pub id: String,
    /// The container's name, without the leading slash.
    pub name: String,
    /// The replica id, from the container's labels.
    pub replica: ReplicaId,
    /// The generation, from the container's labels.
    pub generation: Generation,
    /// Hash of the spec from which the container was created, from its labels.
    pub spec_hash: String,
    /// Hash of the spec whose files the container received later. Empty while they are being written.
    pub files: Option<String>,
    /// The container's state.
    pub state: ContainerState,
    /// Result of the container's health check.
    pub health: Health,
    /// The health check, from the Compose file or the image.
    pub check: Option<EngineCheck>,
    /// The container's addresses by Docker network name.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    /// The container's IPv6 addresses, keyed by the IPv4 address on the same network.
    pub ipv6: BTreeMap<Ipv4Addr, Ipv6Addr>,
    /// The image reference from which the container was created.
    pub image: String,
    /// Last start by the engine's clock in nanoseconds since 1970; 0 means never. Can be used to order containers of
    /// one engine, and for display.
    pub started: i64,
    /// Creation by the engine's clock in nanoseconds since 1970; 0 if unknown.
    pub created: i64,
    /// Last exit by the engine's clock in nanoseconds since 1970; 0 means never.
    pub ended: i64,
    /// Whether the container exited after Docker was asked to stop it, by muster or by a person.
    pub was_stopped: bool,
    /// Name or id of the container whose network it shares.
    pub joins: Option<String>,
    /// Ids of exclusively assigned devices, from the container's labels.
    pub devices: BTreeSet<String>,
    /// Index of an init container, from the labels; `None` for the replica's main container.
    pub step: Option<u32>,
    /// The `pre_stop` hooks, from the container's labels.
    pub farewell: Option<PreStopHooks>,
    /// The container's current limits.
    pub limits: Limits,
    /// The first TCP port that the container exposes, by its image or the Compose file.
    pub exposes: Option<u16>,
    /// Set while the container runs on a `macvlan` or `ipvlan` network.
    pub lan: Option<LanRoutes>,
}

impl Container {
    /// Returns the last run of the health check, if the container is unhealthy.
    pub fn check_failure(&self) -> Option<&CheckFailure> {
        self.check.as_ref()?.failure.as_ref()
    }

    /// Returns the hash of the spec whose files the container has.
    pub fn files_of(&self) -> &str {
        self.files.as_ref().unwrap_or(&self.spec_hash)
    }
}

/// The health check that the engine runs in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineCheck {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Interval between runs in milliseconds.
    pub interval_ms: u64,
    /// Timeout of a run in milliseconds.
    pub timeout_ms: u64,
    /// The last run, while the container is unhealthy.
    pub failure: Option<CheckFailure>,
}

/// A failed run of an [`EngineCheck`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckFailure {
    /// End of the check by the engine's clock, in nanoseconds since 1970.
    pub ended: i64,
    /// The check's output.
    pub output: String,
    /// Whether the container lacks a program that the check needs.
    pub cannot_run: bool,
}

/// State of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerState {
    /// Created but never started.
    Created,
    /// The container's process is running.
    Running,
    /// Paused by a user.
    Paused,
    /// The engine is restarting or removing the container.
    Changing,
    /// The container's process has exited.
    Exited {
        /// Exit code.
        code: i64,
        /// Whether the process was killed because it ran out of memory.
        oom_killed: bool,
    },
    /// The engine can neither start nor remove the container.
    Dead,
    /// The container's process is gone, and the engine does not respond, so the exit code is unknown.
    Lost,
}

impl ContainerState {
    /// Returns the exit code, or `None` if the container has not exited.
    pub fn exit_code(&self) -> Option<i64> {
        match self {
            Self::Exited { code, .. } => Some(*code),
            Self::Created
            | Self::Running
            | Self::Paused
            | Self::Changing
            | Self::Dead
            | Self::Lost => None,
        }
    }
}

/// Result of a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// There is no health check.
    None,
    /// No result yet.
    Starting,
    /// Passing.
    Healthy,
    /// Failing.
    Unhealthy,
}
