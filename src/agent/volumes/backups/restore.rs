//! Restores volumes of an app on all hosts. Each host first restores the files beside its volumes, then exchanges the
//! content while the services are stopped on all hosts, so an aborted restore changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::restic::Restic;
use super::staging::flush;
use crate::apps::jobs::running;
use crate::cluster::Cluster;
use crate::errors::refused;
use crate::event_loop::clock::wall_millis;
use crate::handle::Agent;
use crate::rpc::calls::{self, HostRestore};
use crate::rpc::client::RPC_TIMEOUT;
use crate::volumes::lease;
use crate::volumes::missing::check_disk;
use muster_api::{ApiError, RestoreVolumes, RestoredVolume, VolumesRestored};
use muster_backups::catalog::mismatch;
use muster_backups::history::{Doubts, entry, lacking};
use muster_docker::CreateVolume;
use muster_logic::Delta;
use muster_logic::core::{Core, Freeze};
use muster_logic::revisions::next::check_restored;
use muster_logic::volumes::backups::restore::{
    RestoreError, SnapshotSelector, choose, is_moving, spec_here,
};
use muster_logic::volumes::backups::together::Step;
use muster_logic::volumes::snapshots::is_on_trial;
use muster_model::{
    AppName, HostId, Record, RecordKey, Snapshot, VolumeSpec, WallSeconds, anonymous_service,
};
use muster_storage::start_gate::{STOP_TIMEOUT, await_all};
use muster_storage::temporary::TempVolume;
use muster_storage::{space_of, unverified_folder};
use muster_views::revision_error;

/// Maximum wait until a host knows the revision that waits for its data.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What each host restores.
pub(super) type HostRestores = BTreeMap<HostId, HostRestore>;

/// A restore that has not begun.
struct PreparedRestore {
    restored: VolumesRestored,
    by_host: HostRestores,
    /// Images to load on this host, and their snapshot.
    images: Option<(BTreeSet<String>, Snapshot)>,
}

impl Agent {
    /// Restores volumes of an app, or only returns what would be restored.
    pub(super) async fn restore_all(
        &self,
        cluster: &Cluster,
        request: RestoreVolumes,
        force: bool,
    ) -> Result<VolumesRestored, ApiError> {
        let restic = Restic::new(self, cluster).await?;
        let snapshots = restic.snapshots().await?;
        let dry_run = request.dry_run;
        let id = cluster.identity.cluster().to_owned();
        let query = move |core: &Core| prepare(core, &id, &request, &snapshots);
        let PreparedRestore { mut restored, by_host, images } = cluster.core.query(query).await??;
        if dry_run {
            return Ok(restored);
        }
        if let Some(problem) =
            std::mem::take(&mut restored.problems).into_iter().next().filter(|_| !force)
        {
            return Err(refused(problem));
        }
        if let Some((references, snapshot)) = &images {
            let _permit = cluster.await_backup_lock().await?;
            let failure = cluster.restore_images(&restic, snapshot, references).await.err();
            let entry = restored.volumes.iter_mut().filter(|volume| volume.snapshot == *snapshot);
            entry.for_each(|volume| volume.failure.clone_from(&failure));
        }
        self.restore_on_hosts(cluster, by_host, &mut restored.volumes).await;
        Ok(restored)
    }

    /// Lets hosts restore their volumes together, and notes their failures in `volumes`.
    pub(super) async fn restore_on_hosts(
        &self,
        cluster: &Cluster,
        mut by_host: HostRestores,
        volumes: &mut [RestoredVolume],
    ) {
        let number = wall_millis();
        if by_host.len() > 1 {
            cluster.backups.coordinator.begin(number, by_host.keys().cloned());
            let together = (cluster.host.clone(), number);
            by_host.values_mut().for_each(|order| order.together = Some(together.clone()));
        }
        let done = by_host.into_iter().map(|(host, order)| async move {
            let result = if host == cluster.host {
                self.restore_local(cluster, &order).await
            } else {
                let call = calls::RestoreVolumes(Box::new(order.clone()));
                cluster.call(&host, &call, super::COPY_TIMEOUT).await.map_err(ApiError::from)
            };
            let failed = |error: &ApiError| format!("host `{}`: {}", order.host, error.message);
            cluster.backups.coordinator.finish_host(
                number,
                &host,
                result.as_ref().err().map(failed),
            );
            (order, result)
        });
        for (order, result) in futures_util::future::join_all(done).await {
            let Err(error) = result else { continue };
            let failed = volumes.iter_mut().filter(|volume| {
                volume.host == order.host && order.volumes.contains_key(&volume.volume)
            });
            failed.for_each(|volume| volume.failure = Some(error.message.clone()));
        }
        cluster.backups.coordinator.end(number);
    }

