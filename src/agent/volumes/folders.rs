//! Keeps the list of managed folders up to date, and sets aside the folders that have left this host.
//! [`muster_logic::volumes::folders`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use muster_data_steps::retire;
use muster_docker::Labelled;
use muster_logic::core::Core;
use muster_logic::volumes::folders::{DISAPPEARED, work};
use muster_model::{Failure, Liveness};
use muster_storage::aside::{Reason, set_folder_aside};
use muster_storage::copies::part_of;
use muster_storage::folders::{Folders, exists};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let mut last_error = None;
    loop {
        // A disk can be unmounted at any time.
        let folders = cluster.storage.folders();
        let has_folders = !folders.all().is_empty() || !folders.blocked().is_empty();
        cluster.core.pause_or_poll(POLL_INTERVAL, has_folders).await;
        let error = cluster.storage.recover_folders().await.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::error!(%error, "cannot recover a mount point whose files were being replaced");
        }
        last_error = error;
        cluster.update_folders().await;
    }
}

impl Cluster {
    /// Reconciles this host's folders with the plans. Failed steps are retried later.
    pub(crate) async fn update_folders(&self) {
        let Ok(work) = self.core.query(|core| work(&core.view())).await else { return };
        let (storage, folders) = (&self.storage, self.storage.folders());
        let before = (folders.all(), folders.blocked());
        for path in work.moved.keys() {
            log(path, retire::former_folder(&self.local_host(), path).await);
        }
        let mut blocked = BTreeMap::new();
        for path in work.held.keys().chain(&work.reserved) {
            let app = work.held.get(path).map(ToString::to_string);
            let check = |folders: &Folders, path: &str| match app {
                Some(app) => folders.adopt(path, app),
                None => folders.conflict(path),
            };
            let reason = storage
                .on_folder(path, check)
                .await
                .unwrap_or_else(|error| Some(format!("cannot be used ({error})")));
            blocked.extend(reason.map(|reason| (path.clone(), reason)));
        }
        for path in &work.idle {
            let exists = storage.on_folder(path, Folders::has).await.unwrap_or(false);
            if !exists || storage.absence(path).await.is_ok_and(|absence| absence.is_some()) {
                blocked.entry(path.clone()).or_insert_with(|| DISAPPEARED.to_owned());
            }
        }
        folders.set_blocked(blocked);
        // Other hosts rely on the report of a folder that they have handed over.
        let unused =
            work.unused.into_iter().chain(work.elsewhere.into_iter().map(|path| (path, true)));
        for (path, has_moved) in unused.filter(|(path, _)| folders.is_original(path)) {
            let release = move |folders: &Folders, path: &str| {
                if has_moved && exists(path)? { Ok(()) } else { folders.release(path) }
            };
            log(&path, storage.on_folder(&path, release).await.map_err(Failure::from));
        }
        for folder in folders.all() {
            log(&folder.name, self.retire_if_orphaned(&folder).await);
        }
        if before != (folders.all(), folders.blocked()) {
            self.observer.observe().await;
        }
    }

    /// Sets the standby copy of a folder aside once the volume of that copy is gone, as after `down -v`. Nobody checks the
    /// original then, so this may be the last copy.
    async fn retire_if_orphaned(&self, folder: &Labelled) -> Result<(), Failure> {
        let Some((copy, path)) = part_of(folder) else { return Ok(()) };
        let (volume, original) = (muster_storage::copies::volume_of(copy), path.to_owned());
        let name = volume.clone();
        let query = move |core: &Core| {
            let view = (!core.facts().volumes.contains(&name)).then(|| core.view())?;
            Some(
                view.volume_host(&original)
                    .is_some_and(|host| view.liveness(host) != Liveness::Alive),
            )
        };
        let Ok(Some(is_host_lost)) = self.core.query(query).await else { return Ok(()) };
        let Ok(_guard) = self.mover.try_lock(copy) else { return Ok(()) };
        let lacks_disk = self.storage.on_folder(&folder.name, Folders::missing_disk).await?;
        if lacks_disk.is_some() || self.storage.volume(&volume).await?.is_some() {
            return Ok(());
        }
        let reason = if is_host_lost { Reason::HostLost } else { Reason::AppDown };
        let part = (path, self.storage.folders().copy_location(&folder.name).into());
        set_folder_aside(&self.storage, part, reason, self.core.now().wall).await?;
        Ok(self.storage.remove_volume(&folder.name).await?)
    }
}

fn log(path: &str, result: Result<(), Failure>) {
    if let Err(Failure { reason, .. }) = result {
        tracing::info!(path, reason, "cannot clean up a folder yet");
    }
}
