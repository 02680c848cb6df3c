//! Volumes with standby copies. Each has a folder for every copied volume, so that all of them change together. The
//! journal is beside these folders, where no container sees it. The copy of a managed folder is a hidden sibling of its
//! path instead, so that it is on the right disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;

use crate::aside::{self, Reason};
use crate::folders::Folders;
use crate::storage::{PART_APP, Storage, find};
use muster_docker::{CreateVolume, Labelled};
use muster_logic::volumes::standby::damage::Damage;
use muster_logic::volumes::standby::{KEY, SUFFIX};
use muster_model::{Failure, StandbyCopy, VolumeSpec, is_path_name, sha256_hex};
use muster_sync::{Journal, Likeness, Mark, Pass, Progress};

/// Folder with the journal.
const JOURNAL: &str = "muster-journal";

/// Returns the name of a copy from the name of its volume.
pub fn name_of(volume: &str) -> Option<&str> {
    volume.strip_suffix(SUFFIX)
}

/// Returns the name of the volume with a copy.
pub fn volume_of(name: &str) -> String {
    format!("{name}{SUFFIX}")
}

/// Returns the name of the copy to which a folder belongs, and the path of its original.
pub fn part_of(folder: &Labelled) -> Option<(&str, &str)> {
    folder.key.split_once(':').filter(|_| folder.app == PART_APP)
}

/// A standby copy on this host.
#[derive(Debug, Clone)]
pub struct CopyLocation {
    name: String,
    folders: Arc<Folders>,
    /// Folder with a folder for each volume.
    pub root: PathBuf,
    /// Folder with the journal.
    pub journal: PathBuf,
}

impl CopyLocation {
    /// Returns the place of a copy on this host, if there is one. A volume of the user with the same name does not
    /// count.
    pub async fn find(storage: &Storage, name: &str) -> Result<Option<Self>, String> {
        let all = storage.volumes().await.map_err(|error| error.sentence())?;
        if !all.iter().any(|one| one.name == volume_of(name) && one.key == KEY) {
            return Ok(None);
        }
        let found = storage.volume(&volume_of(name)).await.map_err(|error| error.sentence())?;
        let folder = found.map(|found| found.folder).filter(|folder| folder.is_absolute());
        Ok(folder.and_then(|root| {
            let (name, folders) = (name.to_owned(), Arc::clone(&storage.folders));
            Some(Self { name, folders, journal: root.parent()?.join(JOURNAL), root })
        }))
    }

    /// Creates the volume for a copy if it does not exist.
    pub async fn create(storage: &Storage, app: &str, name: &str) -> Result<Self, String> {
        let spec = VolumeSpec { name: volume_of(name), ..VolumeSpec::default() };
        let volume = CreateVolume { app: app.to_owned(), key: KEY.to_owned(), spec };
        storage.ensure_volume(&volume).await.map_err(|error| error.sentence())?;
        let location = Self::find(storage, name).await?;
        location.ok_or_else(|| {
            format!("the copy needs the name `{}`, but another volume has it", volume.spec.name)
        })
    }

    /// Returns the folder with the copy of a volume or path.
    pub fn part(&self, volume: &str) -> PathBuf {
        match self.part_name(volume) {
            Some(name) => self.folders.copy_location(&name).into(),
            None => self.root.join(volume),
        }
    }

    /// Returns the name under which the copy of a path is listed.
    fn part_name(&self, volume: &str) -> Option<String> {
        let (parent, name) = volume.rsplit_once('/')?;
        Some(format!("{parent}/.{name}{SUFFIX}-{}", &sha256_hex(self.name.as_bytes())[..8]))
    }

    /// Fails if the disk of a part is not mounted. The part may still be complete, so the copy has to stay as it is.
    pub async fn check_disks(
        &self,
        storage: &Storage,
        volumes: &BTreeSet<String>,
    ) -> Result<(), String> {
        for path in volumes.iter().filter(|name| is_path_name(name)) {
            let found = storage.on_folder(path, Folders::missing_disk).await;
            if let Some(reason) = found.map_err(|error| error.sentence())? {
                return Err(format!("`{path}` {reason}"));
            }
        }
        Ok(())
    }

