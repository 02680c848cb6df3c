//! Resource usage over the last day, for graphs.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::ApiError;
use muster_model::AppName;

/// Retention period of the history, in seconds.
pub const TREND_SECONDS_MAX: u32 = 86_400;

/// Resource usage over the last day. `seconds` is between 1 and [`TREND_SECONDS_MAX`].
#[async_trait]
pub trait Trends: Send + Sync + 'static {
    /// Returns a series for each service of an app, summed over all hosts.
    async fn app_trends(&self, app: &AppName, seconds: u32) -> Result<TrendsView, ApiError>;
    /// Returns a series for each host, summed over its replicas.
    async fn host_trends(&self, seconds: u32) -> Result<TrendsView, ApiError>;
}

/// The period of a request for trends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrendsQuery {
    /// Length of the period that ends now, from 1 to 86400. The default is 3600.
    #[serde(default = "one_hour")]
    pub seconds: u32,
}

fn one_hour() -> u32 {
    3600
}

/// Resource usage over a period, in steps of equal length.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TrendsView {
    /// Start of the first step, in seconds since 1970.
    pub start: u64,
    /// Length of a step: 15 s for periods of up to an hour, and 300 s for longer ones.
    pub step_seconds: u32,
    /// Services or hosts, sorted by name.
    pub series: Vec<Series>,
    /// Names of the hosts that did not answer, or whose version keeps no history. Their share is not included.
    pub missing: Vec<String>,
}

/// Resource usage of a service or host. Each list has one value per step, oldest first, with three significant digits.
/// `null` means that nothing was measured.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// Name of the service or host.
    pub name: String,
    /// CPU usage in cores.
    pub cpu: Vec<Option<f64>>,
    /// Memory usage in bytes.
    pub memory: Vec<Option<f64>>,
    /// Requests to web addresses per second.
    pub requests: Vec<Option<f64>>,
    /// Open TCP connections of the containers, incoming and outgoing.
    pub connections: Vec<Option<f64>>,
}

impl Series {
    /// Creates a series of `n_steps` gaps.
    pub fn unknown(name: String, n_steps: usize) -> Self {
        let gaps = || vec![None; n_steps];
        Self { name, cpu: gaps(), memory: gaps(), requests: gaps(), connections: gaps() }
    }

    /// Returns the lists of CPU, memory, requests and connections.
    pub fn lists(&mut self) -> [&mut Vec<Option<f64>>; 4] {
        let Self { name: _, cpu, memory, requests, connections } = self;
        [cpu, memory, requests, connections]
    }
}
