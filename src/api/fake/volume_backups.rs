//! Volume backups of the fake agent. The first host has the volume of `shop`, with two snapshots; the second host
//! fails, and cannot reach servers.

use async_trait::async_trait;

use super::recovery::{self, SAVED_AT, refusal};
use super::{FakeBackend, HOSTS};
use crate::{
    ApiError, AppsRestored, BackUp, BackedUp, BackupDownload, BackupPath, BackupSettingsView,
    BackupsChecked, BackupsTested, ClusterBackups, FilesRestored, HostBackedUp, HostBackupsView,
    Principal, RestoreApps, RestoreFiles, RestoreVolumes, RestoredVolume, SavedVolume,
    ScheduleBackupTests, SetBackups, SilentHost, StoredChanged, VolumeBackupView, VolumeBackups,
    VolumeContent, VolumesRestored,
};
use muster_model::{NotBackedUp, RESTIC_IMAGE, Snapshot, TEST_DAYS, WallSeconds};

const VOLUME: &str = "shop_data";
const FAILURE: &str = "the disk is full";

fn snapshot(id: &str, at: u64) -> Snapshot {
    Snapshot {
        id: id.to_owned(),
        at: WallSeconds(at),
        host: HOSTS[0].to_owned(),
        volume: VOLUME.to_owned(),
        apps: ["shop".into()].into(),
        size: Some(5_000_000),
        path: format!("/{VOLUME}"),
        files: Some(120),
        ..Snapshot::default()
    }
}

pub(super) fn restored_volume(id: &str) -> RestoredVolume {
    RestoredVolume {
        volume: VOLUME.to_owned(),
        host: HOSTS[0].to_owned(),
        snapshot: snapshot(id, SAVED_AT),
        replaces: true,
        sets_aside: true,
        earlier: vec![snapshot("aaaa1111", 1_789_000_000)],
        doubt: None,
        failure: None,
    }
}

fn view(settings: &SetBackups, test_days: Option<u32>) -> BackupSettingsView {
    let unreachable = SilentHost {
        host: HOSTS[1].to_owned(),
        reason: "cannot reach the repository server: connection refused".to_owned(),
    };
    BackupSettingsView {
        repository: settings.repository.clone(),
        schedule: settings.schedule.clone(),
        keep: settings.keep.unwrap_or_default(),
        image: settings.image.clone().unwrap_or_else(|| RESTIC_IMAGE.to_owned()),
        test_days: test_days.unwrap_or(TEST_DAYS),
        unreachable_from: Vec::from_iter(
            settings.repository.contains("://").then_some(unreachable),
        ),
    }
}

fn no_repository() -> ApiError {
    ApiError::user("no backup repository is configured")
}

impl FakeBackend {
    fn require_settings(&self) -> Result<(), ApiError> {
        self.require_cluster()?.backups.as_ref().map(drop).ok_or_else(no_repository)
    }

    fn replace_volumes(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
        force: bool,
    ) -> Result<VolumesRestored, ApiError> {
        self.require_settings()?;
        let mut state = self.state();
        state.app(&request.app.as_str().into())?;
        let doubt = state.recovery.doubt.clone();
        let is_doubtful = doubt.is_some() && request.at.is_none();
        let problems = [
            is_doubtful.then(|| format!("the newest backup of volume `{VOLUME}` is doubtful")),
            state.recovery.lacks_backup.then(|| "volume `shop_cache` has no backup".to_owned()),
        ];
        let problems =
            Vec::from_iter(problems.into_iter().flatten().filter(|_| !force).map(refusal));
        let id = request.at.as_deref().unwrap_or("bbbb2222");
        let volumes = vec![RestoredVolume { doubt, ..restored_volume(id) }];
        if !request.dry_run {
            if let Some(problem) = problems.first() {
                return Err(ApiError::user(&problem.message));
            }
            state.askers.push(principal.clone());
            state.restored_volumes.push(request);
            state.restart_apps();
        }
        Ok(VolumesRestored { volumes, without: ["shop_cache".to_owned()].into(), problems })
    }
}

#[async_trait]
impl VolumeBackups for FakeBackend {
    async fn volume_backups(&self) -> Result<ClusterBackups, ApiError> {
        let state = self.require_cluster()?;
        let hosts = HOSTS[..2].iter().zip([None, Some(FAILURE)]).map(|(host, failure)| {
            let volume = VolumeBackupView {
                volume: VOLUME.to_owned(),
                apps: ["shop".into()].into(),
                last: failure.is_none().then_some(SAVED_AT),
                failure: failure.map(str::to_owned),
                failed: failure.map(|_| SAVED_AT),
            };
            HostBackupsView {
                host: (*host).to_owned(),
                volumes: vec![volume],
                ..HostBackupsView::default()
            }
        });
        Ok(ClusterBackups {
            settings: state
                .backups
                .as_ref()
                .map(|settings| view(settings, state.recovery.test_days)),
            hosts: hosts.collect(),
            apps: state.recovery.views.clone(),
            settings_failure: state.recovery.settings_failure.clone(),
        })
    }

