//! The two formats of a journal file. In the first, entries are plaintext. In the second, each is encrypted with the
//! state key, together with its table and key, as the value of an entry of the journal's own. Touches no file.

use std::ops::Range;

use super::encryption::{Purpose, StateKey};
use super::frame::{self, Entry, Frame, FrameWriter, Frames, Kind};

/// Files with plaintext.
pub(super) const PLAIN: u32 = 1;
/// Files with encrypted entries; a higher format is refused.
pub(super) const ENCRYPTED: u32 = 2;
/// Table and key of the journal's internal entries.
pub(super) const INTERNAL_KEY: (u8, &str) = (0, "");
/// Length of the first frame of a file.
pub(super) const HEADER_LEN: u64 = 32;

/// An entry was encrypted with another key.
#[derive(Debug)]
pub(super) struct WrongKey;

/// Position of a value.
#[derive(Debug, Clone)]
pub(super) struct Position {
    pub(super) generation: u64,
    /// Range of the value, or of the encrypted entry.
    pub(super) range: Range<u64>,
    /// Checksum of the bytes in `range`, which is verified again when they are read.
    pub(super) checksum: u32,
    pub(super) is_encrypted: bool,
}

impl Position {
    pub(super) fn cost(&self, key: &str) -> u64 {
        key.len() as u64 + (self.range.end - self.range.start)
    }
}

/// Returns the first frame of a file.
pub(super) fn header_frame(is_encrypted: bool) -> FrameWriter {
    let format = if is_encrypted { ENCRYPTED } else { PLAIN };
    let mut head = FrameWriter::new(Kind::Header);
    head.push(INTERNAL_KEY.0, INTERNAL_KEY.1, Some(&format.to_le_bytes()));
    head
}

/// Returns the format of a file, or `None` if its head cannot be read.
pub(super) fn format_of(bytes: &[u8], read: &Frames) -> Option<u32> {
    let head = read.frames.iter().find(|frame| frame.kind == Kind::Header)?;
    internal_value(bytes, head).map(|own| u32::from_le_bytes(*own))
}

/// Adds an entry to a frame, encrypted if there is a `key`. `None` deletes the entry's key. Returns the position of the
/// value in the frame, with a checksum.
pub(super) fn push(
    writer: &mut FrameWriter,
    key: Option<&StateKey>,
    (table, name): (u8, &str),
    value: Option<&[u8]>,
) -> (Range<usize>, u32) {
    let Some(key) = key else {
        return (writer.push(table, name, value), crc32fast::hash(value.unwrap_or_default()));
    };
    let mut entry = Vec::new();
    frame::push(&mut entry, table, name, value);
    let encrypted = key.encrypt(Purpose::Entry, &entry);
    (writer.push(INTERNAL_KEY.0, INTERNAL_KEY.1, Some(&encrypted)), crc32fast::hash(&encrypted))
}

/// Returns table, key and position of an entry in the `bytes` of a file. The position is `None` if the key was deleted.
pub(super) fn locate(
    generation: u64,
    bytes: &[u8],
    entry: &Entry,
    key: Option<&StateKey>,
) -> Result<((u8, String), Option<Position>), WrongKey> {
    let position = |range: &Range<usize>, is_encrypted| Position {
        generation,
        range: range.start as u64..range.end as u64,
        checksum: crc32fast::hash(&bytes[range.clone()]),
        is_encrypted,
    };
    let Entry { table, key: name, value } = entry;
    let (INTERNAL_KEY, Some(range)) = ((*table, name.as_str()), value) else {
        return Ok(((*table, name.clone()), value.as_ref().map(|range| position(range, false))));
    };
    let (_, entry) = decrypt(&bytes[range.clone()], key).ok_or(WrongKey)?;
    let is_kept = entry.value.is_some();
    Ok(((entry.table, entry.key), is_kept.then(|| position(range, true))))
}

/// Returns the value read from an encrypted position.
pub(super) fn value(encrypted: &[u8], key: Option<&StateKey>) -> Option<Vec<u8>> {
    let (mut bytes, entry) = decrypt(encrypted, key)?;
    let value = entry.value?;
    bytes.truncate(value.end);
    Some(bytes.split_off(value.start))
}

fn decrypt(encrypted: &[u8], key: Option<&StateKey>) -> Option<(Vec<u8>, Entry)> {
    let bytes = key?.decrypt(Purpose::Entry, encrypted)?;
    let [entry] = <[Entry; 1]>::try_from(frame::entries(&bytes, 0, bytes.len())?).ok()?;
    Some((bytes, entry))
}

/// Returns the only value of an internal frame.
fn internal_value<'a, const N: usize>(bytes: &'a [u8], frame: &Frame) -> Option<&'a [u8; N]> {
    let value = frame.entries.first()?.value.clone()?;
    bytes.get(value)?.try_into().ok()
}

/// Returns true if the initial snapshot of the generation is complete.
pub(super) fn is_complete(bytes: &[u8], read: &Frames) -> bool {
    let end = read.frames.iter().position(|frame| frame.kind == Kind::SnapshotEnd);
    let Some(end) = end else { return false };
    let snapshot = read.frames[..end].iter().filter(|frame| frame.kind == Kind::Snapshot);
    let count: usize = snapshot.map(|frame| frame.entries.len()).sum();
    internal_value(bytes, &read.frames[end]).map(|own| u64::from_le_bytes(*own))
        == Some(count as u64)
}
