//! API for forwarding logs, used by `muster cluster log-sink`.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::CLUSTER_TIMEOUT;
use crate::{DeliveryFailure, NameRequest, Principal, StoredChanged};
use muster_model::AppName;

endpoints! {
    /// Destinations for container logs.
    pub trait LogSinks {
        /// Returns all log sinks by name, and the hosts that cannot reach them.
        fn log_sinks() -> Vec<LogSinkView> {
            GET "/v1/logs/sinks", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Adds or replaces a sink. Stores it durably on min(2, live) hosts. A file requires the socket.
        fn add_log_sink(principal: &Principal, request: AddLogSink) -> StoredChanged, unsupported: "forward logs" {
            POST "/v1/logs/sinks/add", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes a sink.
        fn remove_log_sink(principal: &Principal, name: &str) -> StoredChanged, unsupported: "forward logs" {
            POST "/v1/logs/sinks/remove", Change, timeout: CLUSTER_TIMEOUT, body: NameRequest;
        }
    }
}

/// A sink, without credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogSinkView {
    /// The sink's name.
    pub name: String,
    /// The sink's server or file.
    pub url: String,
    /// The apps whose output the sink gets; empty means all.
    pub apps: BTreeSet<AppName>,
    /// Hosts whose last attempt to send failed.
    pub failures: Vec<DeliveryFailure>,
}

/// `muster cluster log-sink add`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddLogSink {
    /// The sink's name.
    pub name: String,
    /// The sink's URL. Files are only accepted from the host itself.
    pub url: String,
    /// Only output of these apps; empty means all.
    #[serde(default)]
    pub apps: BTreeSet<AppName>,
    /// Only add the sink if a test line can be sent.
    #[serde(default)]
    pub test: bool,
}

impl fmt::Debug for AddLogSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("AddLogSink").field("name", &self.name).finish_non_exhaustive()
    }
}
