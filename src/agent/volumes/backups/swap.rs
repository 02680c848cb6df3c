//! Puts restored files in place: all volumes of this host, or none. A file on disk lists them first, so that the next
//! agent keeps services away and completes the swap if this one dies. What was replaced is then set aside.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_logic::core::{Event, Freeze};
use muster_model::WallSeconds;
use muster_os::write_private;
use muster_storage::aside::{Reason, set_folder_aside};
use muster_storage::folders::Folders;
use muster_storage::mounts::is_mount_point;
use muster_storage::temporary::{self, TempVolume};
use muster_storage::{blocking, content};

/// File in the agent's folder that exists during a swap.
const FILE: &str = "restore.json";
/// Pause between attempts while a swap can be neither completed nor undone, or one of its volumes is being copied.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Volumes whose content is being replaced.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Swap {
    at: WallSeconds,
    volumes: Vec<Entry>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    volume: String,
    /// Has the restored files before the swap, and the replaced files afterwards.
    temporary: String,
    /// Inode of the folder with the restored files, which shows where they are after a crash.
    inode: u64,
    /// Whether the entry is a single file in the temporary folder.
    #[serde(default)]
    is_file: bool,
}

/// The folders of an [`Entry`]. Empty if there is no such volume.
#[derive(Debug, Clone)]
struct Pair {
    volume: PathBuf,
    temporary: PathBuf,
    inode: u64,
}

/// How a swap has ended.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// All volumes have the restored files.
    Done,
    /// All volumes have their previous files, for this reason.
    RolledBack(String),
}

/// Returns the event that keeps services away from the volumes of an interrupted restore, if there is one. The core
/// needs the event before starting any container.
pub(crate) fn interrupted(data_dir: &Path) -> Option<Event> {
    let swap = read(data_dir).inspect_err(|error| tracing::error!(%error, "cannot read {FILE}"));
    let volumes = swap.ok()??.volumes.into_iter();
    Some(Event::Frozen(volumes.map(|entry| (entry.volume, Freeze::Everyone)).collect()))
}

