//! The calls that a move needs, from outside or inside an agent.

use std::time::{Duration, Instant};

use muster_api::client::ClientError::Refused;
use muster_api::client::{Client, ClientError};
use muster_api::{
    Backend, ClusterVolumes, CopyVolume, HostSummary, MovePlan, PlanMove, PlanPreview, PlanQuery,
    Principal, VolumeCopied,
};
use muster_model::{AppName, SealedRevision};

/// Longest pause between two listings of volumes, for which Docker reads all their files.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The API of an agent.
#[derive(Clone, Copy)]
pub enum Api<'a> {
    /// From another process.
    Client(&'a Client),
    /// From the agent itself, on behalf of an operator. Bypasses the access checks of routes.
    Backend(&'a dyn Backend, &'a Principal),
}

impl Api<'_> {
    /// Lists the volumes of all hosts until they satisfy a condition or the time is over. Returns the last listing.
    pub async fn poll_volumes(
        self,
        deadline: Instant,
        is_done: impl Fn(&ClusterVolumes) -> bool,
    ) -> Result<ClusterVolumes, ClientError> {
        let mut pause = Duration::from_millis(100);
        loop {
            let all = self.volumes().await?;
            if is_done(&all) || Instant::now() >= deadline {
                return Ok(all);
            }
            tokio::time::sleep(pause).await;
            pause = POLL_INTERVAL_MAX.min(pause * 2);
        }
    }

    pub(crate) async fn volumes(self) -> Result<ClusterVolumes, ClientError> {
        match self {
            Self::Client(client) => client.volumes().await,
            Self::Backend(backend, _) => backend.volumes().await.map_err(Refused),
        }
    }

    pub(crate) async fn nodes(self) -> Result<Vec<HostSummary>, ClientError> {
        match self {
            Self::Client(client) => client.nodes().await,
            Self::Backend(backend, _) => backend.nodes().await.map_err(Refused),
        }
    }

    pub(crate) async fn revision(self, app: &AppName) -> Result<SealedRevision, ClientError> {
        match self {
            Self::Client(client) => client.revision(app).await,
            Self::Backend(backend, _) => backend.revision(app).await.map_err(Refused),
        }
    }

    pub(crate) async fn plan_move(self, name: &str) -> Result<Option<MovePlan>, ClientError> {
        let request = PlanMove { name: name.to_owned() };
        match self {
            Self::Client(client) => client.plan_move(&request).await,
            Self::Backend(backend, _) => backend.plan_move(request).await.map_err(Refused),
        }
    }

    pub(crate) async fn copy_volume(
        self,
        request: CopyVolume,
    ) -> Result<VolumeCopied, ClientError> {
        match self {
            Self::Client(client) => client.copy_volume(&request).await,
            Self::Backend(backend, by) => backend.copy_volume(by, request).await.map_err(Refused),
        }
    }

    pub(crate) async fn plan(self, revision: &SealedRevision) -> Result<PlanPreview, ClientError> {
        match self {
            Self::Client(client) => client.plan(revision, true).await,
            Self::Backend(backend, by) => {
                let query = PlanQuery { retry: true, folder: None };
                backend.plan(by, revision.clone(), query).await.map_err(Refused)
            }
        }
    }
}
