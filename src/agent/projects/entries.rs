//! Reads the stored roles and limits.

use std::collections::BTreeMap;

use crate::agent::stored::managed::read_all;
use crate::logic::state::State;
use crate::model::{AppName, ProjectEntry, ProjectRole, StoredKind};

/// Returns the entries of all projects.
pub(super) fn entries(state: &State) -> impl Iterator<Item = ProjectEntry> + use<> {
    read_all(state, StoredKind::Project).into_values()
}

/// Returns the roles that were granted to a name.
pub(super) fn roles_of(state: &State, wanted: &str) -> BTreeMap<AppName, ProjectRole> {
    let roles = entries(state).filter_map(|entry| match entry {
        ProjectEntry::Role { app, name, role } => (name == wanted).then_some((app, role)),
        ProjectEntry::Limits { .. } | ProjectEntry::Volumes { .. } => None,
    });
    roles.collect()
}