    /// Creates the folder of a part if it does not exist. Fails if something else has taken its place.
    pub async fn create_part(&self, storage: &Storage, volume: &str) -> Result<PathBuf, String> {
        if let Some(name) = self.part_name(volume) {
            let spec = VolumeSpec { name, ..VolumeSpec::default() };
            let part = CreateVolume {
                app: PART_APP.to_owned(),
                key: format!("{}:{volume}", self.name),
                spec,
            };
            storage.ensure_volume(&part).await.map_err(|error| error.sentence())?;
            storage.note_disk(&part.spec.name).await.map_err(|error| error.sentence())?;
            // Remember the disk, so that a takeover never writes to the unmounted path.
            let is_mounted = storage.on_folder(volume, Folders::is_mount_point).await;
            if is_mounted.map_err(|error| error.sentence())? {
                storage.note_disk(volume).await.map_err(|error| error.sentence())?;
            }
        } else {
            tokio::fs::create_dir_all(self.part(volume))
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(self.part(volume))
    }

    /// Deletes the copies of managed folders other than these.
    pub async fn retain_folders(
        &self,
        storage: &Storage,
        kept: &BTreeSet<String>,
    ) -> Result<(), String> {
        for folder in storage.folders().all() {
            if part_of(&folder)
                .is_some_and(|(copy, path)| copy == self.name && !kept.contains(path))
            {
                storage.remove_volume(&folder.name).await.map_err(|error| error.sentence())?;
            }
        }
        Ok(())
    }

    /// Fills an empty part with the newest data of its volume that was set aside on this host, so that only the
    /// differences have to be transferred. That data is only read.
    pub async fn seed(&self, storage: &Storage, volume: &str) -> Result<(), Failure> {
        // After the loss of a host or of its files, the volume has started over.
        let all = aside::list(storage).await?.into_iter();
        let related = all.filter(|old| old.original == volume && old.reason != Reason::HostLost);
        let newest = related.max_by_key(|old| old.at).filter(|old| old.reason != Reason::Emptied);
        let Some(old) = newest else { return Ok(()) };
        let (Ok(old), part) = (find(storage, &old.name()).await, self.part(volume)) else {
            return Ok(());
        };
        if !aside::is_empty(&part).await? {
            return Ok(());
        }
        let copy = move || {
            let link = UnixStream::pair()?;
            muster_sync::copy(&old.folder, &part, Pass::Last, &Progress::default(), link).or_else(
                |error| {
                    tracing::warn!(%error, "cannot start a standby copy from old data");
                    muster_sync::empty_folder(&part)
                },
            )
        };
        Ok(blocking(copy).await?)
    }

    /// Returns the state of the copy without the parts that were deleted, emptied, replaced or rolled back, or `None` if
    /// no complete part is left. Changes nothing, because a disk may only be mounted late.
    pub async fn present(&self) -> Result<Option<StandbyCopy>, String> {
        let this = self.clone();
        blocking(move || this.present_parts()).await
    }

    /// Returns those of some parts whose files have changed since the last update. Looks at every file.
    pub async fn damage(
        &self,
        parts: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Damage>, String> {
        let this = self.clone();
        let inspect = move || {
            let (summary, mut all) =
                (muster_sync::summary(&this.root, &this.journal)?, BTreeMap::new());
            let Some(summary) = summary else { return Ok(all) };
            for volume in parts {
                if let Some((expected, found)) = summary.mismatch(&this.part(&volume))? {
                    all.insert(volume, Damage::from_file_counts(expected.n_files, found.n_files));
                }
            }
            Ok(all)
        };
        blocking(inspect).await
    }

    fn present_parts(&self) -> io::Result<Option<StandbyCopy>> {
        let Some(summary) = muster_sync::summary(&self.root, &self.journal)? else {
            return Ok(None);
        };
        let mut copy: StandbyCopy = serde_json::from_str(&summary.note)?;
        for volume in std::mem::take(&mut copy.volumes) {
            copy.volumes.extend(summary.is_present(&self.part(&volume))?.then_some(volume));
        }
        Ok(Some(copy).filter(|copy| !copy.volumes.is_empty()))
    }

    /// Completes an interrupted update, and durably forgets missing parts, so that they do not pass for complete while
    /// they are filled again. Returns the remaining state.
    pub async fn prepare(&self) -> Result<Option<StandbyCopy>, String> {
        use io::ErrorKind::{InvalidData, NotADirectory, NotFound};
        let this = self.clone();
        let prepare = move || {
            let note = match muster_sync::apply(&this.root, &this.journal) {
                Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidData) => {
                    tracing::warn!(%error, "a standby copy is damaged; comparing all its files");
                    return muster_sync::set_note(&this.journal, None).map(|()| None);
                }
                note => note?,
            };
            let present = this.present_parts()?;
            let remaining = present.as_ref().map(serde_json::to_string).transpose()?;
            if remaining != note {
                muster_sync::set_note(&this.journal, remaining)?;
            }
            Ok(present)
        };
        blocking(prepare).await
    }

    /// Commits and applies a journal, after which the copy has this state. `marks` are the marks that the parts had
    /// when the update began. Blocks.
    pub fn apply(
        &self,
        journal: Journal,
        state: &StandbyCopy,
        marks: &[(PathBuf, Mark)],
    ) -> io::Result<()> {
        for (part, mark) in marks {
            if mark.compare(&Mark::read(part)?) != Likeness::Same {
                let part = part.display();
                return Err(io::Error::other(format!("the disk of `{part}` has been replaced")));
            }
        }
        journal.check_space()?;
        journal.commit(&serde_json::to_string(state)?)?;
        muster_sync::apply(&self.root, &self.journal).map(drop)
    }

    /// Completes an interrupted update. Returns the state of the copy, or `None` if it was never complete.
    pub async fn complete(&self) -> Result<Option<StandbyCopy>, String> {
        let Self { root, journal, .. } = self.clone();
        let note = blocking(move || muster_sync::apply(&root, &journal)).await?;
        note.map(|note| serde_json::from_str(&note)).transpose().map_err(|error| error.to_string())
    }
}

/// Accesses the disk in a thread of its own, and returns an error as text.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    crate::disk::blocking(work).await.map_err(|error| error.to_string())
}
