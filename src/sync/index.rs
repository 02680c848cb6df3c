//! Remembers which files of a copy are known to match the original, so that they need not be read again.
//!
//! Programs can set size and modification time as they like, but not inode and ctime. The index has a fingerprint of
//! these two, of both the original and the copy, for each file. It is only a cache: a fingerprint stops matching when
//! either file changes, whoever changes it, and files without one are compared block by block.
//!
//! The file is sorted. A pass over a few changes searches it in place, and appends its own fingerprints, followed by a
//! trailer with the number of sorted ones.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::attributes::is_recent;
use crate::files::{error_context, if_exists, open_regular};
use crate::wire::{self, HASH_LEN};

/// Bytes that are reserved for a list of fingerprints; only those in use take memory. glibc returns allocations of this
/// size to the kernel. It keeps smaller allocations for the thread that freed them, and each pass may run on another
/// thread.
const RESERVED_BYTES: usize = 32 << 20;
/// Number of appended fingerprints above which the file is sorted again.
const APPENDED_MAX: u64 = 16_384;
/// The first half of the trailer.
const TRAILER_TAG: [u8; 8] = [0xff; 8];
const RECORD_LEN: u64 = HASH_LEN as u64;

type Fingerprint = [u8; HASH_LEN];

/// Identifies one version of a file of the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    inode: u64,
    /// Seconds since 1970, and nanoseconds.
    ctime: (i64, i64),
    /// Whether the next change is sure to get another ctime.
    settled: bool,
}

impl Stamp {
    /// Returns the stamp of a file whose file system was written to the disk at `synced`.
    pub(crate) fn new(found: &Metadata, synced: SystemTime) -> Self {
        let settled = !is_recent(found.ctime(), synced);
        Self { inode: found.ino(), ctime: (found.ctime(), found.ctime_nsec()), settled }
    }

    /// Returns true if the file cannot have changed since it had an earlier stamp.
    pub(crate) fn is_unchanged_since(self, earlier: Self) -> bool {
        earlier.settled && (self.inode, self.ctime) == (earlier.inode, earlier.ctime)
    }

    fn fingerprint(self, copy: &Metadata) -> Fingerprint {
        let (seconds, nanoseconds) = self.ctime;
        let times = [seconds, nanoseconds, copy.ctime(), copy.ctime_nsec()].map(i64::to_le_bytes);
        let inodes = [self.inode, copy.ino()].map(u64::to_le_bytes);
        wire::hash(&[times.as_flattened(), inodes.as_flattened()].concat())
    }
}

/// Returns the file with the index of the copy in a folder.
pub fn index_path(copy: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.extend([copy.file_name().unwrap_or_default(), ".muster-index".as_ref()]);
    copy.with_file_name(name)
}

/// The index of a copy. Its file is next to the copy, where no container sees it.
#[derive(Debug)]
pub(crate) struct Index {
    path: PathBuf,
    /// The file and the number of its sorted fingerprints, if the fingerprints were not read.
    unread: Option<(File, u64)>,
    /// The other fingerprints from earlier passes, sorted.
    known: Vec<u8>,
    /// Fingerprints from this pass.
    next: Vec<Fingerprint>,
    /// Fingerprints of files before and after they got another name, in order.
    linked: Vec<(Fingerprint, Fingerprint)>,
}

impl Index {
    /// Reads the index of the copy in a folder. A damaged one only has fewer matches.
    pub(crate) fn load(copy: &Path) -> io::Result<Self> {
        let mut index = Self::open(copy)?;
        index.next.reserve(RESERVED_BYTES / HASH_LEN);
        index.read_all().map_err(error_context("read", &index.path))?;
        Ok(index)
    }

    /// Opens the index for a pass that lists only some files, and keeps the fingerprints of the other files.
    pub(crate) fn open(copy: &Path) -> io::Result<Self> {
        let path = index_path(copy);
        let mut index =
            Self { path, unread: None, known: Vec::new(), next: Vec::new(), linked: Vec::new() };
        if_exists(index.read_appended()).map_err(error_context("read", &index.path))?;
        Ok(index)
    }

    fn read_appended(&mut self) -> io::Result<()> {
        let file = open_regular(&self.path, File::options().read(true).write(true))?;
        let mut n_sorted = file.metadata()?.len() / RECORD_LEN;
        if let Some(last) = n_sorted.checked_sub(1)
            && let [TRAILER_TAG, count] = read_record(&file, last)?.as_chunks().0
        {
            n_sorted = u64::from_le_bytes(*count).clamp(last.saturating_sub(APPENDED_MAX), last);
            self.known.resize((last - n_sorted) as usize * HASH_LEN, 0);
            file.read_exact_at(&mut self.known, n_sorted * RECORD_LEN)?;
            self.known.as_chunks_mut::<HASH_LEN>().0.sort_unstable();
        }
        self.unread = Some((file, n_sorted));
        Ok(())
    }

