//! Renames folders durably, outside of the async runtime.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use muster_model::{Failure, is_path_name};
use muster_sync::SINGLE_FILE;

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
    let rename = move || {
        if !from.symlink_metadata()?.is_dir() {
            std::fs::remove_dir(&to)?;
        }
        std::fs::rename(&from, &to)?;
        sync_parents([&from, &to])
    };
    blocking(rename).await.map_err(|error| write_failure(&error))
}

/// Writes the names of renamed folders to the disk, which must happen before a container writes to them.
pub fn sync_parents(folders: [&Path; 2]) -> io::Result<()> {
    let mut parents = folders.into_iter().filter_map(Path::parent);
    parents.try_for_each(|folder| std::fs::File::open(folder)?.sync_all())
}
