//! Temporary volumes of backups and restores. Each has a new random name, so it cannot be one that a user has or will
//! declare, and only its label says that it may be removed.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::disk::blocking;
use crate::storage::{Storage, TEMP_INFIX, plain_folder};
use muster_docker::CreateVolume;
use muster_model::{BACKUP_APP, VolumeSpec};

/// Key in the labels of temporary volumes, including those of older versions. No Compose file can have it.
const KEY: &str = "muster:temporary";

/// A temporary volume.
#[derive(Debug)]
pub struct TempVolume {
    /// The volume's name in Docker.
    pub name: String,
    /// The folder with its files.
    pub folder: PathBuf,
}

impl TempVolume {
    /// Creates an empty temporary volume for the volume `original`.
    pub async fn create(storage: &Storage, original: &str) -> Result<Self, String> {
        let name = format!("{original}{TEMP_INFIX}{:016x}", rand::random::<u64>());
        let spec = VolumeSpec { name: name.clone(), ..VolumeSpec::default() };
        let volume = CreateVolume { app: BACKUP_APP.to_owned(), key: KEY.to_owned(), spec };
        storage.ensure_volume(&volume).await.map_err(|error| error.sentence())?;
        Ok(Self { folder: plain_folder(storage, &name).await?, name })
    }

    /// Deletes the volume. If that fails, the next backup tries again.
    pub async fn remove(self, storage: &Storage) {
        remove(storage, &self.name).await;
    }
}

/// Returns the volume that a temporary one belongs to, judging by its name. Never a reason to remove a volume.
pub fn original_of(name: &str) -> Option<&str> {
    name.rsplit_once(TEMP_INFIX).map(|(original, _)| original)
}

/// Removes all temporary volumes except those in `kept`. No backup or restore may be running.
pub async fn remove_all(storage: &Storage, kept: &BTreeSet<&str>) -> Result<(), String> {
    let volumes = storage.volumes().await.map_err(|error| error.sentence())?;
    for volume in volumes.iter().filter(|one| one.key == KEY && !kept.contains(&*one.name)) {
        remove(storage, &volume.name).await;
    }
    Ok(())
}

/// If this fails, the next backup tries again.
async fn remove(storage: &Storage, name: &str) {
    if let Err(reason) = delete_contents(storage, name).await {
        tracing::debug!(volume = name, reason, "cannot empty a temporary volume");
    }
    if let Err(error) = storage.remove_volume(name).await {
        tracing::warn!(volume = name, %error, "cannot remove a temporary volume");
    }
}

/// Deletes the files of an unused volume. Docker would lock all other volumes while it deletes them, which takes
/// minutes for millions of files.
async fn delete_contents(storage: &Storage, name: &str) -> Result<(), String> {
    let users = storage.volume_users(name).await.map_err(|error| error.sentence())?;
    if let Some(user) = users.first() {
        return Err(format!("container `{user}` uses it"));
    }
    let folder = plain_folder(storage, name).await?;
    blocking(move || muster_sync::empty_folder(&folder)).await.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_docker::fake::FakeEngine;

    #[tokio::test]
    async fn only_the_label_makes_a_volume_temporary() {
        let (engine, state) =
            (std::sync::Arc::new(FakeEngine::default()), tempfile::tempdir().unwrap());
        let storage = Storage::load(engine.clone(), state.path());
        for (name, app, key) in [
            ("shop_db.backup", "shop", "db.backup"),
            ("shop_db.backup-0123456789abcdef", "shop", "db.backup-0123456789abcdef"),
            ("shop_old.backup", BACKUP_APP, KEY),
            ("shop_new.backup-0123456789abcdef", BACKUP_APP, KEY),
            ("kept", BACKUP_APP, KEY),
        ] {
            let spec = VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() };
            let volume = CreateVolume { app: app.to_owned(), key: key.to_owned(), spec };
            storage.ensure_volume(&volume).await.unwrap();
        }
        remove_all(&storage, &["kept"].into()).await.unwrap();
        let left: Vec<String> =
            storage.volumes().await.unwrap().into_iter().map(|one| one.name).collect();
        assert_eq!(left, ["kept", "shop_db.backup", "shop_db.backup-0123456789abcdef"]);
    }
}
