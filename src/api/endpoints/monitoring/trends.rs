//! Resource usage over the last day, for graphs.

use std::collections::BTreeMap;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query};
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ApiError;
use crate::client::CLUSTER_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use muster_model::AppName;

/// Retention period of the history, in seconds.
pub const TREND_SECONDS_MAX: u32 = 86_400;

endpoints! {
    /// Resource usage over the last day. `seconds` is between 1 and [`TREND_SECONDS_MAX`].
    pub trait Trends {
        /// Returns CPU, memory, requests and connections of each service of an app, summed over all hosts.
        fn app_trends(app: &AppName, seconds: u32) -> TrendsView {
            GET "/v1/apps/{app}/trends", LookApp, handler: app_trends, request: [Query(TrendsQuery)];
        }
        /// Returns CPU, memory, requests and connections of each host for up to a day, summed over its replicas,
        /// and the current usage of its whole machine.
        fn host_trends(seconds: u32) -> TrendsView {
            GET "/v1/trends", Look, timeout: CLUSTER_TIMEOUT, query: "?seconds={seconds}", handler: host_trends,
                request: [Query(TrendsQuery)];
        }
    }
}

/// The period of a request for trends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrendsQuery {
    /// Length of the period that ends now, from 1 to 86400. The default is 3600.
    #[serde(default = "one_hour")]
    pub seconds: u32,
}

fn one_hour() -> u32 {
    3600
}

/// Resource usage over a period, in steps of equal length.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Series {
    /// Name of the service or host.
    pub name: String,
    /// CPU usage in cores.
    pub cpu: Vec<Option<f64>>,
    /// Memory usage in bytes.
    pub memory: Vec<Option<f64>>,
    /// Requests to sites per second.
    pub requests: Vec<Option<f64>>,
    /// Open TCP connections of the containers, incoming and outgoing.
    pub connections: Vec<Option<f64>>,
    /// For a host: the current usage of its machine, unless that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<MachineUsage>,
}

/// Usage of a whole machine, including programs outside of muster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MachineUsage {
    /// Busy time of all cores over the last 30 s, from 0 to 100.
    pub cpu_percent: f64,
    /// Memory, without caches that the kernel can free.
    pub memory: UsedBytes,
    /// Writable local file systems by mount point. As in `df`, space reserved for root does not count as free.
    pub disks: BTreeMap<String, UsedBytes>,
}

/// Usage of memory or of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsedBytes {
    /// Bytes in use.
    pub used: u64,
    /// Bytes in use or available.
    pub total: u64,
}

impl UsedBytes {
    /// Returns the used share, from 0 to 100.
    pub fn percent(self) -> f64 {
        100.0 * self.used as f64 / self.total.max(1) as f64
    }
}

impl Series {
    /// Creates a series of `n_steps` gaps.
    pub fn unknown(name: String, n_steps: usize) -> Self {
        let gaps = || vec![None; n_steps];
        Self {
            name,
            cpu: gaps(),
            memory: gaps(),
            requests: gaps(),
            connections: gaps(),
            machine: None,
        }
    }

    /// Returns the lists of CPU, memory, requests and connections.
    pub fn lists(&mut self) -> [&mut Vec<Option<f64>>; 4] {
        let Self { name: _, cpu, memory, requests, connections, machine: _ } = self;
        [cpu, memory, requests, connections]
    }
}

async fn app_trends(
    cx: RequestContext,
    Path(app): Path<String>,
    period: Period,
) -> Result<Response, ApiError> {
    Ok(json(cx.backend.app_trends(&AppName::new(app), seconds(period)?).await))
}

async fn host_trends(cx: RequestContext, period: Period) -> Result<Response, ApiError> {
    Ok(json(cx.backend.host_trends(seconds(period)?).await))
}

type Period = Result<Query<TrendsQuery>, QueryRejection>;

fn seconds(period: Period) -> Result<u32, ApiError> {
    let seconds = period.ok().map(|Query(query)| query.seconds);
    seconds.filter(|seconds| (1..=TREND_SECONDS_MAX).contains(seconds)).ok_or_else(|| {
        ApiError::user("invalid query parameter `seconds`")
            .hint(format!("use a whole number from 1 to {TREND_SECONDS_MAX}, which is one day"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_must_be_between_a_second_and_a_day() {
        let read = |query: &str| {
            let uri = format!("/v1/trends?{query}").parse().unwrap();
            seconds(Query::try_from_uri(&uri)).ok()
        };
        assert_eq!(read(""), Some(3600));
        assert_eq!(read("seconds=1"), Some(1));
        assert_eq!(read("seconds=86400"), Some(86_400));
        for invalid in ["0", "86401", "-1", "1h", "", "99999999999"] {
            assert_eq!(read(&format!("seconds={invalid}")), None, "{invalid}");
        }
    }
}
