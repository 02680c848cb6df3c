//! Applies the rules of [`muster_projects`] to the requests of members.

use crate::cluster::Cluster;
use muster_api::{ApiError, Principal};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::AppName;
pub(crate) use muster_projects::requests::*;
use muster_projects::sharing::Sharing;

impl Cluster {
    /// Calls `check` with the member's name. Does nothing for other clients.
    pub(crate) async fn confine(
        &self,
        principal: &Principal,
        check: impl FnOnce(&State, &str) -> Result<(), ApiError> + Send + 'static,
    ) -> Result<(), ApiError> {
        let Some(name) = principal.member().map(str::to_owned) else { return Ok(()) };
        self.core.on_snapshot(move |core: &Core| check(core.state(), &name)).await?
    }
}

impl Cluster {
    /// Records that members deploy an app, before the revision of one is stored.
    pub(crate) async fn record_sharing(&self, app: &AppName) -> Result<(), ApiError> {
        let (name, app) = (Sharing::stored_name(app), app.clone());
        let due = self.core.on_snapshot(move |core| Sharing::due(core.state(), &app)).await?;
        match due {
            Some(record) => self.write_stored(name, Some(&record), |_| true).await.map(drop),
            None => Ok(()),
        }
    }

    /// Drops that record if no member is left, after an operator has deployed the app from a file.
    pub(crate) async fn end_sharing(&self, app: &AppName) {
        let (name, app) = (Sharing::stored_name(app), app.clone());
        let is_obsolete = move |state: &State| Sharing::is_obsolete(state, &app);
        if let Err(error) = self.write_stored(name, None::<&Sharing>, is_obsolete).await {
            tracing::warn!(%error, "cannot record that an app has no members");
        }
    }
}
