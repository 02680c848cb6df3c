//! Archives for copies to and from containers: [`rules`] determines the destination paths, and [`pack`] and [`unpack`]
//! read and write local files.

pub mod pack;
pub mod rules;
#[cfg_attr(windows, path = "copy/unpack/unsupported.rs")]
pub mod unpack;

use std::path::PathBuf;

/// What to unpack, and where.
#[derive(Debug, Clone)]
pub struct UnpackOptions {
    /// Target path.
    pub root: PathBuf,
    /// First name of all paths in the archive. `None` for the content of a folder.
    pub base: Option<String>,
    /// Whether the source is a folder.
    pub is_folder: bool,
    /// Owner of the files: the current user, or the same ids as in the container.
    pub owners: Ownership,
}

/// Owner of copied files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    /// The same numeric ids as at the source.
    Kept,
    /// Root in a container, or the user of this command on this machine.
    OfTheOtherSide,
}

/// Result of a copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopyStats {
    /// Number of files and links.
    pub files: usize,
    /// Size of the files in bytes.
    pub bytes: u64,
    /// Paths that are neither files, folders nor links.
    pub left_out: Vec<String>,
}
