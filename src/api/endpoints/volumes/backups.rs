//! Backups of volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::COPY_TIMEOUT;
use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::{
    AppsRestored, BackupDownload, BackupPath, FilesRestored, Principal, Refusal, RestoreApps,
    RestoreFiles, SilentHost, StoredChanged, VolumeContent,
};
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
        /// Restores the volumes of an app despite the `problems` of its plan.
        fn force_restore(principal: &Principal, request: RestoreVolumes) -> VolumesRestored, unsupported: "force a restore" {
            POST "/v1/volumes/backups/restore/force", Change, timeout: COPY_TIMEOUT;
        }
        /// Restores apps that the cluster does not run, or only returns the plan. Returns once their services may start.
        fn restore_apps(principal: &Principal, request: RestoreApps) -> AppsRestored, unsupported: "restore apps" {
            POST "/v1/volumes/backups/restore/apps", Change, timeout: COPY_TIMEOUT;
        }
        /// Restores one file or folder in its volume. The replaced data is set aside.
        fn restore_files(principal: &Principal, request: RestoreFiles) -> FilesRestored, unsupported: "restore single files" {
            POST "/v1/volumes/backups/restore/files", Change, timeout: COPY_TIMEOUT;
        }
        /// Lists a folder in a backup, or describes a file without its text.
        fn browse_backup(principal: &Principal, request: BackupPath) -> VolumeContent, unsupported: "read backups" {
            POST "/v1/volumes/backups/browse", Change, timeout: COPY_TIMEOUT;
        }
        /// Returns a file in a backup, or a folder as a tar archive of its entries. A failure aborts the response.
        fn download_backup(principal: &Principal, request: BackupPath) -> BackupDownload, unsupported: "read backups" {
            POST "/v1/volumes/backups/download", Change, handler: super::recovery::download, response: Bytes;
        }
        /// Restores the last backups of apps beside their data, and compares the files with the repository.
        fn test_backups(principal: &Principal, request: BackUp) -> BackupsTested, unsupported: "test backups" {
            POST "/v1/volumes/backups/test", Change, timeout: COPY_TIMEOUT;
        }
        /// Sets how often each backup is tested.
        fn schedule_backup_tests(principal: &Principal, request: ScheduleBackupTests) -> BackupSettingsView, unsupported: "test backups" {
            POST "/v1/volumes/backups/test/schedule", Change, timeout: CLUSTER_TIMEOUT;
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
    /// Public keys of the SFTP server. By default, the keys that the server has now.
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
    /// Days between two test restores of each backup; 0 means none.
    #[serde(default)]
    pub test_days: u32,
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
    /// The running apps, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<AppBackupsView>,
    /// Why the cluster's settings could not be saved, if the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings_failure: Option<String>,
}

impl ClusterBackups {
    /// Returns the failures that belong to no single volume: a subject, what is wrong, and the remedy.
    pub fn app_problems(&self) -> Vec<(String, String, String)> {
        let again = || "fix the cause, then run `muster backup run`".to_owned();
        let mut all = Vec::new();
        for AppBackupsView { app, failure, test_failure, unfinished_restore, .. } in &self.apps {
            all.extend(failure.iter().map(|reason| {
                (
                    format!("{app}.definition"),
                    format!("the definition of app `{app}` was not saved: {reason}"),
                    again(),
                )
            }));
            all.extend(test_failure.iter().map(|reason| {
                let remedy = format!("fix the cause, then run `muster backup check {app}`");
                (
                    format!("{app}.test"),
                    format!("the test restore of app `{app}` failed: {reason}"),
                    remedy,
                )
            }));
            all.extend(unfinished_restore.iter().map(|command| {
                let remedy =
                    format!("unless its restore is still running, continue it with `{command}`");
                (format!("{app}.restore"), format!("app `{app}` is waiting for its data"), remedy)
            }));
        }
        all.extend(self.settings_failure.iter().map(|reason| {
            (
                "settings".to_owned(),
                format!("the backup of the cluster's settings failed: {reason}"),
                again(),
            )
        }));
        all
    }
}

/// Backups of an app as a whole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppBackupsView {
    /// The app.
    pub app: AppName,
    /// When the app's definition was last saved, in seconds since 1970.
    pub saved: Option<u64>,
    /// Why the app's definition could not be saved, if the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// When the app's last test passed, in seconds since 1970: the oldest among its parts. `None` while a part is
    /// untested.
    pub tested: Option<u64>,
    /// Why the last test of a part failed, if one did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_failure: Option<String>,
    /// The command that continues the app's restore, while it waits for its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished_restore: Option<String>,
}

/// `muster backup set --test-every`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleBackupTests {
    /// Days between two test restores of each backup; 0 means none.
    pub days: u32,
}

/// Result of `muster backup check APP`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupsTested {
    /// The volumes, images and definitions of the apps.
    pub tests: Vec<TestedBackup>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// The test restore of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestedBackup {
    /// What was restored: a volume, a path, or a name such as `shop/definition`.
    pub volume: String,
    /// Apps that use the data.
    pub apps: BTreeSet<AppName>,
    /// Name of the host that ran the test.
    pub host: String,
    /// Why the test failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// Backups of a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostBackupsView {
    /// Name of the host.
    pub host: String,
    /// What the host is doing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doing: Option<String>,
    /// Time of the next scheduled backup in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
    /// Why the host could not remove old snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The host's volumes.
    pub volumes: Vec<VolumeBackupView>,
}

/// The last backups of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VolumeBackupView {
    /// Name in Docker.
    pub volume: String,
    /// Apps that use the volume.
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
    /// The host's volumes.
    pub volumes: Vec<SavedVolume>,
    /// Data that is not backed up.
    #[serde(default)]
    pub left_out: BTreeSet<NotBackedUp>,
    /// The definitions of apps and the cluster's settings, if this host saves them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub definitions: Vec<SavedVolume>,
}

/// Result of the backup of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SavedVolume {
    /// Name in Docker.
    pub volume: String,
    /// Apps that use the volume.
    pub apps: BTreeSet<AppName>,
    /// Id of the new snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// Size of the volume's files in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Number of bytes added to the repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added: Option<u64>,
    /// Why the backup failed.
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
    /// `at` parsed as a time, in seconds since 1970.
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
    /// Why the restore is refused unless it is forced. Only in a plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Refusal>,
}

/// A volume that was or would be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredVolume {
    /// Name in Docker.
    pub volume: String,
    /// Name of the volume's host.
    pub host: String,
    /// The snapshot.
    pub snapshot: Snapshot,
    /// Whether the host has a volume of this name, whose content is replaced.
    pub replaces: bool,
    /// Whether the replaced content is set aside. Hosts with older versions delete it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sets_aside: bool,
    /// Up to three earlier snapshots, newest first. With a `doubt`, includes the last snapshot that is not in doubt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Snapshot>,
    /// Why the snapshot may not have the data that the user wants back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// Why the restore failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}
