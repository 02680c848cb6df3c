//! API for the provider, the program that adds and removes hosts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Principal;
use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use muster_model::FleetStage;

endpoints! {
    /// API for the provider, the program that adds and removes hosts.
    pub trait Machines {
        /// Returns the provider's settings, its current operation and recent decisions.
        fn provider() -> ProviderView {
            GET "/v1/provider", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Changes the provider's settings, and stores them durably on min(2, live) hosts.
        fn set_provider(principal: &Principal, change: ProviderChange) -> ProviderView {
            POST "/v1/provider/set", Here, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// `muster host provider set` and `off`. Fields that are `None` stay unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProviderChange {
    /// The program.
    pub command: Option<String>,
    /// Disables the provider.
    pub off: bool,
    /// Minimum number of live hosts.
    pub hosts_min: Option<u32>,
    /// Maximum number of hosts.
    pub hosts_max: Option<u32>,
    /// Whether hosts that the provider did not add may be removed too.
    pub any_host: Option<bool>,
    /// How long replicas must be unschedulable before a host is added.
    pub pending_seconds: Option<u64>,
    /// How long a host must be empty before it is removed.
    pub empty_seconds: Option<u64>,
    /// Cooldown after an operation.
    pub pause_seconds: Option<u64>,
    /// Maximum time for a new machine to join.
    pub join_seconds: Option<u64>,
    /// Timeout of the program.
    pub answer_seconds: Option<u64>,
}

/// `muster host provider`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProviderView {
    /// The program; `None` disables automatic changes.
    pub command: Option<String>,
    /// Minimum number of live hosts.
    pub hosts_min: u32,
    /// Maximum number of hosts.
    pub hosts_max: u32,
    /// Whether hosts that the provider did not add may be removed too.
    pub any_host: bool,
    /// How long replicas must be unschedulable before a host is added.
    pub pending_seconds: u64,
    /// How long a host must be empty before it is removed.
    pub empty_seconds: u64,
    /// Cooldown after an operation.
    pub pause_seconds: u64,
    /// Maximum time for a new machine to join.
    pub join_seconds: u64,
    /// Timeout of the program.
    pub answer_seconds: u64,
    /// Number of known hosts.
    pub hosts: u32,
    /// The host that makes the decisions and runs the program.
    pub decides: Option<String>,
    /// Hosts on which the program is not installed.
    pub lacking: Vec<String>,
    /// The operation in progress.
    pub step: Option<ProviderStepView>,
    /// Machines that may exist but have not joined.
    pub open: Vec<u64>,
    /// Number of consecutive failures.
    pub failures: u32,
    /// Why a necessary operation is blocked.
    pub problem: Option<String>,
    /// Services (`app/service`) that still cannot be placed after a machine was added for them.
    pub in_vain: Vec<String>,
    /// Recent decisions, newest last.
    pub decisions: Vec<ProviderDecisionView>,
}

/// The operation in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProviderStepView {
    /// The step's stage.
    pub stage: FleetStage,
    /// Number of the machine.
    pub machine: Option<u64>,
    /// Name of the host.
    pub host: Option<String>,
    /// The reason.
    pub reason: String,
}

/// A decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProviderDecisionView {
    /// Time in seconds since 1970.
    pub at: u64,
    /// Description with the reason.
    pub what: String,
}
