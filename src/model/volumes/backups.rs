//! Backups of volumes: the cluster's settings, the reports of hosts, and snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, CommandKind, Fired, Intent, Revision, Schedule, WallSeconds, is_path_name};

/// Default image with restic.
pub const RESTIC_IMAGE: &str = "restic/restic:0.18.1";
/// Default number of days between two test restores of a volume.
pub const TEST_DAYS: u32 = 30;
/// The app in the labels of temporary volumes, and of restic's containers. No app can have this name.
pub const BACKUP_APP: &str = "muster.backup";
/// The name under which the cluster's settings are saved. No volume can have it.
pub const SETTINGS_SNAPSHOT: &str = "muster.backup/settings";
/// Follows the name of an app in the name under which its definition is saved.
const DEFINITION_SUFFIX: &str = "/definition";
/// Backends that restic supports in its own image, apart from folders.
const BACKENDS: [&str; 7] = ["azure", "b2", "gs", "rest", "s3", "sftp", "swift"];

/// How an SSH key without a passphrase begins, in OpenSSH's format and base64.
const UNENCRYPTED_KEY_PREFIX: &str = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU";
/// How any key begins in this format.
const KEY_PREFIX: &str = "b3BlbnNzaC1rZXktdjEA";

/// Settings of volume backups. Stored like a secret, because they contain credentials.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupSettings {
    /// The repository in restic's notation.
    pub repository: String,
    /// Password of the repository.
    pub password: String,
    /// Environment variables for restic, such as credentials.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
    /// Private SSH key for SFTP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh_key: Option<String>,
    /// Public keys of the SFTP server, as in the file `known_hosts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_hosts: Option<String>,
    /// Certificate of the CA that signed the server's certificate, unless that CA is public.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_certificate: Option<String>,
    /// Certificate and private key with which hosts identify themselves to the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<String>,
    /// When every host backs up its volumes; `None` means only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// Which snapshots to keep.
    #[serde(default)]
    pub keep: Retention,
    /// Image with restic.
    pub image: String,
    /// Days between two test restores of a volume, or 0 for none. `None` means [`TEST_DAYS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_days: Option<u32>,
}

impl fmt::Debug for BackupSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("BackupSettings").field("image", &self.image).finish_non_exhaustive()
    }
}

impl BackupSettings {
    /// Returns the path of a repository in a folder of the hosts.
    pub fn folder(&self) -> Option<&str> {
        let path = self.repository.strip_prefix("local:").unwrap_or(&self.repository);
        path.starts_with('/').then_some(path)
    }

    /// Returns the repository without a password in its address.
    pub fn shown_repository(&self) -> String {
        shown_repository(&self.repository)
    }

    /// Returns true if the repository is on an SFTP server.
    pub fn is_sftp(&self) -> bool {
        self.repository.starts_with("sftp:")
    }

    /// Checks the settings. Schedules are checked where they are parsed.
    ///
    /// # Errors
    ///
    /// The problem and what to do about it.
    pub fn check(&self) -> Result<(), (String, &'static str)> {
        let backend = self.repository.split_once(':').map(|(backend, _)| backend);
        if self.folder().is_none() && !backend.is_some_and(|name| BACKENDS.contains(&name)) {
            let message = format!("`{}` is not a repository", self.shown_repository());
            let hint = "use a folder that every host mounts, such as `/mnt/nas/backups`, or an \
                        address such as `sftp:user@host:/path`, `s3:https://host/bucket` or \
                        `rest:https://host/`";
            return Err((message, hint));
        }
        if self.folder().is_some_and(|folder| folder.trim_matches('/').is_empty()) {
            let message = "the root folder cannot be a repository".to_owned();
            return Err((message, "use a folder in it, such as `/mnt/nas/backups`"));
        }
        if self.password.is_empty() {
            return Err(("the repository password is empty".to_owned(), "choose another"));
        }
        self.check_keys()?;
        let is_name = |name: &&String| {
            let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
            !name.starts_with(|c: char| c.is_ascii_digit()) && name.chars().all(plain)
        };
        if let Some(name) = self.environment.keys().find(|name| name.is_empty() || !is_name(name)) {
            let message = format!("`{name}` is not a valid variable name");
            return Err((message, "use letters, digits and `_`"));
        }
        if self.keep == Retention::NONE {
            let message = "no snapshot would be kept".to_owned();
            return Err((message, "keep at least one, for example with `--keep-daily 7`"));
        }
        Ok(())
    }

