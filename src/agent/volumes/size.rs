//! Measures the space that a volume occupies.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use muster_sync::{below, path_of};

/// Unit of `st_blocks` in bytes.
const BLOCK: u64 = 512;

/// Estimates the bytes that the files in a folder occupy. Docker's sizes would include holes. Skips what it cannot read,
/// which the copy reports.
pub(in crate::agent) fn allocated(root: &Path) -> u64 {
    // Through open folders, because a path may be too long, and a container may replace a part of it with a link.
    let list = |folder: io::Result<File>| {
        let folder = folder.ok()?;
        Some((std::fs::read_dir(path_of(&folder)).ok()?, folder))
    };
    let (mut open, mut total) = (Vec::from_iter(list(File::open(root))), 0);
    while let Some((entries, folder)) = open.last_mut() {
        let Some(Ok(entry)) = entries.next() else {
            open.pop();
            continue;
        };
        let Ok(found) = entry.metadata() else { continue };
        // Each hard link to a file counts for a share of it.
        let n_links = if found.is_dir() { 1 } else { found.nlink().max(1) };
        total += found.blocks() * BLOCK / n_links;
        if found.is_dir() {
            let inner = list(below(folder, entry.file_name().as_ref()));
            open.extend(inner);
        }
    }
    total
}
