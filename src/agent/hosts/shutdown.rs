//! Drains this host before the machine shuts down. [`muster_logic::placement::shutdown`] decides what moves.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::boot;
use crate::cluster::Cluster;
use crate::event_loop::watchdog::{Notification, ServiceManager};
use crate::handle::Agent;
use muster_logic::core::{Event, Freeze};
use muster_logic::placement::shutdown::{failing_over, is_drained};

/// Maximum delay. The machine may be running on a battery, and Docker still has to stop the other containers.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(90);
/// Additional delay for the last update of standby copies.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that the agent needs to stop afterwards.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for other hosts to stop routing to the remaining replicas.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns at once if only the agent is stopping.
pub(crate) async fn drain_if_shutting_down(agent: &Agent, manager: &ServiceManager) {
    let Ok(cluster) = agent.cluster() else { return };
    if !boot::is_shutting_down().await {
        return;
    }
    tracing::info!("the machine is shutting down; moving replicas to other hosts");
    manager.notify(Notification::Extend(DRAIN_TIMEOUT + COPY_TIMEOUT + STOP_TIMEOUT));
    let drain = async {
        cluster.observer.announce_shutdown().await;
        sleep(GRACE_PERIOD).await;
        while cluster.core.query(|core| is_drained(&core.view())).await == Ok(false) {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(DRAIN_TIMEOUT, drain).await.is_err() {
        tracing::warn!("some replicas did not move in time; they will move once this host is down");
    }
    if !matches!(timeout(COPY_TIMEOUT, copy_last_writes(&cluster)).await, Ok(Some(()))) {
        tracing::warn!("standby copies may take over without the last writes");
    }
}

/// Stops the writers of data that will fail over, and waits until a standby copy has all that they wrote.
async fn copy_last_writes(cluster: &Cluster) -> Option<()> {
    let mut written = cluster.core.now().wall;
    loop {
        let copies = cluster.core.query(|core| failing_over(&core.view())).await.ok()?;
        if copies.is_empty() {
            return Some(());
        }
        // Each time, because the end of a backup lifts it.
        cluster
            .core
            .event(Event::Frozen(
                copies.keys().map(|name| (name.clone(), Freeze::Everyone)).collect(),
            ))
            .await;
        for name in copies.keys() {
            if !cluster.storage.volume_users(name).await.ok()?.is_empty() {
                written = cluster.core.now().wall;
            }
        }
        // Times are whole seconds, and the last container stopped after it was last seen.
        if copies.values().all(|copied| copied.0 > written.0 + 1) {
            return Some(());
        }
        sleep(POLL_INTERVAL).await;
    }
}
