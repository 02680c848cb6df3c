//! Backup and restore of a cluster. Both carry the backup in the format of the decrypted file.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Status;
use crate::client::CLUSTER_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::{json, read_up_to};
use muster_model::Backup;

/// Maximum size of a backup in bytes. Agents keep the whole state in memory, and small hosts have less than this.
pub const BACKUP_MAX: usize = 1024 * 1024 * 1024;

endpoints! {
    /// Backup and restore of the cluster's state and keys.
    pub trait Backups {
        /// Returns a backup of the cluster, including its keys and secrets.
        fn backup() -> Backup {
            GET "/v1/backup", Here, timeout: CLUSTER_TIMEOUT;
        }
        /// Restores a cluster from a backup, with this host as its first member.
        fn restore(request: RestoreRequest) -> Status {
            POST "/v1/restore", Here, timeout: CLUSTER_TIMEOUT, handler: restore;
        }
    }
}

/// `muster cluster restore`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoreRequest {
    /// Name of the host; `None` uses its hostname.
    #[serde(default)]
    pub name: Option<String>,
    /// Address for other agents; `None` uses the address of the default route, or else loopback.
    #[serde(default)]
    pub advertise: Option<SocketAddr>,
    /// Labels for placement; if empty, those of the old host with the same name.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Old hosts, by name or id, to remove permanently. Services do not wait for their data.
    #[serde(default)]
    pub without: Vec<String>,
    /// The backup.
    pub backup: Backup,
}

async fn restore(cx: RequestContext, body: Body) -> Response {
    match read_up_to(BACKUP_MAX, body).await {
        Ok(request) => json(cx.backend.restore(request).await),
        Err(error) => error.into_response(),
    }
}
