//! Files and processes on Linux and macOS. `windows.rs` has the same items, except those for agents.

use std::fs::{DirBuilder, File, Metadata};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown,
};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, geteuid, kill_process_group};

use crate::stat::Stat;

/// The program that opens a file in its default application.
pub const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

impl Stat {
    /// Converts the metadata of a file.
    pub fn of(found: &Metadata) -> Self {
        Self {
            mode: found.mode() & 0o7777,
            uid: found.uid(),
            gid: found.gid(),
            mtime: u64::try_from(found.mtime()).unwrap_or_default(),
            ctime: u64::try_from(found.ctime()).unwrap_or_default(),
            allocated: found.blocks() * 512,
            device: found.dev(),
            inode: found.ino(),
            has_hard_links: found.nlink() > 1,
            is_socket: found.file_type().is_socket(),
        }
    }
}

/// Returns the user's home folder.
pub fn home() -> Option<PathBuf> {
    std::env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from)
}

/// Creates a file that only this user can access. Fails if it exists.
pub fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Returns a builder of folders for private files.
pub fn private_folder() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// Sets the permission bits of a file.
pub fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(PermissionsExt::from_mode(mode))
}

/// Gives a file the permissions of another file, and its owner if possible.
pub fn copy_access(from: &Metadata, to: &File) -> io::Result<()> {
    // Only root can change the owner.
    let _ = fchown(to, Some(from.uid()), Some(from.gid()));
    to.set_permissions(from.permissions())
}

/// Writes the names in a folder to disk.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Fills a buffer with the NUL-terminated names of a file's extended attributes. Returns their length.
pub fn list_xattrs(path: &Path, names: &mut [u8]) -> io::Result<usize> {
    match rustix::fs::llistxattr(path, names) {
        Err(Errno::NOTSUP | Errno::NOENT) => Ok(0),
        length => Ok(length?),
    }
}

/// Returns true if this process runs as root.
pub fn is_root() -> bool {
    geteuid().is_root()
}

/// Makes a program start in a process group of its own, which does not get the terminal's Ctrl-C.
pub fn set_own_group(command: &mut Command) {
    command.process_group(0);
}

/// Kills the remaining processes of such a group.
pub fn kill_group(group_id: u32) {
    if let Some(group_id) = group_id.try_into().ok().and_then(Pid::from_raw) {
        // Usually the group is empty. Its id is not reused while it has members.
        let _ = kill_process_group(group_id, Signal::KILL);
    }
}

/// Returns the free and the total bytes of the file system of a folder, or `None` if they cannot be determined.
#[cfg(target_os = "linux")]
pub fn disk_space(folder: &Path) -> Option<(u64, u64)> {
    let system = rustix::fs::statvfs(folder).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(system.f_frsize);
    Some((bytes(system.f_bavail), bytes(system.f_blocks)))
}
