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
    /// Its replica id, from its labels.
    pub replica: ReplicaId,
    /// Its generation, from its labels.
    pub generation: Generation,
    /// Hash of the spec from which it was created, from its labels.
    pub spec_hash: String,
    /// Hash of the spec whose files it received later. Empty while they are being written.
    pub files: Option<String>,
    /// Its state.
    pub state: ContainerState,
    /// Result of its health check.
    pub health: Health,
    /// Its health check, from the Compose file or its image.
    pub check: Option<EngineCheck>,
    /// Its addresses by Docker network name.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    /// Its IPv6 addresses, by its IPv4 address on the same network.
    pub ipv6: BTreeMap<Ipv4Addr, Ipv6Addr>,
    /// The image reference from which it was created.
    pub image: String,
    /// Last start by the engine's clock in nanoseconds since 1970; 0 means never. Can be used to order containers of
    /// one engine, and for display.
    pub started: i64,
    /// Creation by the engine's clock in nanoseconds since 1970; 0 if unknown.
    pub created: i64,
    /// Last exit by the engine's clock in nanoseconds since 1970; 0 means never.
    pub ended: i64,
    /// Whether it exited after Docker was asked to stop it, by muster or by a person.
    pub was_stopped: bool,
    /// Name or id of the container whose network it shares.
    pub joins: Option<String>,
    /// Ids of exclusively assigned devices, from its labels.
    pub devices: BTreeSet<String>,
    /// Index of an init container, from its labels; `None` for the replica's main container.
    pub step: Option<u32>,
    /// Its `pre_stop` hooks, from its labels.
    pub farewell: Option<PreStopHooks>,
    /// Its current limits.
    pub limits: Limits,
    /// The first TCP port that it exposes, by its image or the Compose file.
    pub exposes: Option<u16>,
    /// Set while it runs on a `macvlan` or `ipvlan` network.
    pub lan: Option<LanRoutes>,
}

impl Container {
    /// Returns the last run of its health check, if it is unhealthy.
    pub fn check_failure(&self) -> Option<&CheckFailure> {
        self.check.as_ref()?.failure.as_ref()
    }

    /// Returns the hash of the spec whose files it has.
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
    /// Its end by the engine's clock, in nanoseconds since 1970.
    pub ended: i64,
    /// Its output.
    pub output: String,
    /// Whether the container lacks a program that the check needs.
    pub cannot_run: bool,
}

/// State of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerState {
    /// Created but never started.
    Created,
    /// Its process is running.
    Running,
    /// Paused by a user.
    Paused,
    /// The engine is restarting or removing it.
    Changing,
    /// Its process has exited.
    Exited {
        /// Exit code.
        code: i64,
        /// Whether it was killed because it ran out of memory.
        oom_killed: bool,
    },
    /// The engine can neither start nor remove it.
    Dead,
    /// Its process is gone, and the engine does not respond, so the exit code is unknown.
    Lost,
}

impl ContainerState {
    /// Returns the exit code, or `None` if it has not exited.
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
