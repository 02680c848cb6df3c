//! Clones volumes and folders of this host for a rehearsal. The real services are only paused for the last changes, so
//! a clone is like the disk after a power cut.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_sync::Pass;

use super::POLL_INTERVAL;
use super::backups::run_detached;
use super::backups::staging::{copy_all, copy_while_in_use, space_shortage};
use crate::cluster::Cluster;
use crate::rpc::calls::CloneData;
use muster_api::ApiError;
use muster_docker::CreateVolume;
use muster_logic::core::Core;
use muster_model::{AppName, Failure, Intent, VolumeSpec, is_path_name};
use muster_storage::{content, plain_folder};

/// Time for the revision of a rehearsal to reach this host.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(15);

impl Cluster {
    /// Fills the volumes of a rehearsal. Returns the location of each cloned folder or file.
    pub(crate) async fn clone_data(
        self: &Arc<Self>,
        call: CloneData,
    ) -> Result<BTreeMap<String, String>, ApiError> {
        // Paused services must resume even if the client disconnects.
        let fill = async move |cluster: Arc<Self>| Ok(cluster.fill_clones(&call).await);
        let cloned = run_detached(self, fill).await?;
        self.observer.observe().await;
        cloned.map_err(|Failure { reason, .. }| {
            ApiError::cluster(format!(
                "cannot clone the data on host `{}`: {reason}",
                self.settings.name
            ))
            .hint("try again once that is resolved; the app was not changed")
        })
    }

    async fn fill_clones(
        &self,
        CloneData { app, names }: &CloneData,
    ) -> Result<BTreeMap<String, String>, Failure> {
        self.await_rehearsal(app).await?;
        self.update_folders().await;
        let (storage, mut folders, mut guards) = (&self.storage, BTreeMap::new(), Vec::new());
        for (original, clone) in names {
            let spec = VolumeSpec { name: clone.clone(), ..VolumeSpec::default() };
            storage
                .ensure_volume(&CreateVolume { app: app.to_string(), key: clone.clone(), spec })
                .await?;
            if !storage
                .volumes()
                .await?
                .iter()
                .any(|one| one.name == *clone && one.app == app.as_str())
            {
                return Err(
                    format!("a clone needs the name `{clone}`, but another volume has it").into()
                );
            }
            guards.push(self.mover.try_lock(clone)?);
            storage.verify(original).await?;
            if storage.volume(original).await?.is_some() {
                let from = plain_folder(storage, original).await;
                let from = from.map_err(|reason| format!("volume `{original}`: {reason}"))?;
                folders.insert(original.clone(), (from, plain_folder(storage, clone).await?));
            }
        }
        let pairs: Vec<_> = folders.values().cloned().collect();
        if let Some(shortage) = space_shortage(pairs.clone(), true).await? {
            return Err(shortage.into());
        }
        copy_while_in_use(&pairs).await?;
        self.while_paused(folders.keys().cloned().collect(), copy_all(&pairs, Pass::Last)).await?;
        let mut paths = BTreeMap::new();
        for (original, (_, clone)) in folders.into_iter().filter(|(name, _)| is_path_name(name)) {
            let location = content(&original, clone).await?;
            paths.insert(original, location.to_string_lossy().into_owned());
        }
        Ok(paths)
    }

    /// Waits until this host knows that a rehearsal runs. Until then, the host would delete the rehearsal's volumes.
    async fn await_rehearsal(&self, app: &AppName) -> Result<(), Failure> {
        let is_known = async || {
            let app = app.clone();
            let query = move |core: &Core| {
                let winner = core.state().winner(&app);
                winner.is_some_and(|winner| winner.is_rehearsal() && winner.intent == Intent::Run)
            };
            self.core.query(query).await.unwrap_or(false)
        };
        let wait = async {
            while !is_known().await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let known = tokio::time::timeout(GOSSIP_TIMEOUT, wait).await;
        known.map_err(|_| format!("app `{app}` is not a running rehearsal").into())
    }
}
