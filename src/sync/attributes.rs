//! Owner, permissions, times and extended attributes of files.

use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{
    AtFlags, CWD, Mode, Timespec, Timestamps, XattrFlags, chmod, getxattr, listxattr,
    listxattr_query, removexattr, setxattr, utimensat,
};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};
use serde::{Deserialize, Serialize};

use crate::files::open_entry;
use crate::mark;
use crate::open_beneath::path_of;
use crate::relative_path::RelativePath;

/// Two changes within this number of seconds may get the same timestamp.
const TIMESTAMP_GRANULARITY: u64 = 2;
/// Maximum size of an extended attribute in bytes.
const VALUE_MAX: usize = 64 * 1024;
/// Docker sets this label itself.
const SELINUX_LABEL: &[u8] = b"security.selinux";
/// Prefix of attributes such as `btrfs.compression`, which say how a file is stored.
const BTRFS_PREFIX: &[u8] = b"btrfs.";

/// Attributes of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attributes {
    /// Type and permissions.
    pub(crate) mode: u32,
    uid: u32,
    gid: u32,
    /// Time of the last change in seconds since 1970, and nanoseconds.
    pub(crate) changed: (i64, i64),
    /// Extended attributes, which include access control lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    extended: Vec<(RelativePath, RelativePath)>,
}

impl Attributes {
    /// Reads the attributes of an open file. `path` refers to it.
    pub(crate) fn read(found: &Metadata, path: &Path) -> io::Result<Self> {
        // Extended attributes of links do not matter.
        let extended = if found.is_symlink() { Vec::new() } else { read_xattrs(path)? };
        Ok(Self {
            mode: found.mode(),
            uid: found.uid(),
            gid: found.gid(),
            changed: (found.mtime(), found.mtime_nsec()),
            extended,
        })
    }

    /// Returns the attributes of the folder around the copy of a single file.
    pub(crate) fn private_folder() -> Self {
        let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
        Self { mode: 0o40700, uid, gid, changed: (0, 0), extended: Vec::new() }
    }

    /// Returns true if another change might get the same modification time.
    pub(crate) fn is_recent(&self, synced: SystemTime) -> bool {
        is_recent(self.changed.0, synced)
    }

    /// Applies everything but the time to a file.
    pub(crate) fn apply(&self, path: &Path) -> io::Result<()> {
        let file = open_entry(path)?;
        let found = file.metadata()?;
        if (found.uid(), found.gid()) != (self.uid, self.gid) {
            lchown(path, Some(self.uid), Some(self.gid))?;
        }
        if found.is_symlink() {
            return Ok(());
        }
        // A link may have taken the file's place by now.
        let path = &path_of(&file);
        // A change of the owner removes some permissions.
        chmod(path, Mode::from_raw_mode(self.mode & 0o7777))?;
        let before = read_xattrs(path)?;
        for (name, _) in before.iter().filter(|(name, _)| !self.has(name)) {
            removexattr(path, name.0.as_path())?;
        }
        for (name, value) in self.extended.iter().filter(|one| !before.contains(one)) {
            let (name, value) = (name.0.as_path(), value.0.as_os_str().as_bytes());
            setxattr(path, name, value, XattrFlags::empty())
                .map_err(|error| refusal(name, error))?;
        }
        Ok(())
    }

    fn has(&self, name: &RelativePath) -> bool {
        self.extended.iter().any(|(known, _)| known == name)
    }

    /// Sets the time of the last change.
    pub(crate) fn apply_time(&self, path: &Path) -> io::Result<()> {
        set_time(path, self.changed)
    }
}

/// Returns true if another change might get the same timestamp: the file changed after its file system was written to
/// the disk at `synced`, or shortly before.
pub(crate) fn is_recent(seconds: i64, synced: SystemTime) -> bool {
    let synced = synced.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    u64::try_from(seconds).unwrap_or_default() + TIMESTAMP_GRANULARITY >= synced
}

/// Sets the time of a file's last change, without following links.
pub(crate) fn set_time(path: &Path, (seconds, nanoseconds): (i64, i64)) -> io::Result<()> {
    let time = Timespec { tv_sec: seconds, tv_nsec: nanoseconds };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Returns false for attributes that belong to one host.
fn is_copied(name: &[u8]) -> bool {
    let is_mark = mark::ATTRIBUTES.iter().any(|own| own.as_bytes() == name);
    !(name.is_empty() || name == SELINUX_LABEL || name.starts_with(BTRFS_PREFIX) || is_mark)
}

/// Explains why a file system has refused an extended attribute.
fn refusal(name: &Path, error: Errno) -> io::Error {
    let remedy = match name.as_os_str().as_bytes().starts_with(b"system.posix_acl") {
        true => "enable ACLs there (on ZFS, with `acltype=posix`)",
        false => "remove it from the original with `setfattr -x`, or use the same file system",
    };
    let (name, error) = (name.display(), io::Error::from(error));
    let message =
        format!("the file system cannot store the attribute `{name}` ({error}); {remedy}");
    io::Error::new(error.kind(), message)
}

/// Reads the extended attributes of a file. File systems without any have none.
fn read_xattrs(path: &Path) -> io::Result<Vec<(RelativePath, RelativePath)>> {
    // Most files have none, and need no buffer.
    match listxattr_query(path) {
        Ok(0) | Err(Errno::OPNOTSUPP) => return Ok(Vec::new()),
        result => result?,
    };
    let mut names = vec![0; VALUE_MAX];
    let length = listxattr(path, names.as_mut_slice())?;
    names.truncate(length);
    let name = |bytes: &[u8]| RelativePath(PathBuf::from(std::ffi::OsStr::from_bytes(bytes)));
    let mut found = Vec::new();
    for one in names.split(|byte| *byte == 0).filter(|name| is_copied(name)) {
        let mut value = vec![0; VALUE_MAX];
        match getxattr(path, one, value.as_mut_slice()) {
            Ok(length) => found.push((name(one), name(&value[..length]))),
            // The attribute was removed in the meantime.
            Err(Errno::NODATA) => {}
            Err(error) => return Err(error.into()),
        }
    }
    found.sort_by(|(a, _), (b, _)| a.0.cmp(&b.0));
    Ok(found)
}
