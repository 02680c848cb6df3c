//! Measures the volumes of projects, and stores the sizes of the projects with a limit for the planner. Docker's
//! volumes have no quota, so nothing here stops a container from writing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{ApiError, Volumes};
use muster_logic::core::Core;
use muster_logic::placement::quota::Quota;
use muster_logic::state::State;
use muster_model::{AppName, ProjectEntry};
use muster_projects::roles::entries;

/// Interval between measurements. Docker reads the size of every file in every volume.
const MEASURE_INTERVAL: Duration = Duration::from_secs(300);

/// Measures until the agent stops.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(MEASURE_INTERVAL).await;
        // One measurement covers all projects, so one host is enough.
        let is_ours = |core: &Core| {
            limited(core.state()).first().is_some_and(|app| core.coordinator(app) == core.me())
        };
        match cluster.core.query(is_ours).await {
            Ok(true) => agent.measure_volumes_or_warn(&cluster).await,
            Ok(false) => {}
            Err(_) => return,
        }
    }
}

/// Returns the projects with a limit for the size of their volumes.
fn limited(state: &State) -> BTreeSet<AppName> {
    let limited = entries(state).filter_map(|entry| match entry {
        ProjectEntry::Limits { app, limits } => limits.volume_size.map(|_| app),
        ProjectEntry::Role { .. } | ProjectEntry::Volumes { .. } => None,
    });
    limited.collect()
}

impl Agent {
    /// Returns the size of each project's volumes in bytes, on the hosts that respond.
    pub(super) async fn measure_volumes(
        &self,
        cluster: &Cluster,
    ) -> Result<BTreeMap<AppName, u64>, ApiError> {
        let mut sizes: BTreeMap<AppName, u64> = BTreeMap::new();
        for view in self.volumes().await?.hosts.into_iter().flat_map(|host| host.volumes) {
            let mut apps = view.apps;
            apps.extend(view.volume.app);
            for app in apps {
                let size = sizes.entry(app).or_default();
                *size = size.saturating_add(view.volume.size.unwrap_or(0));
            }
        }
        for app in cluster.core.query(|core| limited(core.state())).await? {
            let bytes = sizes.get(&app).copied().unwrap_or(0);
            let entry = ProjectEntry::Volumes { app: app.clone(), bytes };
            let differs = move |state: &State| {
                Quota::of(state, &app).is_some_and(|quota| quota.volume_size != Some(bytes))
            };
            cluster.write_stored(entry.name(), Some(&entry), differs).await?;
        }
        Ok(sizes)
    }

    /// Updates the stored sizes. If that fails, the last sizes apply.
    pub(super) async fn measure_volumes_or_warn(&self, cluster: &Cluster) {
        if let Err(error) = self.measure_volumes(cluster).await {
            tracing::warn!(%error, "cannot measure the volumes of apps");
        }
    }
}
