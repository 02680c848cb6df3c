//! Finds and deletes files below a folder, at any depth and with a few file descriptors, and names them in errors.

use std::ffi::OsString;
use std::fs::{self, DirEntry, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, openat};

use crate::open_beneath::{open_beneath, path_of};

/// Number of characters that errors show of each end of a long path.
const PATH_DISPLAY_MAX: usize = 300;

/// Returns a function that adds the action and the path to an error.
pub(crate) fn error_context(action: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| {
        let path: Vec<char> = path.to_string_lossy().trim_end_matches('/').chars().collect();
        let path: String = match path.len() > 2 * PATH_DISPLAY_MAX {
            true => {
                [&path[..PATH_DISPLAY_MAX], &['…'], &path[path.len() - PATH_DISPLAY_MAX..]].concat()
            }
            false => path,
        }
        .into_iter()
        .collect();
        io::Error::new(error.kind(), format!("cannot {action} `{path}`: {error}"))
    }
}

/// Returns `None` if a file does not exist, also because a folder above it was replaced. No other error may be skipped.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns true if a path has the form of the folder of a Docker volume, which administrators may have replaced with a
/// link. No other root is followed, because a container may be able to replace it.
pub fn is_docker_data(path: &Path) -> bool {
    path.ends_with("_data")
        && path.ancestors().nth(2).is_some_and(|above| above.ends_with("volumes"))
}

/// Refers to whatever is at a path, without following a link or opening a pipe or device.
pub(crate) fn open_entry(path: &Path) -> io::Result<File> {
    Ok(openat(CWD, path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Opens a path if it is a regular file itself.
pub(crate) fn open_regular(path: &Path, options: &OpenOptions) -> io::Result<File> {
    let entry = open_entry(path)?;
    match entry.metadata()?.is_file() {
        true => options.open(path_of(&entry)),
        false => Err(io::Error::new(io::ErrorKind::NotFound, "it is not a regular file")),
    }
}

/// Opens the folder that is copied, or its copy.
pub(crate) fn open_root(path: &Path) -> io::Result<File> {
    let mut flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    flags.set(OFlags::NOFOLLOW, !is_docker_data(path));
    // With a slash at its end, a link would be followed all the same.
    Ok(openat(CWD, path.components().as_path(), flags, Mode::empty())?.into())
}

/// Opens the folder or file that is copied.
pub(crate) fn open_source(path: &Path) -> io::Result<File> {
    match fs::symlink_metadata(path)?.is_file() {
        true => open_regular(path, File::options().read(true)),
        false => open_root(path),
    }
}

/// Calls `enter` before reading each folder from `top` down, and `visit` for all other entries, with their folder.
pub(crate) fn walk(
    root: &File,
    top: &Path,
    mut enter: impl FnMut(&Path, &File) -> io::Result<()>,
    mut visit: impl FnMut(&Path, &DirEntry) -> io::Result<()>,
) -> io::Result<()> {
    let mut folders = vec![top.to_owned()];
    while let Some(path) = folders.pop() {
        let Some(folder) = if_exists(open_folder(root, &path))? else { continue };
        enter(&path, &folder)?;
        for entry in if_exists(fs::read_dir(path_of(&folder)))?.into_iter().flatten() {
            let entry = entry?;
            match if_exists(entry.file_type())?.is_some_and(|kind| kind.is_dir()) {
                true => folders.push(path.join(entry.file_name())),
                false => visit(&path, &entry)?,
            }
        }
    }
    Ok(())
}

/// Returns the size of the files at and below a path in bytes, without holes.
pub(crate) fn allocated_size(root: &File, path: &Path) -> io::Result<u64> {
    let size = |found: Metadata| match found.is_file() {
        true => found.size().min(found.blocks().saturating_mul(512)) / found.nlink().max(1),
        false => 0,
    };
    let mut sum =
        if_exists(open_beneath(root, path).and_then(|file| file.metadata()))?.map_or(0, size);
    walk(root, path, |_, _| Ok(()), |_, entry| entry.metadata().map(|found| sum += size(found)))?;
    Ok(sum)
}

/// Counts everything but folders at and below a path, up to `limit`.
pub(crate) fn count_files(root: &File, path: &Path, limit: u64) -> io::Result<u64> {
    let found = if_exists(open_beneath(root, path).and_then(|file| file.metadata()))?;
    let mut count = u64::from(found.is_some_and(|found| !found.is_dir()));
    let visit = |_: &Path, _: &DirEntry| {
        count += 1;
        if count < limit { Ok(()) } else { Err(io::ErrorKind::QuotaExceeded.into()) }
    };
    let walked = walk(root, path, |_, _| Ok(()), visit);
    if count < limit { walked.map(|()| count) } else { Ok(limit) }
}

/// Returns true if a path is a file, or a folder with a file anywhere below it.
///
/// # Errors
///
/// If a folder cannot be read.
pub fn has_files(path: &Path) -> io::Result<bool> {
    let find = || match if_exists(open_source(path))? {
        Some(root) if root.metadata()?.is_dir() => Ok(count_files(&root, Path::new(""), 1)? > 0),
        found => Ok(found.is_some()),
    };
    find().map_err(error_context("read", path))
}

/// Returns true if a file is on a FUSE file system, such as mergerfs or a user share of Unraid.
pub(crate) fn is_on_fuse(file: &File) -> io::Result<bool> {
    const FUSE_SUPER_MAGIC: rustix::fs::FsWord = 0x6573_5546;
    Ok(rustix::fs::fstatfs(file)?.f_type == FUSE_SUPER_MAGIC)
}

/// Writes all changes in the file system with this file to the disk.
///
/// # Errors
///
/// If a write has failed.
pub fn flush(file: &File) -> io::Result<()> {
    rustix::fs::syncfs(file)?;
    // The kernel does not pass `syncfs` on to a FUSE server, whose own files are on other file systems.
    if is_on_fuse(file)? {
        rustix::fs::sync();
    }
    Ok(())
}

/// Opens a folder below another one, without following links.
pub(crate) fn open_folder(root: &File, path: &Path) -> io::Result<File> {
    let folder = open_beneath(root, path)?;
    match folder.metadata()?.is_dir() {
        true => Ok(folder),
        false => Err(io::ErrorKind::NotADirectory.into()),
    }
}

/// Returns a short path to an entry of an open folder. It is valid while the folder stays open.
pub(crate) fn entry_path(folder: &File, name: impl AsRef<Path>) -> PathBuf {
    path_of(folder).join(name)
}

/// A file below a folder, with a path that is short however deep the file is.
#[derive(Debug)]
pub(crate) struct ResolvedPath {
    pub(crate) path: PathBuf,
    /// Keeps `path` valid.
    _parent: File,
}

impl ResolvedPath {
    pub(crate) fn new(root: &File, path: &Path) -> io::Result<Self> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidFilename.into());
        };
        let parent = open_folder(root, parent)?;
        Ok(Self { path: entry_path(&parent, name), _parent: parent })
    }
}

