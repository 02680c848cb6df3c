//! Requests that control the containers of a deployment without changing its spec: `stop`, `pause`, `restart`, `kill`.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Keeps the containers of a deployment stopped or paused until a user starts them again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The state.
    pub state: Held,
    /// Seconds after which a process that does not stop is killed; `None` uses the grace period of the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u32>,
}

/// The state that a [`Hold`] requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Held {
    /// Stopped.
    Stopped,
    /// Killed without `pre_stop` hooks or a grace period.
    Killed,
    /// Stopped and removed.
    Removed,
    /// Paused: the processes are frozen.
    Paused,
}

impl Held {
    /// Returns true if the containers have no processes in this state.
    pub fn is_stopped(self) -> bool {
        match self {
            Self::Stopped | Self::Killed | Self::Removed => true,
            Self::Paused => false,
        }
    }

    /// Returns the name of the state for users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stopped | Self::Killed => "stopped",
            Self::Removed => "removed",
            Self::Paused => "paused",
        }
    }
}

/// A one-time request to all existing containers of a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerRequest {
    /// Sequence number of the revision that introduced the request, so it increases with each one. New requests have 0
    /// until the coordinator assigns a number.
    pub number: u64,
    /// The action.
    pub action: ContainerAction,
}

/// Action of a [`ContainerRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContainerAction {
    /// Stop and start the container.
    Restart {
        /// See [`Hold::timeout`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<u32>,
        /// Whether to only start containers that are stopped. Older agents restart all.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        only_stopped: bool,
    },
    /// Replace the container by a new one with the same spec.
    Recreate,
    /// Send a signal to its main process, such as `SIGHUP`.
    Signal(String),
}

impl ContainerAction {
    /// Returns the action that restarts all containers.
    pub fn restart(timeout: Option<u32>) -> Self {
        Self::Restart { timeout, only_stopped: false }
    }

    /// Returns true if it only starts containers that are stopped.
    pub fn only_starts(&self) -> bool {
        matches!(self, Self::Restart { only_stopped: true, .. })
    }

    /// Returns true if the process starts again.
    pub fn restarts(&self) -> bool {
        match self {
            Self::Restart { .. } | Self::Recreate => true,
            Self::Signal(_) => false,
        }
    }
}

/// Progress of a [`ContainerRequest`]. Part of the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestProgress {
    /// The request.
    pub request: ContainerRequest,
    /// Indices of the replicas that may carry out the request now.
    #[serde(default)]
    pub due: BTreeSet<u32>,
    /// Whether all replicas have carried it out.
    #[serde(default)]
    pub done: bool,
}

/// Returns true for 0, so that unused numbers are not serialised.
pub(crate) fn is_zero(number: &u64) -> bool {
    *number == 0
}
