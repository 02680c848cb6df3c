//! The part of a folder that a pass lists.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Maximum number of changed paths that are tracked for a folder, which limits memory. With more, all files are compared.
pub(crate) const PATHS_MAX: usize = 100_000;

/// How much of a path has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Extent {
    /// The entry itself. For a folder, these are its attributes.
    Entry,
    /// Also everything below it.
    Subtree,
}

/// Changed paths, and the folders that lead to them.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    names: HashMap<PathBuf, BTreeSet<OsString>>,
    subtrees: HashSet<PathBuf>,
}

impl Selection {
    pub(crate) fn add(&mut self, path: &Path, extent: Extent) {
        if extent == Extent::Subtree {
            self.subtrees.insert(path.to_owned());
        }
        for path in path.ancestors() {
            let names = self.names.entry(path.parent().unwrap_or(path).to_owned()).or_default();
            if !path.file_name().is_some_and(|name| names.insert(name.to_owned())) {
                break;
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns the entries to list in a folder, or `None` for all of them.
    pub(crate) fn names(&self, folder: &Path) -> Option<&BTreeSet<OsString>> {
        static NONE: BTreeSet<OsString> = BTreeSet::new();
        let is_whole = folder.ancestors().any(|above| self.subtrees.contains(above));
        (!is_whole).then(|| self.names.get(folder).unwrap_or(&NONE))
    }
}
