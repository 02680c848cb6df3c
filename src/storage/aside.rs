//! Sets data aside instead of deleting it. See [`muster_logic::volumes::aside`].
//!
//! Data only moves by [`Storage::rename`], so it is complete under one name at every moment.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk;
use crate::size::disk_usage;
use crate::storage::Storage;
use crate::storage::find;
use muster_docker::CreateVolume;
use muster_logic::host::operation::Failure;
pub use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::aside::{APP, SetAsideVolume};
use muster_model::{VolumeSpec, WallSeconds, is_path_name};

/// A volume that was emptied this often within a week is a queue or a cache.
const SCRATCH_THRESHOLD: usize = 3;

/// Creates an empty volume for data of the volume `original`. Returns its name and folder.
///
/// # Errors
///
/// If Docker does not respond.
pub async fn create(
    storage: &Storage,
    original: &str,
    reason: Reason,
    at: WallSeconds,
) -> Result<(String, PathBuf), Failure> {
    let mut aside = SetAsideVolume { original: original.to_owned(), reason, at };
    while storage.volume(&aside.name()).await?.is_some() {
        aside.at.0 += 1;
    }
    let name = aside.name();
    let spec = VolumeSpec { name: name.clone(), ..VolumeSpec::default() };
    let volume = CreateVolume { app: APP.to_owned(), key: reason.key().to_owned(), spec };
    storage.ensure_volume(&volume).await?;
    let folder = find(storage, &name).await?.folder;
    Ok((name, folder))
}

/// Moves a folder with data of the volume `original` into a new volume. Returns the new path, or `None` if the folder
/// is empty and not left by a move.
///
/// # Errors
///
/// If Docker does not respond, or the folder is on another file system. The folder then stays where it is.
pub async fn set_folder_aside(
    storage: &Storage,
    (original, content): (&str, PathBuf),
    reason: Reason,
    at: WallSeconds,
) -> Result<Option<PathBuf>, Failure> {
    // Keep even an empty folder, so that a failover can distinguish it from a deleted one.
    let is_fallback = reason == Reason::Moved && is_path_name(original);
    if !is_fallback && is_empty(&content).await? {
        return Ok(None);
    }
    let content = disk::content(original, content).await?;
    let (name, folder) = create(storage, original, reason, at).await?;
    if let Err(failure) = storage.rename(content, folder.clone()).await {
        // The rename may have succeeded, and only the sync have failed.
        if is_empty(&folder).await? {
            storage.remove_volume(&name).await?;
        }
        return Err(failure);
    }
    if is_path_name(original) {
        // Once the original has left, only this record shows that its path belongs on a disk that may not be mounted.
        storage.note_disk(&name).await?;
    }
    tracing::warn!(volume = original, aside = name, "set aside: {}", reason.describe());
    Ok(Some(folder))
}

/// Returns true if a volume is emptied routinely, and `content` is not much larger than what it held before.
///
/// # Errors
///
/// If Docker does not respond.
pub async fn is_scratch(
    storage: &Storage,
    volume: &str,
    content: PathBuf,
) -> Result<bool, Failure> {
    let mut earlier = Vec::new();
    for old in list(storage).await? {
        if old.original == volume && old.reason == Reason::Emptied {
            earlier.push(find(storage, &old.name()).await?.folder);
        }
    }
    if earlier.len() < SCRATCH_THRESHOLD {
        return Ok(false);
    }
    let is_small = move || {
        let largest = earlier.iter().map(|folder| disk_usage(folder).bytes).max();
        Ok(disk_usage(&content).bytes / 2 <= largest.unwrap_or_default())
    };
    Ok(disk::blocking(is_small).await.map_err(|error| error.to_string())?)
}

/// Removes a volume, and keeps its data in a new volume. Returns the new volume's folder, or `None` if there is no
/// data.
///
/// # Errors
///
/// If a container uses the volume, or only its driver can access the data.
pub async fn set_aside(
    storage: &Storage,
    name: &str,
    reason: Reason,
    at: WallSeconds,
) -> Result<Option<PathBuf>, Failure> {
    if storage.volume(name).await?.is_none() {
        storage.unlist(name).await;
        return Ok(None);
    }
    let folder = move_content_aside(storage, name, reason, at).await?;
    // Docker Compose may have created the volume.
    storage.discard_volume(name).await?;
    Ok(folder)
}

/// Like [`set_aside`], but for a caller that refills the volume. Docker cannot remove a volume that a stopped container
/// mounts, so in that case a plain muster volume is only emptied.
///
/// # Errors
///
/// See [`set_aside`].
pub async fn make_room(
    storage: &Storage,
    name: &str,
    reason: Reason,
    at: WallSeconds,
) -> Result<(), Failure> {
    let Some(volume) = storage.volume(name).await? else { return Ok(()) };
    let all = storage.local_volumes(false).await?;
    let Some(user) = all.iter().find(|one| one.name == name).and_then(|one| one.containers.first())
    else {
        return set_aside(storage, name, reason, at).await.map(drop);
    };
    if !volume.options.is_empty() || storage.volumes().await?.iter().all(|own| own.name != name) {
        return Err(format!("container `{user}` mounts the old volume `{name}`; remove it").into());
    }
    move_content_aside(storage, name, reason, at).await.map(drop)
}

async fn move_content_aside(
    storage: &Storage,
    name: &str,
    reason: Reason,
    at: WallSeconds,
) -> Result<Option<PathBuf>, Failure> {
    if let Some(user) = storage.volume_users(name).await?.first() {
        return Err(format!("container `{user}` is still using volume `{name}`").into());
    }
    let volume = find(storage, name).await?;
    if volume.driver != "local" {
        return Err(format!("cannot make a local copy of volume `{name}`: it has a driver").into());
    }
    // With options, the data is outside the volume and stays there.
    match volume.options.is_empty() {
        true => set_folder_aside(storage, (name, volume.folder), reason, at).await,
        false => Ok(None),
    }
}

/// Returns true if a folder does not exist, or has nothing but an empty `lost+found`.
pub async fn is_empty(folder: &Path) -> Result<bool, Failure> {
    let path = folder.to_owned();
    match disk::blocking(move || disk::is_blank(&path)).await {
        Ok(is_blank) => Ok(is_blank),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(false),
        Err(error) => Err(format!("cannot read `{}`: {error}", folder.display()).into()),
    }
}

/// Returns the data that was set aside on this host.
///
/// # Errors
///
/// If Docker does not respond.
pub async fn list(storage: &Storage) -> Result<Vec<SetAsideVolume>, Failure> {
    let all = storage.volumes().await?;
    Ok(all.iter().filter_map(|one| SetAsideVolume::of(&one.name, &one.app, &one.key)).collect())
}
