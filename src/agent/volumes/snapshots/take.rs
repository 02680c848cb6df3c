//! Copies volumes and folders for a snapshot: most of them while services run, and the rest once they have stopped. A
//! copy only gets the name of a snapshot when it is complete and on disk.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use muster_sync::Pass;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::volumes::CopyGuard;
use crate::volumes::backups::staging::{copy_all, copy_while_in_use, space_shortage};
use muster_api::ApiError;
use muster_logic::core::Freeze;
use muster_logic::volumes::snapshots::{Task, copy_name};
use muster_model::{Failure, WallSeconds};
use muster_storage::aside::{self, Reason};
use muster_storage::{content, find, plain_folder, rename};

/// How long a snapshot waits for the containers of other apps.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The incomplete copy of a volume or folder.
struct Partial<'c> {
    original: &'c String,
    name: String,
    /// The folder of the original, unless it does not exist yet.
    from: Option<PathBuf>,
    to: PathBuf,
    /// Keeps the copy from expiring.
    _guard: CopyGuard<'c>,
}

fn folders(copies: &[Partial<'_>]) -> Vec<(PathBuf, PathBuf)> {
    copies.iter().filter_map(|copy| Some((copy.from.clone()?, copy.to.clone()))).collect()
}

impl Cluster {
    /// Copies data that is in use, if there is room for it.
    pub(crate) async fn copy_early(&self, names: &BTreeSet<String>) -> Result<(), ApiError> {
        let copy = async {
            drop(self.await_backup_lock().await.map_err(|error| error.message)?);
            self.update_folders().await;
            let copies = self.partial_copies(names).await?;
            let result = match space_shortage(folders(&copies), true).await? {
                Some(shortage) => Err(shortage.into()),
                None => copy_while_in_use(&folders(&copies)).await.map_err(Failure::from),
            };
            self.discard_after_failure(&copies, result).await
        };
        copy.await.map_err(|Failure { reason, .. }| {
            ApiError::cluster(format!(
                "cannot make a local copy on host `{}`: {reason}",
                self.settings.name
            ))
            .hint("try again once that is resolved; the app was not changed")
        })
    }

    /// Returns the incomplete copy of each volume and folder, and creates missing copies.
    async fn partial_copies<'c>(
        &'c self,
        names: &'c BTreeSet<String>,
    ) -> Result<Vec<Partial<'c>>, Failure> {
        let (storage, now) = (&self.storage, self.core.now().wall);
        let (all, mut copies) = (aside::list(storage).await?, Vec::new());
        for original in names {
            storage.verify(original).await?;
            let from = match storage.volume(original).await? {
                Some(_) => {
                    let folder = plain_folder(storage, original).await;
                    Some(folder.map_err(|reason| format!("volume `{original}`: {reason}"))?)
                }
                None => None,
            };
            // Uses another name, so that nobody can promote a partial copy.
            let stem = format!("{original}.partial");
            let known = all
                .iter()
                .rfind(|one| one.original == stem && one.reason == Reason::PartialSnapshot);
            let name = match known {
                Some(known) => known.name(),
                None => aside::create(storage, &stem, Reason::PartialSnapshot, now).await?.0,
            };
            let (_guard, to) = (self.mover.try_lock(&name)?, find(storage, &name).await?.folder);
            // An agent may have died just after it has renamed the folder.
            tokio::fs::create_dir_all(&to).await.map_err(|error| error.to_string())?;
            copies.push(Partial { original, name, from, to, _guard });
        }
        Ok(copies)
    }

    /// Waits until the containers that write to frozen data have stopped. A container that muster does not manage never
    /// stops.
    async fn await_writers(&self, names: &BTreeSet<String>) -> Result<(), String> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while let Some(name) = self.writers(names).await?.first() {
            if Instant::now() >= deadline {
                return Err(format!("container `{name}` still writes to the data"));
            }
            tokio::time::sleep(crate::volumes::POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Frees the space of copies that have failed.
    async fn discard_after_failure(
        &self,
        copies: &[Partial<'_>],
        result: Result<(), Failure>,
    ) -> Result<(), Failure> {
        for copy in copies.iter().filter(|_| result.is_err()) {
            if let Err(error) = self.storage.remove_volume(&copy.name).await {
                tracing::warn!(volume = copy.name, %error, "cannot remove an incomplete snapshot");
            }
        }
        result
    }

    /// Moves the content of a complete copy to the name that it has in the snapshot.
    async fn seal(&self, copy: &Partial<'_>, at: WallSeconds) -> Result<(), Failure> {
        let (storage, name) = (&self.storage, copy_name(copy.original, at));
        // An earlier attempt may have left a snapshot, and the data has not changed since.
        let earlier = aside::list(storage).await?;
        if earlier.iter().any(|one| one.reason == Reason::Snapshot && one.name() == name) {
            storage.remove_volume(&name).await?;
        }
        if storage.volume(&name).await?.is_some() {
            return Err(format!("the local copy needs the name `{name}`, which is taken").into());
        }
        let (_, folder) = aside::create(storage, copy.original, Reason::Snapshot, at).await?;
        rename(content(copy.original, copy.to.clone()).await?, folder).await?;
        Ok(storage.remove_volume(&copy.name).await?)
    }
}

impl Agent {
    /// Copies the last changes. Containers of other apps that use the data stop too.
    pub(super) async fn take_snapshot(&self, cluster: &Cluster, task: &Task) -> Result<(), String> {
        let _permit = cluster.await_backup_lock().await.map_err(|error| error.message)?;
        self.recover(cluster).await?;
        let copies = cluster.partial_copies(&task.data).await.map_err(|failure| failure.reason)?;
        let frozen = task.data.iter().map(|name| (name.clone(), Freeze::Writers)).collect();
        let copy = async {
            cluster.await_writers(&task.data).await?;
            copy_all(&folders(&copies), Pass::Last).await?;
            // A start that was ordered before the freeze may only now have reached Docker.
            let _blocked = cluster.mover.starts.block().await;
            match cluster.writers(&task.data).await?.first() {
                Some(name) => Err(format!("container `{name}` was started during the copy")),
                None => Ok(()),
            }
        };
        let take = async {
            cluster.while_frozen(frozen, copy).await?;
            for copy in &copies {
                cluster.seal(copy, task.at).await?;
            }
            Ok(())
        };
        let result = take.await;
        cluster.discard_after_failure(&copies, result).await.map_err(|failure| failure.reason)
    }
}
