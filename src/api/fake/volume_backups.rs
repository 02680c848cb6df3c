//! Volume backups of the fake agent. The first host has the volume of `shop`, with two snapshots; the second host
//! fails, and cannot reach servers.

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{
    ApiError, BackUp, BackedUp, BackupSettingsView, BackupsChecked, ClusterBackups, HostBackedUp,
    HostBackupsView, Principal, RestoreVolumes, RestoredVolume, SavedVolume, SetBackups,
    SilentHost, StoredChanged, VolumeBackupView, VolumeBackups, VolumesRestored,
};
use muster_model::{NotBackedUp, RESTIC_IMAGE, Snapshot, WallSeconds};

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
        cluster: String::new(),
    }
}

fn view(settings: &SetBackups) -> BackupSettingsView {
    let unreachable = SilentHost {
        host: HOSTS[1].to_owned(),
        reason: "cannot reach the repository server: connection refused".to_owned(),
    };
    BackupSettingsView {
        repository: settings.repository.clone(),
        schedule: settings.schedule.clone(),
        keep: settings.keep.unwrap_or_default(),
        image: settings.image.clone().unwrap_or_else(|| RESTIC_IMAGE.to_owned()),
        unreachable_from: Vec::from_iter(
            settings.repository.contains("://").then_some(unreachable),
        ),
    }
}

impl FakeBackend {
    fn require_settings(&self) -> Result<(), ApiError> {
        match &self.require_cluster()?.backups {
            Some(_) => Ok(()),
            None => Err(ApiError::user("no backup repository is configured")),
        }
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
                last: failure.is_none().then_some(1_790_000_000),
                failure: failure.map(str::to_owned),
                failed: failure.map(|_| 1_790_000_000),
            };
            HostBackupsView {
                host: (*host).to_owned(),
                volumes: vec![volume],
                ..HostBackupsView::default()
            }
        });
        Ok(ClusterBackups { settings: state.backups.as_ref().map(view), hosts: hosts.collect() })
    }

    async fn snapshots(&self) -> Result<Vec<Snapshot>, ApiError> {
        self.require_settings()?;
        Ok(vec![snapshot("aaaa1111", 1_789_000_000), snapshot("bbbb2222", 1_790_000_000)])
    }

    async fn set_backups(
        &self,
        principal: &Principal,
        request: SetBackups,
    ) -> Result<BackupSettingsView, ApiError> {
        Ok(view(self.record_change(principal)?.backups.insert(request)))
    }

    async fn unset_backups(&self, principal: &Principal) -> Result<StoredChanged, ApiError> {
        self.require_settings()?;
        self.record_change(principal)?.backups = None;
        Ok(StoredChanged { changed: true, stored: 2, alive: HOSTS.len() as u32 })
    }

    async fn back_up(&self, principal: &Principal, request: BackUp) -> Result<BackedUp, ApiError> {
        self.require_settings()?;
        self.state().askers.push(principal.clone());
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
            }
        });
        Ok(BackedUp { hosts: hosts.collect(), silent: Vec::new() })
    }

    async fn check_backups(&self, _: &Principal) -> Result<BackupsChecked, ApiError> {
        self.require_settings()?;
        Ok(BackupsChecked { snapshots: 2, restored: Some(snapshot("bbbb2222", 1_790_000_000)) })
    }

    async fn restore_volumes(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
    ) -> Result<VolumesRestored, ApiError> {
        self.require_settings()?;
        let id = request.at.clone().unwrap_or_else(|| "bbbb2222".to_owned());
        if !request.dry_run {
            let mut state = self.state();
            state.askers.push(principal.clone());
            state.restored_volumes.push(request);
            state.restart_apps();
        }
        let volume = RestoredVolume {
            volume: VOLUME.to_owned(),
            host: HOSTS[0].to_owned(),
            snapshot: snapshot(&id, 1_790_000_000),
            replaces: true,
            sets_aside: true,
            failure: None,
        };
        Ok(VolumesRestored { volumes: vec![volume], without: ["shop_cache".to_owned()].into() })
    }
}
