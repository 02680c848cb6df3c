//! Request to restore a cluster. Contains the backup in the format of the decrypted file.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use muster_model::Backup;

/// Maximum size of a backup in bytes. Agents keep the whole state in memory, and small hosts have less than this.
pub const BACKUP_MAX: usize = 1024 * 1024 * 1024;

/// `muster cluster restore`.
#[derive(Debug, Clone, Serialize, Deserialize)]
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
