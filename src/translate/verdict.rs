//! Verdicts on Compose keys, and notes about them.

use std::collections::HashMap;
use std::fmt;

use serde::Serialize;

/// How muster handles a key of the Compose Specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Works as the Compose Specification says.
    Done,
    /// Works with a difference, which the reason describes.
    Approximated,
    /// Has no effect, for the given reason.
    Ignored,
    /// Prevents the app from running, because the result would be wrong.
    Refused,
}

impl Verdict {
    /// `done`, `approximated`, `ignored`, `refused`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Approximated => "approximated",
            Self::Ignored => "ignored",
            Self::Refused => "refused",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Where a supported key takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppliedBy {
    /// In the revision. A test sets each such key alone and checks that the revision changes.
    Revision,
    /// In the build of the image, with the same test.
    Build,
    /// In Kubernetes objects, with the same test.
    Objects,
    /// In the loader, before translation.
    Loader,
    /// In the keys below it, which have their own rows.
    Parts,
    /// Nowhere: it informs users or other programs.
    Informative,
}

/// How one target handles a key.
#[derive(Debug, Clone, Copy)]
pub struct Cell {
    /// The verdict.
    pub verdict: Verdict,
    /// Where it takes effect.
    pub by: AppliedBy,
    /// Reason for the verdict. Empty for most supported keys.
    pub reason: &'static str,
    /// What the user can do; may be empty.
    pub remedy: &'static str,
}

/// A key of the Compose Specification. For exports, see [`super::table::kubernetes`].
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// Key path. `*` stands for a name from the file. Items of a list have the path of the list.
    pub key: &'static str,
    /// How a muster cluster handles it.
    pub cluster: Cell,
}

/// A verdict on a key in a file. With [`Verdict::Done`], it is only informative.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Note {
    /// Key path with the names of the file, such as `services.web.deploy.labels`.
    pub path: String,
    /// The verdict.
    pub verdict: Verdict,
    /// The reason.
    pub reason: String,
    /// What the user can do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is {}: {}", self.path, self.verdict, self.reason)
    }
}

/// Collects notes without duplicates.
#[derive(Debug, Default)]
pub struct Notes {
    list: Vec<Note>,
    /// Indices of the notes by path. There can be a note for every key.
    by_path: HashMap<String, Vec<usize>>,
}

impl Notes {
    /// Adds a note. The remedy may be empty.
    pub fn add(&mut self, path: String, verdict: Verdict, reason: impl Into<String>, remedy: &str) {
        let remedy = (!remedy.is_empty()).then(|| remedy.to_owned());
        let note = Note { path, verdict, reason: reason.into(), remedy };
        let places = self.by_path.entry(note.path.clone()).or_default();
        if places.iter().all(|at| self.list[*at] != note) {
            places.push(self.list.len());
            self.list.push(note);
        }
    }

    /// Removes the notes about a key.
    pub(super) fn remove(&mut self, path: &str) {
        if self.by_path.contains_key(path) {
            let mut all = std::mem::take(self);
            all.list.retain(|note| note.path != path);
            self.extend(all);
        }
    }

    /// Adds all notes of others.
    pub(super) fn extend(&mut self, others: Self) {
        for Note { path, verdict, reason, remedy } in others.list {
            self.add(path, verdict, reason, remedy.as_deref().unwrap_or_default());
        }
    }

    /// Returns all notes.
    pub fn all(&self) -> &[Note] {
        &self.list
    }

    /// Returns the notes and the refusals separately.
    pub(super) fn into_parts(self) -> (Vec<Note>, Vec<Note>) {
        self.list.into_iter().partition(|note| note.verdict != Verdict::Refused)
    }
}
