//! Names the settings that cause a replica to be replaced.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::history::setting;
use muster_api::Difference;
use muster_logic::revisions::compare::differences;
use muster_logic::state::State;
use muster_model::{Assignment, RevisionId, SealedRevision};

/// Maximum number of settings that are named for each replica.
const NAMED_MAX: usize = 3;

/// Compares services with earlier revisions.
pub(super) struct Causes<'a> {
    state: &'a State,
    revision: &'a SealedRevision,
    /// Cache of the differences by earlier revision, as thousands of replicas may share a revision.
    cache: BTreeMap<&'a RevisionId, Vec<Difference>>,
}

impl<'a> Causes<'a> {
    pub(super) fn new(state: &'a State, revision: &'a SealedRevision) -> Self {
        Self { state, revision, cache: BTreeMap::new() }
    }

    /// Returns why a replica has to be replaced.
    pub(super) fn of(&mut self, then: &'a Assignment) -> String {
        let all = self.cache.entry(&then.revision).or_insert_with(|| {
            let from = self.state.revision(&self.revision.app, &then.revision);
            from.map(|from| differences(Some(from), self.revision)).unwrap_or_default()
        });
        let own = all
            .iter()
            .filter(|difference| difference.service.as_ref() == Some(&then.replica.service));
        let mut keys: Vec<String> =
            own.map(|difference| setting(&difference.key)).filter(|key| !key.is_empty()).collect();
        keys.dedup();
        // The cause may be the network, a volume, or a service that shares its network.
        name_changed(&keys).unwrap_or_else(|| "its spec changed".to_owned())
    }
}

/// Says which keys have changed, unless there are none.
pub(super) fn name_changed(keys: &[impl Display]) -> Option<String> {
    let named =
        Vec::from_iter(keys.iter().take(NAMED_MAX).map(|key| format!("`{key}`"))).join(", ");
    match keys.len() {
        0 => None,
        count if count > NAMED_MAX => {
            Some(format!("{named} and {} more changed", count - NAMED_MAX))
        }
        _ => Some(format!("{named} changed")),
    }
}
