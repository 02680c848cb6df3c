//! Lifecycle hooks: init containers, and commands after the start and before the stop of a container.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ContainerSpec, NetworkName};

/// The hooks of a deployment (`pre_start`, `post_start` and `pre_stop` in Compose).
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Hooks {
    /// Init containers, which run in this order before a replica's main container is created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<Step>,
    /// Commands to run in the container after each start, before it receives traffic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub post_start: Vec<Hook>,
    /// Commands to run in the container before the stop signal is sent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pre_stop: Vec<Hook>,
}

impl Hooks {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        let Self { pre_start, post_start, pre_stop } = self;
        pre_start.is_empty() && post_start.is_empty() && pre_stop.is_empty()
    }

    /// Returns the init containers of a replica with their index. The one-time ones only run with the replica that
    /// `leads`.
    pub fn steps(&self, leads: bool) -> impl Iterator<Item = (u32, &Step)> {
        let all = (0..).zip(&self.pre_start);
        all.filter(move |(_, step)| step.per_replica || leads)
    }

    /// Returns true if an init container runs only once for all replicas.
    pub fn has_common_steps(&self) -> bool {
        self.pre_start.iter().any(|step| !step.per_replica)
    }
}

/// A command in a running container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Hook {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// `user[:group]`; `None` uses the container's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Whether it runs in privileged mode.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub privileged: bool,
    /// Working directory; `None` uses the container's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// Additional environment variables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
}

/// An init container, which runs to completion before the next one is created.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// The container.
    pub container: ContainerSpec,
    /// The deployment's networks that it joins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<NetworkName>,
    /// Whether it runs for each replica, and not just once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_replica: bool,
}

/// The `pre_stop` hooks of a container. Stored in one of its labels, because its revision may be unknown by the time it
/// is stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreStopHooks {
    /// Commands to run in this order.
    pub hooks: Vec<Hook>,
    /// Total timeout in milliseconds: the container's grace period.
    pub limit_ms: u64,
}

impl PreStopHooks {
    /// Returns the value for a container with this spec, or `None` without `pre_stop`.
    pub fn of(spec: &ContainerSpec) -> Option<Self> {
        let hooks = spec.hooks.pre_stop.clone();
        let limit_ms = u64::try_from(spec.stop_grace().as_millis()).unwrap_or(u64::MAX);
        (!hooks.is_empty()).then_some(Self { hooks, limit_ms })
    }

    /// Returns the total timeout of all commands.
    pub fn limit(&self) -> Duration {
        Duration::from_millis(self.limit_ms)
    }
}
