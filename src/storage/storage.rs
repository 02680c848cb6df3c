//! One interface for Docker volumes and managed folders. The name of a folder is its path, so the temporary and
//! set-aside copies whose names are derived from it are its siblings, and can be renamed into its place.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

use crate::disk::{blocking, write_failure};
use crate::folders::Folders;
use crate::known_data::KnownData;
use crate::size::disk_usage_while;
use muster_docker::dynamic::Engine;
use muster_docker::{CreateVolume, EngineError, Labelled, VolumeInfo};
use muster_logic::volumes::{aside, moves};
use muster_model::{Failure, LocalVolume, is_path_name};

/// Time limit for the sizes of all folders in a listing. The remaining folders get no size.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent reads for users. One on a failing disk may never end.
const READS_MAX: usize = 4;

/// The app in the labels of standby copies of managed folders. No app can have this name.
pub(crate) const PART_APP: &str = "muster.standby";
/// Between the name of a volume and the random part in the name of its temporary volume.
pub(crate) const TEMP_INFIX: &str = ".backup-";

/// The volumes and managed folders of this host.
#[derive(Debug, Clone)]
pub struct Storage {
    docker: Arc<dyn Engine>,
    pub(crate) folders: Arc<Folders>,
    pub(crate) known: Arc<KnownData>,
    pub(crate) read_permits: Arc<Semaphore>,
}

/// Why data cannot be accessed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Docker has failed.
    #[error(transparent)]
    Docker(#[from] EngineError),
    /// A folder cannot be used.
    #[error("`{path}`: {cause}")]
    Folder {
        /// The folder.
        path: String,
        /// The reason.
        cause: io::Error,
    },
}

impl StorageError {
    /// Describes the error for users.
    pub fn sentence(&self) -> String {
        match self {
            Self::Docker(error) => error.sentence(),
            Self::Folder { .. } => self.to_string(),
        }
    }
}

impl From<StorageError> for Failure {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Docker(error) => error.into(),
            StorageError::Folder { .. } => error.sentence().into(),
        }
    }
}

impl Storage {
    /// Loads the lists of folders and known data from the agent's data folder.
    pub fn load(docker: Arc<dyn Engine>, data_dir: &Path) -> Self {
        let read_permits = Arc::new(Semaphore::new(READS_MAX));
        let known = Arc::new(KnownData::load(data_dir));
        let folders = Arc::new(Folders::load(data_dir, Arc::clone(&known)));
        Self { docker, folders, known, read_permits }
    }

    /// Returns the managed folders.
    pub fn folders(&self) -> &Folders {
        &self.folders
    }

