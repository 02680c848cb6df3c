//! Runs the election for each floating address, between the core and the network driver.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::{Cluster, PEER_DISCOVERY_TIMEOUT};
use crate::handle::Agent;
use muster_logic::core::{Core, Event};
use muster_logic::network::floating::Snapshot;
use muster_logic::network::floating::election::Election;
use muster_model::addresses::resolver_address;
use muster_model::{FloatingRole, FloatingStatuses, Liveness};
use muster_network::floating::Driver;

/// Time between steps: during a takeover, otherwise, and in a cluster without floating addresses.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const STEADY_INTERVAL: Duration = Duration::from_millis(200);
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the agent stops. Each step needs the core, so the leases expire if that hangs.
pub(crate) async fn run(_: Agent, cluster: Arc<Cluster>) {
    let last_report =
        |core: &Core| core.view().hosts.get(core.me()).map(|me| me.facts.floating.clone());
    let Ok(reported) = cluster.core.query(last_report).await else { return };
    let mut reported = reported.unwrap_or_default();
    let resume = |(address, status)| (address, Election::resume(cluster.core.now().moment, status));
    let mut elections = BTreeMap::from_iter(reported.clone().into_iter().map(resume));
    let (name, subnet) = (cluster.settings.name.clone(), cluster.settings.subnet);
    let mut driver = Driver::new(name, resolver_address(subnet), cluster.supervisor.clone());
    while let Some(snapshots) = snapshots(&cluster).await {
        if snapshots.is_empty() && elections.is_empty() {
            cluster.core.pause(IDLE_INTERVAL).await;
            continue;
        }
        let (mut statuses, mut can_stop) = (FloatingStatuses::new(), true);
        for snapshot in &snapshots {
            let address = snapshot.settings.address;
            let election = elections.entry(address).or_default();
            let seen = driver.observe(&snapshot.settings).await;
            let actions = election.step(cluster.core.now().moment, snapshot, &seen);
            driver.apply(&snapshot.settings, actions).await;
            let status = election.status();
            if reported.get(&address) != Some(status) {
                let (role, priority, problem) = (status.role, status.priority, &status.problem);
                tracing::info!(%address, ?role, ?priority, problem, "floating address");
            }
            let is_last = status.role == FloatingRole::Holding && !snapshot.has_successor();
            can_stop &= !status.priority.is_candidate()
                && (status.role == FloatingRole::Standby || is_last);
            statuses.insert(address, status.clone());
        }
        for address in reported.keys().filter(|address| !statuses.contains_key(address)) {
            elections.remove(address);
            driver.remove(*address).await;
        }
        driver.commit();
        if statuses != reported {
            reported.clone_from(&statuses);
            cluster.core.event(Event::Floating(statuses)).await;
        }
        cluster.floating.set_can_stop(can_stop);
        let is_busy = elections.values().any(Election::is_busy);
        tokio::time::sleep(if is_busy { BUSY_INTERVAL } else { STEADY_INTERVAL }).await;
    }
}

/// Returns `None` when the agent is stopping.
async fn snapshots(cluster: &Cluster) -> Option<Vec<Snapshot>> {
    let (is_serving, is_removed) = (cluster.floating.is_serving(), *cluster.removed.borrow());
    let has_waited = cluster.started.elapsed() >= PEER_DISCOVERY_TIMEOUT;
    let read = move |core: &Core| {
        // After a start, all other hosts count as dead until they respond.
        let mut members = core.membership().members().values();
        let is_serving =
            is_serving && (has_waited || members.all(|one| one.liveness == Liveness::Alive));
        let view = std::cell::LazyCell::new(|| core.view());
        let all = super::settings(core).filter(|_| !is_removed);
        all.map(|settings| Snapshot::new(&view, settings, is_serving)).collect()
    };
    cluster.core.query(read).await.ok()
}
