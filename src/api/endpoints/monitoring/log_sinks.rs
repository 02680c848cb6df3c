//! API for forwarding logs, used by `muster log-sink`.

use std::collections::BTreeSet;
use std::fmt;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::access::Principal;
use super::{ApiError, DeliveryFailure, StoredChanged};
use muster_model::AppName;

/// Destinations for container logs.
#[async_trait]
pub trait LogSinks: Send + Sync + 'static {
    /// Returns all sinks by name.
    async fn log_sinks(&self) -> Result<Vec<LogSinkView>, ApiError>;
    /// Adds or replaces a sink. Stores it durably on min(2, live) hosts.
    async fn add_log_sink(
        &self,
        asker: &Principal,
        request: AddLogSink,
    ) -> Result<StoredChanged, ApiError>;
    /// Removes a sink.
    async fn remove_log_sink(
        &self,
        asker: &Principal,
        name: &str,
    ) -> Result<StoredChanged, ApiError>;
}

/// A sink, without credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSinkView {
    /// Its name.
    pub name: String,
    /// Its server or file.
    pub url: String,
    /// The apps whose output it gets; empty means all.
    pub apps: BTreeSet<AppName>,
    /// Hosts whose last attempt to send failed.
    pub failures: Vec<DeliveryFailure>,
}

/// `muster log-sink add`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddLogSink {
    /// Its name.
    pub name: String,
    /// Its URL. Files are only accepted from the host itself.
    pub url: String,
    /// Only output of these apps; empty means all.
    #[serde(default)]
    pub apps: BTreeSet<AppName>,
    /// Only add it if a test line can be sent.
    #[serde(default)]
    pub test: bool,
}

impl fmt::Debug for AddLogSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("AddLogSink").field("name", &self.name).finish_non_exhaustive()
    }
}
