//! Remembers which files of a copy are known to match the original, so that they need not be read again.
//!
//! Programs can set size and modification time as they like, but not inode and ctime. The index has a fingerprint of
//! these two, of both the original and the copy, for each file. It is only a cache: a fingerprint stops matching when
//! either file changes, whoever changes it, and files without one are compared block by block.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::attributes::is_recent;
use crate::files::{error_context, if_exists};
use crate::wire::{self, HASH_LEN};

/// Bytes that are reserved for a list of fingerprints; only those in use take memory. glibc returns allocations of this
/// size to the kernel. It keeps smaller ones for the thread that freed them, and each pass may run on another thread.
const RESERVED_BYTES: usize = 32 << 20;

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

/// The index of a copy. Its file is next to the copy, where no container sees it.
#[derive(Debug)]
pub(crate) struct Index {
    path: PathBuf,
    /// Sorted fingerprints from the last pass, as they are in the file.
    known: Vec<u8>,
    /// Fingerprints from this pass.
    next: Vec<Fingerprint>,
    /// Fingerprints of files before and after they got another name, in order.
    linked: Vec<(Fingerprint, Fingerprint)>,
}

impl Index {
    /// Reads the index of the copy in a folder. A damaged one only has fewer matches.
    pub(crate) fn load(copy: &Path) -> io::Result<Self> {
        let mut name = OsString::from(".");
        name.extend([copy.file_name().unwrap_or_default(), ".muster-index".as_ref()]);
        let path = copy.with_file_name(name);
        let mut known = Vec::with_capacity(RESERVED_BYTES);
        let read = File::open(&path).and_then(|mut file| file.read_to_end(&mut known));
        if_exists(read).map_err(error_context("read", &path))?;
        Ok(Self {
            known,
            next: Vec::with_capacity(RESERVED_BYTES / HASH_LEN),
            linked: Vec::new(),
            path,
        })
    }

    /// Returns true if the last pass left this file as a copy of this version.
    pub(crate) fn contains(&self, stamp: Stamp, copy: &Metadata) -> bool {
        self.known.as_chunks().0.binary_search(&stamp.fingerprint(copy)).is_ok()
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

    /// Replaces the file. The copy must be on the disk first.
    pub(crate) fn save(mut self) -> io::Result<()> {
        self.next.sort_unstable();
        let mut renewed = BTreeSet::new();
        for (before, after) in &self.linked {
            if renewed.remove(before) || self.next.binary_search(before).is_ok() {
                renewed.insert(*after);
            }
        }
        self.next.extend(renewed);
        self.next.sort_unstable();
        self.next.dedup();
        if self.next.as_flattened() == self.known {
            return Ok(());
        }
        match fs::write(&self.path, self.next.as_flattened()) {
            // The copy is complete, and a takeover must not fail for lack of a cache.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            written => written.map_err(error_context("write", &self.path)),
        }
    }

    /// Deletes the file.
    pub(crate) fn remove(self) -> io::Result<()> {
        if_exists(fs::remove_file(&self.path))
            .map(drop)
            .map_err(error_context("delete", &self.path))
    }
}
