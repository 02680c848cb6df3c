//! Stores the repository of the backups with its credentials. Only agents can read the credentials.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::restic::Restic;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, BackupSettingsView, SetBackups, StoredChanged};
use muster_logic::state::State;
use muster_model::cron::Times;
use muster_model::{
    BackupSettings, RESTIC_IMAGE, Schedule, StoredChange, StoredKind, StoredName, TEST_DAYS,
    shown_repository,
};

/// Maximum time until other hosts have tried a new repository. Each of them may have to fetch the image first.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// Default schedule: at night, in UTC.
const DEFAULT_SCHEDULE: &str = "0 3 * * *";

fn name() -> StoredName {
    StoredName { kind: StoredKind::Backup, name: "volumes".to_owned() }
}

/// The repository that the cluster has found at an address. The same path may lead elsewhere on another host.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KnownRepository {
    pub(super) address: String,
    pub(super) id: String,
}

impl KnownRepository {
    pub(super) fn name() -> StoredName {
        StoredName::new(StoredKind::Backup, "repository")
    }
}

/// Returns the settings, if there are any.
pub(super) fn read(state: &State) -> Option<BackupSettings> {
    state.stored_json(&name())
}

/// Returns the error for requests that need settings.
pub(super) fn not_configured() -> ApiError {
    ApiError::user("no backup repository is configured")
        .hint("set one with `muster backup set REPOSITORY`")
}

/// Returns the settings without credentials.
pub(super) fn view(settings: &BackupSettings) -> BackupSettingsView {
    BackupSettingsView {
        repository: settings.shown_repository(),
        schedule: settings.schedule.clone(),
        keep: settings.keep,
        image: settings.image.clone(),
        test_days: settings.test_days.unwrap_or(TEST_DAYS),
        unreachable_from: Vec::new(),
    }
}

impl Agent {
    /// Stores new settings after trying them.
    pub(super) async fn store_backup_settings(
        &self,
        cluster: &Cluster,
        request: SetBackups,
    ) -> Result<BackupSettingsView, ApiError> {
        let before = cluster.core.query(|core| read(core.state())).await?;
        let mut settings = next_settings(before, request)?;
        let keys = Restic::with_settings(self, cluster, settings.clone()).prepare().await?;
        // All hosts expect the server that this host has found.
        settings.known_hosts = settings.known_hosts.or(keys);
        self.write_backup_settings(cluster, &settings).await?;
        Restic::with_settings(self, cluster, settings.clone()).remember().await?;
        let local = async { Ok(true) };
        let (_, unreachable_from) =
            cluster.call_all(local, &calls::TryRepository, CHECK_TIMEOUT).await?;
        Ok(BackupSettingsView { unreachable_from, ..view(&settings) })
    }

    pub(super) async fn write_backup_settings(
        &self,
        cluster: &Cluster,
        settings: &BackupSettings,
    ) -> Result<(), ApiError> {
        cluster.write_stored(name(), Some(settings), |_| true).await.map(drop)
    }

    /// Sets how often each backup is tested.
    pub(super) async fn store_test_days(
        &self,
        cluster: &Cluster,
        days: u32,
    ) -> Result<BackupSettingsView, ApiError> {
        let settings =
            cluster.core.query(|core| read(core.state())).await?.ok_or_else(not_configured)?;
        let settings = BackupSettings { test_days: Some(days), ..settings };
        self.write_backup_settings(cluster, &settings).await.map(|()| view(&settings))
    }

    /// Checks that this host can use the repository.
    pub(crate) async fn try_repository(&self, cluster: &Cluster) -> Result<(), ApiError> {
        Restic::new(self, cluster).await?.open().await.map_err(ApiError::from)
    }

    /// Removes the settings. The repository is kept.
    pub(super) async fn remove_backup_settings(
        &self,
        cluster: &Cluster,
    ) -> Result<StoredChanged, ApiError> {
        if cluster.core.query(|core| core.state().stored_info(&name()).is_none()).await? {
            return Err(not_configured());
        }
        let removals =
            [name(), KnownRepository::name()].map(|name| StoredChange { name, file: None });
        cluster.change_stored(removals.into()).await
    }
}

