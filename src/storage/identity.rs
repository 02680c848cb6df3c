//! Checks whether a path still holds the same data. All functions block.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::inspect::inspect_volume;
use crate::mounts::{MOUNT_TABLE, is_in_memory, is_mounted, mount_above, read_only_disks, share};
use muster_sync::{Likeness, Mark, if_exists};

/// A folder or file as it was last seen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) path: PathBuf,
    pub(crate) mark: Mark,
    /// The mount point of the data's file system.
    pub(crate) disk: String,
    /// The creation time of that file system's root, which distinguishes it from other file systems mounted there.
    formatted: Option<(i64, u32)>,
    /// Whether that file system accepted writes.
    pub(crate) was_writable: bool,
}

/// Why data counts as missing. Each message completes a sentence that begins with its name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Absence {
    /// Nothing is mounted where the data's disk was.
    #[error("has disappeared: its disk `{0}` is not mounted")]
    NotMounted(String),
    /// The data is new, and would be created in the place of a disk that has other data.
    #[error("belongs on the disk `{0}`, which is not mounted")]
    AwaitsDisk(String),
    /// Nothing, or only an empty folder, is in its place on this disk.
    #[error("has disappeared from the disk `{0}`")]
    Gone(String),
    /// The volume is intact, but its disk was mounted after Docker started.
    #[error("is on the disk `{0}`, but Docker has not loaded it: run `systemctl restart docker`")]
    UnknownToDocker(String),
    /// Other files are in the data's place on this disk.
    #[error("has been replaced by other files on the disk `{0}`")]
    Replaced(String),
    /// The data's path leads to another file system, which is mounted here.
    #[error("has disappeared: another disk is in its place at `{0}`")]
    OtherDisk(String),
    /// This disk has an earlier state of the data.
    #[error("has been rolled back to an older state on the disk `{0}`")]
    Older(String),
    /// A copy with the data's label is in its place on this disk. The copy may be incomplete: `rsync` copies the label
    /// first.
    #[error("has been replaced by a copy on the disk `{0}`")]
    Copied(String),
    /// The data is there, but this disk has stopped accepting writes.
    #[error("cannot be written: its disk `{0}` has become read-only")]
    ReadOnly(String),
    /// Reading the disk failed with this error.
    #[error("cannot be read from the disk `{0}`: {1}")]
    Unreadable(String, String),
}

impl Absence {
    /// Returns true if a person has put other files in the data's place. No fault of a disk does that.
    pub fn is_replacement(&self) -> bool {
        matches!(self, Self::Replaced(_) | Self::Copied(_))
    }

    /// Returns true if there is no working disk in the data's place, so that nothing may be written there.
    pub fn lacks_disk(&self) -> bool {
        match self {
            Self::NotMounted(_)
            | Self::AwaitsDisk(_)
            | Self::UnknownToDocker(_)
            | Self::ReadOnly(_)
            | Self::Unreadable(..) => true,
            Self::Gone(_)
            | Self::Replaced(_)
            | Self::Copied(_)
            | Self::OtherDisk(_)
            | Self::Older(_) => false,
        }
    }
}

impl Identity {
    /// Identifies what is at a path, and with `advance`, raises its sequence number first. Returns `None` if there is
    /// nothing to look after: no folder or file, or one that is in memory or on a file server.
    pub(crate) fn take(path: &Path, advance: bool) -> io::Result<Option<Self>> {
        let mounts = fs::read_to_string(MOUNT_TABLE)?;
        let Some(real) = resolve(path, &mounts)? else { return Ok(None) };
        let kind = fs::metadata(path)?.file_type();
        if share(&real, &mounts).is_some()
            || is_in_memory(&real, &mounts)
            || !kind.is_dir() && !kind.is_file()
        {
            return Ok(None);
        }
        let mark = if advance { Mark::advance(path) } else { Mark::read(path) }?;
        let (disk, formatted) = disk_of(&real, &mounts)?;
        let was_writable = read_only_disks(&mounts).all(|at| at != disk);
        Ok(Some(Self { path: path.to_owned(), mark, disk, formatted, was_writable }))
    }

    /// Returns true if the data is where it was. Costs two system calls.
    pub(crate) fn is_in_place(&self) -> bool {
        Mark::read(&self.path).is_ok_and(|found| {
            self.mark.compare(&found) == Likeness::Same && !self.mark.is_recreated(&found)
        })
    }

    /// Looks for the data at its current path. The path is `None` for a volume that Docker no longer has.
    pub(crate) fn verify(&self, path: Option<&Path>) -> Result<(), Absence> {
        let unreadable =
            |error: io::Error| Absence::Unreadable(self.disk.clone(), error.to_string());
        self.compare(path).map_err(unreadable)?.map_or(Ok(()), Err)
    }

    fn compare(&self, path: Option<&Path>) -> io::Result<Option<Absence>> {
        let mounts = fs::read_to_string(MOUNT_TABLE)?;
        let real = path.map_or(Ok(None), |path| resolve(path, &mounts))?;
        // A file server has guards of its own.
        if real.as_ref().is_some_and(|real| share(real, &mounts).is_some()) {
            return Ok(None);
        }
        let found = real.as_ref().map(|real| Mark::read(real.as_ref())).transpose()?;
        let likeness = found.map(|found| self.mark.compare(&found));
        let is_copy = found.is_some_and(|found| self.mark.is_recreated(&found));
        let disk = self.disk.clone();
        let absence = match (likeness, real) {
            (Some(Likeness::Same), Some(real)) if is_copy => {
                Absence::Copied(disk_of(&real, &mounts)?.0)
            }
            (Some(Likeness::Same), _) => {
                let has_failed = self.was_writable && read_only_disks(&mounts).any(|at| at == disk);
                return Ok(has_failed.then_some(Absence::ReadOnly(disk)));
            }
            _ if !is_mounted(&disk, &mounts) => Absence::NotMounted(disk),
            (Some(Likeness::Older), _) if !is_copy => Absence::Older(disk),
            (_, None) if path.is_none() && self.is_in_place() => Absence::UnknownToDocker(disk),
            (_, None) => Absence::Gone(disk),
            (_, Some(real)) => match disk_of(&real, &mounts)? {
                (other, formatted) if (&other, formatted) != (&disk, self.formatted) => {
                    Absence::OtherDisk(other)
                }
                _ if has_files(real.as_ref())? => Absence::Replaced(disk),
                _ => Absence::Gone(disk),
            },
        };
        Ok(Some(absence))
    }
}

/// Returns true if the path is a file or contains any. Ignores empty directories, which Docker creates.
pub(crate) fn has_files(path: &Path) -> io::Result<bool> {
    // The deadline keeps the inspection from reading any content.
    Ok(inspect_volume(path, Instant::now())?.is_some_and(|found| !found.empty))
}

/// Follows the links in a path. Returns `None` if nothing is there. Does not access a file server, which may be down.
fn resolve(path: &Path, mounts: &str) -> io::Result<Option<String>> {
    let text = path.to_string_lossy();
    if share(&text, mounts).is_some() {
        return Ok(Some(text.into_owned()));
    }
    Ok(if_exists(fs::canonicalize(path))?.map(|real| real.to_string_lossy().into_owned()))
}

/// Returns the mount point above a path without links, and the creation time of its root.
fn disk_of(real: &str, mounts: &str) -> io::Result<(String, Option<(i64, u32)>)> {
    let disk = mount_above(real, mounts);
    let formatted = Mark::read(disk.as_ref())?.created;
    Ok((disk, formatted))
}
