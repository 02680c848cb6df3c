//! Files and processes on Windows. `unix.rs` has the same items.

use std::fs::{self, DirBuilder, File, Metadata};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use windows_permissions::constants::{SeObjectType, SecurityInformation};
use windows_permissions::utilities::current_process_sid;
use windows_permissions::wrappers::SetSecurityInfo;
use windows_permissions::{LocalBox, SecurityDescriptor};

use crate::stat::Stat;

/// The program that opens a file in its default application.
pub const OPENER: &str = "explorer";

const GENERIC_WRITE: u32 = 0x4000_0000;
const WRITE_DAC: u32 = 0x4_0000;
const FILE_SHARE_DELETE: u32 = 0x4;
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;

impl Stat {
    /// Converts the metadata of a file. As in Docker, it belongs to root and is executable.
    pub fn of(found: &Metadata) -> Self {
        let age = found.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let mtime = age.unwrap_or_default().as_secs();
        Self { mode: 0o755, mtime, allocated: found.len(), ..Self::default() }
    }
}

/// Returns the user's profile folder. Ignores `HOME`, which only some shells set.
pub fn home() -> Option<PathBuf> {
    std::env::home_dir()
}

/// Creates a file that only this user can access. Fails if it exists.
pub fn create_private(path: &Path) -> io::Result<File> {
    // One entry with full access, and none from the folder.
    let descriptor: LocalBox<SecurityDescriptor> =
        format!("D:P(A;;FA;;;{})", current_process_sid()?).parse()?;
    let parts = SecurityInformation::Dacl | SecurityInformation::ProtectedDacl;
    let mut options = File::options();
    options.write(true).create_new(true).access_mode(GENERIC_WRITE | WRITE_DAC);
    // Nobody can open it for reading while it still has the folder's ACL. It can be renamed.
    let mut file = options.share_mode(FILE_SHARE_DELETE).open(path)?;
    let (kind, acl) = (SeObjectType::SE_FILE_OBJECT, descriptor.dacl());
    SetSecurityInfo(&mut file, kind, parts, None, None, acl, None)
        .inspect_err(|_| drop(fs::remove_file(path)))?;
    Ok(file)
}

/// Returns a builder of folders for private files. A folder's ACL would not protect them: use [`create_private`].
pub fn private_folder() -> DirBuilder {
    DirBuilder::new()
}

/// Does nothing: the file keeps its ACL.
pub fn set_mode(_: &File, _: u32) -> io::Result<()> {
    Ok(())
}

/// Makes a file read-only if another one is.
pub fn copy_access(from: &Metadata, to: &File) -> io::Result<()> {
    if from.permissions().readonly() { to.set_permissions(from.permissions()) } else { Ok(()) }
}

/// Does nothing: Windows has no documented way to sync a folder.
pub fn sync_folder(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Returns 0: files have no extended attributes that Linux could use.
pub fn list_xattrs(_: &Path, _: &mut [u8]) -> io::Result<usize> {
    Ok(0)
}

/// Returns false: there is no root.
pub fn is_root() -> bool {
    false
}

/// Makes a program start in a process group of its own, which does not get the terminal's Ctrl-C.
pub fn set_own_group(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// Does nothing: Windows cannot kill a process group.
pub fn kill_group(_: u32) {}
