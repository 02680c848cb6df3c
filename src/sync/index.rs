//! Remembers which files of a copy are known to match the original, so that they need not be read again.
//!
//! Programs can set size and modification time as they like, but not inode and ctime. The index has a fingerprint of
//! these two, of both the original and the copy, for each file. It is only a cache: a fingerprint stops matching when
//! either file changes, whoever changes it, and files without one are compared block by block.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::attributes::is_recent;
use crate::files::{cannot, existing};
use crate::wire::{self, HASH};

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

    fn fingerprint(self, copy: &Metadata) -> [u8; HASH] {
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
    next: BTreeSet<[u8; HASH]>,
}

impl Index {
    /// Reads the index of the copy in a folder. A damaged one only has fewer matches.
    pub(crate) fn load(copy: &Path) -> io::Result<Self> {
        let mut name = OsString::from(".");
        name.extend([copy.file_name().unwrap_or_default(), ".muster-index".as_ref()]);
        let path = copy.with_file_name(name);
        let known = existing(fs::read(&path)).map_err(cannot("read", &path))?;
        Ok(Self { known: known.unwrap_or_default(), next: BTreeSet::new(), path })
    }

    /// Returns true if the last pass left this file as a copy of this version.
    pub(crate) fn has(&self, stamp: Stamp, copy: &Metadata) -> bool {
        self.known.as_chunks().0.binary_search(&stamp.fingerprint(copy)).is_ok()
    }

    /// Notes that a file has the content and attributes of this version.
    pub(crate) fn add(&mut self, stamp: Stamp, copy: &Metadata) {
        if stamp.settled {
            self.next.insert(stamp.fingerprint(copy));
        }
    }

    /// Keeps a file in the index after it got another name, which changes its ctime.
    pub(crate) fn renew(&mut self, stamp: Stamp, before: &Metadata, after: &Metadata) {
        if self.next.remove(&stamp.fingerprint(before)) {
            self.add(stamp, after);
        }
    }

    /// Replaces the file. The copy must be on the disk first.
    pub(crate) fn save(self) -> io::Result<()> {
        if self.next.iter().eq(self.known.as_chunks::<HASH>().0) {
            return Ok(());
        }
        let written = File::create(&self.path).and_then(|file| {
            let mut file = BufWriter::new(file);
            self.next.iter().try_for_each(|fingerprint| file.write_all(fingerprint))?;
            file.flush()
        });
        match written {
            // The copy is complete, and a takeover must not fail for lack of a cache.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            written => written.map_err(cannot("write", &self.path)),
        }
    }

    /// Deletes the file.
    pub(crate) fn remove(self) -> io::Result<()> {
        existing(fs::remove_file(&self.path)).map(drop).map_err(cannot("delete", &self.path))
    }
}
