//! The folder into which `pg_receivewal` writes the log of one session.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::Folder;
use crate::wal::{parse_name, segment_name, segment_size};

/// Free space that a stream leaves on a large disk. On a small disk, it leaves a tenth.
const RESERVE_MAX: u64 = 2 << 30;

/// What is in the folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// Names of the oldest and of the newest segment.
    pub range: Option<(String, String)>,
    /// Inode of the newest segment, unless that was being renamed.
    pub newest_inode: Option<u64>,
    /// Size of the segments in bytes.
    pub size: u64,
    /// Whether a segment other than the oldest is missing.
    pub has_gap: bool,
    /// Whether the disk has no room for more.
    pub is_full: bool,
}

/// Looks at a stream. A stream that is being written or pruned may seem to have a gap once.
pub fn survey(path: &Path) -> io::Result<Survey> {
    let folder = Folder::open(path)?;
    let names = folder.names()?;
    let segments = BTreeSet::from_iter(names.iter().filter_map(|name| segment_name(name)));
    let files = names.iter().filter_map(|name| fs::symlink_metadata(folder.path().join(name)).ok());
    let sizes = Vec::from_iter(files.map(|file| file.len()));
    let range = segments.first().zip(segments.last());
    let newest = names.iter().find(|name| segment_name(name) == segments.last().copied());
    let newest =
        range.and(newest).and_then(|name| fs::symlink_metadata(folder.path().join(name)).ok());
    let has_gap = range.zip(sizes.iter().copied().filter_map(segment_size).max()).is_some_and(
        |((oldest, newest), size)| {
            let [oldest, newest] = [oldest, newest].map(|name| parse_name(name, size));
            let count = oldest.zip(newest).and_then(|(old, new)| new.1.checked_sub(old.1));
            count != Some(segments.len() as u64 - 1)
        },
    );
    let disk = rustix::fs::statvfs(path)?;
    let [free, total] = [disk.f_bavail, disk.f_blocks].map(|n| n.saturating_mul(disk.f_frsize));
    Ok(Survey {
        range: range.map(|(oldest, newest)| ((*oldest).to_owned(), (*newest).to_owned())),
        newest_inode: newest.map(|file| file.ino()),
        size: sizes.into_iter().fold(0, u64::saturating_add),
        has_gap,
        is_full: free < RESERVE_MAX.min(total / 10),
    })
}

/// Deletes the segments before `kept`, oldest first.
pub fn prune(path: &Path, kept: &str) -> io::Result<()> {
    let folder = Folder::open(path)?;
    let is_older = |name: &String| segment_name(name).is_some_and(|name| name < kept);
    let old = BTreeSet::from_iter(folder.names()?.into_iter().filter(is_older));
    old.iter().try_for_each(|name| fs::remove_file(folder.path().join(name)))
}

/// Returns the command that receives a log into `folder`, through the socket in that folder.
pub fn command(folder: &str, role: &str, session: u64) -> Vec<String> {
    let name = crate::server::standby_name(session);
    // The status messages show the other host that this host is alive, and that its disk responds.
    let flags =
        ["pg_receivewal", "--synchronous", "--no-loop", "--no-password", "--status-interval=1"];
    let values = [
        format!("--directory={folder}"),
        format!("--username={role}"),
        format!("--dbname=host={folder} port=5432 application_name={name}"),
    ];
    flags.into_iter().map(str::to_owned).chain(values).collect()
}

/// Name of that socket.
pub const SOCKET: &str = ".s.PGSQL.5432";
