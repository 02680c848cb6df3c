//! What hosts measure for autoscaling.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Generation, ReplicaId, ServiceName};

/// One host's measurements for an app's autoscaling rules. Metrics that can no longer be measured are removed, so that
/// nobody uses outdated values.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Measured {
    /// Its replicas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<MeasuredReplica>,
    /// New connections per second created by this host, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub connections: BTreeMap<ServiceName, f64>,
    /// Custom metrics fetched by this host, by service and `ScaleMetric::key`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub numbers: BTreeMap<ServiceName, BTreeMap<String, Fetched>>,
    /// Sufficient resources for a replica, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub peaks: BTreeMap<ServiceName, Peak>,
    /// Requests per second to sites on this host, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<ServiceName, f64>,
    /// Requests in progress at sites on this host, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub concurrency: BTreeMap<ServiceName, f64>,
    /// Services for which requests wait on this host, because they have too few replicas.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub awaited: BTreeSet<ServiceName>,
}

impl Measured {
    /// Returns true if there are no measurements.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Sufficient resources for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Peak {
    /// CPUs.
    pub cpus: f64,
    /// Bytes of memory.
    pub memory: f64,
}

/// Measurements of a replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MeasuredReplica {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Its generation.
    pub generation: Generation,
    /// CPU usage in CPUs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    /// Memory usage in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<f64>,
}

/// Result of fetching a metric.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fetched {
    /// The value.
    Number(f64),
    /// The error message for users.
    Failed(String),
}

impl Fetched {
    /// Converts a value. NaN and infinity cannot be represented in JSON.
    pub fn of(number: f64) -> Self {
        if number.is_finite() {
            return Self::Number(number);
        }
        Self::Failed(format!("invalid value `{number}`"))
    }
}
