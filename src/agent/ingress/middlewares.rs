//! Stores middlewares, and marks the routes to which the default applies, so that older hosts do not serve them.

pub(crate) mod changes;

use self::changes::{Writes, writes};
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    ApiError, MiddlewareChange, MiddlewaresChanged, Principal, StoredChanged, SubmitRequest,
};
use muster_logic::core::Core;
use muster_logic::ingress::middlewares::prepare;
use muster_logic::state::State;
use muster_model::{Revision, SealedRevision};
use muster_views::ingress::advice;
use muster_views::preview::unseal;

/// The command in the history of an app whose routes were marked.
const DEFAULT_COMMAND: &str = "ingress middleware default";

impl Cluster {
    /// Completes a requested revision; see [`prepare`].
    pub(crate) async fn with_middlewares(
        &self,
        principal: &Principal,
        revision: SealedRevision,
    ) -> Result<SealedRevision, ApiError> {
        let is_member = principal.member().is_some();
        let complete =
            move |core: &Core| prepared(core.state(), &revision, is_member).unwrap_or(Ok(revision));
        self.core.on_snapshot(complete).await?
    }
}

impl Agent {
    pub(super) async fn store_middlewares(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        change: MiddlewareChange,
    ) -> Result<MiddlewaresChanged, ApiError> {
        let is_default = matches!(change, MiddlewareChange::Default(_));
        let Writes { objects, names, mut warnings } =
            cluster.core.on_snapshot(move |core| writes(&core.view(), &change)).await??;
        let mut stored = StoredChanged { changed: false, stored: 0, alive: 0 };
        for (name, content) in objects {
            stored = cluster.write_stored(name, content.as_ref(), |_| true).await?;
        }
        if is_default {
            self.mark_routes(cluster, principal).await.map_err(|error| {
                let message = format!(
                    "the default was changed, but not all apps are marked for older hosts: {}",
                    error.message
                );
                ApiError::cluster(message).hint("run the command again")
            })?;
        }
        let closed = |core: &Core| {
            let view = core.view();
            winners(core.state()).flat_map(|revision| advice(&view, revision)).collect::<Vec<_>>()
        };
        warnings
            .extend(cluster.core.on_snapshot(closed).await?.into_iter().map(|note| note.message));
        Ok(MiddlewaresChanged { names, warnings, stored })
    }

    /// Gives each app with outdated marks a new revision. No container changes.
    async fn mark_routes(&self, cluster: &Cluster, principal: &Principal) -> Result<(), ApiError> {
        let outdated = |core: &Core| {
            let next = |old: &SealedRevision| {
                Some((old.id().clone(), prepared(core.state(), old, false)?))
            };
            winners(core.state()).filter_map(next).collect::<Vec<_>>()
        };
        for (old, new) in cluster.core.on_snapshot(outdated).await? {
            let request = SubmitRequest {
                by: principal.name(),
                asked: Some(cluster.host.clone()),
                located: true,
                ..SubmitRequest::new(new?, Some(old), DEFAULT_COMMAND)
            };
            self.submit_to_coordinator(cluster, principal, &request).await?;
        }
        Ok(())
    }
}

fn winners(state: &State) -> impl Iterator<Item = &SealedRevision> {
    state.apps().filter(|app| !state.is_over(app)).filter_map(|app| state.winner(app))
}

/// Returns `None` if the revision needs no change, and an error if that would lose fields of a newer version.
fn prepared(
    state: &State,
    sealed: &SealedRevision,
    is_by_member: bool,
) -> Option<Result<SealedRevision, ApiError>> {
    let mut revision = Revision::clone(sealed);
    prepare(state, &mut revision, is_by_member).then(|| unseal(sealed).map(|_| revision.into()))
}
