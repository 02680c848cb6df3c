//! Lists, downloads and restores single files and folders of a backup.

use std::sync::Arc;

use futures_util::stream;
use tokio::sync::mpsc;

use super::COPY_TIMEOUT;
use super::restic::Restic;
use super::staging::flush;
use crate::apps::jobs::running;
use crate::cluster::Cluster;
use crate::event_loop::core_handle::stopping;
use crate::handle::Agent;
use crate::rpc::calls::{self, HostRestore};
use muster_api::{
    ApiError, BackupDownload, BackupPath, ErrorKind, FilesRestored, RestoreFiles, VolumeContent,
};
use muster_backups::catalog;
use muster_backups::restic::listing::InnerPath;
use muster_logic::core::{Core, Freeze};
use muster_logic::volumes::backups::restore::{SnapshotSelector, choose};
use muster_model::Snapshot;
use muster_storage::graft::graft;
use muster_storage::start_gate::{STOP_TIMEOUT, await_all};
use muster_storage::temporary::TempVolume;

/// Number of chunks of a download that wait for the client.
const CHUNKS_MAX: usize = 8;

/// A file or folder that a snapshot has.
struct Found {
    snapshots: Vec<Snapshot>,
    snapshot: Snapshot,
    path: InnerPath,
    content: VolumeContent,
}

async fn find(restic: &Restic<'_>, at: &BackupPath) -> Result<Found, ApiError> {
    let path = InnerPath::parse(&at.path)?;
    let snapshots = restic.snapshots().await?;
    let snapshot = catalog::find(&snapshots, &at.snapshot)?.clone();
    let content = restic.list(&snapshot, &path).await?.ok_or_else(|| ApiError {
        kind: ErrorKind::NotFound,
        message: format!(
            "this backup of `{}` has no file or folder `{}`",
            snapshot.volume,
            path.as_str()
        ),
        hint: Some(
            "list its folders with `muster backup ls --volume`, or try an earlier one with `--at`"
                .to_owned(),
        ),
    })?;
    let content = content.map_err(|_| {
        ApiError::user(format!("`{}` is a link or a special file", path.as_str()))
            .hint("name the folder that contains it")
    })?;
    Ok(Found { snapshots, snapshot, path, content })
}

impl Agent {
    pub(super) async fn list_backup(
        &self,
        cluster: &Cluster,
        at: &BackupPath,
    ) -> Result<VolumeContent, ApiError> {
        Ok(find(&Restic::new(self, cluster).await?, at).await?.content)
    }

    pub(super) async fn start_download(
        &self,
        cluster: &Arc<Cluster>,
        at: &BackupPath,
    ) -> Result<BackupDownload, ApiError> {
        let restic = Restic::new(self, cluster).await?;
        let Found { snapshot, path, content, .. } = find(&restic, at).await?;
        let (agent, shared, settings) =
            (self.clone(), Arc::clone(cluster), restic.settings().clone());
        let (to, chunks) = mpsc::channel(CHUNKS_MAX);
        cluster.supervisor.spawn_until_stop("backup download", async move {
            let is_folder = matches!(content, VolumeContent::Folder { .. });
            let restic = Restic::with_settings(&agent, &shared, settings);
            let end = restic.dump(&snapshot, (&path, is_folder), &to).await;
            // The client may be gone.
            let _ = to.send(Err(end.map_err(ApiError::from))).await;
        });
        // Only an explicit end counts as success, since the task ends with the agent.
        let chunks = stream::try_unfold(chunks, async |mut chunks| match chunks.recv().await {
            Some(Ok(bytes)) => Ok(Some((bytes, chunks))),
            Some(Err(end)) => end.map(|()| None),
            None => Err(stopping()),
        });
        Ok(BackupDownload { chunks: Box::pin(chunks) })
    }

    /// Lets the host of a volume restore one path in it.
    pub(super) async fn restore_in_place(
        &self,
        cluster: &Cluster,
        request: RestoreFiles,
    ) -> Result<FilesRestored, ApiError> {
        let Found { snapshots, snapshot, path, .. } =
            find(&Restic::new(self, cluster).await?, &request.at).await?;
        if path.as_str().is_empty() {
            return Err(ApiError::user("name a file or folder in the volume")
                .hint("or restore the whole volume"));
        }
        let query = move |core: &Core| {
            let (view, app) = (core.view(), &request.app);
            let revision = running(view.state, app)?;
            let plan = view
                .plans
                .get(app)
                .ok_or_else(|| ApiError::cluster(format!("app `{app}` has no plan yet")))?;
            let selector =
                SnapshotSelector { at: Some(snapshot.id), ..SnapshotSelector::default() };
            let chosen = choose(&view, (revision, plan), &selector, &snapshots);
            let mut chosen =
                chosen.map_err(|error| ApiError::user(error.to_string()).hint(error.hint()))?;
            let one = chosen
                .volumes
                .pop()
                .ok_or_else(|| ApiError::user("this is not the backup of a volume"))?;
            let mut order = HostRestore::new(app, view.host_name(&one.host));
            order.volumes.insert(one.volume.clone(), (one.key, one.snapshot));
            Ok::<_, ApiError>((one.host, one.volume, order))
        };
        let (host, volume, order) = cluster.core.query(query).await??;
        let call = calls::RestoreFiles { order: Box::new(order), path: path.as_str().to_owned() };
        let set_aside = match host == cluster.host {
            true => self.restore_path(cluster, &call.order, &call.path).await?,
            false => cluster.call(&host, &call, COPY_TIMEOUT).await?,
        };
        Ok(FilesRestored { volume, host: call.order.host, set_aside })
    }

    /// Restores one path in a volume of this host. Returns the volume that holds the previous version.
    pub(crate) async fn restore_path(
        &self,
        cluster: &Cluster,
        order: &HostRestore,
        path: &str,
    ) -> Result<Option<String>, ApiError> {
        let (path, storage) = (InnerPath::parse(path)?, &self.storage);
        let _guard = cluster.await_backup_lock().await?;
        let restic = Restic::new(self, cluster).await?;
        self.recover(cluster).await.map_err(ApiError::cluster)?;
        let (volume, snapshot) = cluster
            .volumes_of(order)
            .await?
            .pop()
            .ok_or_else(|| ApiError::user("no volume was named"))?;
        let name = volume.spec.name.as_str();
        let restore = async {
            let _guard = cluster.mover.try_lock(name).map_err(|failure| failure.reason)?;
            storage.verify(name).await?;
            let new = TempVolume::create(storage, name).await?;
            restic
                .restore_path(&snapshot, &new.name, &path)
                .await
                .map_err(|error| error.to_string())?;
            flush(new.folder.clone()).await?;
            let place = async {
                await_all(storage, &[name], STOP_TIMEOUT).await?;
                // A move may have begun during the download.
                cluster.volumes_of(order).await.map_err(|error| error.message)?;
                let _blocked = cluster.mover.starts.block_when_released(storage, &[name]).await?;
                let _pauses = cluster.pauses.lock.write().await;
                let placed =
                    graft(storage, (name, path.as_str()), new.folder, cluster.core.now().wall)
                        .await;
                placed.map_err(|failure| failure.reason)
            };
            cluster.while_frozen([(name.to_owned(), Freeze::Everyone)].into(), place).await
        };
        let result = restore.await;
        self.clean_up().await;
        cluster.report_backup_progress(None).await;
        cluster.observer.observe().await;
        result.map_err(ApiError::cluster)
    }
}
