//! The report of `muster check`: the keys of a file with their verdicts.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use serde::Serialize;

use super::verdict::{Cell, Note, Row, Verdict};
use super::{Context, translate};
use crate::used_keys::{LocationIndex, used_keys};
use muster_compose::{Loaded, Location};
use muster_model::{HostId, WallSeconds};

pub use super::keys::add_kubernetes_notes;

/// A line of the report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReportRow {
    /// The key and its verdict.
    #[serde(flatten)]
    pub note: Note,
    /// Location of the key, or of its closest parent in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
}

/// Returns the cluster's verdict on every key that is in use. Refused keys come first and supported keys last, each in
/// the order of the file.
pub fn report(loaded: &Loaded) -> Vec<ReportRow> {
    report_from(loaded, false)
}

/// Like [`report`]. Set `remote` if the project will be deployed from outside the cluster.
pub fn report_from(loaded: &Loaded, remote: bool) -> Vec<ReportRow> {
    // A system without an agent is never a host. The rest of the context does not affect verdicts.
    let nobody = Context {
        host: HostId::new(""),
        remote: remote || !muster_os::HAS_AGENT,
        command: String::new(),
        at: WallSeconds(0),
    };
    let translation = translate(&loaded.project, &nobody);
    let notes = translation.refusals.into_iter().chain(translation.notes);
    rows(loaded, notes, |row| Some(&row.cluster))
}

/// Returns a row for each note, and for each key without a note. `column` selects the cell with the reason for
/// supported keys.
pub fn rows(
    loaded: &Loaded,
    notes: impl Iterator<Item = Note>,
    column: impl Fn(&'static Row) -> Option<&'static Cell>,
) -> Vec<ReportRow> {
    let places = LocationIndex::of(loaded);
    let row = |note: Note| ReportRow { location: places.find(&note.path).cloned(), note };
    // The loader adds `restart` for implied dependencies, so the user cannot change it.
    let is_implied = |note: &Note| is_restart(&note.path) && !places.is_written(&note.path);
    let mut rows: Vec<ReportRow> = notes.filter(|note| !is_implied(note)).map(row).collect();
    let noted: HashSet<String> = rows.iter().map(|row| row.note.path.clone()).collect();
    for (path, key) in used_keys(loaded) {
        if noted.contains(&path) {
            continue;
        }
        // Other verdicts do not apply to a value that has no effect.
        let cell = key.row.and_then(&column).filter(|cell| cell.verdict == Verdict::Done);
        let reason = cell.map_or("", |cell| cell.reason).to_owned();
        let note = Note { path, verdict: Verdict::Done, reason, remedy: None };
        rows.push(ReportRow { note, location: Some(key.location.clone()) });
    }
    rows.sort_by(|a, b| {
        let verdicts = Reverse(a.note.verdict).cmp(&Reverse(b.note.verdict));
        verdicts.then_with(|| a.location.cmp(&b.location))
    });
    rows
}

/// Returns true for the `restart` of a dependency, which `links` and similar keys imply.
fn is_restart(path: &str) -> bool {
    path.contains(".depends_on.") && path.ends_with(".restart")
}

/// Number of keys by verdict. If a key has several, the worst one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Summary {
    /// Works as the Compose Specification says.
    pub done: usize,
    /// Works with a difference.
    pub approximated: usize,
    /// Has no effect.
    pub ignored: usize,
    /// Prevents the app from running.
    pub refused: usize,
}

impl Summary {
    /// Counts the keys by verdict.
    pub fn of(rows: &[ReportRow]) -> Self {
        let mut worst: HashMap<&str, Verdict> = HashMap::new();
        for ReportRow { note, .. } in rows {
            let verdict = worst.entry(&note.path).or_insert(note.verdict);
            *verdict = (*verdict).max(note.verdict);
        }
        let mut summary = Self::default();
        for verdict in worst.into_values() {
            match verdict {
                Verdict::Done => summary.done += 1,
                Verdict::Approximated => summary.approximated += 1,
                Verdict::Ignored => summary.ignored += 1,
                Verdict::Refused => summary.refused += 1,
            }
        }
        summary
    }
}