    /// Checks the keys and certificates.
    fn check_keys(&self) -> Result<(), (String, &'static str)> {
        let no = |message: &str, hint| Err((message.to_owned(), hint));
        if !self.is_sftp() && (self.ssh_key.is_some() || self.known_hosts.is_some()) {
            let message = "only repositories that begin with `sftp:` use SSH keys";
            return no(message, "remove `--ssh-key` and `--known-hosts`");
        }
        let has_certificate = self.ca_certificate.is_some() || self.client_certificate.is_some();
        if has_certificate && (self.is_sftp() || self.folder().is_some()) {
            let message = "only repositories on HTTPS servers use certificates";
            return no(message, "remove `--cacert` and `--tls-client-cert`");
        }
        if let Some(key) = &self.ssh_key {
            if !has_pem_block(key, "PRIVATE KEY") {
                let hint = "use the file without `.pub`, such as `~/.ssh/id_ed25519`";
                return no("the file for `--ssh-key` has no private key", hint);
            }
            let lines = || key.lines().map(str::trim);
            let is_locked = key.contains("ENCRYPTED")
                || lines().any(|line| {
                    line.starts_with(KEY_PREFIX) && !line.starts_with(UNENCRYPTED_KEY_PREFIX)
                });
            if is_locked {
                let hint = "create a key for the backups with `ssh-keygen -N '' -f FILE`";
                return no("the SSH key has a passphrase, which hosts cannot enter", hint);
            }
        }
        if let Some(known) = &self.known_hosts {
            let mut lines = known.lines().filter(|line| !line.trim_start().starts_with('#'));
            if !lines.any(|line| line.split_whitespace().count() >= 3) {
                let hint = "create it with `ssh-keyscan SERVER`, or `ssh-keyscan -p PORT SERVER`";
                return no("the file for `--known-hosts` has no keys", hint);
            }
        }
        let is_certificate = |text: &String| has_pem_block(text, "CERTIFICATE");
        if !self.ca_certificate.as_ref().is_none_or(is_certificate) {
            let message = "the file for `--cacert` has no certificate";
            return no(message, "use a file that begins with `-----BEGIN CERTIFICATE-----`");
        }
        let is_pair = |text: &String| is_certificate(text) && has_pem_block(text, "PRIVATE KEY");
        if !self.client_certificate.as_ref().is_none_or(is_pair) {
            let message =
                "the file for `--tls-client-cert` needs a certificate and its private key";
            return no(message, "concatenate both into one file");
        }
        Ok(())
    }
}

/// Returns true if a text in PEM format has a part of this kind.
fn has_pem_block(text: &str, kind: &str) -> bool {
    text.lines().any(|line| line.starts_with("-----BEGIN ") && line.contains(kind))
}

/// Returns the address of a repository without a password.
pub fn shown_repository(repository: &str) -> String {
    let Some((scheme, rest)) = repository.split_once("://") else { return repository.to_owned() };
    let (authority, path) = rest.find('/').map_or((rest, ""), |at| rest.split_at(at));
    let Some((user, server)) = authority.rsplit_once('@') else { return repository.to_owned() };
    // SSH has no passwords in addresses, and another user may have other folders.
    match scheme {
        "sftp" => format!("{scheme}://{}@{server}{path}", user.split(':').next().unwrap_or(user)),
        _ => format!("{scheme}://{server}{path}"),
    }
}

/// How many snapshots of each volume to keep. Each number counts the newest snapshots, or the last snapshot of each
/// period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Retention {
    /// Number of newest snapshots to keep.
    pub last: u32,
    /// Number of hours for which one snapshot is kept.
    pub hourly: u32,
    /// Number of days for which one snapshot is kept.
    pub daily: u32,
    /// Number of weeks for which one snapshot is kept.
    pub weekly: u32,
    /// Number of months for which one snapshot is kept.
    pub monthly: u32,
    /// Number of years for which one snapshot is kept.
    pub yearly: u32,
}

