//! Copies volumes to temporary volumes as they are at one moment. Most data is copied while services run. Services are
//! paused or stopped only for the last changes.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use muster_sync::Pass;

use super::barriers::Barrier;
use super::changes::Changes;
use super::staging::{copy_all, copy_while_in_use, space_shortage};
use crate::cluster::Cluster;
use muster_logic::core::Freeze;
use muster_logic::volumes::backups::Source;
use muster_logic::volumes::backups::together::Step;
use muster_model::WallSeconds;
use muster_storage::plain_folder;
use muster_storage::start_gate::{STOP_TIMEOUT, await_others};
use muster_storage::temporary::TempVolume;

/// Name of the temporary volume with the last changes, without its suffix.
const JOURNAL_VOLUME: &str = "muster-changes";
/// Number of pauses after which services are stopped instead.
const PAUSE_ATTEMPTS: usize = 2;
/// Polling interval for the first health check of a service.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A volume, its folder, and the folder of its copy.
type Pair<'s> = (&'s Source, (PathBuf, PathBuf));

fn folders(pairs: &[Pair<'_>]) -> Vec<(PathBuf, PathBuf)> {
    pairs.iter().map(|(_, folders)| folders.clone()).collect()
}

impl Cluster {
    /// Returns the time of the copy, and a temporary volume for each source.
    pub(super) async fn capture(
        &self,
        sources: &[&Source],
        barrier: &Barrier<'_>,
    ) -> Result<(WallSeconds, Vec<TempVolume>), String> {
        let (mut pairs, mut copies) = (Vec::new(), Vec::new());
        for source in sources {
            let from = plain_folder(&self.storage, &source.name).await?;
            let to = TempVolume::create(&self.storage, &source.name).await?;
            pairs.push((*source, (from, to.folder.clone())));
            copies.push(to);
        }
        if let Some(shortage) = space_shortage(folders(&pairs), false).await? {
            return Err(format!(
                "{shortage}; free some space, or set `x-backup: {{stop: false}}` to back it up while \
                 it is in use"
            ));
        }
        let names: Vec<String> =
            sources.iter().map(|source| format!("`{}`", source.name)).collect();
        self.report_backup_progress(Some(format!("copying {}", names.join(", ")))).await;
        copy_while_in_use(&folders(&pairs)).await?;
        let at = self.copy_last_changes(&pairs, barrier).await?;
        for source in sources {
            self.storage.verify(&source.name).await?;
        }
        Ok((at, copies))
    }

    async fn copy_last_changes(
        &self,
        pairs: &[Pair<'_>],
        barrier: &Barrier<'_>,
    ) -> Result<WallSeconds, String> {
        let (paused, stopped): (Vec<_>, Vec<_>) =
            pairs.iter().cloned().partition(|(source, _)| source.pauses);
        for _ in (0..PAUSE_ATTEMPTS).filter(|_| !paused.is_empty()) {
            let journal = TempVolume::create(&self.storage, JOURNAL_VOLUME).await?;
            let result = self.copy_in_pause((&paused, &stopped), &journal, barrier).await;
            journal.remove(&self.storage).await;
            match result {
                Ok(at) => return Ok(at),
                Err(reason) if barrier.is_strict() => return Err(reason),
                Err(reason) => tracing::warn!(reason, "cannot copy volumes during a pause"),
            }
            barrier.leave(false).await;
        }
        barrier.reach(Step::Ready).await?;
        let moment = async {
            barrier.reach_moment().await?;
            Ok(self.core.now().wall)
        };
        self.while_stopped(pairs, barrier, moment).await
    }

    async fn copy_in_pause(
        &self,
        (paused, stopped): (&[Pair<'_>], &[Pair<'_>]),
        journal: &TempVolume,
        barrier: &Barrier<'_>,
    ) -> Result<WallSeconds, String> {
        let names: BTreeSet<String> =
            paused.iter().map(|(source, _)| source.name.clone()).collect();
        while self.starting_writer(&names).await?.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let mut changes = Changes::watch(&folders(paused), &journal.folder).await?;
        changes.catch_up().await?;
        barrier.reach(Step::Ready).await?;
        let moment = async {
            // Hosts that arrive late must not lengthen the pause on other hosts.
            changes.catch_up().await?;
            barrier.await_pause().await?;
            let capture = async {
                barrier.reach_moment().await?;
                let now = self.core.now().wall;
                changes.capture().await.map(|()| now)
            };
            self.while_paused_now(names, capture).await
        };
        let at = self.while_stopped(stopped, barrier, moment).await?;
        changes.apply().await.map(|()| at)
    }

    /// Stops the services that write to some volumes, waits for `moment`, and completes the copies of those volumes.
    async fn while_stopped(
        &self,
        pairs: &[Pair<'_>],
        barrier: &Barrier<'_>,
        moment: impl Future<Output = Result<WallSeconds, String>>,
    ) -> Result<WallSeconds, String> {
        if pairs.is_empty() {
            return moment.await;
        }
        let (storage, sources) = (&self.storage, || pairs.iter().map(|(source, _)| source));
        self.report_backup_progress(Some("stopping services to copy the final changes".to_owned()))
            .await;
        let copy = async {
            for source in sources() {
                let wait = await_others(storage, &source.name, &source.readers, STOP_TIMEOUT);
                wait.await.map_err(|reason| format!("{reason}, so it cannot be copied"))?;
            }
            barrier.await_pause().await?;
            let at = moment.await?;
            copy_all(&folders(pairs), Pass::Last).await?;
            let _blocked = self.mover.starts.block().await;
            for source in sources() {
                storage.verify(&source.name).await?;
                let users =
                    storage.volume_users(&source.name).await.map_err(|error| error.sentence())?;
                // A container may already have been starting when its service was to stop.
                if let Some(user) = users.difference(&source.readers).next() {
                    return Err(format!("container `{user}` was started during the copy"));
                }
            }
            Ok(at)
        };
        self.while_frozen(
            sources().map(|source| (source.name.clone(), Freeze::Writers)).collect(),
            copy,
        )
        .await
    }
}
