//! The history and the differences for viewers and members.

use std::collections::BTreeMap;

use super::history_with;
use muster_api::{ApiError, Difference, RevisionReader, RevisionView};
use muster_logic::core::Core;
use muster_logic::revisions::compare::{compare, properties, redact, with_port_ranges};
use muster_model::{AppName, Revision, SealedRevision};

/// Like [`history`](super::history), with [`differences_for`].
///
/// # Errors
///
/// If the app does not exist.
pub fn history_for(
    reader: &RevisionReader,
    core: &Core,
    app: &AppName,
) -> Result<Vec<RevisionView>, ApiError> {
    history_with(core, app, |from, to| differences_for(reader, from, to))
}

/// Returns the differences that a client may read. A viewer learns that a hidden value has changed.
pub fn differences_for(
    reader: &RevisionReader,
    from: Option<&SealedRevision>,
    to: &SealedRevision,
) -> Vec<Difference> {
    let (from, to) = (from.map(|from| reader.comparable(from)), reader.comparable(to));
    let mut all = compare(from.as_deref(), &to);
    if let Some(shown) = from.and_then(|from| reader.for_viewer(&from)) {
        replace_values(&mut all, &shown, |difference| &mut difference.before);
    }
    if let Some(shown) = reader.for_viewer(&to) {
        replace_values(&mut all, &shown, |difference| &mut difference.after);
    }
    all
}

/// Replaces one side of the differences with the values that `shown` has.
fn replace_values(
    all: &mut [Difference],
    shown: &Revision,
    side: impl Fn(&mut Difference) -> &mut Option<String>,
) {
    let mut by_service = BTreeMap::new();
    // Without a key, the value is the image of a service that was added or removed.
    for difference in all.iter_mut().filter(|difference| !difference.key.is_empty()) {
        let values =
            by_service.entry(difference.service.clone()).or_insert_with_key(
                |service| match service {
                    Some(name) => shown.deployment(name).map(with_port_ranges).unwrap_or_default(),
                    None => properties(shown),
                },
            );
        let value = values.get(&difference.key).map_or("(secret)", |value| redact(value));
        side(difference).iter_mut().for_each(|real| value.clone_into(real));
    }
}
