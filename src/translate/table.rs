//! The verdict table, with a row for each key of the Compose Specification.
//!
//! `check`, the warnings of `up` and the documentation use it. If the verdict depends on the value,
//! as for `network_mode: container:x`, the row has the verdict for most values, and the translation
//! adds a note for the others.
//!
//! A key without a row has the verdict of its closest parent.

mod build;
mod deploy;
mod kubernetes;
mod service;
mod top_level;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use super::verdict::{AppliedBy, Cell, Row, Verdict};

/// Returns all rows, in the order of the Specification.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    top_level::ROWS.iter().chain(service::ROWS).chain(deploy::ROWS).chain(build::ROWS)
}

/// Returns the row of a key itself.
pub fn row(key: &str) -> Option<&'static Row> {
    static BY_KEY: LazyLock<BTreeMap<&str, &Row>> =
        LazyLock::new(|| rows().map(|row| (row.key, row)).collect());
    BY_KEY.get(key).copied().or_else(|| BY_KEY.get(service_key(key)?.as_str()).copied())
}

/// Returns the service key that corresponds to a key of a job.
fn service_key(key: &str) -> Option<String> {
    let rest = key.strip_prefix("jobs.*.").filter(|rest| !rest.starts_with("triggers"))?;
    Some(format!("services.*.{rest}"))
}

/// Returns the cell for exports to Kubernetes.
pub fn kubernetes(key: &str) -> Option<&'static Cell> {
    static BY_KEY: LazyLock<BTreeMap<&str, &Cell>> =
        LazyLock::new(|| kubernetes::CELLS.iter().map(|(key, cell)| (*key, cell)).collect());
    let mut key = key;
    loop {
        if let Some(cell) = BY_KEY.get(key) {
            return Some(cell);
        }
        key = &key[..key.rfind('.')?];
    }
}

/// Returns true if there are rows below a key.
pub(super) fn has_children(key: &str) -> bool {
    static PARENTS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        let parents = |row: &'static Row| row.key.match_indices('.').map(|(at, _)| &row.key[..at]);
        rows().flat_map(parents).collect()
    });
    PARENTS.contains(key) || service_key(key).is_some_and(|key| PARENTS.contains(key.as_str()))
}

/// Appends a key to a path.
pub(super) fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

const fn cell(
    key: &'static str,
    verdict: Verdict,
    by: AppliedBy,
    reason: &'static str,
    remedy: &'static str,
) -> Row {
    Row { key, cluster: Cell { verdict, by, reason, remedy } }
}

/// Supported, and visible in the revision.
const fn done(key: &'static str) -> Row {
    cell(key, Verdict::Done, AppliedBy::Revision, "", "")
}

/// Supported, and visible in the build.
const fn built(key: &'static str) -> Row {
    cell(key, Verdict::Done, AppliedBy::Build, "", "")
}

/// Processed by the loader.
const fn loaded(key: &'static str) -> Row {
    cell(key, Verdict::Done, AppliedBy::Loader, "", "")
}

/// The verdicts are those of the keys below.
const fn nested(key: &'static str) -> Row {
    cell(key, Verdict::Done, AppliedBy::Parts, "", "")
}

/// Informs users or other programs.
const fn informational(key: &'static str, reason: &'static str) -> Row {
    cell(key, Verdict::Done, AppliedBy::Informative, reason, "")
}

/// Supported with a difference, and visible in the revision.
const fn approximated(key: &'static str, reason: &'static str, remedy: &'static str) -> Row {
    cell(key, Verdict::Approximated, AppliedBy::Revision, reason, remedy)
}

/// Has no effect.
const fn ignored(key: &'static str, reason: &'static str, remedy: &'static str) -> Row {
    cell(key, Verdict::Ignored, AppliedBy::Informative, reason, remedy)
}

/// Prevents the app from running.
const fn refused(key: &'static str, reason: &'static str, remedy: &'static str) -> Row {
    cell(key, Verdict::Refused, AppliedBy::Informative, reason, remedy)
}
