//! Replaces unpacking on Windows. There, a name from a container can mean a device, a drive or a stream of another
//! file, which the checks for Unix do not cover.

use std::io::Read;
use std::path::PathBuf;

use super::CopyStats;
pub use super::UnpackOptions;
use super::rules::Target;
use crate::FileError;

/// Refuses every target.
pub fn resolve_path(_: &str) -> Result<(PathBuf, Target), FileError> {
    Err(refusal())
}

/// Refuses every archive.
pub fn unpack(_: &UnpackOptions, _: impl Read) -> Result<CopyStats, FileError> {
    Err(refusal())
}

fn refusal() -> FileError {
    FileError::user("cannot unpack files from a container safely on Windows")
        .hint("save them as an archive: run `muster cp SERVICE:PATH - >files.tar` in cmd.exe")
}
