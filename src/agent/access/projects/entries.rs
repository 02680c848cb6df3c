//! Reads the stored roles and limits.

use std::collections::BTreeMap;

use crate::apps::stored::managed::read_all;
use muster_logic::state::State;
use muster_model::{AppName, ProjectEntry, ProjectRole, StoredKind};

/// Start of the names of confined Git sources. The names of people have no colon.
const SOURCE_PREFIX: &str = "git:";

pub(super) fn entries(state: &State) -> impl Iterator<Item = ProjectEntry> + use<> {
    read_all(state, StoredKind::Project).into_values()
}

/// Returns the name under which the confined Git source of an app deploys it.
pub(crate) fn source_name(app: &AppName) -> String {
    format!("{SOURCE_PREFIX}{app}")
}

pub(super) fn roles_of(state: &State, wanted: &str) -> BTreeMap<AppName, ProjectRole> {
    if let Some(app) = wanted.strip_prefix(SOURCE_PREFIX) {
        return BTreeMap::from([(AppName::new(app), ProjectRole::Deployer)]);
    }
    let roles = entries(state).filter_map(|entry| match entry {
        ProjectEntry::Role { app, name, role } => (name == wanted).then_some((app, role)),
        ProjectEntry::Limits { .. } | ProjectEntry::Volumes { .. } => None,
    });
    roles.collect()
}