fn read(data_dir: &Path) -> io::Result<Option<Swap>> {
    match std::fs::read(data_dir.join(FILE)) {
        Ok(text) => Ok(serde_json::from_slice(&text)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Callers hold `Backups::lock`.
impl Agent {
    /// Replaces the content of frozen volumes with the content of their temporary volumes.
    ///
    /// # Errors
    ///
    /// If nothing was replaced.
    pub(crate) async fn swap(
        &self,
        cluster: &Cluster,
        restored: &[(&String, TempVolume)],
    ) -> Result<(), String> {
        self.check_last_swap().await?;
        let mut swap = Swap { at: cluster.core.now().wall, volumes: Vec::new() };
        for (volume, TempVolume { name, folder }) in restored {
            let restored =
                content(volume, folder.clone()).await.map_err(|failure| failure.reason)?;
            let (is_file, found) = (restored != *folder, tokio::fs::metadata(restored).await);
            let inode = found.map_err(|error| format!("volume `{name}`: {error}"))?.ino();
            swap.volumes.push(Entry {
                volume: (*volume).clone(),
                temporary: name.clone(),
                inode,
                is_file,
            });
        }
        let (file, listed) = (self.config.data_dir.join(FILE), swap.clone());
        let write = move || {
            write_private(&file.with_extension("new"), &file, &serde_json::to_vec(&listed)?)
        };
        if let Err(error) = blocking(write).await {
            // The file may exist despite the error.
            let _ = self.end_swap().await;
            return Err(format!("cannot write {FILE}: {error}"));
        }
        // A standby copy must not get some volumes from before the swap and others from after it.
        let _pauses = cluster.pauses.lock.write().await;
        match self.settle(cluster, &swap).await {
            Outcome::Done => Ok(()),
            Outcome::RolledBack(reason) => Err(reason),
        }
    }

    /// Completes a restore that was interrupted, and cleans up. Must succeed before anything else is frozen.
    pub(crate) async fn recover(&self, cluster: &Cluster) -> Result<(), String> {
        if let Some(swap) = self.current_swap().await? {
            let mut guards = Vec::new();
            for Entry { volume, .. } in &swap.volumes {
                let guard = cluster.mover.lock(volume, RETRY_DELAY).await;
                guards.push(guard.map_err(|failure| failure.reason)?);
            }
            let outcome = self.settle(cluster, &swap).await;
            tracing::info!(?outcome, "resumed an interrupted restore");
            cluster.core.event(Event::Frozen(BTreeMap::new())).await;
        }
        self.clean_up().await;
        Ok(())
    }

    /// Sets aside what a restore has replaced, and removes temporary volumes. After a failure, the next backup or the
    /// next agent tries again.
    pub(crate) async fn clean_up(&self) {
        let clean = async {
            let swap = self.current_swap().await?;
            let mut kept = BTreeSet::new();
            if let Some(swap) = &swap
                && let Err(reason) = self.set_replaced_aside(swap).await
            {
                tracing::warn!(reason, "cannot set aside the data that a restore has replaced");
                kept.extend(swap.volumes.iter().map(|entry| entry.temporary.as_str()));
            }
            temporary::remove_all(&self.storage, &kept).await
        };
        if let Err(reason) = clean.await {
            tracing::warn!(reason, "cannot remove temporary volumes");
        }
    }

    async fn set_replaced_aside(&self, swap: &Swap) -> Result<(), String> {
        for Entry { volume, temporary, .. } in &swap.volumes {
            let found = self.storage.volume(temporary).await.map_err(|error| error.sentence())?;
            let Some(found) = found else { continue };
            // Only succeeds for the empty folder that stood in for a file.
            let _ = tokio::fs::remove_dir(found.folder.join(muster_sync::SINGLE_FILE)).await;
            let moved =
                set_folder_aside(&self.storage, (volume, found.folder), Reason::Restored, swap.at);
            moved.await.map_err(|failure| failure.reason)?;
            // The temporary volume may have held a snapshot, and must not pass for one.
            self.storage.remove_volume(temporary).await.map_err(|error| error.sentence())?;
        }
        self.end_swap().await
    }

    /// Completes or undoes a swap. Does not give up, because services must not start with a mix of old and new data.
    async fn settle(&self, cluster: &Cluster, swap: &Swap) -> Outcome {
        loop {
            match self.try_settle(swap).await {
                Ok(outcome) => return outcome,
                Err(reason) => {
                    tracing::error!(reason, "cannot complete a restore");
                    let activity = format!("retrying the last step of a restore: {reason}");
                    cluster.report_backup_progress(Some(activity)).await;
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn try_settle(&self, swap: &Swap) -> Result<Outcome, String> {
        let folder = async |name: &str| {
            let found = self.storage.volume(name).await.map_err(|error| error.sentence())?;
            Ok::<_, String>(found.unwrap_or_default().folder)
        };
        let mut pairs = Vec::new();
        for Entry { volume, temporary, inode, is_file } in &swap.volumes {
            let (volume, temporary) = (folder(volume).await?, folder(temporary).await?);
            let temporary =
                if *is_file { temporary.join(muster_sync::SINGLE_FILE) } else { temporary };
            pairs.push(Pair { volume, temporary, inode: *inode });
        }
        let storage = self.storage.clone();
        let outcome = blocking(move || exchange_all(storage.folders(), &pairs)).await;
        let outcome = outcome.map_err(|error| error.to_string())?;
        if outcome == Outcome::Done {
            for Entry { volume, .. } in &swap.volumes {
                self.storage.adopt(volume).await.map_err(|error| error.sentence())?;
            }
        } else {
            // Otherwise, the next agent would swap the volumes after all.
            self.end_swap().await?;
        }
        Ok(outcome)
    }

    /// Fails until the last swap has ended, and what it has replaced is set aside.
    pub(crate) async fn check_last_swap(&self) -> Result<(), String> {
        match self.current_swap().await? {
            Some(_) => {
                Err("the data replaced by the last restore has not become a local copy yet"
                    .to_owned())
            }
            None => Ok(()),
        }
    }

    async fn current_swap(&self) -> Result<Option<Swap>, String> {
        let data_dir = self.config.data_dir.clone();
        let swap = blocking(move || read(&data_dir)).await;
        swap.map_err(|error| format!("cannot read {FILE}: {error}"))
    }

    async fn end_swap(&self) -> Result<(), String> {
        let data_dir = self.config.data_dir.clone();
        let remove = move || match std::fs::remove_file(data_dir.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => File::open(&data_dir)?.sync_all(),
        };
        blocking(remove).await.map_err(|error| format!("cannot remove {FILE}: {error}"))
    }
}

/// Exchanges the folders that still have their previous files. If an exchange fails, puts the previous files back in
/// all folders.
fn exchange_all(folders: &Folders, pairs: &[Pair]) -> io::Result<Outcome> {
    let (mut mounted, mut plain) = (Vec::new(), Vec::new());
    for pair in pairs {
        if is_mount_point(&pair.volume)? { &mut mounted } else { &mut plain }.push(pair);
    }
    // Mount points come first, because their files are copied, which can run out of space.
    let exchange_where = |restored: fn(&Pair) -> &Path| -> io::Result<()> {
        for pair in mounted.iter().chain(&plain) {
            if inode(restored(pair))? == Some(pair.inode) {
                folders.exchange(&pair.volume, &pair.temporary)?;
            }
        }
        Ok(())
    };
    let outcome = match exchange_where(|pair| &pair.temporary) {
        Ok(()) => Outcome::Done,
        Err(error) => {
            for pair in &mounted {
                // A mount point keeps its inode, so its swap cannot be rolled back here. Retry instead.
                folders.check_settled(&pair.volume.to_string_lossy())?;
                if inode(&pair.temporary)? != Some(pair.inode) {
                    return Err(error);
                }
            }
            exchange_where(|pair| &pair.volume)?;
            Outcome::RolledBack(format!("cannot swap the volume folders: {error}"))
        }
    };
    // The names must be on disk before a container writes to a volume.
    let parents = pairs.iter().flat_map(|pair| [pair.volume.parent(), pair.temporary.parent()]);
    parents.flatten().try_for_each(|folder| File::open(folder)?.sync_all())?;
    Ok(outcome)
}

fn inode(folder: &Path) -> io::Result<Option<u64>> {
    match std::fs::metadata(folder) {
        Ok(found) => Ok(Some(found.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use muster_docker::fake::FakeEngine;
    use muster_storage::Storage;

    fn exchange_all(pairs: &[Pair]) -> io::Result<Outcome> {
        let state = tempfile::tempdir().unwrap();
        let storage = Storage::load(Arc::new(FakeEngine::default()), state.path());
        super::exchange_all(storage.folders(), pairs)
    }

    /// Returns two volumes with old data, and their temporary volumes with new data.
    fn pairs(root: &Path) -> [Pair; 2] {
        ["a", "b"].map(|name| {
            let [volume, temporary] = ["old", "new"].map(|data| {
                let folder = root.join(format!("{name}-{data}"));
                std::fs::create_dir(&folder).unwrap();
                std::fs::write(folder.join("data"), data).unwrap();
                folder
            });
            Pair { inode: inode(&temporary).unwrap().unwrap(), volume, temporary }
        })
    }

    fn data(folder: &Path) -> String {
        std::fs::read_to_string(folder.join("data")).unwrap()
    }

    #[test]
    fn interrupted_swap_resumes_from_any_step() {
        for n_done in 0..=2 {
            let root = tempfile::tempdir().unwrap();
            let pairs = pairs(root.path());
            exchange_all(&pairs[..n_done]).unwrap();
            assert_eq!(exchange_all(&pairs).unwrap(), Outcome::Done);
            for pair in &pairs {
                assert_eq!([data(&pair.volume), data(&pair.temporary)], ["new", "old"]);
            }
            // The first temporary folder was set aside.
            std::fs::remove_dir_all(&pairs[0].temporary).unwrap();
            assert_eq!(exchange_all(&pairs).unwrap(), Outcome::Done);
            assert_eq!(pairs.map(|pair| data(&pair.volume)), ["new", "new"]);
        }
    }

    #[test]
    fn failed_swap_is_rolled_back() {
        let root = tempfile::tempdir().unwrap();
        let mut pairs = pairs(root.path());
        pairs[1].volume = PathBuf::new();
        assert!(matches!(exchange_all(&pairs).unwrap(), Outcome::RolledBack(_)));
        assert_eq!(data(&pairs[0].volume), "old");
    }
}
