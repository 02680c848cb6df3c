//! What the ingress reports about its work.

use muster_model::{AppName, ServiceName};
use serde::{Deserialize, Serialize};

/// Upper bounds of the classes in [`SiteReport::durations`], in milliseconds. The last class has none.
pub const BOUNDS_MS: [u64; 11] = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];

/// Counters since the start of the process.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Report {
    /// Identifies the file of the program, which differs between versions of muster.
    pub program: String,
    /// Whether it accepts connections.
    pub is_listening: bool,
    /// Number of open connections of clients.
    pub connections: u64,
    /// The sites.
    pub sites: Vec<SiteReport>,
}

/// Counters of the routes of a service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SiteReport {
    /// The app.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// Number of completed requests by the first digit of the status, from 1 to 5.
    pub statuses: [u64; 5],
    /// Number of requests by duration, see [`BOUNDS_MS`].
    pub durations: [u64; BOUNDS_MS.len() + 1],
    /// Sum of all durations in milliseconds.
    pub total_ms: u64,
    /// Number of requests that wait for a replica at the moment.
    pub waiting: u64,
    /// Number of requests and WebSockets in progress.
    pub open: u64,
    /// Total time of all requests so far, if the service scales by `concurrency`.
    #[serde(default)]
    pub busy_seconds: f64,
}

impl SiteReport {
    /// Returns the number of completed requests.
    pub fn requests(&self) -> u64 {
        self.statuses.iter().sum()
    }
}