    async fn snapshots(&self) -> Result<Vec<Snapshot>, ApiError> {
        self.require_settings()?;
        Ok(vec![snapshot("aaaa1111", 1_789_000_000), snapshot("bbbb2222", SAVED_AT)])
    }

    async fn set_backups(
        &self,
        principal: &Principal,
        request: SetBackups,
    ) -> Result<BackupSettingsView, ApiError> {
        let state = &mut *self.record_change(principal)?;
        Ok(view(state.backups.insert(request), state.recovery.test_days))
    }

    async fn unset_backups(&self, principal: &Principal) -> Result<StoredChanged, ApiError> {
        self.require_settings()?;
        self.record_change(principal)?.backups = None;
        Ok(StoredChanged { changed: true, stored: 2, alive: HOSTS.len() as u32 })
    }

    async fn back_up(&self, principal: &Principal, request: BackUp) -> Result<BackedUp, ApiError> {
        self.require_settings()?;
        self.state().askers.push(principal.clone());
        let mut definitions = self.state().recovery.definitions.clone();
        // Only the backup of all apps includes the host that fails.
        let n = if request.apps.is_empty() { 2 } else { 1 };
        let hosts = HOSTS.iter().take(n).zip([None, Some(FAILURE)]).map(|(host, failure)| {
            let volume = SavedVolume {
                volume: VOLUME.to_owned(),
                apps: ["shop".into()].into(),
                snapshot: failure.is_none().then(|| "cccc3333".to_owned()),
                size: Some(5_000_000),
                added: Some(1_000_000),
                failure: failure.map(str::to_owned),
            };
            let left_out = NotBackedUp {
                app: "shop".into(),
                data: "`/srv/photos`".to_owned(),
                reason: "it is not a volume".to_owned(),
            };
            HostBackedUp {
                host: (*host).to_owned(),
                volumes: vec![volume],
                left_out: [left_out].into(),
                definitions: std::mem::take(&mut definitions),
            }
        });
        Ok(BackedUp { hosts: hosts.collect(), silent: Vec::new() })
    }

    async fn check_backups(&self, _: &Principal) -> Result<BackupsChecked, ApiError> {
        self.require_settings()?;
        Ok(BackupsChecked { snapshots: 2, restored: Some(snapshot("bbbb2222", SAVED_AT)) })
    }

    async fn restore_volumes(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
    ) -> Result<VolumesRestored, ApiError> {
        self.replace_volumes(principal, request, false)
    }

    async fn force_restore(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
    ) -> Result<VolumesRestored, ApiError> {
        self.state().recovery.n_forced += 1;
        self.replace_volumes(principal, request, true)
    }

    async fn restore_apps(
        &self,
        _: &Principal,
        request: RestoreApps,
    ) -> Result<AppsRestored, ApiError> {
        self.require_settings()?;
        recovery::restore_apps(&mut self.state(), request)
    }

    async fn restore_files(
        &self,
        principal: &Principal,
        request: RestoreFiles,
    ) -> Result<FilesRestored, ApiError> {
        let mut state = self.record_change(principal)?;
        state.recovery.restored_files.push(request);
        state.restart_apps();
        let set_aside = Some(format!("{VOLUME}.old-20260921-141320"));
        Ok(FilesRestored { volume: VOLUME.to_owned(), host: HOSTS[0].to_owned(), set_aside })
    }

    async fn browse_backup(
        &self,
        _: &Principal,
        request: BackupPath,
    ) -> Result<VolumeContent, ApiError> {
        self.require_settings()?;
        recovery::browse(&request.path)
    }

    async fn download_backup(
        &self,
        _: &Principal,
        request: BackupPath,
    ) -> Result<BackupDownload, ApiError> {
        self.require_settings()?;
        recovery::download(&mut self.state().recovery, request)
    }

    async fn test_backups(
        &self,
        _: &Principal,
        request: BackUp,
    ) -> Result<BackupsTested, ApiError> {
        self.require_settings()?;
        let mut tests = self.state().recovery.tests.clone();
        tests.retain(|test| request.apps.is_empty() || !test.apps.is_disjoint(&request.apps));
        Ok(BackupsTested { tests, silent: Vec::new() })
    }

    async fn schedule_backup_tests(
        &self,
        principal: &Principal,
        request: ScheduleBackupTests,
    ) -> Result<BackupSettingsView, ApiError> {
        let state = &mut *self.record_change(principal)?;
        let settings = state.backups.as_ref().ok_or_else(no_repository)?;
        state.recovery.test_days = Some(request.days);
        Ok(view(settings, state.recovery.test_days))
    }
}
