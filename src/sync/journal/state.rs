//! The file that describes the copies between two updates.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::checksum::Checksum;
use crate::files::{error_context, if_exists, open_root};
use crate::mark::{Likeness, Mark};
use crate::open_beneath::path_of;
use crate::wire::RelativePath;

/// File with the list. It exists under this name once the journal is complete.
pub(super) const STEPS_FILE: &str = "steps";
/// File with the [`State`] of the copies.
const STATE_FILE: &str = "state";
/// Suffix of files that are not complete.
pub(super) const TEMP_SUFFIX: &str = ".new";

/// The stored state of the copies.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The caller's description of the copies.
    pub(super) note: String,
    /// Files whose next change may not change their time.
    pub(super) unsure: HashSet<RelativePath>,
    /// The copies that have entries. Older versions do not record them.
    #[serde(default)]
    pub(super) filled: HashSet<RelativePath>,
    /// The mark of each copy. Older versions do not record them.
    #[serde(default)]
    pub(super) marks: Vec<(RelativePath, Mark)>,
    /// The checksum of each copy. Added after an update, so a crash or an older version leaves none.
    #[serde(default)]
    pub(super) checksums: Vec<(RelativePath, Checksum)>,
}

/// The state of copies after their last update.
#[derive(Debug)]
pub struct Summary {
    /// The caller's description of the copies.
    pub note: String,
    filled: HashSet<PathBuf>,
    marks: HashMap<PathBuf, Mark>,
    checksums: HashMap<PathBuf, Checksum>,
}

impl Summary {
    /// Returns the expected and the actual checksum of a copy if they differ. Looks at every file.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub fn mismatch(&self, copy: &Path) -> io::Result<Option<(Checksum, Checksum)>> {
        let Some(expected) = self.checksums.get(copy).copied() else { return Ok(None) };
        let found = Checksum::read(copy)?;
        Ok((found != expected).then_some((expected, found)))
    }

    /// Returns false if the folder of a copy has been deleted, emptied, replaced or rolled back since.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub fn is_present(&self, copy: &Path) -> io::Result<bool> {
        let found = has_entries(copy).and_then(|has_entries| Ok((has_entries, Mark::read(copy)?)));
        let found = if_exists(found).map_err(error_context("read", copy))?;
        Ok(found.is_some_and(|(has_entries, mark)| {
            (has_entries || !self.filled.contains(copy))
                && self.marks.get(copy).is_none_or(|known| known.compare(&mark) == Likeness::Same)
        }))
    }
}

pub(super) fn has_entries(copy: &Path) -> io::Result<bool> {
    let folder = open_root(copy)?;
    Ok(fs::read_dir(path_of(&folder))?.next().is_some())
}

/// Returns the state that [`apply`](crate::apply) has left, or `None` if the copies were never complete. Changes nothing.
///
/// # Errors
///
/// If it cannot be read.
pub fn summary(root: &Path, at: &Path) -> io::Result<Option<Summary>> {
    let Some(State { note, filled, marks, checksums, .. }) = State::load(at)? else {
        return Ok(None);
    };
    let filled = filled.iter().map(|copy| root.join(&copy.0)).collect();
    let marks = marks.into_iter().map(|(copy, mark)| (root.join(copy.0), mark)).collect();
    let checksums = checksums.into_iter().map(|(copy, sum)| (root.join(copy.0), sum)).collect();
    Ok(Some(Summary { note, filled, marks, checksums }))
}

/// Stores the checksum of each copy, unless the copies are incomplete.
pub(crate) fn set_checksums(at: &Path, checksums: Vec<(RelativePath, Checksum)>) -> io::Result<()> {
    let Some(state) = State::load(at)?.filter(|state| state.checksums != checksums) else {
        return Ok(());
    };
    State { checksums, ..state }.save(at).map_err(error_context("write", at))
}

/// Modifies a copy between updates and refreshes its checksum. A crash in between leaves no checksum.
///
/// # Errors
///
/// If `change` fails, or the folder `at` cannot be written.
pub fn change_copy<T>(
    (root, at): (&Path, &Path),
    copy: &Path,
    change: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let key = RelativePath(copy.strip_prefix(root).unwrap_or(copy).to_owned());
    let mut checksums = State::load(at)?.unwrap_or_default().checksums;
    checksums.retain(|(other, _)| *other != key);
    set_checksums(at, checksums.clone())?;
    let result = change()?;
    checksums.push((key, Checksum::read(copy)?));
    set_checksums(at, checksums).map(|()| result)
}

/// Replaces the note about the copies. `None` declares them incomplete, and discards a journal that is not applied.
///
/// # Errors
///
/// If the folder `at` cannot be written.
pub fn set_note(at: &Path, note: Option<String>) -> io::Result<()> {
    let write = || {
        if let Some(note) = note {
            return State { note, ..State::load(at)?.unwrap_or_default() }.save(at);
        }
        for name in [STATE_FILE, STEPS_FILE] {
            if_exists(fs::remove_file(at.join(name)).and_then(|()| File::open(at)?.sync_all()))?;
        }
        Ok(())
    };
    write().map_err(error_context("write", at))
}

impl State {
    pub(super) fn load(at: &Path) -> io::Result<Option<Self>> {
        let path = at.join(STATE_FILE);
        let state = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.and_then(|text| Ok(serde_json::from_slice(&text)?)),
        };
        state.map(Some).map_err(error_context("read", &path))
    }

    pub(super) fn save(&self, at: &Path) -> io::Result<()> {
        let new = at.join(format!("{STATE_FILE}{TEMP_SUFFIX}"));
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        rename(at, &new, STATE_FILE)
    }
}

/// Gives a complete file its actual name. Both are on the disk when this returns.
pub(super) fn rename(at: &Path, new: &Path, name: &str) -> io::Result<()> {
    fs::rename(new, at.join(name))?;
    File::open(at)?.sync_all()
}
