//! Measures the space that a volume occupies.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use muster_sync::{open_beneath, path_of};

/// Unit of `st_blocks` in bytes.
const BLOCK_SIZE: u64 = 512;

/// The space and inodes that the contents of a folder occupy.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskUsage {
    /// Allocated bytes, without holes.
    pub bytes: u64,
    /// Number of files, links and folders.
    pub n_entries: u64,
}

/// Measures a folder or file. Docker's sizes would include holes. Skips what it cannot read, which the copy reports.
pub fn disk_usage(root: &Path) -> DiskUsage {
    disk_usage_while(root, || true)
}

/// Like [`disk_usage`], but stops early once `has_time` returns false.
pub fn disk_usage_while(root: &Path, has_time: impl Fn() -> bool) -> DiskUsage {
    if let Some(file) = root.metadata().ok().filter(|found| !found.is_dir()) {
        return DiskUsage { bytes: file.blocks() * BLOCK_SIZE, n_entries: 1 };
    }
    // Through open folders, because a path may be too long, and a container may replace a part of it with a link.
    let list = |folder: io::Result<File>| {
        let folder = folder.ok()?;
        Some((std::fs::read_dir(path_of(&folder)).ok()?, folder))
    };
    let (mut open, mut total) = (Vec::from_iter(list(File::open(root))), DiskUsage::default());
    while let Some((entries, folder)) = open.last_mut().filter(|_| has_time()) {
        let Some(Ok(entry)) = entries.next() else {
            open.pop();
            continue;
        };
        let Ok(found) = entry.metadata() else { continue };
        // Each hard link to a file counts for a share of it.
        let n_links = if found.is_dir() { 1 } else { found.nlink().max(1) };
        total.bytes += found.blocks() * BLOCK_SIZE / n_links;
        total.n_entries += 1;
        if found.is_dir() {
            let inner = list(open_beneath(folder, entry.file_name().as_ref()));
            open.extend(inner);
        }
    }
    total
}
