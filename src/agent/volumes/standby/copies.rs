//! Volumes with standby copies. Each has a folder for every copied volume, so that all of them change together. The
//! journal is beside these folders, where no container sees it.

use std::io;
use std::path::PathBuf;

use muster_docker::CreateVolume;
use muster_docker::dynamic::Engine;
use muster_logic::volumes::standby::SUFFIX;
use muster_model::{StandbyCopy, VolumeSpec};

/// Key of these volumes. No Compose file can have it.
pub(super) const KEY: &str = "muster:standby";
/// Folder with the journal.
const JOURNAL: &str = "muster-journal";

/// Returns the name of a copy by that of its volume.
pub(crate) fn name_of(volume: &str) -> Option<&str> {
    volume.strip_suffix(SUFFIX)
}

/// Returns the name of the volume with a copy.
pub(super) fn volume_of(name: &str) -> String {
    format!("{name}{SUFFIX}")
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CopyLocation {
    /// Folder with a folder for each volume.
    pub(super) root: PathBuf,
    /// Folder with the journal.
    pub(super) journal: PathBuf,
}

impl CopyLocation {
    /// Returns the place of a copy on this host, if there is one. A volume of the user with its name does not count.
    pub(super) async fn find(engine: &dyn Engine, name: &str) -> Result<Option<Self>, String> {
        let all = engine.volumes().await.map_err(|error| error.sentence())?;
        if !all.iter().any(|one| one.name == volume_of(name) && one.key == KEY) {
            return Ok(None);
        }
        let found = engine.volume(&volume_of(name)).await.map_err(|error| error.sentence())?;
        let folder = found.map(|found| found.folder).filter(|folder| folder.is_absolute());
        Ok(folder.and_then(|root| Some(Self { journal: root.parent()?.join(JOURNAL), root })))
    }

    /// Creates the volume for a copy if it does not exist.
    pub(super) async fn create(engine: &dyn Engine, app: &str, name: &str) -> Result<Self, String> {
        let spec = VolumeSpec { name: volume_of(name), ..VolumeSpec::default() };
        let volume = CreateVolume { app: app.to_owned(), key: KEY.to_owned(), spec };
        engine.ensure_volume(&volume).await.map_err(|error| error.sentence())?;
        let location = Self::find(engine, name).await?;
        location.ok_or_else(|| {
            format!("the copy needs the name `{}`, but another volume has it", volume.spec.name)
        })
    }

    /// Completes an interrupted update. Returns the state of the copy, or `None` if it was never complete.
    pub(super) async fn complete(&self) -> Result<Option<StandbyCopy>, String> {
        let Self { root, journal } = self.clone();
        let note = blocking(move || muster_sync::apply(&root, &journal)).await?;
        note.map(|note| serde_json::from_str(&note)).transpose().map_err(|error| error.to_string())
    }
}

/// Accesses the disk in a thread of its own, and returns an error as text.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    crate::volumes::blocking(work).await.map_err(|error| error.to_string())
}
