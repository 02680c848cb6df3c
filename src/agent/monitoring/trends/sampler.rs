//! Samples resource usage at the end of every slot. Reuses the agent's existing measurements, so it makes no Docker
//! calls.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::event_loop::clock::wall_millis;
use crate::handle::Agent;
use muster_logic::core::Core;
use muster_model::{Container, ContainerState, Moment};
use muster_monitoring::machine::{SAMPLE_INTERVAL, UsageSampler};
use muster_monitoring::trends::connections::{Connections, ContainerStart};
use muster_monitoring::trends::history::{STEP_SECONDS, Sample, last_slot};
use muster_monitoring::trends::sample::{RequestCounters, sample};
use muster_runtime::timers::tick;

/// Maximum age of a container's measurement in milliseconds. An older one means that the engine does not respond.
const AGE_MAX_MS: u64 = 30_000;
/// Slightly less than a slot, because measurements jitter.
const RATE_WINDOW: Duration = Duration::from_secs(STEP_SECONDS as u64 - 1);
/// Delay after the end of a slot in milliseconds, so that a timer that fires early does not skip it.
const DELAY_MS: u64 = 100;
/// Time between two writes to disk, and so the history that a crash can lose.
const SAVE_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Samples until the agent stops, and then saves the history.
pub(crate) fn start(agent: &Agent, cluster: &Arc<Cluster>) {
    agent.keep_running(cluster, "trends", run);
    agent.keep_running(cluster, "machine usage", measure_machine);
    let (own, folder) = (Arc::clone(cluster), agent.config.data_dir.clone());
    cluster.supervisor.spawn("save trends", async move {
        let stop = own.supervisor.stop_token();
        while !stop.is_cancelled() {
            stop.run_until_cancelled(sleep(SAVE_INTERVAL)).await;
            save(&own, &folder).await;
        }
    });
}

async fn run(_: Agent, cluster: Arc<Cluster>) {
    let mut sampler = Sampler::default();
    while let Some((slot, sample)) = sampler.next(&cluster).await {
        cluster.trends.add(slot, &sample);
    }
}

async fn measure_machine(_: Agent, cluster: Arc<Cluster>) {
    // CPU usage takes two measurements, so the second one comes early.
    let (mut sampler, mut is_first) = (UsageSampler::default(), true);
    loop {
        let measured = tokio::task::spawn_blocking(move || (sampler.measure(), sampler)).await;
        let (usage, returned) = measured.unwrap_or_default();
        cluster.trends.set_machine(usage);
        match is_first {
            true => sleep(Duration::from_secs(1)).await,
            false => tick(SAMPLE_INTERVAL).await,
        }
        (sampler, is_first) = (returned, false);
    }
}

async fn save(cluster: &Arc<Cluster>, folder: &Path) {
    let (cluster, folder) = (Arc::clone(cluster), folder.to_owned());
    let write = move || cluster.trends.save(&folder, &cluster.host);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
        tracing::warn!(%error, "cannot store the resource usage history");
    }
}

#[derive(Debug, Default)]
struct Sampler {
    connections: Connections,
    requests: RequestCounters,
}

impl Sampler {
    /// Waits for the end of the current slot and returns it with its sample, or `None` if the agent is stopping.
    async fn next(&mut self, cluster: &Cluster) -> Option<(u64, Sample)> {
        let step_ms = u64::from(STEP_SECONDS) * 1000;
        sleep(Duration::from_millis(step_ms - wall_millis() % step_ms + DELAY_MS)).await;
        let now = cluster.core.now();
        let running = cluster.core.query(running).await.ok()?;
        let report = cluster.ingress.report().await;
        let requests = self.requests.rates(cluster.core.now().moment, report);
        let open = self.count_connections(&running).await;
        let since = Moment(now.moment.0.saturating_sub(AGE_MAX_MS));
        let replicas = running.into_iter().map(|Container { id, replica, .. }| {
            let taken = cluster.usage.usage(&id, RATE_WINDOW, since);
            ((replica.app, replica.service), taken, open.get(&id).copied())
        });
        Some((last_slot(now.wall), sample(replicas.collect(), requests)))
    }

    async fn count_connections(&mut self, running: &[Container]) -> BTreeMap<String, u64> {
        // The connections of a pod count for the replica that owns its network.
        let owners = running.iter().filter(|container| container.joins.is_none());
        let owners: Vec<ContainerStart> =
            owners.map(|container| (container.id.clone(), container.started)).collect();
        let mut connections = std::mem::take(&mut self.connections);
        let count = move || (connections.count(Path::new("/proc"), &owners), connections);
        let (open, connections) = tokio::task::spawn_blocking(count).await.unwrap_or_default();
        self.connections = connections;
        open
    }
}

fn running(core: &Core) -> Vec<Container> {
    let containers = core.machine().seen().containers.iter();
    containers.filter(|container| container.state == ContainerState::Running).cloned().collect()
}
