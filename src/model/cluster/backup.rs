//! Format of a backup before encryption. JSON, so that users can inspect it with `age --decrypt` and `jq`.

use std::fmt;

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Overlay, Record, RecordBody, SealedRevision, WallSeconds};

/// Format version. Newer formats are rejected. Increase it only if older versions would restore a backup incorrectly;
/// they preserve unknown fields in rows, revisions and the CA.
pub const BACKUP_FORMAT: u32 = 1;

/// State and keys of a cluster. Secret, because it allows adding hosts.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(with = "serde_json::Map<String, serde_json::Value>")]
#[schemars(
    description = "A cluster's state and keys. Its content is internal: pass it on unchanged."
)]
pub struct Backup {
    /// [`BACKUP_FORMAT`] of the version that made it.
    pub format: u32,
    /// Time of the backup.
    pub made: WallSeconds,
    /// Version of muster that made it.
    pub muster: String,
    /// Name of the host that made it.
    pub host: String,
    /// The cluster's id.
    pub cluster: String,
    /// Address pool of the cluster.
    pub pool: Ipv4Net,
    /// How container traffic is carried between hosts.
    pub overlay: Overlay,
    /// Current and previous CAs with their keys, in a format defined by `swarm`.
    pub authority: RecordBody,
    /// Records: properties of hosts, and their settings.
    #[serde(rename = "rows")]
    pub records: Vec<Record>,
    /// Revisions of all apps, with configs and secrets.
    pub revisions: Vec<SealedRevision>,
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep keys and secrets out of logs.
        f.debug_struct("Backup")
            .field("cluster", &self.cluster)
            .field("made", &self.made)
            .finish_non_exhaustive()
    }
}

/// Why a backup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// It is not a backup.
    #[error("it does not contain a cluster")]
    Other(#[source] serde_json::Error),
    /// It was created by a newer version of muster.
    #[error(
        "it was created by muster {muster}, which is newer than this version (format {format}, \
         supported: {BACKUP_FORMAT})"
    )]
    Newer {
        /// Its format.
        format: u32,
        /// The version of muster that created it.
        muster: String,
    },
    /// This version cannot read part of it.
    #[error("it was created by muster {muster}, and this version cannot read all of it")]
    Unreadable {
        /// The version of muster that created it.
        muster: String,
        /// The parser's error.
        #[source]
        cause: serde_json::Error,
    },
}

/// Fields that all formats share, read first.
#[derive(Deserialize)]
struct Header {
    format: u32,
    muster: String,
}

impl Backup {
    /// Reads a backup.
    ///
    /// # Errors
    ///
    /// If it is not a backup or was created by a newer version.
    pub fn read(text: &[u8]) -> Result<Self, BackupError> {
        let Header { format, muster } = serde_json::from_slice(text).map_err(BackupError::Other)?;
        if format > BACKUP_FORMAT {
            return Err(BackupError::Newer { format, muster });
        }
        serde_json::from_slice(text).map_err(|cause| BackupError::Unreadable { muster, cause })
    }
}
