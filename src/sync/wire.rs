//! Messages between both sides: JSON, followed by bytes.

use std::io::{self, Read, Write};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::attributes::Attributes;
use crate::blocks::Hashes;
use crate::index::Stamp;
pub(crate) use crate::relative_path::{RelativePath, invalid};

/// Maximum size of the blocks that are compared in bytes, and the usual one.
pub(crate) const BLOCK_SIZE: usize = 128 * 1024;
/// Minimum size of the blocks. Smaller ones are hardly smaller than their hashes and messages.
pub(crate) const BLOCK_SIZE_MIN: usize = 4 * 1024;
/// Size of a block's hash in bytes.
pub(crate) const HASH_LEN: usize = 16;
/// Maximum size of a message in bytes.
const MESSAGE_MAX: u32 = 1 << 20;
/// Maximum number of bytes after a message: the hashes of a file of 2 TB.
pub(crate) const PAYLOAD_MAX: u32 = 1 << 28;

/// Returns the hash of a block.
pub(crate) fn hash(block: &[u8]) -> [u8; HASH_LEN] {
    xxh3_128(block).to_le_bytes()
}

/// A file in the sender's list.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ListedFile {
    pub(crate) name: RelativePath,
    pub(crate) size: u64,
    pub(crate) about: Attributes,
    /// Whether another change may not change its modification time.
    pub(crate) recent: bool,
    /// Whether it has other names.
    pub(crate) linked: bool,
    /// Path of another name of the same file.
    pub(crate) first: Option<RelativePath>,
    /// Older senders have no stamps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stamp: Option<Stamp>,
    /// Bytes on the disk, if these are fewer than its size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) allocated: Option<u64>,
}

impl ListedFile {
    /// Returns the size without holes.
    pub(crate) fn allocated_size(&self) -> u64 {
        self.allocated.unwrap_or(self.size)
    }
}

/// Messages from the sender. Entries are listed folder by folder.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Item {
    /// The next entries are in this folder.
    Folder { path: RelativePath, about: Attributes },
    /// A folder, whose entries follow later.
    Subfolder { name: RelativePath },
    /// A file.
    File(ListedFile),
    /// A symbolic link.
    Link { name: RelativePath, target: RelativePath, about: Attributes },
    /// A pipe, socket or device.
    Special { name: RelativePath, device: u64, about: Attributes },
    /// The folder has no other entries.
    FolderEnd,
    /// An entry no longer exists. Only in a session.
    Removed { name: RelativePath },
    /// The other entries of the folder are unchanged. Only in a session.
    ChangesEnd,
    /// There are no more folders.
    ListEnd,
    /// The next blocks belong to this file.
    Content { path: RelativePath },
    /// A block, which follows this message.
    Block { offset: u64 },
    /// Zeros.
    Hole { offset: u64, length: u64 },
    /// All blocks of the file were sent. `None` if it no longer exists.
    ContentEnd {
        size: u64,
        about: Option<Attributes>,
        recent: bool,
        /// Taken before the content was read.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// Everything was sent.
    End,
    /// The sender cannot continue.
    Failed { reason: String },
}

impl Item {
    /// Returns the name of the entry that it lists.
    pub(crate) fn name(&self) -> Option<&RelativePath> {
        match self {
            Self::Subfolder { name }
            | Self::File(ListedFile { name, .. })
            | Self::Link { name, .. }
            | Self::Special { name, .. }
            | Self::Removed { name } => Some(name),
            _ => None,
        }
    }
}

/// Messages from the receiver.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReceiverMessage {
    /// Requests the content of a file, except for blocks with the hashes after this message.
    Content {
        path: RelativePath,
        /// Size of these blocks in bytes. Older versions always use [`BLOCK_SIZE`].
        #[serde(default = "default_block_size", skip_serializing_if = "is_default_block_size")]
        block: usize,
        /// Whether the hashes are encoded as runs, which leave out holes.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        runs: bool,
    },
    /// There are no more requests.
    End,
}

fn default_block_size() -> usize {
    BLOCK_SIZE
}

fn is_default_block_size(block: &usize) -> bool {
    *block == BLOCK_SIZE
}

/// Requests the content of a listed file, except for the blocks of this size that have these hashes.
pub(crate) fn request(
    to: &mut impl Write,
    path: &Path,
    listed: &ListedFile,
    block: usize,
    hashes: &Hashes,
) -> io::Result<()> {
    // Exactly the senders with stamps understand runs.
    let runs = listed.stamp.is_some();
    write(
        to,
        &ReceiverMessage::Content { path: RelativePath(path.to_owned()), block, runs },
        &hashes.encode(runs),
    )
}

/// Tells the sender that there are no more requests.
pub(crate) fn end_requests(to: &mut impl Write) -> io::Result<()> {
    write(to, &ReceiverMessage::End, &[])?;
    to.flush()
}

/// Writes a message and the bytes that belong to it.
pub(crate) fn write(to: &mut impl Write, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
    let message = serde_json::to_vec(message)?;
    if message.len() > MESSAGE_MAX as usize {
        return Err(invalid("a path or its attributes are too long"));
    }
    for part in [message.as_slice(), bytes] {
        let length = u32::try_from(part.len()).map_err(io::Error::other)?;
        to.write_all(&length.to_be_bytes())?;
        to.write_all(part)?;
    }
    Ok(())
}

/// Reads a message and the bytes that belong to it.
pub(crate) fn read<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<(T, Vec<u8>)> {
    let mut bytes = Vec::new();
    let message = read_into(from, &mut bytes)?;
    Ok((message, bytes))
}

/// Like [`read`], but reuses the caller's buffer for the bytes, because allocating one for each block is slow.
pub(crate) fn read_into<T: DeserializeOwned>(
    from: &mut impl Read,
    bytes: &mut Vec<u8>,
) -> io::Result<T> {
    let mut message = Vec::new();
    read_part(from, MESSAGE_MAX, &mut message)?;
    let message = serde_json::from_slice(&message)?;
    read_part(from, PAYLOAD_MAX, bytes)?;
    Ok(message)
}

fn read_part(from: &mut impl Read, max: u32, part: &mut Vec<u8>) -> io::Result<()> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    if length > max {
        return Err(invalid("a message is too long"));
    }
    part.resize(length as usize, 0);
    from.read_exact(part)
}
