//! Journal file format: a sequence of frames, each with its length and a checksum. Pure. Never panics on invalid data.
//!
//! ```text
//! frame    = magic (4) length (4) synced (8) checksum (4) body (`length` bytes)
//! body     = kind (1) entries
//! entry    = table (1) key length (2) key, value length (4) value; length `FORGOTTEN`: no value
//! ```
//!
//! Numbers are little-endian. The checksum (CRC-32) covers length, `synced` and body. `synced` is the length of the
//! file that was known to be on disk when the frame was written. It tells disk errors from power failures: if a later
//! frame shows that an unreadable frame had been synced, the disk lost it. Otherwise the write was interrupted, and
//! nothing after it was ever confirmed.

use std::ops::Range;

/// Start of every frame, used to find the next one after a damaged one. Its first byte never occurs in UTF-8 text.
const MAGIC: [u8; 4] = [0xf5, b'm', b'j', b'1'];
const HEADER_LEN: usize = 20;
const TOMBSTONE: u32 = u32::MAX;
/// Limit for checksum attempts after damage, as a multiple of the file's length. Without it, a file full of apparent
/// frame headers would take quadratic time.
const SEARCH_FACTOR: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Starts a generation. Its only entry is the format.
    Header,
    /// Entries of the initial snapshot.
    Snapshot,
    /// Ends the snapshot. Its only entry is the number of entries in the snapshot.
    SnapshotEnd,
    /// An atomic change.
    Change,
}

impl Kind {
    fn to_byte(self) -> u8 {
        match self {
            Self::Header => 0,
            Self::Snapshot => 1,
            Self::SnapshotEnd => 2,
            Self::Change => 3,
        }
    }

    fn from_byte(byte: u8) -> Option<Self> {
        [Self::Header, Self::Snapshot, Self::SnapshotEnd, Self::Change]
            .get(usize::from(byte))
            .copied()
    }
}

/// An entry, with the position of its value in the source bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) table: u8,
    pub(super) key: String,
    /// `None` if the key was deleted.
    pub(super) value: Option<Range<usize>>,
}

/// A valid frame.
#[derive(Debug, Clone)]
pub(super) struct Frame {
    pub(super) kind: Kind,
    pub(super) entries: Vec<Entry>,
    /// Start offset.
    pub(super) start: usize,
    end: usize,
    synced: u64,
}

/// Result of reading a file.
#[derive(Debug)]
pub(super) struct Frames {
    pub(super) frames: Vec<Frame>,
    /// End of the valid data. Anything after it belongs to an interrupted write.
    pub(super) end: usize,
    /// Ranges with synced data that can no longer be read.
    pub(super) damage: Vec<Range<usize>>,
}

/// Builds a frame.
#[derive(Debug)]
pub(super) struct FrameWriter {
    bytes: Vec<u8>,
}

impl FrameWriter {
    pub(super) fn new(kind: Kind) -> Self {
        let mut bytes = vec![0; HEADER_LEN];
        bytes.push(kind.to_byte());
        Self { bytes }
    }