    /// Restores volumes for another host, and sends it the state of the app's replicas. Otherwise, that host could
    /// still see them running as before the restore, and its client would not wait for them.
    pub(crate) async fn restore_for_peer(
        &self,
        cluster: &Cluster,
        peer: &HostId,
        order: &HostRestore,
    ) -> Result<(), ApiError> {
        self.restore_local(cluster, order).await?;
        let key = RecordKey::Replicas(order.app.clone());
        let own = move |core: &Core| {
            let is_it = |record: &&Record| record.owner == *core.me() && record.key == key;
            core.state().records().filter(is_it).cloned().collect()
        };
        let delta = Delta { records: cluster.core.query(own).await?, revisions: Vec::new() };
        if let Err(error) = cluster.call(peer, &calls::Store(Box::new(delta)), RPC_TIMEOUT).await {
            tracing::info!(%peer, %error, "cannot report the replicas after a restore");
        }
        Ok(())
    }

    /// Restores volumes on this host: all of them, or none.
    #[tracing::instrument(name = "volume", skip_all, fields(id = ?order.volumes.keys()))]
    async fn restore_local(&self, cluster: &Cluster, order: &HostRestore) -> Result<(), ApiError> {
        tracing::info!("restoring volumes");
        let deadline = Instant::now() + ARRIVAL_TIMEOUT;
        while order.awaited_by.is_some()
            && cluster.volumes_of(order).await.is_err()
            && Instant::now() < deadline
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let _guard = cluster.await_backup_lock().await?;
        let restic = Restic::new(self, cluster).await?;
        self.recover(cluster).await.map_err(ApiError::cluster)?;
        cluster.update_folders().await;
        cluster.observer.observe().await;
        let volumes = cluster.volumes_of(order).await?;
        let guards = volumes.iter().map(|(volume, _)| cluster.mover.try_lock(&volume.spec.name));
        let guards = guards.collect::<Result<Vec<_>, _>>();
        let _guards = guards.map_err(|failure| ApiError::cluster(failure.reason))?;
        let result = self.replace_volumes(cluster, &restic, &volumes, order).await;
        self.clean_up().await;
        cluster.report_backup_progress(None).await;
        cluster.observer.observe().await;
        result.map_err(ApiError::cluster)
    }

    async fn replace_volumes(
        &self,
        cluster: &Cluster,
        restic: &Restic<'_>,
        volumes: &[(CreateVolume, Snapshot)],
        order: &HostRestore,
    ) -> Result<(), String> {
        let (storage, together) = (&self.storage, order.together.as_ref());
        let mut restored = Vec::new();
        for (volume, snapshot) in volumes {
            let name = &volume.spec.name;
            check_disk(storage, name).await?;
            if !volume.spec.external {
                storage.ensure_volume(volume).await.map_err(|error| error.sentence())?;
            }
            unverified_folder(storage, name)
                .await
                .map_err(|reason| format!("volume `{name}`: {reason}"))?;
            // The next attempt must notice if this disk is gone.
            if order.awaited_by.is_some() && storage.id_of(name).is_none() {
                storage.note_disk(name).await.map_err(|error| error.sentence())?;
            }
            let new = TempVolume::create(storage, name).await?;
            let free = space_of(&new.folder).map(|space| space.free);
            if let Err(error) = restic.restore(snapshot, &new.name, false).await {
                // Sparse files may fit despite their size, so a lack of space is only reported after a failure.
                return Err(match snapshot.size.zip(free).filter(|(size, free)| size > free) {
                    Some((size, free)) => {
                        let (size, free) = (size / 1_000_000, free / 1_000_000);
                        format!(
                            "`{name}` needs {size} MB beside its current data, but only {free} MB are free"
                        )
                    }
                    None => error.to_string(),
                });
            }
            flush(new.folder.clone()).await?;
            restored.push((name, new));
        }
        if together.is_some() {
            cluster
                .report_backup_progress(Some("waiting for other hosts to restore files".to_owned()))
                .await;
        }
        // A move may have begun during the download.
        let check = async || cluster.volumes_of(order).await.map_err(|error| error.message);
        check().await?;
        cluster.complete(together, Step::Ready).await?;
        let names: Vec<&str> = restored.iter().map(|(name, _)| name.as_str()).collect();
        let frozen = names.iter().map(|name| ((*name).to_owned(), Freeze::Everyone)).collect();
        let replace = async {
            await_all(storage, &names, STOP_TIMEOUT).await?;
            check().await?;
            cluster.complete(together, Step::Stopped).await?;
            // A start that was ordered before the freeze may only now reach Docker.
            let blocked = cluster.mover.starts.block_when_released(storage, &names).await?;
            self.swap(cluster, &restored).await?;
            drop(blocked);
            // The other host may have got the previous data.
            check().await?;
            // A failure of another host does not undo what has changed here.
            let _ = cluster.complete(together, Step::Done).await;
            Ok(())
        };
        cluster.while_frozen(frozen, replace).await
    }
}

impl Cluster {
    pub(super) async fn volumes_of(
        &self,
        order: &HostRestore,
    ) -> Result<Vec<(CreateVolume, Snapshot)>, ApiError> {
        lease::require(&self.core, order.volumes.keys().cloned().collect()).await?;
        let order = order.clone();
        self.core.query(move |core| volumes_of(core, &order)).await?
    }
}

