//! What a [`Journal`](crate::Journal) has received of the files that may differ from the copy. It is kept in a
//! temporary file, because there may be millions of them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::blocks::Hashes;
use crate::files::open_regular;
use crate::index::Stamp;
use crate::wire::{self, BLOCK_SIZE, HASH_LEN, ListedFile};

/// Smallest size of blocks in bytes. Databases change pages of about this size.
const SMALL_BLOCK_SIZE: usize = 8 * 1024;
/// Number of blocks of a file above which they are larger, so that their hashes take up to 16 MB.
const BLOCKS_MAX: u64 = 1 << 20;

/// A received block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredBlock {
    /// Place in the journal.
    pub(crate) at: u64,
    /// Size in bytes.
    pub(crate) length: usize,
    pub(crate) hash: u128,
}

/// The version of a file whose content was received.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) size: u64,
    /// Modification time.
    pub(crate) changed: (i64, i64),
    /// Whether it may have changed since without changing its modification time.
    pub(crate) recent: bool,
    pub(crate) stamp: Option<Stamp>,
}

/// Received content of a file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Draft {
    /// The file of the copy that has the other blocks, if there is one.
    inode: Option<u64>,
    /// Size of the blocks in bytes.
    pub(crate) block: usize,
    /// Place of the hashes of that file in [`Drafts`].
    base: Option<u64>,
    /// Received blocks by their place in the file.
    blocks: BTreeMap<u64, StoredBlock>,
    /// Places and lengths of zeros.
    holes: Vec<(u64, u64)>,
    /// `None` until all content was received.
    version: Option<Version>,
}

impl Draft {
    /// Begins a file that occupies this many bytes.
    pub(crate) fn new(inode: Option<u64>, occupied: u64) -> Self {
        let mut block = SMALL_BLOCK_SIZE;
        while block < BLOCK_SIZE && occupied / block as u64 > BLOCKS_MAX {
            block *= 2;
        }
        Self { inode, block, base: None, blocks: BTreeMap::new(), holes: Vec::new(), version: None }
    }

    /// Returns true if the other blocks are in this file of the copy.
    pub(crate) fn updates(&self, inode: Option<u64>) -> bool {
        self.inode == inode
    }

    /// Returns true if the complete content of this version of the file was received.
    pub(crate) fn is_complete(&self, listed: &ListedFile) -> bool {
        let Some(Version { size, changed, recent, stamp }) = self.version else {
            return false;
        };
        let is_unchanged = match (listed.stamp, stamp) {
            (Some(now), Some(then)) => now.is_unchanged_since(then),
            (None, None) => !recent,
            (Some(_), None) | (None, Some(_)) => false,
        };
        is_unchanged && (size, changed) == (listed.size, listed.about.changed)
    }

    /// Adds the received blocks to the hashes of the copy, and expects the others.
    pub(crate) fn expect(&mut self, mut hashes: Hashes) -> Hashes {
        // The sender repeats the zeros that the copy does not have.
        (self.version, self.holes) = (None, Vec::new());
        for (offset, stored) in &self.blocks {
            hashes.set(offset / self.block as u64, stored.hash.to_le_bytes());
        }
        hashes
    }

    /// Adds a block.
    pub(crate) fn add(&mut self, offset: u64, stored: StoredBlock) {
        self.blocks.insert(offset, stored);
    }

    /// Adds zeros.
    pub(crate) fn add_hole(&mut self, offset: u64, length: u64) {
        let covered = self.blocks.range(offset..offset.saturating_add(length));
        let covered: Vec<u64> = covered.map(|(offset, _)| *offset).collect();
        covered.iter().for_each(|offset| _ = self.blocks.remove(offset));
        self.holes.push((offset, length));
    }

    /// Notes that all content was received.
    pub(crate) fn complete(&mut self, version: Version) {
        self.blocks.split_off(&version.size);
        self.version = Some(version);
    }

    pub(crate) fn blocks(&self) -> impl Iterator<Item = (u64, StoredBlock)> {
        self.blocks.iter().map(|(offset, stored)| (*offset, *stored))
    }

    pub(crate) fn holes(&self) -> impl Iterator<Item = (u64, u64)> {
        self.holes.iter().copied()
    }
}

/// Drafts by path.
#[derive(Debug)]
pub(crate) struct Drafts {
    /// Records that each begin with their length. It has no name, so it disappears with the process.
    file: File,
    length: u64,
    /// Place of the latest draft, by the hash of its path.
    offsets: BTreeMap<[u8; HASH_LEN], u64>,
}

impl Drafts {
    /// Creates the temporary file under this path.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        fs::remove_file(path)?;
        Ok(Self { file, length: 0, offsets: BTreeMap::new() })
    }

    pub(crate) fn get(&self, path: &Path) -> io::Result<Option<Draft>> {
        let Some(at) = self.offsets.get(&key(path)) else {
            return Ok(None);
        };
        Ok(Some(serde_json::from_slice(&self.read(*at)?)?))
    }

    pub(crate) fn insert(&mut self, path: &Path, draft: &Draft) -> io::Result<()> {
        let at = self.append(&serde_json::to_vec(draft)?)?;
        self.offsets.insert(key(path), at);
        Ok(())
    }

    pub(crate) fn remove(&mut self, path: &Path) {
        self.offsets.remove(&key(path));
    }

    /// Returns the hashes of the file of the copy that a draft updates. Reads that file only once.
    pub(crate) fn base(&mut self, draft: &mut Draft, copy: &Path) -> io::Result<Hashes> {
        if let Some(at) = draft.base {
            return Hashes::decode(&self.read(at)?, true);
        }
        let hashes =
            Hashes::compute(&open_regular(copy, File::options().read(true))?, draft.block)?;
        draft.base = Some(self.append(&hashes.encode(true))?);
        Ok(hashes)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let (at, record) = (self.length, [&bytes.len().to_le_bytes(), bytes].concat());
        self.file.write_all_at(&record, at)?;
        self.length += record.len() as u64;
        Ok(at)
    }

    fn read(&self, at: u64) -> io::Result<Vec<u8>> {
        let mut length = [0; size_of::<usize>()];
        self.file.read_exact_at(&mut length, at)?;
        let mut bytes = vec![0; usize::from_le_bytes(length)];
        self.file.read_exact_at(&mut bytes, at + length.len() as u64)?;
        Ok(bytes)
    }
}

fn key(path: &Path) -> [u8; HASH_LEN] {
    wire::hash(path.as_os_str().as_bytes())
}