/// Returns the settings for a new repository.
pub(super) fn default_settings() -> BackupSettings {
    let nightly = Schedule {
        cron: DEFAULT_SCHEDULE.to_owned(),
        timezone: None,
        concurrency: Default::default(),
        missed_fires: Default::default(),
    };
    BackupSettings {
        schedule: Some(nightly),
        image: RESTIC_IMAGE.to_owned(),
        ..BackupSettings::default()
    }
}

/// Returns the new settings.
///
/// # Errors
///
/// If they are invalid.
fn next_settings(
    before: Option<BackupSettings>,
    request: SetBackups,
) -> Result<BackupSettings, ApiError> {
    let SetBackups {
        repository,
        password,
        environment,
        ssh_key,
        known_hosts,
        ca_certificate,
        client_certificate,
        schedule,
        no_schedule,
        keep,
        image,
    } = request;
    // Never send credentials to another repository.
    let before = before.filter(|before| before.shown_repository() == shown_repository(&repository));
    // The address may have a new password for the server, or may be in the displayed form, which has no password.
    let repository = match &before {
        Some(before) if before.shown_repository() == repository => before.repository.clone(),
        Some(_) | None => repository,
    };
    let base = before.unwrap_or_else(default_settings);
    let next = BackupSettings {
        repository,
        password: password.unwrap_or(base.password),
        environment: environment.unwrap_or(base.environment),
        ssh_key: ssh_key.or(base.ssh_key),
        known_hosts: known_hosts.or(base.known_hosts),
        ca_certificate: ca_certificate.or(base.ca_certificate),
        client_certificate: client_certificate.or(base.client_certificate),
        schedule: schedule.or(base.schedule).filter(|_| !no_schedule),
        keep: keep.unwrap_or(base.keep),
        image: image.unwrap_or(base.image),
        test_days: base.test_days,
    };
    next.check().map_err(|(message, hint)| ApiError::user(message).hint(hint))?;
    if let Some(schedule) = &next.schedule {
        Times::of(schedule).map_err(|problem| {
            ApiError::user(format!("invalid schedule `{schedule}`: {problem}"))
                .hint("use five fields, such as `0 3 * * *` for every night at 03:00")
        })?;
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(repository: &str, password: Option<&str>) -> SetBackups {
        let password = password.map(str::to_owned);
        SetBackups { repository: repository.to_owned(), password, ..SetBackups::default() }
    }

    #[test]
    fn omitted_settings_are_kept_unless_the_repository_changes() {
        let first = next_settings(None, request("/mnt/nas", Some("word"))).unwrap();
        assert_eq!(first.schedule.as_ref().unwrap().cron, DEFAULT_SCHEDULE);
        let manual = SetBackups { no_schedule: true, ..request("/mnt/nas", None) };
        let manual = next_settings(Some(first.clone()), manual).unwrap();
        assert_eq!((manual.password.as_str(), manual.schedule), ("word", None));
        let other = next_settings(Some(first), request("/mnt/other", None)).unwrap_err();
        assert!(other.message.contains("password"), "{other}");
    }

    #[test]
    fn url_without_password_matches_the_same_repository() {
        let set = |repository: &str, before: Option<&BackupSettings>| {
            let password = before.is_none().then_some("word");
            next_settings(before.cloned(), request(repository, password))
                .map(|next| next.repository)
        };
        let first = next_settings(None, request("rest:https://me:one@nas/", Some("word"))).unwrap();
        for (repository, expected) in [
            ("rest:https://nas/", "rest:https://me:one@nas/"),
            ("rest:https://me:two@nas/", "rest:https://me:two@nas/"),
        ] {
            assert_eq!(set(repository, Some(&first)).unwrap(), expected);
        }
        assert!(set("rest:https://other/", Some(&first)).is_err());
    }

    #[test]
    fn invalid_schedule_is_rejected() {
        for cron in ["often", "0 3 30 2 *"] {
            let schedule = Schedule {
                cron: cron.to_owned(),
                timezone: None,
                concurrency: Default::default(),
                missed_fires: Default::default(),
            };
            let request =
                SetBackups { schedule: Some(schedule), ..request("/mnt/nas", Some("word")) };
            assert!(next_settings(None, request).unwrap_err().message.contains(cron), "{cron}");
        }
    }
}
