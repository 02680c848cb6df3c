//! API for autoscaling.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use muster_model::{AppName, ReplicaId, ServiceName};

endpoints! {
    impl Backend {
        /// Returns the metrics and decisions of an app's services that have autoscaling rules.
        fn autoscale(app: &AppName) -> Vec<AutoscaleView> {
            GET "/v1/apps/{app}/autoscale", LookApp, timeout: LOCAL_TIMEOUT;
        }
    }
}

/// A service in `muster autoscale`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AutoscaleView {
    /// Service name.
    pub service: ServiceName,
    /// Number of ready replicas.
    pub ready: u32,
    /// Desired number of replicas.
    pub target: u32,
    /// Minimum number of replicas.
    pub min: u32,
    /// Maximum number of replicas.
    pub max: u32,
    /// Seconds between decisions.
    pub interval_seconds: f64,
    /// The rules, in the order of the Compose file.
    pub rules: Vec<ScaleRuleView>,
    /// Recommended reservation per replica, based on actual usage; `None` without enough data.
    #[serde(default)]
    pub recommended: Option<RecommendedView>,
    /// Why no decision is possible at the moment.
    #[serde(default)]
    pub hold: Option<String>,
    /// Recent decisions, newest first.
    pub decisions: Vec<ScaleDecisionView>,
    /// Vertical scaling; `None` if the limits are those in the Compose file.
    #[serde(default)]
    pub vertical: Option<VerticalView>,
}

/// Vertical scaling of a service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VerticalView {
    /// Current limits per replica.
    pub size: SizeView,
    /// Minimum limits.
    pub min: SizeView,
    /// Maximum limits.
    pub max: SizeView,
    /// Minimum seconds between changes.
    pub window_seconds: f64,
    /// Why no decision is possible at the moment.
    #[serde(default)]
    pub hold: Option<String>,
    /// Replicas whose limits could not be changed.
    #[serde(default)]
    pub problems: Vec<SizeProblem>,
    /// Recent decisions, newest first.
    pub decisions: Vec<SizeDecisionView>,
}

/// CPU and memory limits; `None` means unlimited or unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SizeView {
    /// CPUs.
    #[serde(default)]
    pub cpus: Option<f64>,
    /// Bytes of memory.
    #[serde(default)]
    pub memory: Option<u64>,
}

/// A replica whose limits could not be changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SizeProblem {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Name of its host.
    pub host: String,
    /// The reason.
    pub reason: String,
}

/// A change of the limits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SizeDecisionView {
    /// Time in seconds since 1970, by the clock of the host that made the decision.
    pub at: u64,
    /// The old limits.
    pub from: SizeView,
    /// The new limits.
    pub to: SizeView,
    /// The reason.
    pub reason: String,
}

/// Recommended reservation for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RecommendedView {
    /// CPUs.
    pub cpus: f64,
    /// Bytes of memory.
    pub memory: u64,
}

/// An autoscaling rule with its current value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScaleRuleView {
    /// Name of the metric.
    pub metric: String,
    /// Current value: the average over all replicas, or a single number for the service; `None` if it is missing.
    pub value: Option<f64>,
    /// Target value per replica in the metric's unit: per cent, CPUs, bytes, or connections per second.
    pub aim: f64,
    /// The current value, formatted for users.
    pub shown: String,
    /// The target value, formatted for users.
    pub target: String,
    /// Number of replicas that this rule requests, before stabilization and step limits; `None` if it cannot be
    /// computed.
    pub wants: Option<u32>,
    /// Why it cannot be computed.
    #[serde(default)]
    pub problem: Option<String>,
}

/// A change of the number of replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaleDecisionView {
    /// Time in seconds since 1970, by the clock of the host that made the decision.
    pub at: u64,
    /// Old number of replicas.
    pub from: u32,
    /// New number of replicas.
    pub to: u32,
    /// The reason.
    pub reason: String,
}

/// Autoscaling state in `muster ps`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScalingView {
    /// Minimum number of replicas.
    pub min: u32,
    /// Maximum number of replicas.
    pub max: u32,
    /// Why no decision is possible at the moment.
    #[serde(default)]
    pub hold: Option<String>,
    /// The last decision; `None` if the number has not changed.
    #[serde(default)]
    pub last: Option<ScaleDecisionView>,
}
