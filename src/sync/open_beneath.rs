//! Opens files below a folder whose content others can change at any time.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Mode, OFlags, openat};

/// Opens a path below a folder without following links, because a container may replace any component with a link at
/// any time. Does not open devices or pipes.
///
/// # Errors
///
/// If there is no such path, or it leads out of the folder.
pub fn open_beneath(folder: &File, path: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut found = folder.try_clone()?;
    for part in path.components() {
        if !matches!(part, Component::Normal(_) | Component::CurDir) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a path leads out of the folder",
            ));
        }
        let name = part.as_os_str();
        found = File::from(openat(&found, name, flags, Mode::empty())?);
    }
    Ok(found)
}

/// Returns a path that refers to an open file, even if it was moved or replaced.
pub fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}
