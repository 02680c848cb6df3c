//! Messages of a session. The sides take turns, so a pass can use its own buffers on the same streams.

use std::ffi::OsStr;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::selection::Extent;
use crate::watch::Cursor;
use crate::wire::{self, RelativePath};

/// Messages from the receiver. Folders are identified by their index.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Command {
    /// Determines the changes of all folders. If writers are paused, also tries to take a snapshot.
    Check { since: Vec<Option<Cursor>>, paused: bool },
    /// Starts a pass over what the last check found.
    Send(usize),
    /// Adds the paths after this message to the change log.
    Mark(usize),
}

/// Messages from the sender.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reply {
    /// Begins the session, and confirms [`Command::Mark`].
    Ready,
    Checked(Checked),
    /// Has the same encoding as the message of [`refuse`](crate::refuse).
    Failed {
        reason: String,
    },
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Checked {
    /// The sender's time before the check.
    pub(super) at: u64,
    pub(super) folders: Vec<Status>,
    /// Whether all changes are in snapshots.
    pub(super) captured: bool,
}

/// The state of a folder, with the current end of its log.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Status {
    Unchanged(Cursor),
    Changed(Cursor),
    /// The receiver has no valid cursor.
    Unknown(Cursor),
    /// There is no log, for this reason.
    Unwatched(String),
}

pub(super) fn write(to: &mut impl Write, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
    let mut buffer = Vec::new();
    wire::write(&mut buffer, message, bytes)?;
    to.write_all(&buffer)?;
    to.flush()
}

/// Returns true if the other side has closed or dropped its stream.
pub(super) fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

/// Encodes each path as a letter for its extent, its bytes, and a zero.
pub(super) fn encode_paths(paths: &[(PathBuf, Extent)]) -> Vec<u8> {
    let encode = |(path, extent): &(PathBuf, Extent)| {
        let letter = if *extent == Extent::Entry { b"e" } else { b"s" };
        [letter, path.as_os_str().as_bytes(), b"\0"].concat()
    };
    paths.iter().flat_map(encode).collect()
}

pub(super) fn decode_paths(bytes: &[u8]) -> io::Result<Vec<(PathBuf, Extent)>> {
    let decode = |(letter, path): (&u8, &[u8])| {
        let path = RelativePath(OsStr::from_bytes(path).into()).resolve_in(Path::new(""))?;
        Ok((path, if *letter == b'e' { Extent::Entry } else { Extent::Subtree }))
    };
    bytes.split(|byte| *byte == 0).filter_map(<[u8]>::split_first).map(decode).collect()
}
