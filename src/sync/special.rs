//! Creates the entries of a copy that have no content.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::attributes::Attributes;
use crate::files::{find, remove_path};

/// Makes `path` a symbolic link.
pub(crate) fn ensure_symlink(
    path: &Path,
    target: &Path,
    attributes: &Attributes,
) -> io::Result<()> {
    let is_link = find(path)?.is_some_and(|found| found.is_symlink());
    if !is_link || fs::read_link(path)?.as_os_str() != target.as_os_str() {
        remove_path(path)?;
        symlink(target, path)?;
    }
    attributes.apply(path)?;
    attributes.apply_time(path)
}

/// Makes `path` a pipe, socket or device.
pub(crate) fn ensure_special(path: &Path, device: u64, attributes: &Attributes) -> io::Result<()> {
    let kind = FileType::from_raw_mode(attributes.mode);
    let is_same = find(path)?.is_some_and(|found| {
        FileType::from_raw_mode(found.mode()) == kind && found.rdev() == device
    });
    if !is_same {
        remove_path(path)?;
        mknodat(CWD, path, kind, Mode::from_raw_mode(0o600), device)?;
    }
    attributes.apply(path)?;
    attributes.apply_time(path)
}
