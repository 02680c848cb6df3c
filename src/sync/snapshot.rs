//! Keeps the content of changed files, so that their writers can resume before it is sent. The clones have no names, so
//! no container sees them, and they disappear with the process.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use rustix::fs::{Mode, OFlags, fstatvfs, ioctl_ficlone, openat};
use rustix::process::{Resource, getrlimit};

use crate::attributes::Attributes;
use crate::files::if_exists;
use crate::open_beneath::{open_beneath, path_of};

/// Without reflinks, files of up to this total size in bytes are copied, which is faster than sending them.
const COPIED_MAX: u64 = 64 << 20;
/// Writers need free space for every block that a snapshot retains.
const FREE_SPACE_MIN: u64 = 256 << 20;
/// Maximum number of clones in this process. They also take at most a quarter of its file descriptors.
const CLONES_MAX: u64 = 4096;

/// Has one more owner for each clone.
static CLONES: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// The content of a file, and its properties before it was read.
pub(crate) type Content = (File, Metadata, Attributes);

/// Opens a file for reading. Returns `None` if it no longer exists. A root that is a file stands for every path.
pub(crate) fn open_content(root: &File, path: &Path) -> io::Result<Option<Content>> {
    let path = if root.metadata()?.is_file() { Path::new("") } else { path };
    let Some(file) = if_exists(open_beneath(root, path))? else {
        return Ok(None);
    };
    let found = file.metadata()?;
    if !found.is_file() {
        return Ok(None);
    }
    let attributes = Attributes::read(&found, &path_of(&file))?;
    Ok(Some((File::open(path_of(&file))?, found, attributes)))
}

/// A listing and its files at one moment.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// The sender's messages.
    pub(crate) listing: Vec<u8>,
    files: HashMap<PathBuf, (Content, Arc<()>)>,
}

impl Snapshot {
    /// Fails if there are not enough file descriptors for this many more clones.
    pub(crate) fn check_count(n_files: usize) -> io::Result<()> {
        let share = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 4;
        match (Arc::strong_count(&CLONES) + n_files) as u64 > share.min(CLONES_MAX) {
            true => Err(io::ErrorKind::QuotaExceeded.into()),
            false => Ok(()),
        }
    }

    /// Clones files with these sizes into a folder on their file system. Fails if that would take long.
    pub(crate) fn add(
        &mut self,
        root: &File,
        files: Vec<(PathBuf, u64)>,
        folder: &File,
    ) -> io::Result<()> {
        let is_small =
            files.iter().map(|(_, size)| *size).fold(0, u64::saturating_add) <= COPIED_MAX;
        let space = fstatvfs(folder)?;
        if space.f_bavail.saturating_mul(space.f_frsize) < FREE_SPACE_MIN {
            return Err(io::ErrorKind::StorageFull.into());
        }
        for (path, size) in files {
            let (file, found, about) = open_content(root, &path)?.ok_or(io::ErrorKind::NotFound)?;
            let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::EXCL | OFlags::CLOEXEC;
            let mut clone = File::from(openat(folder, ".", flags, Mode::RUSR)?);
            match ioctl_ficlone(&clone, &file) {
                Err(_) if is_small && found.len() == size => {
                    _ = io::copy(&mut file.take(size), &mut clone)?
                }
                cloned => cloned?,
            }
            self.files.insert(path, ((clone, found, about), Arc::clone(&CLONES)));
        }
        Ok(())
    }

    /// Removes a file, and returns it.
    pub(crate) fn take(&mut self, path: &Path) -> Option<Content> {
        self.files.remove(path).map(|(content, _)| content)
    }
}
