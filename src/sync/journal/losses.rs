//! Determines whether an update would delete most files of a copy. The work grows with the changes, not with the copy.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::files::count_files;
use crate::record::{Findings, Listing};

/// The part of a copy that a pass replaces.
#[derive(Debug)]
pub(super) struct Replacement {
    /// These paths are replaced, with everything below them.
    roots: Vec<PathBuf>,
    /// Number of files that take the place of the replaced files.
    n_files: u64,
}

impl Replacement {
    pub(super) fn of(listing: Listing, findings: &Findings) -> Self {
        let roots = match listing {
            Listing::Changes => findings.roots(),
            Listing::All | Listing::Scan => vec![PathBuf::new()],
        };
        Self { roots, n_files: findings.n_files }
    }

    /// Returns true if the replacement leaves the copy with fewer than half of its files.
    pub(super) fn empties(&self, copy: &File) -> io::Result<bool> {
        let replaced = self.roots.iter().map(|path| count_files(copy, path, u64::MAX));
        let n_lost = replaced.sum::<io::Result<u64>>()?.saturating_sub(self.n_files);
        Ok(n_lost > 0 && count_files(copy, Path::new(""), 2 * n_lost)? < 2 * n_lost)
    }
}
