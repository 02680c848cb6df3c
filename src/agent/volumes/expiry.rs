//! Deletes data that was set aside when it is due. [`muster_logic::volumes::aside`] decides.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use muster_api::{ClusterEvent, ClusterEventKind};
use muster_docker::dynamic::Engine;
use muster_doctor::space_of;
use muster_logic::core::Core;
use muster_logic::host::disk_pressure::{DiskPressure, Space};
use muster_logic::host::operation::Failure;
use muster_logic::volumes::aside::{APP, due};
use muster_logic::volumes::snapshots;
use muster_runtime::timers::tick;
use muster_storage::aside::list;

/// How often this host looks for data that is due.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// How long the disk has to be full before data is deleted early. Unused images go first.
const DISK_FULL_DELAY: Duration = Duration::from_secs(120);

/// Deletes data when it is due, until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    // Ignore the host's `disk_full`: one oversized image sets it, even on another disk.
    let mut pressure = DiskPressure::default();
    let mut full_since: Option<Instant> = None;
    loop {
        tick(POLL_INTERVAL).await;
        let query =
            |core: &Core| core.machine().seen().volumes.iter().any(|(_, app)| app.as_str() == APP);
        let Ok(has_any) = cluster.core.query(query).await else { return };
        if !has_any {
            // Disk usage is not polled while idle, so drop the stale state.
            (pressure, full_since) = (DiskPressure::default(), None);
            continue;
        }
        let is_full =
            volume_space(&*cluster.engine).await.is_some_and(|space| pressure.measured(space));
        full_since = is_full.then(|| full_since.unwrap_or_else(Instant::now));
        let is_full = full_since.is_some_and(|since| since.elapsed() >= DISK_FULL_DELAY);
        if let Err(failure) = cluster.delete_due(is_full).await {
            tracing::info!(reason = failure.reason, "cannot delete data that was set aside");
        }
    }
}

async fn volume_space(engine: &dyn Engine) -> Option<Space> {
    // This folder may be a separate mount.
    let folder = engine.info().await.ok()?.folder.join("volumes");
    if folder.is_relative() {
        return None;
    }
    tokio::task::spawn_blocking(move || space_of(&folder)).await.ok()?
}

impl Cluster {
    async fn delete_due(&self, is_disk_full: bool) -> Result<(), Failure> {
        let (now, mut all) = (self.core.now().wall, list(&self.storage).await?);
        // A user may have mounted it to look at the data.
        let volumes = self.storage.local_volumes(false).await?;
        let mounted = volumes.iter().filter(|volume| !volume.containers.is_empty());
        all.retain(|aside| mounted.clone().all(|volume| volume.name != aside.name()));
        let needed = self.core.query(|core| snapshots::needed(&core.view())).await;
        let needed = needed.map_err(|error| Failure::from(error.message))?;
        all.retain(|aside| !needed.contains(&aside.name()));
        for aside in due(&all, now, is_disk_full) {
            let name = aside.name();
            let _guard = self.mover.try_lock(&name)?;
            self.storage.remove_volume(&name).await?;
            let cause = match aside.expires().is_some_and(|at| at <= now) {
                true => "it has expired",
                false if is_disk_full => "the disk is full",
                false => "there are newer ones",
            };
            let message = format!("deleted `{name}` ({}): {cause}", aside.reason.describe());
            tracing::warn!("{message}");
            let host = self.settings.name.clone();
            let (kind, subject) = (ClusterEventKind::HostChanged, host.clone());
            self.events.report(ClusterEvent { at: now.0, host, kind, subject, app: None, message });
            self.observer.observe().await;
            self.observer.refresh().await;
        }
        Ok(())
    }
}
