//! Exchanges volumes and folders with their snapshot, as a restore from a backup does with the files that it has
//! fetched. That uses the snapshot up, and sets the newer data aside.

use std::collections::BTreeMap;

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::volumes::{LOCK_TIMEOUT, commit};
use muster_logic::core::{Freeze, StandbyEvent};
use muster_logic::volumes::snapshots::{Task, copy_name};
use muster_model::Failure;
use muster_storage::aside::is_empty;
use muster_storage::temporary::TempVolume;
use muster_storage::{Storage, plain_folder};

impl Agent {
    /// Restores all of this host's data, or none.
    ///
    /// # Errors
    ///
    /// The outer error means that it has to be repeated, and the inner one that nothing was replaced.
    pub(super) async fn restore_snapshot(
        &self,
        cluster: &Cluster,
        task: &Task,
    ) -> Result<Result<(), String>, String> {
        let _permit = cluster.backups.lock.acquire().await.map_err(|error| error.to_string())?;
        // Completes the exchange of an agent that died, after which the snapshot is gone.
        self.recover(cluster).await?;
        self.check_last_swap().await?;
        let mut guards = Vec::new();
        for name in task.data.iter().flat_map(|name| [name.clone(), copy_name(name, task.at)]) {
            guards.push(
                cluster.mover.lock(&name, LOCK_TIMEOUT).await.map_err(|failure| failure.reason)?,
            );
        }
        let copies = find_copies(&self.storage, task).await.map_err(|failure| failure.reason)?;
        if task.is_resumed && copies.values().all(Option::is_none) {
            return Ok(Ok(()));
        }
        let mut restored = Vec::new();
        for (name, copy) in copies {
            let Some(copy) = copy else {
                return Ok(Err(format!("the local copy of `{name}` no longer exists")));
            };
            if let Err(reason) = plain_folder(&self.storage, name).await {
                return Ok(Err(format!("volume `{name}`: {reason}")));
            }
            restored.push((name, copy));
        }
        let begun = StandbyEvent::Snapshot(task.app.clone(), task.report.clone());
        commit(&cluster.core, begun).await?;
        let names: Vec<&str> = restored.iter().map(|(name, _)| name.as_str()).collect();
        let frozen = names.iter().map(|name| ((*name).to_owned(), Freeze::Everyone)).collect();
        let exchange = async {
            let _blocked = cluster.mover.starts.block_when_released(&self.storage, &names).await?;
            self.swap(cluster, &restored).await
        };
        let result = cluster.while_frozen(frozen, exchange).await;
        self.clean_up().await;
        Ok(result)
    }
}

/// Returns the copy of each volume and folder, or `None` if it is missing. Omits those that have never existed.
async fn find_copies<'t>(
    storage: &Storage,
    task: &'t Task,
) -> Result<BTreeMap<&'t String, Option<TempVolume>>, Failure> {
    let mut copies = BTreeMap::new();
    for original in &task.data {
        let name = copy_name(original, task.at);
        let copy =
            storage.volume(&name).await?.map(|found| TempVolume { name, folder: found.folder });
        if let Some(copy) = &copy
            && storage.volume(original).await?.is_none()
            && is_empty(&copy.folder).await?
        {
            continue;
        }
        copies.insert(original, copy);
    }
    Ok(copies)
}
