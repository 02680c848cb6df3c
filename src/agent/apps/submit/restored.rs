//! Submits revisions that come from a backup. They have their secrets and image pins already.

use crate::cluster::Cluster;
use crate::errors::refused;
use crate::handle::Agent;
use crate::volumes::locate::PathOrigin;
use muster_api::{ApiError, Principal, Refusal, SubmitRequest};
use muster_backups::recovery::is_present;
use muster_logic::core::Core;
use muster_logic::ingress::middlewares;
use muster_logic::placement::lans;
use muster_model::{AppSource, Revision, RevisionId, SealedRevision};

impl Agent {
    /// Returns the ports and images that the hosts cannot provide.
    pub(crate) async fn host_refusals(
        &self,
        cluster: &Cluster,
        revision: &Revision,
    ) -> Result<Vec<Refusal>, ApiError> {
        let (ports, images) = tokio::try_join!(
            cluster.port_refusals(revision),
            self.image_refusals(cluster, revision)
        )?;
        Ok([ports, images].concat())
    }

    /// Submits a revision that replaces `expected`, or else an app that does not run.
    pub(crate) async fn submit_restored(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        (mut revision, source): (Revision, Option<AppSource>),
        command: &str,
        expected: Option<RevisionId>,
    ) -> Result<RevisionId, ApiError> {
        let origin = PathOrigin::Host {
            host: revision.origin.host.clone(),
            folder: revision.data.folder.clone(),
        };
        let complete = move |core: &Core| {
            let (view, app) = (core.view(), revision.app.clone());
            if is_present(&view, &app) {
                return Err(ApiError::user(format!("app `{app}` was deployed during its restore")));
            }
            middlewares::prepare(view.state, &mut revision, false);
            lans::resolve(&view, &mut revision);
            if let Some((service, network, problem)) =
                lans::problems(&view, &revision).into_iter().next()
            {
                let message = format!(
                    "service `{service}` cannot join the LAN network `{network}`: {problem}"
                );
                return Err(ApiError::user(message).hint(problem.hint()));
            }
            Ok((
                SealedRevision::new(revision),
                view.state.winner(&app).map(|winner| winner.id().clone()),
            ))
        };
        let (revision, current) = cluster.core.on_snapshot(complete).await??;
        if let Some(refusal) = self.refusals(cluster, &revision).await?.into_iter().next() {
            return Err(refused(refusal));
        }
        let revision = self.find_data(cluster, &revision, origin).await?.into_revision()?;
        let revision = self.with_platforms(cluster, &revision).await?.map_or(revision, Into::into);
        let request = SubmitRequest {
            by: principal.name(),
            asked: Some(cluster.host.clone()),
            located: true,
            source: Some(Box::new(source.unwrap_or_default())),
            ..SubmitRequest::new(revision, expected.or(current), command)
        };
        Ok(self.submit_persistently(cluster, principal, &request).await?.revision)
    }
}
