//! Sends a checked revision to the coordinator of its app.

use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::RpcError;
use muster_api::{ApiError, Principal, SubmitRequest, Submitted};
use muster_monitoring::spans;

/// Total timeout of a submit. A dead coordinator is detected much earlier.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout per attempt: the coordinator writes to disk and copies to another host.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);
/// Pause between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Agent {
    /// Retries while the coordinator does not respond.
    pub(super) async fn submit_persistently(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        request: &SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        // The coordinator may have just died without being noticed. Another host takes over within seconds.
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        loop {
            match self.submit_to_coordinator(cluster, principal, request).await {
                Err(RpcError::Unreachable(error)) if Instant::now() < deadline => {
                    tracing::info!(%error, "no response from the app's coordinator; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error.into()),
                Ok(submitted) => {
                    let _span =
                        spans::rollout(&request.revision.app, &submitted.revision).entered();
                    tracing::info!("submitted the revision");
                    return Ok(submitted);
                }
            }
        }
    }

    pub(crate) async fn submit_to_coordinator(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        request: &SubmitRequest,
    ) -> Result<Submitted, RpcError> {
        let app = request.revision.app.clone();
        let coordinator = cluster.core.query(move |core| core.coordinator(&app).clone()).await?;
        if coordinator == cluster.host {
            return Ok(self.submit_local(cluster, &principal.by(), request.clone()).await?);
        }
        let request = Box::new(request.clone());
        match principal {
            Principal::Local => {
                cluster.call(&coordinator, &calls::Submit(request), ATTEMPT_TIMEOUT).await
            }
            Principal::Operator(_) => {
                let request = calls::SubmitFor(principal.by(), request);
                cluster.call(&coordinator, &request, ATTEMPT_TIMEOUT).await
            }
        }
    }
}
