//! Drains this host before the machine shuts down. [`muster_logic::placement::shutdown`] decides what moves.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::boot;
use crate::event_loop::watchdog::{Notification, ServiceManager};
use crate::handle::Agent;
use muster_logic::placement::shutdown::is_drained;

/// Maximum delay. The machine may be running on a battery, and Docker still has to stop the other containers.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(90);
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
    manager.notify(Notification::Extend(DRAIN_TIMEOUT + STOP_TIMEOUT));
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
}
