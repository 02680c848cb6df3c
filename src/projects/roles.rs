//! Reads the stored roles and limits.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

use muster_logic::state::State;
use muster_model::{AppName, ProjectEntry, ProjectRole, StoredKind};

/// Start of the names of confined Git sources. The names of people have no colon.
const SOURCE_PREFIX: &str = "git:";

/// Returns the stored objects about projects that have this type.
pub(crate) fn stored<T: DeserializeOwned>(state: &State) -> Vec<T> {
    let names = state.stored().map(|(name, _)| name).filter(|it| it.kind == StoredKind::Project);
    names.filter_map(|name| state.stored_json(name)).collect()
}

/// Returns the roles and limits of all projects.
pub fn entries(state: &State) -> impl Iterator<Item = ProjectEntry> + use<> {
    stored(state).into_iter()
}

/// Returns the name under which the confined Git source of an app deploys it.
pub fn source_name(app: &AppName) -> String {
    format!("{SOURCE_PREFIX}{app}")
}

/// Returns the roles of a person or a confined Git source.
pub fn roles_of(state: &State, wanted: &str) -> BTreeMap<AppName, ProjectRole> {
    if let Some(app) = wanted.strip_prefix(SOURCE_PREFIX) {
        return BTreeMap::from([(AppName::new(app), ProjectRole::Deployer)]);
    }
    let roles = entries(state).filter_map(|entry| match entry {
        ProjectEntry::Role { app, name, role } => (name == wanted).then_some((app, role)),
        ProjectEntry::Limits { .. } | ProjectEntry::Volumes { .. } => None,
    });
    roles.collect()
}