/// Returns the metadata of whatever is at a path, without following a link.
pub(crate) fn find(path: &Path) -> io::Result<Option<Metadata>> {
    if_exists(fs::symlink_metadata(path))
}

/// Deletes whatever is at a path.
pub(crate) fn remove_path(path: &Path) -> io::Result<()> {
    match find(path)? {
        Some(found) if found.is_dir() => {
            empty_folder(path)?;
            fs::remove_dir(path)
        }
        Some(_) => fs::remove_file(path),
        None => Ok(()),
    }
}

/// Deletes everything in a folder. [`fs::remove_dir_all`] would need a file descriptor for each level.
///
/// # Errors
///
/// If the path is a symbolic link, an entry cannot be deleted, or a subfolder is moved meanwhile.
pub fn empty_folder(path: &Path) -> io::Result<()> {
    if path.is_symlink() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    let mut folder = open_root(path)?;
    let identity = |folder: &File| folder.metadata().map(|found| (found.dev(), found.ino()));
    // For each folder above: its identity, the subfolder that is being emptied, and the remaining subfolders.
    let mut above = Vec::new();
    let mut subfolders = remove_files(&folder)?;
    loop {
        if let Some(name) = subfolders.pop() {
            let inner = open_folder(&folder, Path::new(&name))?;
            above.push((identity(&folder)?, name, subfolders));
            (subfolders, folder) = (remove_files(&inner)?, inner);
            continue;
        }
        let Some((expected, name, remaining)) = above.pop() else {
            return Ok(());
        };
        (subfolders, folder) = (remaining, open_root(&entry_path(&folder, ".."))?);
        if identity(&folder)? != expected {
            return Err(io::Error::other("a folder was moved while it was being deleted"));
        }
        fs::remove_dir(entry_path(&folder, name))?;
    }
}

/// Deletes all entries of a folder except for its subfolders, and returns their names.
fn remove_files(folder: &File) -> io::Result<Vec<OsString>> {
    let mut subfolders = Vec::new();
    for entry in fs::read_dir(path_of(folder))? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => subfolders.push(entry.file_name()),
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(subfolders)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_folder_does_not_follow_symlinks() {
        let (folder, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (link, photo) = (folder.path().join("link"), outside.path().join("photo"));
        fs::write(&photo, "").unwrap();
        std::os::unix::fs::symlink(outside.path(), &link).unwrap();
        empty_folder(&link).unwrap_err();
        empty_folder(folder.path()).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(photo.exists());
    }
}
