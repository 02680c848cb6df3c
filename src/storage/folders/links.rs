//! Symbolic links at managed paths: the links of users, which lead to the files, and the marker that takes the place of
//! a folder that has moved away. All functions block.
//!
//! The marker is a dangling link that names the new host. Nothing can be created through it, so neither Docker nor a
//! person can start over there by accident.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::disk::sync_parent;
use muster_sync::if_exists;

/// Target of the marker, followed by the name of the host.
const MARKER_PREFIX: &str = "/proc/muster/moved-to-";
/// Maximum number of links in a row, as in Linux.
const LINKS_MAX: usize = 40;

/// Follows the links at a path, as a bind mount does, but stops at a marker. The result need not exist.
pub(super) fn follow(path: &str) -> io::Result<String> {
    let mut current = path.to_owned();
    for _ in 0..LINKS_MAX {
        let target = fs::read_link(&current).ok().filter(|_| marker(&current).is_none());
        let Some(target) = target else { return Ok(current) };
        let next: PathBuf = Path::new(&current).with_file_name(target).components().collect();
        current = match next.file_name() {
            Some(_) => resolve_parents(&next.to_string_lossy())?,
            None => next.canonicalize()?.to_string_lossy().into_owned(),
        };
    }
    Err(Errno::LOOP.into())
}

/// Resolves the links in the parents of a path that exist.
pub(super) fn resolve_parents(path: &str) -> io::Result<String> {
    for (end, _) in path.rmatch_indices('/').filter(|(end, _)| *end > 0) {
        if let Some(parent) = if_exists(fs::canonicalize(&path[..end]))? {
            return Ok(parent.join(&path[end + 1..]).to_string_lossy().into_owned());
        }
    }
    Ok(path.to_owned())
}

/// Returns true if a path leads to anything but a marker.
pub fn exists(path: &str) -> io::Result<bool> {
    let path = follow(path)?;
    Ok(if_exists(fs::symlink_metadata(&path))?.is_some() && marker(&path).is_none())
}

/// Returns true for a link that is not a marker.
pub(super) fn is_link(path: &str) -> bool {
    Path::new(path).is_symlink() && marker(path).is_none()
}

/// Returns the host that the marker at a path names.
pub(super) fn marker(path: &str) -> Option<String> {
    Some(fs::read_link(path).ok()?.to_str()?.strip_prefix(MARKER_PREFIX)?.to_owned())
}

/// Leaves a marker where a path leads, unless something else is there.
pub(super) fn set_marker(path: &str, host: &str) -> io::Result<()> {
    let path = follow(path)?;
    if exists(&path)? || marker(&path).as_deref() == Some(host) {
        return Ok(());
    }
    remove_marker(&path)?;
    let created = symlink(format!("{MARKER_PREFIX}{host}"), &path);
    // The user may have removed the project folder.
    if_exists(created.and_then(|()| sync_parent(path.as_ref()))).map(drop)
}

/// Removes the marker that a path leads to, if any.
pub fn remove_marker(path: &str) -> io::Result<()> {
    let path = follow(path)?;
    marker(&path).map_or(Ok(()), |_| fs::remove_file(path))
}