impl Retention {
    /// Keeps nothing.
    pub const NONE: Self = Self { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };
}

impl Default for Retention {
    fn default() -> Self {
        Self { daily: 7, weekly: 5, monthly: 12, ..Self::NONE }
    }
}

/// What a host reports about the backups of its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostBackups {
    /// The schedule to which the following fields belong, as text.
    #[serde(default)]
    pub schedule: String,
    /// Progress of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fired: Option<Fired>,
    /// All scheduled backups up to this time have ended.
    #[serde(default)]
    pub finished: WallSeconds,
    /// The scheduled time after which this host last removed old snapshots.
    #[serde(default)]
    pub cleaned: WallSeconds,
    /// Why the removal of old snapshots failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// What the host is doing, for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doing: Option<String>,
    /// The last backups of the host's volumes, by Docker name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, VolumeBackup>,
    /// The backups of app definitions and of the cluster's settings, if this host saves them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub definitions: BTreeMap<String, VolumeBackup>,
    /// The host's last test restores, by the same names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tests: BTreeMap<String, RestoreTest>,
}

/// The last test restores of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RestoreTest {
    /// Time of the last test that passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<WallSeconds>,
    /// Time and reason of the last test, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<(WallSeconds, String)>,
}

/// The last backups of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeBackup {
    /// Apps that use the volume.
    #[serde(default)]
    pub apps: BTreeSet<AppName>,
    /// Time of the last successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<WallSeconds>,
    /// Id of the backup's snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// Size of the backup's files in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Time and reason of the last attempt, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<(WallSeconds, String)>,
}

/// Data of an app that is not backed up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct NotBackedUp {
    /// The app.
    pub app: AppName,
    /// Describes the data.
    pub data: String,
    /// The reason.
    pub reason: String,
}

/// A snapshot of a volume in the repository.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Snapshot {
    /// The snapshot's id.
    pub id: String,
    /// The time of the snapshot's data.
    pub at: WallSeconds,
    /// Name of the host that had the volume.
    pub host: String,
    /// Docker name of the volume.
    pub volume: String,
    /// Apps that used the volume.
    pub apps: BTreeSet<AppName>,
    /// Size of the snapshot's files in bytes, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Path of the volume in the snapshot.
    pub path: String,
    /// Id of the cluster that has made the snapshot.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    /// Number of the snapshot's files, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<u64>,
    /// Start time of the backup that the snapshot is part of. All hosts use the same value. Older versions set none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<WallSeconds>,
    /// Id of the data, if it started out empty on that host. A new id means that the data has started over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Id of the cluster from whose backups the one that has made it was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predecessor: Option<String>,
}

impl Snapshot {
    /// Returns the app, if the snapshot holds an app's definition.
    pub fn defines(&self) -> Option<AppName> {
        let app = self.volume.strip_suffix(DEFINITION_SUFFIX);
        app.filter(|app| !is_path_name(app)).map(AppName::new)
    }

    /// Returns true unless the snapshot holds the definition of an app, or the cluster's settings.
    pub fn is_data(&self) -> bool {
        self.defines().is_none() && self.volume != SETTINGS_SNAPSHOT
    }
}

/// Returns the name under which the definition of an app is saved. No volume can have it.
pub fn definition_name(app: &AppName) -> String {
    format!("{app}{DEFINITION_SUFFIX}")
}