/// Returns the volumes of an order as this host creates them. Fails unless all of them are on this host and stay there.
fn volumes_of(core: &Core, order: &HostRestore) -> Result<Vec<(CreateVolume, Snapshot)>, ApiError> {
    let revision = running(core.state(), &order.app)?;
    let view = core.view();
    let plan = core.state().plan(&order.app);
    match &order.awaited_by {
        Some(id) if revision.id() != id || plan.is_none_or(|plan| plan.revision != *id) => {
            return Err(ApiError::user(format!(
                "app `{}` was changed during its restore",
                order.app
            )));
        }
        Some(_) => {}
        None => check_restored(revision).map_err(revision_error)?,
    }
    let one = |(name, (key, snapshot)): (&String, &(String, Snapshot))| {
        let spec = plan.and_then(|plan| spec_here(&view, (revision, plan), (key, name)));
        // The volume's container has never run, so nothing has created the volume.
        let is_anonymous = order.awaited_by.is_some() && anonymous_service(key).is_some();
        let spec = spec.or_else(|| {
            is_anonymous.then(|| VolumeSpec { name: name.clone(), ..VolumeSpec::default() })
        });
        let spec = spec.ok_or_else(|| {
            ApiError::user(format!("app `{}` no longer has a volume `{name}`", order.app))
        })?;
        if plan.is_some_and(|plan| is_moving(&view, (revision, plan), (key, name))) {
            return Err(ApiError::user(format!("volume `{name}` is moving between hosts")).hint(
                "run `muster volume ls` to see where it is, and try again once it has arrived",
            ));
        }
        // An automatic rollback would undo the restore.
        if is_on_trial(&view, [name]) {
            return Err(ApiError::user(format!(
                "volume `{name}` is part of an update with `--snapshot`"
            ))
            .hint("try again once that update has succeeded or was rolled back"));
        }
        if core.is_fenced(&order.app) {
            return Err(lease::error(name));
        }
        let (app, key) = (order.app.to_string(), key.clone());
        Ok((CreateVolume { app, key, spec }, snapshot.clone()))
    };
    order.volumes.iter().map(one).collect()
}

/// Chooses snapshots and hosts.
fn prepare(
    core: &Core,
    cluster: &str,
    request: &RestoreVolumes,
    snapshots: &[Snapshot],
) -> Result<PreparedRestore, ApiError> {
    let app = AppName::from(request.app.as_str());
    let revision = running(core.state(), &app)?;
    check_restored(revision).map_err(revision_error)?;
    let plan = core.state().plan(&app).ok_or_else(|| {
        ApiError::cluster(format!("app `{app}` has no plan yet")).hint("try again in a moment")
    })?;
    let selector = SnapshotSelector {
        volume: request.volume.clone(),
        host: request.host.clone(),
        at: request.at.clone(),
        until: request.until.map(WallSeconds),
        cluster: cluster.to_owned(),
    };
    let view = core.view();
    let chosen = choose(&view, (revision, plan), &selector, snapshots).map_err(|error| {
        let reason =
            matches!(error, RestoreError::NoSnapshot { .. }).then(|| mismatch(snapshots, request));
        let reason = reason.flatten().map(|reason| format!(": {reason}")).unwrap_or_default();
        ApiError::user(format!("{error}{reason}")).hint(error.hint())
    })?;
    let (mut volumes, mut by_host) = (Vec::new(), HostRestores::new());
    volumes.extend(chosen.images.iter().map(|(_, snapshot)| RestoredVolume {
        host: view.host_name(view.me),
        ..entry(&snapshot.volume, snapshot)
    }));
    let mut doubts = Doubts::new(snapshots, chosen.volumes.iter().map(|restore| &restore.snapshot));
    for restore in chosen.volumes.iter().cloned() {
        let name = view.host_name(&restore.host);
        // Hosts do not report volumes that muster did not create.
        let is_external = revision.volumes.get(&restore.key).is_some_and(|spec| spec.external);
        volumes.push(RestoredVolume {
            host: name.clone(),
            replaces: is_external || view.has_volume(&restore.host, &restore.volume),
            sets_aside: view.hosts.get(&restore.host).is_some_and(|host| host.facts.sets_aside),
            ..doubts.review(&restore.volume, &restore.snapshot, &restore.earlier)
        });
        let order = by_host.entry(restore.host).or_insert_with(|| HostRestore::new(&app, name));
        order.volumes.insert(restore.volume, (restore.key, restore.snapshot));
    }
    let mut problems: Vec<_> = chosen.lacking.iter().map(|name| lacking(name)).collect();
    problems.extend(doubts.problems().into_iter().filter(|_| request.at.is_none()));
    let restored = VolumesRestored { volumes, without: chosen.without, problems };
    Ok(PreparedRestore { restored, by_host, images: chosen.images })
}
