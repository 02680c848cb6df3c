//! The running apps in which sites look up names, and which of them members control. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::state::State;
use muster_model::{
    AppName, Deployment, Fact, ProjectEntry, ProjectRole, Revision, Role, ServiceName, StoredKind,
};

/// A service of an app.
pub(super) type Service<'a> = (&'a AppName, &'a ServiceName, &'a Deployment);

/// A running app.
#[derive(Debug)]
pub(super) struct Project<'a> {
    pub(super) revision: &'a Revision,
    pub(super) deployments: BTreeMap<&'a ServiceName, &'a Deployment>,
}

impl<'a> Project<'a> {
    /// Returns the service with this name, or else with this alias.
    pub(super) fn service(&self, name: &str) -> Option<Service<'a>> {
        let all = || self.deployments.iter();
        let found = all().find(|(service, _)| service.as_str() == name).or_else(|| {
            all().find(|(_, deployment)| {
                let mut aliases = deployment.networks.values().flat_map(|network| &network.aliases);
                aliases.any(|alias| alias == name)
            })
        });
        found.map(|(service, deployment)| (&self.revision.app, *service, *deployment))
    }

    /// Returns true if one of this project's deployments is on a network of another project.
    pub(super) fn shares_network(&self, deployment: &Deployment, other: &Self) -> bool {
        let mut joined =
            deployment.networks.keys().filter_map(|key| self.revision.networks.get(key));
        joined.any(|own| {
            other.revision.networks.values().any(|theirs| theirs.common_name() == own.common_name())
        })
    }

    pub(super) fn has_external_network(&self) -> bool {
        self.revision.networks.values().any(|network| network.shared.is_some())
    }
}

/// Returns the apps that a member or a confined Git source can deploy, or has deployed last.
pub fn member_apps(state: &State) -> BTreeSet<AppName> {
    let granted = state.stored().filter_map(|(name, _)| {
        if name.kind == StoredKind::Git {
            let source: Value = state.stored_json(name)?;
            // A suffix follows the name of the app.
            let app = AppName::new(name.name.split('.').next()?);
            return (source["settings"]["confined"] == true).then_some(app);
        }
        match (name.kind == StoredKind::Project).then(|| state.stored_json(name))?? {
            ProjectEntry::Role { app, role, .. } => (role >= ProjectRole::Deployer).then_some(app),
            ProjectEntry::Limits { .. } | ProjectEntry::Volumes { .. } => None,
        }
    });
    let members = state.cluster_facts().filter_map(|(_, _, fact)| match fact {
        Fact::Operator(person) if person.role == Role::Member => Some(&person.name),
        _ => None,
    });
    let members: BTreeSet<&String> = members.collect();
    let deployed = state.apps().filter(|app| {
        let by = state.winner(app).and_then(|revision| revision.origin.by.as_ref());
        by.is_some_and(|by| members.contains(by) || *by == format!("git:{app}"))
    });
    granted.chain(deployed.cloned()).collect()
}
