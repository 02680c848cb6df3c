//! Deletes data that was set aside when it is due. [`muster_logic::volumes::aside`] decides.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use muster_api::{ClusterEvent, ClusterEventKind};
use muster_docker::dynamic::Engine;
use muster_logic::core::Core;
use muster_logic::host::disk_pressure::{DiskPressure, Space};
use muster_logic::host::operation::Failure;
use muster_logic::volumes::aside::{APP, SetAsideVolume, due};
use muster_logic::volumes::snapshots;
use muster_model::is_path_name;
use muster_runtime::timers::tick;
use muster_storage::aside::list;
use muster_storage::copies::blocking;
use muster_storage::space_of;

/// How often this host looks for data that is due.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// How long the disk has to be full before data is deleted early. Unused images go first.
const DISK_FULL_DELAY: Duration = Duration::from_secs(120);

/// The state of a disk with data that was set aside.
#[derive(Default)]
struct Disk {
    /// The host's `disk_full` would not do: one oversized image sets it, even on another disk.
    pressure: DiskPressure,
    full_since: Option<Instant>,
}

/// Deletes data when it is due, until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let mut disks = BTreeMap::new();
    loop {
        tick(POLL_INTERVAL).await;
        let query =
            |core: &Core| core.machine().seen().volumes.iter().any(|(_, app)| app.as_str() == APP);
        let Ok(has_any) = cluster.core.query(query).await else { return };
        if !has_any {
            // Disk usage is not polled while idle, so drop the stale state.
            disks.clear();
        } else if let Err(failure) = cluster.delete_due(&mut disks).await {
            tracing::info!(reason = failure.reason, "cannot delete data that was set aside");
        }
    }
}

/// Measures the disks with this data. Returns the data on each that has been full for long enough.
async fn on_full_disks(
    engine: &dyn Engine,
    all: &[SetAsideVolume],
    disks: &mut BTreeMap<u64, Disk>,
) -> Result<Vec<Vec<SetAsideVolume>>, Failure> {
    // This folder may be a separate mount.
    let (volumes, all) = (engine.info().await?.folder.join("volumes"), all.to_vec());
    let measure = move || {
        let mut found: BTreeMap<u64, (Space, Vec<SetAsideVolume>)> = BTreeMap::new();
        for aside in all {
            let name = aside.name();
            let path = if is_path_name(&name) { name.into() } else { volumes.clone() };
            if let Some((metadata, space)) = path.metadata().ok().zip(space_of(&path)) {
                found.entry(metadata.dev()).or_insert((space, Vec::new())).1.push(aside);
            }
        }
        Ok(found)
    };
    let found = blocking(measure).await?;
    disks.retain(|device, _| found.contains_key(device));
    let full = found.into_iter().filter_map(|(device, (space, data))| {
        let Disk { pressure, full_since } = disks.entry(device).or_default();
        *full_since = pressure.measured(space).then(|| full_since.unwrap_or_else(Instant::now));
        full_since.is_some_and(|since| since.elapsed() >= DISK_FULL_DELAY).then_some(data)
    });
    Ok(full.collect())
}

impl Cluster {
    async fn delete_due(&self, disks: &mut BTreeMap<u64, Disk>) -> Result<(), Failure> {
        let (now, mut all) = (self.core.now().wall, list(&self.storage).await?);
        // A user may have mounted the volume to look at the data.
        let volumes = self.storage.local_volumes(false).await?;
        let mounted = volumes.iter().filter(|volume| !volume.containers.is_empty());
        all.retain(|aside| mounted.clone().all(|volume| volume.name != aside.name()));
        let needed = self.core.query(|core| snapshots::needed(&core.view())).await;
        let needed = needed.map_err(|error| Failure::from(error.message))?;
        all.retain(|aside| !needed.contains(&aside.name()));
        let full = on_full_disks(&*self.engine, &all, disks).await?;
        let mut doomed = due(&all, now, false);
        let is_disk_full = doomed.is_empty();
        if is_disk_full {
            doomed.extend(full.iter().flat_map(|on_disk| due(on_disk, now, true)));
        }
        for aside in doomed {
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