impl Revision {
    /// Returns the command that continues a restore, if this revision only places the app so that its data can be
    /// restored. All its services are stopped, and it accepts no change except its removal.
    pub fn unfinished_restore(&self) -> Option<&str> {
        let CommandKind::Restore { unfinished } = self.origin.kind() else { return None };
        unfinished.filter(|_| self.intent == Intent::Run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(repository: &str) -> BackupSettings {
        BackupSettings {
            repository: repository.to_owned(),
            password: "secret".to_owned(),
            image: RESTIC_IMAGE.to_owned(),
            ..BackupSettings::default()
        }
    }

    #[test]
    fn repositories_are_folders_or_known_addresses() {
        for (repository, folder) in [
            ("/mnt/nas", Some("/mnt/nas")),
            ("local:/mnt/nas", Some("/mnt/nas")),
            ("sftp:me@nas:/backups", None),
            ("s3:https://s3.example/bucket", None),
        ] {
            let settings = settings(repository);
            assert_eq!((settings.folder(), settings.check()), (folder, Ok(())), "{repository}");
        }
        for other in ["", "/", "local://", "backups", "local:backups", "rclone:x:y", "ftp://nas/x"]
        {
            assert!(settings(other).check().is_err(), "{other}");
        }
    }

    #[test]
    fn settings_unsupported_by_restic_are_rejected() {
        let good = settings("/mnt/nas");
        let name = |name: &str| BTreeMap::from([(name.to_owned(), String::new())]);
        for bad in [
            BackupSettings { password: String::new(), ..good.clone() },
            BackupSettings { environment: name("A;B"), ..good.clone() },
            BackupSettings { environment: name("1A"), ..good.clone() },
            BackupSettings { environment: name(""), ..good.clone() },
            BackupSettings { keep: Retention::NONE, ..good },
        ] {
            assert!(bad.check().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn unusable_keys_and_certificates_are_rejected() {
        let pem = |kind: &str, text: &str| {
            format!("-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n")
        };
        let key = pem("OPENSSH PRIVATE KEY", &format!("{UNENCRYPTED_KEY_PREFIX}AAAA"));
        let locked = pem("OPENSSH PRIVATE KEY", &format!("{KEY_PREFIX}AAAACmFlczI1Ni1jdHI"));
        let (certificate, plain) = (pem("CERTIFICATE", "MIIB"), pem("PRIVATE KEY", "MC4C"));
        let sftp = |key: &str, known: Option<&str>| BackupSettings {
            ssh_key: Some(key.to_owned()),
            known_hosts: known.map(str::to_owned),
            ..settings("sftp:me@nas:/x")
        };
        let rest = |ca: Option<&str>, own: Option<&str>| BackupSettings {
            ca_certificate: ca.map(str::to_owned),
            client_certificate: own.map(str::to_owned),
            ..settings("rest:https://nas/")
        };
        let to = |repository: &str, settings: BackupSettings| BackupSettings {
            repository: repository.to_owned(),
            ..settings
        };
        let both = format!("{certificate}{plain}");
        for (settings, expected) in [
            (sftp(&key, None), ""),
            (sftp(&plain, Some("# nas:22\nnas ssh-ed25519 AAAA\n")), ""),
            (sftp(&key, Some("# nas:22\n")), "`--known-hosts` has no keys"),
            (sftp(&locked, None), "has a passphrase"),
            (sftp(&pem("ENCRYPTED PRIVATE KEY", "MIIB"), None), "has a passphrase"),
            (sftp("ssh-ed25519 AAAA me@laptop\n", None), "has no private key"),
            (to("/mnt/nas", sftp(&key, None)), "begin with `sftp:`"),
            (rest(Some(&certificate), Some(&both)), ""),
            (rest(Some(&plain), None), "`--cacert` has no certificate"),
            (rest(None, Some(&certificate)), "needs a certificate and its private key"),
            (to("sftp:me@nas:/x", rest(Some(&certificate), None)), "HTTPS"),
        ] {
            let found = settings.check().err().map(|(message, _)| message).unwrap_or_default();
            assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{found}");
        }
    }

    #[test]
    fn repository_password_is_redacted() {
        for (repository, shown) in [
            ("rest:https://me:pa@ss@nas:8000/x", "rest:https://nas:8000/x"),
            ("rest:https://nas/me@x", "rest:https://nas/me@x"),
            ("sftp:me@nas:/x", "sftp:me@nas:/x"),
            ("sftp://me:word@nas:2222//x", "sftp://me@nas:2222//x"),
            ("/mnt/nas", "/mnt/nas"),
        ] {
            assert_eq!(settings(repository).shown_repository(), shown);
        }
        assert!(!format!("{:?}", settings("rest:https://me:word@nas/")).contains("word"));
    }
}
