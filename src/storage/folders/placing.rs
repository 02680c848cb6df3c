//! Puts files in the place of a volume or folder in one step, whether or not that is a mount point. All methods block.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::Folders;
use super::links::resolve_parents;
use crate::disk::{is_blank, replace_empty, sync_parent};
use crate::mounts::is_mount_point;
use crate::swaps::check_fit;

impl Folders {
    /// Puts a folder or file in the place of an empty folder. Replaces nothing else. A mount point stays, and is empty if it
    /// was the source.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let Some((mount, other)) = self.with_mount_point(from, to)? else {
            return replace_empty(from, to);
        };
        if !is_blank(to)? {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        self.swaps.exchange(&mount, &other)?;
        if !is_mount_point(from)? {
            muster_sync::empty_folder(from)?;
            fs::remove_dir(from)?;
        }
        Ok(())
    }

    /// Exchanges two folders or files, durably.
    pub fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        if let Some((mount, other)) = self.with_mount_point(one, other)? {
            return self.swaps.exchange(&mount, &other);
        }
        renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?;
        sync_parent(one).and_then(|()| sync_parent(other))
    }

    /// Fails if a path leads to a mount point with less free space than `size` returns.
    pub(crate) fn check_room(&self, path: &str, size: impl FnOnce() -> u64) -> io::Result<()> {
        if self.is_mount_point(path)? { check_fit(path.as_ref(), size()) } else { Ok(()) }
    }

    /// Returns true if a path leads to a mount point.
    pub(crate) fn is_mount_point(&self, path: &str) -> io::Result<bool> {
        is_mount_point(self.location(path)?.as_ref())
    }

    /// Undoes or completes what a crash has interrupted in a mount point.
    pub(crate) fn recover(&self) -> io::Result<()> {
        self.swaps.recover()
    }

    /// Fails while the files at a path are being replaced.
    pub fn check_settled(&self, path: &str) -> io::Result<()> {
        if self.swaps.is_idle() {
            return Ok(());
        }
        self.swaps.check(resolve_parents(&self.location(path)?)?.as_ref())
    }

    /// Returns the real paths if one of them is a mount point, with the mount point first.
    fn with_mount_point(&self, one: &Path, other: &Path) -> io::Result<Option<(PathBuf, PathBuf)>> {
        let real = |path: &Path| resolve_parents(&path.to_string_lossy()).map(PathBuf::from);
        for (mount, other) in [(one, other), (other, one)] {
            // A disk that is missing must not pass for a plain folder.
            self.check_settled(&mount.to_string_lossy())?;
            // Only managed folders are checked for an unfinished swap, but not Docker's volumes.
            if !muster_sync::is_docker_data(mount) && is_mount_point(mount)? {
                return Ok(Some((real(mount)?, real(other)?)));
            }
        }
        Ok(None)
    }
}