    /// Adds an entry; `None` deletes the key. Returns the position of its value in the frame.
    pub(super) fn push(&mut self, table: u8, key: &str, value: Option<&[u8]>) -> Range<usize> {
        push(&mut self.bytes, table, key, value)
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the frame for a file of which `synced` bytes are on disk.
    pub(super) fn finish(mut self, synced: u64) -> Vec<u8> {
        let length = u32::try_from(self.bytes.len() - HEADER_LEN).expect("as its values");
        self.bytes[..4].copy_from_slice(&MAGIC);
        self.bytes[4..8].copy_from_slice(&length.to_le_bytes());
        self.bytes[8..16].copy_from_slice(&synced.to_le_bytes());
        let sum = checksum(&self.bytes[4..16], &self.bytes[HEADER_LEN..]);
        self.bytes[16..HEADER_LEN].copy_from_slice(&sum.to_le_bytes());
        self.bytes
    }
}

/// Appends an entry; `None` deletes the key. Returns the position of its value in `bytes`.
pub(super) fn push(
    bytes: &mut Vec<u8>,
    table: u8,
    key: &str,
    value: Option<&[u8]>,
) -> Range<usize> {
    let key_length =
        u16::try_from(key.len()).expect("keys are names, which are much shorter than 64 KiB");
    bytes.push(table);
    bytes.extend(key_length.to_le_bytes());
    bytes.extend(key.as_bytes());
    let length = value.map_or(TOMBSTONE, |value| {
        u32::try_from(value.len())
            .expect("values arrive in messages, which are much smaller than 4 GiB")
    });
    bytes.extend(length.to_le_bytes());
    let start = bytes.len();
    bytes.extend(value.unwrap_or_default());
    start..bytes.len()
}

fn checksum(head: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(head);
    hasher.update(body);
    hasher.finalize()
}

/// Reads all valid frames.
pub(super) fn read(bytes: &[u8]) -> Frames {
    let mut frames: Vec<Frame> = Vec::new();
    let mut gaps: Vec<Range<usize>> = Vec::new();
    let mut at = 0;
    let mut budget = bytes.len().saturating_mul(SEARCH_FACTOR);
    while at < bytes.len() {
        if let Some(frame) = parse_frame(bytes, at, &mut budget) {
            at = frame.end;
            frames.push(frame);
            continue;
        }
        let next = find_next_frame(bytes, at + 1, &mut budget).unwrap_or(bytes.len());
        gaps.push(at..next);
        at = next;
    }
    // Unless a later frame proves that the gap had been synced, it marks an interrupted write.
    let known = |gap: &Range<usize>| {
        let later = frames.iter().filter(|frame| frame.start >= gap.end);
        later.map(|frame| frame.synced).max().is_some_and(|synced| synced > gap.start as u64)
    };
    let torn = gaps.iter().position(|gap| !known(gap));
    let end = torn.map_or(bytes.len(), |torn| gaps[torn].start);
    gaps.truncate(torn.unwrap_or(gaps.len()));
    frames.retain(|frame| frame.start < end);
    Frames { frames, end, damage: gaps }
}

/// Returns the start of the next valid frame.
fn find_next_frame(bytes: &[u8], from: usize, budget: &mut usize) -> Option<usize> {
    let mut at = from;
    while let Some(found) = bytes.get(at..)?.iter().position(|byte| *byte == MAGIC[0]) {
        at += found;
        if parse_frame(bytes, at, budget).is_some() {
            return Some(at);
        }
        at += 1;
    }
    None
}

fn parse_frame(bytes: &[u8], start: usize, budget: &mut usize) -> Option<Frame> {
    let header = bytes.get(start..start.checked_add(HEADER_LEN)?)?;
    if header[..4] != MAGIC {
        return None;
    }
    let length = u32::from_le_bytes(header[4..8].try_into().ok()?) as usize;
    let synced = u64::from_le_bytes(header[8..16].try_into().ok()?);
    let sum = u32::from_le_bytes(header[16..HEADER_LEN].try_into().ok()?);
    let body_start = start + HEADER_LEN;
    let end = body_start.checked_add(length)?;
    let body = bytes.get(body_start..end)?;
    *budget = budget.checked_sub(length)?;
    if checksum(&header[4..16], body) != sum {
        return None;
    }
    let kind = Kind::from_byte(*body.first()?)?;
    let entries = entries(bytes, body_start + 1, end)?;
    Some(Frame { kind, entries, start, end, synced })
}

/// Parses the entries between two offsets. Returns `None` if there is anything else.
pub(super) fn entries(bytes: &[u8], mut at: usize, end: usize) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut take = |n: usize| -> Option<Range<usize>> {
        let next = at.checked_add(n).filter(|next| *next <= end)?;
        Some(std::mem::replace(&mut at, next)..next)
    };
    while let Some(table) = take(1) {
        let table = bytes[table.start];
        let length = u16::from_le_bytes(bytes[take(2)?].try_into().ok()?);
        let key = std::str::from_utf8(&bytes[take(usize::from(length))?]).ok()?.to_owned();
        let length = u32::from_le_bytes(bytes[take(4)?].try_into().ok()?);
        let value = if length == TOMBSTONE { None } else { Some(take(length as usize)?) };
        entries.push(Entry { table, key, value });
    }
    Some(entries)
}