    /// Runs a blocking operation on a folder.
    pub async fn on_folder<T: Send + 'static>(
        &self,
        path: &str,
        work: impl FnOnce(&Folders, &str) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (folders, name) = (Arc::clone(&self.folders), path.to_owned());
        let result = blocking(move || work(&folders, &name)).await;
        result.map_err(|cause| StorageError::Folder { path: path.to_owned(), cause })
    }

    /// Returns a volume or managed folder. Other paths count as missing.
    pub async fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, StorageError> {
        if !is_path_name(name) {
            return Ok(self.docker.volume(name).await?);
        }
        let find = |folders: &Folders, path: &str| {
            folders.has(path)?.then(|| folders.location(path)).transpose()
        };
        Ok(self.on_folder(name, find).await?.map(|folder| VolumeInfo {
            driver: "local".to_owned(),
            folder: folder.into(),
            ..VolumeInfo::default()
        }))
    }

    /// Returns muster's volumes and folders.
    pub async fn volumes(&self) -> Result<Vec<Labelled>, EngineError> {
        Ok([self.docker.volumes().await?, self.folders.all()].concat())
    }

    /// Returns all volumes, including those of other programs, and the managed folders.
    pub async fn local_volumes(&self, with_size: bool) -> Result<Vec<LocalVolume>, StorageError> {
        let mut all = self.docker.local_volumes(with_size).await?;
        let deadline = Instant::now() + MEASURE_TIMEOUT;
        for Labelled { name, app, .. } in self.folders.all() {
            let measure = move |_: &Folders, path: &str| {
                let has_time = || with_size && Instant::now() < deadline;
                let usage = disk_usage_while(path.as_ref(), has_time);
                Ok(has_time().then_some(usage.bytes))
            };
            let size = self.on_folder(&name, measure).await?;
            let containers = self.volume_users(&name).await?;
            all.push(LocalVolume {
                name,
                driver: "local".to_owned(),
                app: Some(app.as_str().into()),
                size,
                containers,
            });
        }
        Ok(all)
    }

    /// Creates a volume or folder unless muster has it. Fails if something else is at the path of a folder.
    pub async fn ensure_volume(&self, volume: &CreateVolume) -> Result<(), StorageError> {
        let CreateVolume { app, key, spec } = volume.clone();
        if !is_path_name(&spec.name) {
            self.require_volume_disk(&spec.name).await?;
            return Ok(self.docker.ensure_volume(volume).await?);
        }
        let labelled = Labelled { name: spec.name.clone(), app, key };
        let create = move |folders: &Folders, path: &str| {
            let labels = (labelled.app.clone(), labelled.key.clone());
            folders.create(path, labels, original_of(&labelled))
        };
        self.on_folder(&spec.name, create).await
    }

    /// Puts a folder or file in the place of the empty folder of a volume or path. Replaces nothing else.
    pub async fn rename(&self, from: PathBuf, to: PathBuf) -> Result<(), Failure> {
        let folders = Arc::clone(&self.folders);
        blocking(move || folders.rename(&from, &to)).await.map_err(|error| write_failure(&error))
    }

    /// Fails if data of another host will not fit into its place. Space only runs out with a mount point, because its
    /// copies are on another file system. `size` may block.
    pub async fn check_room(
        &self,
        name: &str,
        size: impl FnOnce() -> u64 + Send + 'static,
    ) -> Result<(), Failure> {
        if is_path_name(name) {
            let (folders, path) = (Arc::clone(&self.folders), name.to_owned());
            blocking(move || folders.check_room(&path, size))
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Undoes or completes a replacement of the files in a mount point that a crash has interrupted.
    pub async fn recover_folders(&self) -> io::Result<()> {
        let folders = Arc::clone(&self.folders);
        blocking(move || folders.recover()).await
    }

    /// Deletes a volume or a copy of a folder that muster has created. Never deletes files in the folder itself.
    pub async fn remove_volume(&self, name: &str) -> Result<(), StorageError> {
        if is_path_name(name) {
            let user = self.volume_users(name).await?.pop_first();
            let remove = move |folders: &Folders, path: &str| match user {
                Some(user) => Err(io::Error::other(format!("container `{user}` uses it"))),
                None => folders.remove(path),
            };
            self.on_folder(name, remove).await?;
        } else {
            self.docker.remove_volume(name).await?;
        }
        self.unlist(name).await;
        Ok(())
    }

    /// Like [`Storage::remove_volume`], but also deletes volumes of other programs.
    pub async fn discard_volume(&self, name: &str) -> Result<(), StorageError> {
        if is_path_name(name) {
            return self.remove_volume(name).await;
        }
        self.docker.discard_volume(name).await?;
        self.unlist(name).await;
        Ok(())
    }

    /// Returns the containers that mount a volume or folder and are not stopped.
    pub async fn volume_users(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        let mut all = BTreeSet::new();
        for name in self.aliases(name).await {
            all.extend(self.docker.volume_users(&name).await?);
        }
        Ok(all)
    }

    /// Returns the running containers that can write to a volume or folder.
    pub async fn volume_writers(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        let mut all = BTreeSet::new();
        for name in self.aliases(name).await {
            all.extend(self.docker.volume_writers(&name).await?);
        }
        Ok(all)
    }

    /// Returns a name, and the target if it is a link, which other containers may mount directly.
    async fn aliases(&self, name: &str) -> BTreeSet<String> {
        let mut all = BTreeSet::from([name.to_owned()]);
        if is_path_name(name) {
            all.extend(self.on_folder(name, Folders::location).await);
        }
        all
    }
}

/// Returns the path that a folder is a copy of.
fn original_of(copy: &Labelled) -> Option<&str> {
    if copy.name == copy.key {
        return None;
    }
    if copy.app == PART_APP {
        return copy.key.split_once(':').map(|(_, original)| original);
    }
    if copy.app == aside::APP {
        let (original, _) = aside::split(&copy.name)?;
        let is_partial = copy.key == aside::Reason::PartialSnapshot.key();
        return if is_partial { original.strip_suffix(".partial") } else { Some(original) };
    }
    moves::destination(&copy.name).or_else(|| Some(copy.name.rsplit_once(TEMP_INFIX)?.0))
}

/// Returns a volume that has a folder on this host.
pub async fn find(storage: &Storage, name: &str) -> Result<VolumeInfo, Failure> {
    let found = storage.volume(name).await?.filter(|found| found.folder.is_absolute());
    found.ok_or_else(|| format!("volume `{name}` has no folder on this host").into())
}

/// Returns the folder of a volume whose files are always there. Fails if it does not have the data that it had before.
pub async fn plain_folder(storage: &Storage, name: &str) -> Result<PathBuf, String> {
    storage.verify(name).await?;
    unverified_folder(storage, name).await
}

/// Like [`plain_folder`], for a caller that replaces its content.
pub async fn unverified_folder(storage: &Storage, name: &str) -> Result<PathBuf, String> {
    let found = storage.volume(name).await.map_err(|error| error.sentence())?;
    let found = found.ok_or_else(|| "it does not exist on this host".to_owned())?;
    found.plain_folder().ok_or_else(|| "it has a driver or driver options".to_owned())
}
