//! Renames folders durably, outside of the async runtime.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use muster_logic::host::disk_pressure::Space;
use muster_model::{Failure, is_path_name};
use muster_sync::{SINGLE_FILE, if_exists};

const LOST_AND_FOUND: &str = "lost+found";

/// Accesses the disk in a thread of its own.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Describes an error for users.
pub fn write_failure(error: &io::Error) -> Failure {
    Failure::from(format!("cannot write to a volume: {error}"))
}

/// Returns the data in a copy of the volume or path `name`: the folder, or its only entry if the original is a file.
pub async fn content(name: &str, copy: PathBuf) -> Result<PathBuf, Failure> {
    if !is_path_name(name) {
        return Ok(copy);
    }
    let unwrap = move || {
        let file = copy.join(SINGLE_FILE);
        let is_file = file.symlink_metadata().is_ok_and(|found| found.is_file());
        Ok(if is_file && copy.read_dir()?.nth(1).is_none() { file } else { copy })
    };
    blocking(unwrap).await.map_err(|error| write_failure(&error))
}

/// Puts a folder or file in the place of an empty folder on the same file system. Replaces nothing else.
pub async fn rename(from: PathBuf, to: PathBuf) -> Result<(), Failure> {
    blocking(move || replace_empty(&from, &to)).await.map_err(|error| write_failure(&error))
}

/// Like [`rename`], but blocks.
pub(crate) fn replace_empty(from: &Path, to: &Path) -> io::Result<()> {
    clear_blank(to)?;
    if !from.symlink_metadata()?.is_dir() {
        fs::remove_dir(to)?;
    }
    fs::rename(from, to)?;
    sync_parent(from).and_then(|()| sync_parent(to))
}

/// Writes the name of a renamed folder to the disk, which must happen before a container writes to it.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// Returns true if a folder is empty, or has only the empty `lost+found` of a new file system.
pub(crate) fn is_blank(folder: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let is_of_file_system = entry.file_name() == LOST_AND_FOUND && entry.file_type()?.is_dir();
        if !is_of_file_system || fs::read_dir(entry.path())?.next().is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Makes a blank folder empty. Leaves anything else alone.
pub(crate) fn clear_blank(folder: &Path) -> io::Result<()> {
    if if_exists(is_blank(folder))? == Some(true) {
        if_exists(fs::remove_dir(folder.join(LOST_AND_FOUND)))?;
    }
    Ok(())
}

/// Removes the cache that a copy into a folder has left beside it.
pub(crate) fn remove_index(folder: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(muster_sync::index_path(folder))).map(drop)
}

/// Returns the free disk space of a folder, or `None` if it cannot be determined.
pub fn space_of(folder: &Path) -> Option<Space> {
    muster_os::disk_space(folder).map(|(free, size)| Space { free, size })
}
