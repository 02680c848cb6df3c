//! The agent's backend for [`muster_data_steps`]: the local core, Docker and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use muster_sync::{Checksum, Pass};

use super::{CopyGuard, Mover};
use crate::containers::observer::ObserverHandle;
use crate::event_loop::core_handle::CoreHandle;
use muster_data_steps::{Content, Host, Place, StoredCopy};
use muster_docker::{CreateVolume, Labelled};
use muster_logic::core::{Core, Event};
use muster_model::{CopyLog, DataChecksum, Failure, HostId, HostSync, StandbyCopy, WallSeconds};
use muster_storage::aside::{self, Reason};
use muster_storage::copies::{CopyLocation, blocking, volume_of};
use muster_storage::folders::Folders;
use muster_storage::size::disk_usage;
use muster_storage::{Storage, content, find, write_failure};

/// This host.
#[derive(Clone, Copy)]
pub(crate) struct LocalHost<'a> {
    pub(crate) mover: &'a Mover,
    pub(crate) core: &'a CoreHandle,
    pub(crate) observer: &'a ObserverHandle,
}

impl LocalHost<'_> {
    pub(crate) fn storage(&self) -> &Storage {
        &self.mover.storage
    }

    async fn folder(&self, place: Place<'_>) -> Result<PathBuf, Failure> {
        match place {
            Place::Volume(name) => Ok(find(self.storage(), name).await?.folder),
            Place::Part { copy, volume } => Ok(self.location(copy).await?.part(volume)),
        }
    }

    async fn sync(&self) -> Result<HostSync, Failure> {
        self.query(|core| core.sync().cloned().unwrap_or_default()).await
    }

    async fn location(&self, copy: &str) -> Result<CopyLocation, Failure> {
        let location = CopyLocation::find(self.storage(), copy).await?;
        Ok(location.ok_or_else(|| format!("this host has lost its copy `{}`", volume_of(copy)))?)
    }
}

impl<'a> Host for LocalHost<'a> {
    type Lock = CopyGuard<'a>;

