//! Stores what the containers of a project may reach. [`muster_logic::network::egress`] derives the rules from it.

use std::collections::BTreeSet;

use crate::cluster::Cluster;
use muster_api::{Advice, ApiError, StoredChanged};
use muster_logic::network::egress::project_egress;
use muster_logic::state::State;
use muster_model::{AppName, Egress, ProjectEgress, ProjectEntry, ProjectRole};
use muster_projects::roles::entries;

impl Cluster {
    /// Restricts a project that is about to get its first deployer or confined Git source, unless it has a setting.
    /// Returns what the user should know about it.
    pub(crate) async fn restrict_egress(&self, app: &AppName) -> Result<Vec<Advice>, ApiError> {
        let name = app.clone();
        let is_first = move |state: &State| {
            project_egress(state, &name).is_none() && !shared_projects(state).contains(&name)
        };
        if !self.write_egress(app, Egress::Internet, is_first).await?.changed {
            return Ok(Vec::new());
        }
        let app = app.clone();
        self.core.query(move |core| muster_views::egress::notes(&core.view(), &app)).await
    }

    pub(super) async fn write_egress(
        &self,
        app: &AppName,
        egress: Egress,
        is_wanted: impl FnOnce(&State) -> bool + Send + 'static,
    ) -> Result<StoredChanged, ApiError> {
        let setting = ProjectEgress::new(app.clone(), egress);
        self.write_stored(ProjectEgress::stored_name(app), Some(&setting), is_wanted).await
    }
}

/// Returns the projects in which members or confined Git sources can run code.
pub(crate) fn shared_projects(state: &State) -> BTreeSet<AppName> {
    let granted = entries(state).filter_map(|entry| match entry {
        ProjectEntry::Role { app, role, .. } => (role >= ProjectRole::Deployer).then_some(app),
        ProjectEntry::Limits { .. } | ProjectEntry::Volumes { .. } => None,
    });
    let sources = muster_git::records::sources(state).into_iter();
    granted.chain(sources.filter(|it| it.source.settings.confined).map(|it| it.app)).collect()
}
