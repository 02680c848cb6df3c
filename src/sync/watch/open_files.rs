//! Finds the files that processes can write to without opening them again.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Mode, StatxFlags, statx};
use rustix::io::Errno;

/// Returns the inodes that are open for writing or have a shared mapping, on any file system. Devices are left out,
/// because Btrfs reports different ones for a file and its mapping.
pub(super) fn writable_inodes() -> io::Result<HashSet<u64>> {
    let mut inodes = HashSet::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            continue;
        }
        let Err(error) = add_process(&entry.path(), &mut inodes) else { continue };
        // In tests, only their own processes write.
        let is_foreign = error.kind() == io::ErrorKind::PermissionDenied
            && (cfg!(test) || !rustix::process::geteuid().is_root());
        let has_ended = matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::SRCH));
        if !is_foreign && !has_ended && entry.path().exists() {
            return Err(crate::files::error_context("read", &entry.path())(error));
        }
    }
    Ok(inodes)
}

/// Reads descriptors first, because a process may map a file and then close it.
fn add_process(process: &Path, inodes: &mut HashSet<u64>) -> io::Result<()> {
    for entry in fs::read_dir(process.join("fd"))? {
        let entry = entry?;
        if entry.metadata().is_ok_and(|link| link.mode() & Mode::WUSR.bits() != 0) {
            // Does not wait for a file server. Fails if the file was closed meanwhile.
            let found = statx(CWD, entry.path(), AtFlags::STATX_DONT_SYNC, StatxFlags::INO);
            inodes.extend(found.map(|found| found.stx_ino));
        }
    }
    for line in String::from_utf8_lossy(&fs::read(process.join("maps"))?).lines() {
        let mut fields = line.split(' ');
        if fields.nth(1).is_some_and(|permissions| permissions.ends_with('s')) {
            inodes.extend(fields.nth(2).and_then(|inode| inode.parse::<u64>().ok()));
        }
    }
    Ok(())
}