    async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Core) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.core.query(query).await.map_err(|error| error.message.into())
    }

    async fn commit(&self, event: Event) -> Result<(), Failure> {
        self.core.commit(event).await.map_err(|error| error.message.into())
    }

    async fn observe(&self) {
        self.observer.observe().await;
    }

    async fn now(&self) -> WallSeconds {
        self.core.now().wall
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn lock(&self, name: &str, timeout: Duration) -> Result<CopyGuard<'a>, Failure> {
        self.mover.lock(name, timeout).await
    }

    async fn volumes(&self) -> Result<Vec<Labelled>, Failure> {
        Ok(self.storage().volumes().await?)
    }

    async fn exists(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.storage().volume(name).await?.is_some())
    }

    async fn content(&self, place: Place<'_>) -> Result<Content, Failure> {
        let folder = self.folder(place).await?;
        if !aside::is_empty(&folder).await? {
            return Ok(Content::Files);
        }
        let exists = tokio::fs::try_exists(&folder).await.map_err(|error| write_failure(&error))?;
        Ok(if exists { Content::Empty } else { Content::Gone })
    }

    async fn has_files(&self, volume: &str) -> Result<bool, Failure> {
        let folder = self.folder(Place::Volume(volume)).await?;
        Ok(blocking(move || muster_sync::has_files(&folder)).await?)
    }

    async fn checksum(&self, volume: &str) -> Result<DataChecksum, Failure> {
        let folder = self.folder(Place::Volume(volume)).await?;
        let Checksum { n_files, hash } = blocking(move || Checksum::read(&folder)).await?;
        Ok(DataChecksum { n_files, hash })
    }

    async fn users(&self, name: &str) -> Result<BTreeSet<String>, Failure> {
        Ok(self.storage().volume_users(name).await?)
    }

    async fn create(&self, volume: &CreateVolume) -> Result<(), Failure> {
        Ok(self.storage().ensure_volume(volume).await?)
    }

    async fn remove(&self, name: &str) -> Result<(), Failure> {
        Ok(self.storage().remove_volume(name).await?)
    }

    async fn rename(&self, from: Place<'_>, to: &str) -> Result<(), Failure> {
        let from = content(to, self.folder(from).await?).await?;
        self.storage().rename(from, self.folder(Place::Volume(to)).await?).await
    }

    async fn adopt(&self, name: &str) -> Result<(), Failure> {
        Ok(self.storage().adopt(name).await?)
    }

    async fn set_content_aside(
        &self,
        (original, place): (&str, Place<'_>),
        reason: Reason,
        at: WallSeconds,
    ) -> Result<(), Failure> {
        let content = (original, self.folder(place).await?);
        aside::set_folder_aside(self.storage(), content, reason, at).await.map(drop)
    }

    async fn set_aside(&self, name: &str, reason: Reason, at: WallSeconds) -> Result<(), Failure> {
        aside::set_aside(self.storage(), name, reason, at).await.map(drop)
    }

    async fn make_room(&self, name: &str, reason: Reason, at: WallSeconds) -> Result<(), Failure> {
        aside::make_room(self.storage(), name, reason, at).await
    }

    async fn fetch(
        &self,
        (from, name): (&HostId, &str),
        into: &str,
        is_final: bool,
    ) -> Result<(), Failure> {
        let host = from.clone();
        let address = self.query(move |core| core.membership().address(&host)).await?;
        let address = address.ok_or_else(|| format!("host `{from}` is not a known member"))?;
        let (folder, pass) = (
            self.folder(Place::Volume(into)).await?,
            if is_final { Pass::Last } else { Pass::Early },
        );
        self.mover.copy((name, folder), &(from.clone(), address), pass, &Arc::default()).await
    }

    async fn check_room(&self, name: &str, copy: &str) -> Result<(), Failure> {
        let folder = self.folder(Place::Volume(copy)).await?;
        self.storage().check_room(name, move || disk_usage(&folder).bytes).await
    }

    async fn conflict(&self, path: &str) -> Result<Option<String>, Failure> {
        Ok(self.storage().on_folder(path, Folders::conflict).await?)
    }

    async fn release(&self, path: &str) -> Result<(), Failure> {
        Ok(self.storage().on_folder(path, Folders::release).await?)
    }

    async fn lacks_disk(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.storage().absence(name).await?.is_some_and(|absence| absence.lacks_disk()))
    }

    async fn mark_moved(&self, path: &str, host: String) -> Result<(), Failure> {
        Ok(self.storage().mark_moved(path, host).await?)
    }

    async fn complete_update(&self, name: &str) -> Result<Option<StandbyCopy>, Failure> {
        match CopyLocation::find(self.storage(), name).await? {
            Some(location) => Ok(location.complete().await?),
            None => Ok(None),
        }
    }

    async fn present_parts(&self, name: &str) -> Result<Option<StandbyCopy>, Failure> {
        Ok(self.location(name).await?.present().await?)
    }

    async fn stored_copy(&self, name: &str) -> Result<Option<StoredCopy>, Failure> {
        let Some(location) = CopyLocation::find(self.storage(), name).await? else {
            return Ok(None);
        };
        let Some(state) = location.complete().await? else { return Ok(None) };
        let mut present = location.present().await?.map(|copy| copy.volumes).unwrap_or_default();
        let damage = location.damage(present.clone()).await?;
        present.retain(|volume| !damage.contains_key(volume));
        Ok(Some(StoredCopy { state, present, damage }))
    }

    async fn check_log(
        &self,
        name: &str,
        copy: &StandbyCopy,
        log: &CopyLog,
    ) -> Result<Option<String>, Failure> {
        let (location, from, log) = (self.location(name).await?, copy.from.clone(), log.clone());
        let own = self.sync().await?;
        Ok(blocking(move || location.check_log(&own, &from, &log)).await?)
    }

    async fn install_logs(
        &self,
        name: &str,
        copy: &StandbyCopy,
        parts: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Option<String>>, Failure> {
        let (location, copy, parts) = (self.location(name).await?, copy.clone(), parts.clone());
        let own = self.sync().await?;
        Ok(blocking(move || location.install_logs(&own, &copy, &parts)).await?)
    }

    async fn remove_copy(&self, name: &str) -> Result<(), Failure> {
        if let Some(location) = CopyLocation::find(self.storage(), name).await? {
            self.storage().remove_volume(&volume_of(name)).await?;
            location.retain_folders(self.storage(), &BTreeSet::new()).await?;
        }
        Ok(())
    }
}
