//! Backups of volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::COPY_TIMEOUT;
use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::{Principal, SilentHost, StoredChanged};
use muster_model::{AppName, NotBackedUp, Retention, Schedule, Snapshot};

endpoints! {
    /// Backups of volumes in a restic repository.
    pub trait VolumeBackups {
        /// Returns the backup settings, and the last backup of each volume on all hosts.
        fn volume_backups() -> ClusterBackups {
            GET "/v1/volumes/backups", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Returns all snapshots in the repository, oldest first.
        fn snapshots() -> Vec<Snapshot> {
            GET "/v1/volumes/backups/snapshots", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Sets the repository and schedule, and creates the repository if it does not exist.
        fn set_backups(principal: &Principal, request: SetBackups) -> BackupSettingsView {
            POST "/v1/volumes/backups/set", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes the backup settings. The repository is kept.
        fn unset_backups(principal: &Principal) -> StoredChanged {
            POST "/v1/volumes/backups/unset", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Backs up volumes on all hosts, and returns when they have finished.
        fn back_up(principal: &Principal, request: BackUp) -> BackedUp {
            POST "/v1/volumes/backups/run", Change, timeout: COPY_TIMEOUT;
        }
        /// Checks the repository, and restores one snapshot as a test.
        fn check_backups(principal: &Principal) -> BackupsChecked {
            POST "/v1/volumes/backups/check", Change, timeout: COPY_TIMEOUT;
        }
        /// Restores volumes of an app and waits until its services run, or only returns what would be restored.
        fn restore_volumes(principal: &Principal, request: RestoreVolumes) -> VolumesRestored {
            POST "/v1/volumes/backups/restore", Change, timeout: COPY_TIMEOUT;
        }
    }
}

/// `muster backup set`. Fields that are `None` keep their values, unless the repository changes.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SetBackups {
    /// The repository in restic's notation.
    pub repository: String,
    /// Password of the repository.
    #[serde(default)]
    pub password: Option<String>,
    /// Environment variables for restic, such as credentials.
    #[serde(default)]
    pub environment: Option<BTreeMap<String, String>>,
    /// Private SSH key for SFTP.
    #[serde(default)]
    pub ssh_key: Option<String>,
    /// Public keys of the SFTP server. By default, those that it has now.
    #[serde(default)]
    pub known_hosts: Option<String>,
    /// Certificate of the CA that signed the server's certificate.
    #[serde(default)]
    pub ca_certificate: Option<String>,
    /// Certificate and private key for the server.
    #[serde(default)]
    pub client_certificate: Option<String>,
    /// When every host backs up its volumes.
    #[serde(default)]
    pub schedule: Option<Schedule>,
    /// Only back up on request.
    #[serde(default)]
    pub no_schedule: bool,
    /// Which snapshots to keep.
    #[serde(default)]
    pub keep: Option<Retention>,
    /// Image with restic.
    #[serde(default)]
    pub image: Option<String>,
}

impl fmt::Debug for SetBackups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("SetBackups").finish_non_exhaustive()
    }
}

/// Settings without credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupSettingsView {
    /// The repository in restic's notation.
    pub repository: String,
    /// When every host backs up its volumes; `None` means only on request.
    pub schedule: Option<Schedule>,
    /// Which snapshots are kept.
    pub keep: Retention,
    /// Image with restic.
    pub image: String,
    /// Hosts that cannot use the repository. Only known right after a change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable_from: Vec<SilentHost>,
}

/// Settings and state of all backups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterBackups {
    /// The settings, if there are any.
    pub settings: Option<BackupSettingsView>,
    /// Hosts that have made backups, by name.
    pub hosts: Vec<HostBackupsView>,
}

/// Backups of a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostBackupsView {
    /// Name of the host.
    pub host: String,
    /// What it is doing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doing: Option<String>,
    /// Time of the next scheduled backup in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
    /// Why it could not remove old snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Its volumes.
    pub volumes: Vec<VolumeBackupView>,
}

/// The last backups of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VolumeBackupView {
    /// Name in Docker.
    pub volume: String,
    /// Apps that use it.
    pub apps: BTreeSet<AppName>,
    /// Time of the last successful backup in seconds since 1970.
    pub last: Option<u64>,
    /// Why the last attempt failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Time of that attempt in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
}

/// `muster backup run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackUp {
    /// The apps; empty means all.
    #[serde(default)]
    pub apps: BTreeSet<AppName>,
}

/// Results of all hosts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackedUp {
    /// Results by host name.
    pub hosts: Vec<HostBackedUp>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// Results of a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostBackedUp {
    /// Name of the host.
    pub host: String,
    /// Its volumes.
    pub volumes: Vec<SavedVolume>,
    /// Data that is not backed up.
    #[serde(default)]
    pub left_out: BTreeSet<NotBackedUp>,
}

/// Result of the backup of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SavedVolume {
    /// Name in Docker.
    pub volume: String,
    /// Apps that use it.
    pub apps: BTreeSet<AppName>,
    /// Id of the new snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// Size of its files in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Number of bytes added to the repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added: Option<u64>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// Result of `muster backup check`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupsChecked {
    /// Number of snapshots in the repository.
    pub snapshots: usize,
    /// The snapshot that was restored as a test, if there is one.
    pub restored: Option<Snapshot>,
}

/// `muster restore`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RestoreVolumes {
    /// The app.
    pub app: String,
    /// Only this volume, by its name in Docker or its key in the Compose file.
    #[serde(default)]
    pub volume: Option<String>,
    /// Only snapshots from this host.
    #[serde(default)]
    pub host: Option<String>,
    /// The start of a snapshot's id, or a time as the user wrote it.
    #[serde(default)]
    pub at: Option<String>,
    /// The same as a time in seconds since 1970.
    #[serde(default)]
    pub until: Option<u64>,
    /// Only return what would be restored.
    #[serde(default)]
    pub dry_run: bool,
}

/// Volumes that were or would be restored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VolumesRestored {
    /// The volumes.
    pub volumes: Vec<RestoredVolume>,
    /// Volumes of the app without a matching snapshot. They stay as they are.
    pub without: BTreeSet<String>,
}

/// A volume that was or would be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredVolume {
    /// Name in Docker.
    pub volume: String,
    /// Name of its host.
    pub host: String,
    /// The snapshot.
    pub snapshot: Snapshot,
    /// Whether the host has a volume of this name, whose content is replaced.
    pub replaces: bool,
    /// Whether the replaced content is set aside. Hosts with older versions delete it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sets_aside: bool,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}
