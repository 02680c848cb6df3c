//! The folder into which `pg_receivewal` writes the log of one session.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use crate::Folder;
use crate::wal::segment_name;

/// Free space that a stream leaves on a large disk. On a small disk, it leaves a tenth.
const RESERVE_MAX: u64 = 2 << 30;

/// What is in the folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// Name of the newest segment.
    pub newest: Option<String>,
    /// Size of the segments in bytes.
    pub size: u64,
    /// Whether the disk has no room for more.
    pub is_full: bool,
}

/// Looks at a stream.
pub fn survey(path: &Path) -> io::Result<Survey> {
    let folder = Folder::open(path)?;
    let names = folder.names()?;
    let files = names.iter().filter_map(|name| fs::symlink_metadata(folder.path().join(name)).ok());
    let disk = rustix::fs::statvfs(path)?;
    let [free, total] = [disk.f_bavail, disk.f_blocks].map(|n| n.saturating_mul(disk.f_frsize));
    Ok(Survey {
        newest: names.iter().filter_map(|name| segment_name(name)).max().map(str::to_owned),
        size: files.map(|file| file.len()).fold(0, u64::saturating_add),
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
