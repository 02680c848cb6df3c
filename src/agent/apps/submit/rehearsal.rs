//! Starts rehearsals of updates, and removes those whose client is gone. [`muster_updates::rehearsal`] decides what runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use super::Validation;
use crate::cluster::Cluster;
use crate::errors::refused;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::volumes::COPY_TIMEOUT;
use crate::volumes::locate::PathOrigin;
use muster_api::{ApiError, Principal, Rehearse, SubmitRequest, Submitted};
use muster_logic::core::Core;
use muster_model::{
    Intent, REHEARSAL_COMMAND, REHEARSAL_SUFFIX, Revision, RevisionId, SealedRevision,
};
use muster_updates::rehearsal::{Rehearsal, empty, is_abandoned};

/// How often abandoned rehearsals are looked for.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Removes the abandoned rehearsals that this host coordinates, until the agent stops.
pub(crate) async fn expire(agent: Agent, cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = cluster.core.now().wall;
        let find = move |core: &Core| -> Vec<SealedRevision> {
            let apps = core.state().apps().filter(|app| app.as_str().ends_with(REHEARSAL_SUFFIX));
            let own = apps.filter(|app| core.coordinator(app) == core.me());
            let winners = own.filter_map(|app| core.state().winner(app));
            winners.filter(|winner| is_abandoned(winner, now)).cloned().collect()
        };
        let Ok(abandoned) = cluster.core.query(find).await else { return };
        for winner in abandoned {
            let removal = empty(&winner.app, Intent::RemoveWithVolumes, &winner.origin);
            let removed =
                agent.submit_rehearsal(&cluster, &Principal::Local, removal, Some(winner.id()));
            if let Err(error) = removed.await {
                tracing::warn!(app = %winner.app, %error, "cannot remove an abandoned rehearsal");
            }
        }
    }
}

impl Agent {
    /// Starts a revision as a rehearsal, unless the app could not be updated to it anyway.
    pub(crate) async fn handle_rehearse(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        Rehearse { revision, folder }: Rehearse,
    ) -> Result<muster_api::Rehearsal, ApiError> {
        cluster.observer.refresh().await;
        let from = self.current_id(cluster, &revision).await?;
        let revision = match self.validate(cluster, principal, revision, from, folder).await? {
            Validation::Forbidden(first, _) => return Err(refused(first)),
            Validation::Checked(found, refusals) => match refusals.into_iter().next() {
                Some(first) => return Err(refused(first)),
                None => found.0.revision,
            },
        };
        let revision = self.with_platforms(cluster, &revision).await?.map_or(revision, Into::into);
        let origin = revision.origin.clone();
        let plan =
            cluster.core.on_snapshot(move |core| Rehearsal::of(&core.view(), &revision)).await?;
        let plan = plan.map_err(|error| ApiError::user(error.to_string()).hint(error.hint()))?;
        // The app comes first, so that its clones are removed with it, and not by an earlier `down -v`.
        let placeholder = empty(&plan.app, Intent::Run, &origin);
        let placeholder =
            self.submit_rehearsal(cluster, principal, placeholder, None).await?.revision;
        let started = self.start_rehearsal(cluster, principal, &plan, &placeholder).await;
        if started.is_err() {
            let removal = empty(&plan.app, Intent::RemoveWithVolumes, &origin);
            // Otherwise, it expires.
            let _ = self.submit_rehearsal(cluster, principal, removal, Some(&placeholder)).await;
        }
        started
    }

    async fn start_rehearsal(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        plan: &Rehearsal,
        placeholder: &RevisionId,
    ) -> Result<muster_api::Rehearsal, ApiError> {
        let clones = plan.clones().into_iter().map(|(host, names)| async move {
            let call = calls::CloneData { app: plan.app.clone(), names };
            match host == cluster.host {
                true => self.cluster()?.clone_data(call).await,
                false => Ok(cluster.call(&host, &call, COPY_TIMEOUT).await?),
            }
        });
        let paths: BTreeMap<String, String> =
            try_join_all(clones).await?.into_iter().flatten().collect();
        let (revision, notes) = plan.revision(&paths);
        let submitted =
            self.submit_rehearsal(cluster, principal, revision, Some(placeholder)).await?;
        Ok(muster_api::Rehearsal {
            app: plan.app.clone(),
            submitted,
            notes: notes.into_iter().collect(),
        })
    }

    /// Submits a revision whose configs, secrets and images were resolved for the real app.
    async fn submit_rehearsal(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        revision: Revision,
        expected: Option<&RevisionId>,
    ) -> Result<Submitted, ApiError> {
        let found = self.find_data(cluster, &revision.into(), PathOrigin::Remote).await?;
        let request =
            SubmitRequest::new(found.into_revision()?, expected.cloned(), REHEARSAL_COMMAND);
        let request = SubmitRequest { by: principal.name(), located: true, ..request };
        Ok(self.submit_to_coordinator(cluster, principal, &request).await?)
    }
}