    fn read_all(&mut self) -> io::Result<()> {
        if let Some((file, n_sorted)) = self.unread.take() {
            self.known.reserve(RESERVED_BYTES);
            file.take(n_sorted * RECORD_LEN).read_to_end(&mut self.known)?;
            self.known.as_chunks_mut::<HASH_LEN>().0.sort_unstable();
        }
        Ok(())
    }

    /// Returns true if an earlier pass left this file as a copy of this version.
    pub(crate) fn contains(&self, stamp: Stamp, copy: &Metadata) -> bool {
        self.has(&stamp.fingerprint(copy))
    }

    fn has(&self, wanted: &Fingerprint) -> bool {
        if self.known.as_chunks().0.binary_search(wanted).is_ok() {
            return true;
        }
        let Some((file, n_sorted)) = &self.unread else { return false };
        let (mut low, mut high) = (0, *n_sorted);
        while low < high {
            let middle = low.midpoint(high);
            match read_record(file, middle).map(|found| found.cmp(wanted)) {
                Ok(Ordering::Less) => low = middle + 1,
                Ok(Ordering::Greater) => high = middle,
                found => return found.is_ok(),
            }
        }
        false
    }

    /// Notes that a file has the content and attributes of this version.
    pub(crate) fn add(&mut self, stamp: Stamp, copy: &Metadata) {
        if stamp.settled {
            self.next.push(stamp.fingerprint(copy));
        }
    }

    /// Keeps a file in the index after it got another name, which changes its ctime.
    pub(crate) fn renew(&mut self, stamp: Stamp, before: &Metadata, after: &Metadata) {
        self.linked.push((stamp.fingerprint(before), stamp.fingerprint(after)));
    }

    /// Updates the file. The copy must be on the disk first.
    pub(crate) fn save(mut self) -> io::Result<()> {
        self.next.sort_unstable();
        let mut renewed = BTreeSet::new();
        for (before, after) in &self.linked {
            if renewed.remove(before) || self.next.binary_search(before).is_ok() {
                renewed.insert(*after);
            }
        }
        self.next.extend(renewed);
        match self.write() {
            // The copy is complete, and a takeover must not fail for lack of a cache.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            written => written.map_err(error_context("write", &self.path)),
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let mut next = std::mem::take(&mut self.next);
        if let Some((file, n_sorted)) = &self.unread {
            next.retain(|fingerprint| !self.has(fingerprint));
            let n_appended = self.known.len() as u64 / RECORD_LEN;
            if next.is_empty() {
                return Ok(());
            }
            if n_appended + next.len() as u64 <= APPENDED_MAX {
                let records = [next.as_flattened(), &TRAILER_TAG, &n_sorted.to_le_bytes()].concat();
                return file.write_all_at(&records, (n_sorted + n_appended) * RECORD_LEN);
            }
            self.read_all()?;
            next.reserve(RESERVED_BYTES / HASH_LEN);
            next.extend_from_slice(self.known.as_chunks().0);
        }
        next.sort_unstable();
        next.dedup();
        if next.as_flattened() == self.known {
            return Ok(());
        }
        // A container may have put a link at the index's path.
        if_exists(fs::remove_file(&self.path))?;
        File::create_new(&self.path)?.write_all(next.as_flattened())
    }

    /// Deletes the file.
    pub(crate) fn remove(self) -> io::Result<()> {
        if_exists(fs::remove_file(&self.path))
            .map(drop)
            .map_err(error_context("delete", &self.path))
    }
}

fn read_record(file: &File, index: u64) -> io::Result<Fingerprint> {
    let mut record = [0; HASH_LEN];
    file.read_exact_at(&mut record, index * RECORD_LEN).map(|()| record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_over_changes_keep_all_fingerprints() {
        let folder = tempfile::tempdir().unwrap();
        let (copy, fingerprint) =
            (folder.path().join("copy"), |n: u64| wire::hash(&n.to_le_bytes()));
        let mut end = 0;
        for n_new in [100, 1, 0, 5, APPENDED_MAX, 3] {
            let mut index = Index::open(&copy).unwrap();
            index.next.extend((end..end + n_new).map(fingerprint));
            index.save().unwrap();
            end += n_new;
            for index in [Index::open(&copy).unwrap(), Index::load(&copy).unwrap()] {
                assert_eq!((0..=end).find(|n| !index.has(&fingerprint(*n))), Some(end));
            }
        }
    }
}
