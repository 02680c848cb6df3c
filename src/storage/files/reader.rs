//! Opens and reads files below a folder that containers may change at any time. The kernel resolves each path in one
//! step, and every check is on the open descriptor. All functions block.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;

use super::{Chunk, Version};
use crate::folders::Folders;
use muster_model::{VolumeContent, VolumeEntry, VolumeEntryKind};
use muster_sync::if_exists;

/// Maximum number of entries in a response. A filter finds the others.
pub(super) const ENTRIES_MAX: usize = 1000;
/// Maximum number of names to read from one folder, which takes a few seconds.
const SCAN_MAX: usize = 1_000_000;
/// Maximum size of a preview in bytes.
pub(super) const PREVIEW_MAX: u64 = 128 * 1024;
/// Size of a chunk in bytes, small enough for one request on a slow link.
pub(super) const CHUNK_SIZE: u64 = 1024 * 1024;

/// Locates a file without opening it, which could block on a pipe or trigger a device.
const LOCATE: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// Locates the top of a volume, or of one of `folders`. Its parents may be links, as for Docker.
pub(super) fn open_root(path: &Path, folders: Option<&Folders>) -> io::Result<File> {
    let root = File::from(rustix::fs::open(path, LOCATE, Mode::empty())?);
    // A parent may have been replaced since the path was checked.
    let real = fs::read_link(descriptor_path(&root))?;
    match folders.map_or(Ok(None), |folders| folders.obstacle(&real.to_string_lossy()))? {
        Some(reason) => Err(io::Error::other(format!("it {reason}"))),
        None => Ok(root),
    }
}

/// Opens a folder or regular file below `root`, without crossing a link or a mount point.
pub(super) fn open(root: File, path: &str) -> io::Result<File> {
    let inside = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    let found = match path.trim_matches('/') {
        "" => root,
        path => openat2(&root, path, LOCATE, Mode::empty(), inside)?.into(),
    };
    let kind = found.metadata()?.file_type();
    if kind.is_symlink() {
        return Err(Errno::LOOP.into());
    }
    if !kind.is_file() && !kind.is_dir() {
        return Err(io::Error::other("it is a socket, pipe or device"));
    }
    // A lease on the file would block.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(descriptor_path(&found), flags, Mode::empty())?.into())
}

/// Returns a path that leads to an open file, whatever happens to its name.
fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Describes an error for users.
pub(super) fn explain(error: &io::Error) -> String {
    match Errno::from_io_error(error) {
        Some(Errno::NOENT | Errno::NOTDIR) => "it does not exist".to_owned(),
        Some(Errno::LOOP) => "symbolic links are not followed".to_owned(),
        Some(Errno::XDEV) => "it is on another file system".to_owned(),
        Some(Errno::NOSYS) => "this needs Linux 5.6 or later".to_owned(),
        Some(_) | None => error.to_string(),
    }
}

/// Lists a folder or previews a file. `filter` is in lower case.
pub(super) fn describe(file: &File, filter: &str) -> io::Result<VolumeContent> {
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return list(&descriptor_path(file), filter);
    }
    let mut start = Vec::new();
    file.take(PREVIEW_MAX).read_to_end(&mut start)?;
    let truncated = metadata.len() > PREVIEW_MAX;
    if let Err(error) = str::from_utf8(&start)
        && truncated
        && error.error_len().is_none()
    {
        // The limit has split a character.
        start.truncate(error.valid_up_to());
    }
    let text = String::from_utf8(start).ok().filter(|text| !text.contains('\0'));
    Ok(VolumeContent::File { size: metadata.len(), modified: metadata.mtime(), text, truncated })
}

fn list(folder: &Path, filter: &str) -> io::Result<VolumeContent> {
    let is_folder = |entry: &DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    let (mut all, mut first, mut truncated) = (fs::read_dir(folder)?, BTreeSet::new(), false);
    for entry in all.by_ref().take(SCAN_MAX) {
        let entry = entry?;
        let lower_case = entry.file_name().to_string_lossy().to_lowercase();
        if lower_case.contains(filter) {
            first.insert((!is_folder(&entry), lower_case, entry.file_name()));
        }
        if first.len() > ENTRIES_MAX {
            first.pop_last();
            truncated = true;
        }
    }
    let mut entries = Vec::new();
    for (_, _, name) in first {
        let Some(found) = if_exists(fs::symlink_metadata(folder.join(&name)))? else { continue };
        let kind = match found.file_type() {
            _ if name.to_str().is_none() => VolumeEntryKind::InvalidName,
            kind if kind.is_dir() => VolumeEntryKind::Folder,
            kind if kind.is_file() => VolumeEntryKind::File,
            kind if kind.is_symlink() => VolumeEntryKind::Link,
            _ => VolumeEntryKind::Special,
        };
        let name = name.to_string_lossy().into_owned();
        entries.push(VolumeEntry { name, kind, size: found.len(), modified: found.mtime() });
    }
    Ok(VolumeContent::Folder { entries, truncated: truncated || all.next().is_some() })
}

pub(super) fn chunk(file: &File, offset: u64) -> io::Result<Chunk> {
    let version = version_of(file)?;
    let mut data = vec![0; version.size.saturating_sub(offset).min(CHUNK_SIZE) as usize];
    let read = file.read_exact_at(&mut data, offset);
    if version_of(file)? != version {
        return Err(io::Error::other("it is being written to"));
    }
    read.map(|()| Chunk { data: BASE64.encode(&data), version })
}

fn version_of(file: &File) -> io::Result<Version> {
    let found = file.metadata()?;
    if found.is_dir() {
        return Err(io::Error::other("it is a folder"));
    }
    let changed = (found.ctime(), found.ctime_nsec());
    Ok(Version { inode: found.ino(), size: found.len(), changed })
}
