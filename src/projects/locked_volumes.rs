//! The volumes of locked services. Removing the service does not unlock them.

use std::collections::BTreeSet;

use crate::locks::Locks;
use crate::sharing::Sharing;
use muster_logic::state::State;
use muster_model::AppName;

impl Sharing {
    /// Returns the record to store before a member's revision, unless it is stored already.
    pub fn due(state: &State, app: &AppName) -> Option<Self> {
        let next = Self::new(app.clone(), locked_volumes(state, app));
        (Self::read(state, app).as_ref() != Some(&next)).then_some(next)
    }
}

/// Returns the volumes whose last user was a locked service.
pub(crate) fn locked_volumes(state: &State, app: &AppName) -> BTreeSet<String> {
    let mut all = Sharing::read(state, app).map(Sharing::into_locked_volumes).unwrap_or_default();
    let mut history = Vec::from_iter(state.revisions(app).map(|(_, revision)| revision));
    history.sort_by_key(|revision| revision.sequence);
    // The oldest revision may be a member's, with a grant from before.
    let mut granted = history
        .first()
        .map(|oldest| Locks::of(oldest).volumes())
        .map(|[_, open]| open)
        .unwrap_or_default();
    for revision in history {
        let [locked, open] = Locks::of(revision).volumes();
        // Only an operator can give one to an open service. A member may keep what was shared before.
        open.difference(&granted).for_each(|name| _ = all.remove(*name));
        granted =
            open.into_iter().filter(|name| locked.contains(name) || all.contains(*name)).collect();
        all.extend(locked.into_iter().cloned());
    }
    all
}
