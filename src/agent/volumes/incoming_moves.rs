//! Completes moves to this host without waiting for a container or for the command line.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;

use muster_logic::core::{Core, StandbyEvent};
use muster_logic::host::operation::Failure;
use muster_logic::volumes::handover;
use muster_logic::volumes::moves::{self, Move};
use muster_model::{Intent, is_path_name};
use muster_storage::aside::{Reason, is_empty, set_aside, set_folder_aside};
use muster_storage::find;
use muster_storage::folders::Folders;

/// How often this host looks for moves that it can complete.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after an attempt that failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    // Clear failures from before the restart: they may be stale, and the next attempt can be slow.
    cluster.report_failures(&BTreeMap::new()).await;
    let mut is_moving = false;
    loop {
        cluster.core.pause_or_poll(POLL_INTERVAL, is_moving).await;
        let Ok((ready, cancelled)) = cluster.core.query(pending_moves).await else { return };
        is_moving = !ready.is_empty() || !cancelled.is_empty();
        for volume in cancelled {
            if let Err(Failure { reason, .. }) = cluster.cancel_move(&volume).await {
                tracing::info!(volume, reason, "cannot remove the copy of a cancelled move yet");
            }
        }
        let mut failures = BTreeMap::new();
        for (one, address) in ready {
            let volume = one.spec.name.clone();
            let result = cluster.finish_move(one, address).await;
            cluster.observer.observe().await;
            if let Err(Failure { reason, .. }) = result {
                tracing::warn!(volume, reason, "cannot complete the move of a volume");
                failures.insert(moves::incoming(&volume), reason);
            }
        }
        cluster.report_failures(&failures).await;
        if !failures.is_empty() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Returns the moves to complete, and the volumes of cancelled ones. Cheap while nothing arrives.
fn pending_moves(core: &Core) -> (Vec<(Move, Option<SocketAddr>)>, Vec<String>) {
    let own = &core.machine().seen().volumes;
    let mut pins =
        core.state().plans().filter(|plan| plan.intent == Intent::Run).flat_map(|plan| &plan.pins);
    let is_missing = |name: &String| own.iter().all(|(own, _)| own != name);
    if !own.iter().any(|(name, _)| moves::destination(name).is_some())
        && !pins.any(|(name, host)| host == core.me() && is_missing(name))
    {
        return Default::default();
    }
    let view = core.view();
    (moves::arrivals(&view), handover::cancelled(&view))
}

impl Cluster {
    /// Publishes why partial copies cannot be completed, and withdraws the reasons for all others.
    async fn report_failures(&self, failures: &BTreeMap<String, String>) {
        let query =
            |core: &Core| core.state().standbys_of(core.me()).map(|own| own.stalled.clone());
        let Ok(reported) = self.core.query(query).await.map(Option::unwrap_or_default) else {
            return;
        };
        let names = reported.keys().filter(|name| !failures.contains_key(*name));
        let names = names.filter(|name| moves::destination(name).is_some()).chain(failures.keys());
        for name in names.filter(|name| failures.get(*name) != reported.get(*name)) {
            let event = StandbyEvent::Stalled(name.clone(), failures.get(name).cloned());
            if let Err(reason) = super::commit(&self.core, event).await {
                tracing::info!(reason, "cannot report the state of a move yet");
            }
        }
    }

    /// Removes an incomplete copy, which tells its source that it still has the current one.
    async fn cancel_move(&self, name: &str) -> Result<(), Failure> {
        let (storage, _guard) = (&self.storage, self.mover.try_lock(name)?);
        let all = storage.volumes().await?;
        let labels = |name: &str| all.iter().find(|one| one.name == name);
        let Some(copy) = labels(&moves::incoming(name)) else { return Ok(()) };
        if let Some(volume) = labels(name) {
            if (&volume.app, &volume.key) != (&copy.app, &copy.key) {
                return Ok(());
            }
            // After a failed or interrupted install, leftovers must not be mistaken for the volume.
            let is_installed = is_empty(&find(storage, &copy.name).await?.folder).await?;
            if is_empty(&find(storage, name).await?.folder).await? {
                storage.remove_volume(name).await?;
            } else if !is_installed && is_path_name(name) {
                storage.on_folder(name, Folders::release).await?;
            } else if !is_installed {
                set_aside(storage, name, Reason::Incomplete, self.core.now().wall).await?;
            }
        }
        storage.remove_volume(&copy.name).await?;
        self.observer.observe().await;
        Ok(())
    }

    async fn finish_move(&self, one: Move, address: Option<SocketAddr>) -> Result<(), Failure> {
        let volume = muster_storage::request(one.app.as_str(), &one.key, one.spec);
        if let Some(address) = address {
            return self.mover.complete(&volume, &(one.from, address), &self.core, None).await;
        }
        let name = volume.spec.name.as_str();
        let _guard = self.mover.try_lock(name)?;
        let Some(copy) = self.mover.find_incoming(&volume).await? else { return Ok(()) };
        let now = self.core.now().wall;
        set_folder_aside(&self.storage, (name, copy.folder), Reason::Incomplete, now).await?;
        self.mover.remove_incoming(&volume).await
    }
}
