//! Health checks run by muster (`x-health`).

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The checks of a deployment. They do not belong to its containers, so a change does not replace any.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Checks {
    /// Readiness check: while it fails, the replica receives no traffic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<Check>,
    /// Liveness check: if it fails, the replica is restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<Check>,
}

impl Checks {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        let Self { ready, live } = self;
        ready.is_none() && live.is_none()
    }
}

/// A health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The probe.
    pub ask: ProbeAction,
    /// Interval between probes in milliseconds.
    pub interval_ms: u64,
    /// Timeout of a probe in milliseconds.
    pub timeout_ms: u64,
    /// Number of consecutive failures after which the check fails.
    pub retries: u32,
    /// Time after the start in which failures are ignored, in milliseconds.
    #[serde(default)]
    pub start_period_ms: u64,
    /// Interval until the first successful probe, in milliseconds.
    pub start_interval_ms: u64,
}

impl Check {
    /// Returns the timeout of a probe.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }
}

/// A probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeAction {
    /// An HTTP GET request.
    Http {
        /// Port in the container.
        port: u16,
        /// Path and query.
        path: String,
        /// Whether to use TLS. Accepts any certificate.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        tls: bool,
        /// Lowest and highest successful status.
        status: (u16, u16),
        /// Additional headers.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        headers: BTreeMap<String, String>,
    },
    /// Opening a TCP connection.
    Tcp {
        /// Port in the container.
        port: u16,
    },
    /// A command in the container, which succeeds with exit code 0.
    Exec {
        /// The program and its arguments.
        command: Vec<String>,
    },
}
