//! Stores what viewers see. `init` stores the default, so only clusters from older versions have no settings.

use crate::handle::Agent;
use muster_api::{ApiError, StoredChanged, ViewerSettings};
use muster_logic::state::State;
use muster_model::{StoredKind, StoredName};

/// Older agents pass on objects of this kind, and only read them by name.
fn stored_name() -> StoredName {
    StoredName::new(StoredKind::Backup, "viewers")
}

pub(crate) fn settings(state: &State) -> ViewerSettings {
    match state.stored_info(&stored_name()) {
        Some(_) => state.stored_json(&stored_name()).unwrap_or_default(),
        None => ViewerSettings { show_variables: true },
    }
}

pub(crate) async fn store(agent: &Agent, new: ViewerSettings) -> Result<StoredChanged, ApiError> {
    let differs = move |state: &State| state.stored_json(&stored_name()) != Some(new);
    agent.cluster()?.write_stored(stored_name(), Some(&new), differs).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_cluster_keeps_showing_variables() {
        let state = State::new(muster_logic::testing::host(1), 1, Vec::new(), Vec::new());
        assert!(settings(&state).show_variables);
    }
}
