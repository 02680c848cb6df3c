//! The folder into which `pg_receivewal` writes the log of one session.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::Folder;
use crate::wal::{PAGE_SIZE, number, parse_name, segment_name, segment_size};

/// Free space that a stream leaves on a large disk. On a small disk, it leaves a tenth.
const RESERVE_MAX: u64 = 2 << 30;

/// What is in the folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// Names of the oldest and of the newest segment.
    pub range: Option<(String, String)>,
    /// The log position after the last byte that is not zero, or 0 if there is none.
    pub end: u64,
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
        end: end(&folder)?,
        size: sizes.into_iter().fold(0, u64::saturating_add),
        has_gap,
        is_full: free < RESERVE_MAX.min(total / 10),
    })
}

/// Returns the [end](Survey::end) of a stream, once that is on the disk. The receiver may not have flushed it yet.
pub fn flush(path: &Path) -> io::Result<u64> {
    let Some((file, end)) = last_segment(&Folder::open(path)?)? else { return Ok(0) };
    file.sync_data().map(|()| end)
}

pub(crate) fn end(folder: &Folder) -> io::Result<u64> {
    Ok(last_segment(folder)?.map_or(0, |(_, end)| end))
}

/// Returns the newest segment that is not blank, and its end.
fn last_segment(folder: &Folder) -> io::Result<Option<(fs::File, u64)>> {
    let names = folder.names()?;
    let segments = BTreeSet::from_iter(names.iter().filter_map(|name| segment_name(name)));
    for name in segments.into_iter().rev() {
        if let Some(file) = open_segment(folder, name)?
            && let Some(end) = segment_end(&file)?
        {
            return Ok(Some((file, end)));
        }
    }
    Ok(None)
}

pub(crate) fn open_segment(folder: &Folder, name: &str) -> io::Result<Option<fs::File>> {
    // A segment loses its suffix once it is complete, which may happen between these two reads.
    match folder.read(&format!("{name}.partial"))? {
        Some(file) => Ok(Some(file)),
        None => folder.read(name),
    }
}

/// Bisects a segment for its last page. `pg_receivewal` fills new segments with zeros, and each page names its address.
fn segment_end(file: &fs::File) -> io::Result<Option<u64>> {
    let (mut low, mut high, mut end) = (0, file.metadata()?.len() / PAGE_SIZE, None);
    let mut page = vec![0; PAGE_SIZE as usize];
    while low < high {
        let middle = low.midpoint(high);
        file.read_exact_at(&mut page, middle * PAGE_SIZE)?;
        match page.iter().rposition(|byte| *byte != 0).filter(|_| number(&page[8..16]) != 0) {
            Some(last) => {
                (low, end) = (middle + 1, number(&page[8..16]).checked_add(last as u64 + 1));
            }
            None => high = middle,
        }
    }
    Ok(end)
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
