//! Clones files on file systems with reflinks, such as XFS and Btrfs. A clone takes no space until either file changes.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, ioctl_ficlone, openat};

use crate::files::open_regular;
use crate::snapshot::open_content;

/// Returns true if files of a folder, or a single file, can be cloned into another folder.
pub fn can_clone(from: &Path, to: &Path) -> bool {
    let from = if from.is_file() { from.parent().unwrap_or(from) } else { from };
    let unnamed = |folder: &Path| {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::EXCL | OFlags::CLOEXEC;
        openat(CWD, folder, flags, Mode::RUSR).map(File::from)
    };
    let probe = || -> io::Result<()> {
        let mut original = unnamed(from)?;
        original.write_all(&[0])?;
        Ok(ioctl_ficlone(unnamed(to)?, original)?)
    };
    probe().is_ok()
}

/// Empties a file, and makes it a clone of `path` below `root`. Returns false if it stays empty.
pub(crate) fn replace(copy: &Path, root: &File, path: &Path) -> io::Result<bool> {
    let copy = open_regular(copy, File::options().write(true))?;
    copy.set_len(0)?;
    // The sender reports errors of the original.
    let original = open_content(root, path).ok().flatten();
    Ok(original.is_some_and(|(original, ..)| ioctl_ficlone(&copy, original).is_ok()))
}
