//! Backs up the volumes of this host, and the definitions of apps if that is its turn, and reports the results.

use std::collections::BTreeMap;

use super::barriers::Barrier;
use super::restic::{Restic, SavedSnapshot};
use crate::cluster::Cluster;
use crate::event_loop::core_handle::stopping;
use crate::handle::Agent;
use crate::rpc::calls::HostBackup;
use muster_api::{ApiError, HostBackedUp, SavedVolume};
use muster_backups::duties::{
    captured_apps, definitions, folders_to_find, spread_apps, unfinished_restores,
};
use muster_logic::core::Core;
use muster_logic::volumes::backups::{Group, Source, images, work};
use muster_model::{HostBackups, VolumeBackup, WallSeconds};
use muster_storage::Storage;

/// The result for a volume: the time of its data, and the snapshot.
type Outcome = Result<(WallSeconds, SavedSnapshot), String>;

impl Agent {
    /// Backs up the volumes of this host, or only those of some apps. Failures are part of the result. If the
    /// repository does not respond, a scheduled backup waits longer.
    pub(crate) async fn back_up_local(
        &self,
        cluster: &Cluster,
        HostBackup { request, run }: &HostBackup,
        is_scheduled: bool,
    ) -> Result<HostBackedUp, ApiError> {
        let _guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
        let restic = Restic::new(self, cluster).await?.for_run(*run);
        self.recover(cluster).await.map_err(ApiError::cluster)?;
        cluster.update_folders().await;
        // A container may have started or stopped a moment ago.
        cluster.observer.observe().await;
        let apps = request.apps.clone();
        let folders = cluster.core.query(move |core| folders_to_find(&core.view(), &apps)).await?;
        let disks = match folders.is_empty() {
            true => BTreeMap::new(),
            false => self.query_data(cluster, folders).await?,
        };
        let (apps, settings) = (request.apps.clone(), restic.settings().clone());
        let query = move |core: &Core| {
            let view = core.view();
            let (mut found, spread) = (work(&view, &apps), spread_apps(&view, &apps));
            found.left_out.extend(unfinished_restores(&view, &apps));
            (
                found,
                images::local_only(&view, &apps),
                definitions(&view, &settings, &apps, &disks),
                spread,
            )
        };
        let (mut found, images, definitions, spread) = cluster.core.on_snapshot(query).await?;
        // Hosts wait for each other, so all of them use the same order.
        found.groups.sort_by_cached_key(|group| {
            let first =
                captured_apps(group).into_iter().find(|app| spread.contains_key(*app)).cloned();
            (group.members.is_empty(), first.is_none(), first)
        });
        let barriers = found.groups.iter().map(|group| Barrier::new(cluster, group, *run, &spread));
        let barriers: Vec<Barrier<'_>> = barriers.collect();
        for group in &mut found.groups {
            drop_uncreated(&self.storage, group).await;
        }
        let has_volumes = found.groups.iter().any(|group| !group.volumes.is_empty());
        // Opens the repository before any service stops.
        let opened = match is_scheduled {
            _ if !has_volumes && images.is_empty() && definitions.is_empty() => Ok(()),
            true => restic.await_open().await,
            false => restic.open().await,
        };
        let mut opened = opened.map_err(|error| error.to_string());
        // An older version did not record the id of the repository that it set.
        if opened.is_ok() && !definitions.is_empty() {
            opened = restic.remember().await.map_err(|error| error.message);
        }
        let refused = found.refused.into_iter().map(|(source, reason)| (source, Err(reason)));
        let (refused, now) = (Vec::from_iter(refused), cluster.core.now().wall);
        cluster.report_backups(|report| record_results(&mut report.volumes, &refused, now)).await?;
        let mut volumes = Vec::from_iter(refused.iter().map(volume_view));
        for (group, barrier) in found.groups.iter().zip(&barriers) {
            let mut outcomes = match &opened {
                Ok(()) => Box::pin(self.back_up_group(cluster, &restic, group, barrier)).await,
                Err(reason) => all_failed(&group.volumes, reason).collect(),
            };
            if !barrier.is_strict() {
                // The other hosts must not wait for a host that has failed early.
                barrier.leave(true).await;
            }
            let now = cluster.core.now().wall;
            let outcome_of = |source: &Source| {
                let lost = || Err("bug: it has no result".to_owned());
                (source.clone(), outcomes.remove(&source.name).unwrap_or_else(lost))
            };
            let results: Vec<(Source, Outcome)> = group.volumes.iter().map(outcome_of).collect();
            volumes.extend(results.iter().map(volume_view));
            cluster
                .report_backups(|report| record_results(&mut report.volumes, &results, now))
                .await?;
        }
        for one in images {
            let outcome = match &opened {
                Ok(()) => cluster.back_up_images(&restic, &one).await,
                Err(reason) => Err(reason.clone()),
            };
            let (results, now) = ([(one.source, outcome)], cluster.core.now().wall);
            volumes.extend(results.iter().map(volume_view));
            cluster
                .report_backups(|report| record_results(&mut report.volumes, &results, now))
                .await?;
        }
        let mut saved = Vec::new();
        for (source, json) in definitions {
            let outcome = match opened.clone().and(json) {
                Ok(json) => {
                    restic.save_json(&source, json, now).await.map_err(|error| error.to_string())
                }
                Err(reason) => Err(reason),
            };
            saved.push((source, outcome.map(|snapshot| (now, snapshot))));
        }
        let definitions: Vec<SavedVolume> = saved.iter().map(volume_view).collect();
        let finish = |report: &mut HostBackups| {
            report.doing = None;
            record_results(&mut report.definitions, &saved, cluster.core.now().wall);
            if request.apps.is_empty() {
                let is_current =
                    |name: &String| volumes.iter().chain(&definitions).any(|it| it.volume == *name);
                report.volumes.retain(|name, _| is_current(name));
                report.definitions.retain(|name, _| is_current(name));
                report.tests.retain(|name, _| is_current(name));
            }
        };
        cluster.report_backups(finish).await?;
        let host = cluster.settings.name.clone();
        Ok(HostBackedUp { host, volumes, left_out: found.left_out, definitions })
    }
}

/// Leaves out volumes that Docker has not created yet, because no container has used them.
async fn drop_uncreated(storage: &Storage, group: &mut Group) {
    let mut kept = Vec::new();
    for source in std::mem::take(&mut group.volumes) {
        // After an error, the backup fails with the error as the reason.
        let is_new = matches!(storage.volume(&source.name).await, Ok(None))
            && storage.verify(&source.name).await.is_ok();
        if source.in_transit || !is_new {
            kept.push(source);
        }
    }
    group.volumes = kept;
}

fn all_failed<'s>(
    sources: impl IntoIterator<Item = &'s Source>,
    reason: &str,
) -> impl Iterator<Item = (String, Outcome)> {
    sources.into_iter().map(move |source| (source.name.clone(), Err(reason.to_owned())))
}

fn volume_view((source, outcome): &(Source, Outcome)) -> SavedVolume {
    let saved = outcome.as_ref().ok().map(|(_, saved)| saved);
    SavedVolume {
        volume: source.name.clone(),
        apps: source.apps.clone(),
        snapshot: saved.map(|saved| saved.id.clone()),
        size: saved.map(|saved| saved.size),
        added: saved.map(|saved| saved.added),
        failure: outcome.as_ref().err().cloned(),
    }
}

/// Adds results to the report of this host. After a failure, the last successful backup remains in it.
fn record_results(
    report: &mut BTreeMap<String, VolumeBackup>,
    results: &[(Source, Outcome)],
    now: WallSeconds,
) {
    for (source, outcome) in results {
        let entry = report.entry(source.name.clone()).or_default();
        entry.apps.clone_from(&source.apps);
        match outcome {
            Ok((at, saved)) => {
                *entry = VolumeBackup {
                    apps: source.apps.clone(),
                    last: Some(*at),
                    snapshot: Some(saved.id.clone()),
                    size: Some(saved.size),
                    failure: None,
                };
            }
            Err(reason) => entry.failure = Some((now, reason.clone())),
        }
    }
}

impl Agent {
    /// Backs up volumes that belong together. Returns a result for each.
    #[tracing::instrument(name = "volume", skip_all, fields(
        id = ?Vec::from_iter(group.volumes.iter().map(|source| &source.name))
    ))]
    async fn back_up_group(
        &self,
        cluster: &Cluster,
        restic: &Restic<'_>,
        group: &Group,
        barrier: &Barrier<'_>,
    ) -> BTreeMap<String, Outcome> {
        if group.volumes.is_empty() {
            return BTreeMap::new();
        }
        tracing::info!("backing up volumes");
        if let Some(Source { name, .. }) = group.volumes.iter().find(|source| source.in_transit) {
            let reason = format!("`{name}` is moving between hosts; try again once it has arrived");
            return all_failed(&group.volumes, &reason).collect();
        }
        for source in &group.volumes {
            if let Err(reason) = self.storage.verify(&source.name).await {
                return all_failed(&group.volumes, &reason).collect();
            }
        }
        let (copied, live): (Vec<&Source>, Vec<&Source>) =
            group.volumes.iter().partition(|source| source.is_captured());
        let guards = group.volumes.iter().map(|source| cluster.mover.try_lock(&source.name));
        let guards = guards.collect::<Result<Vec<_>, _>>();
        let mut outcomes = BTreeMap::new();
        let start = match &guards {
            Ok(_) => cluster.begin(group).await,
            Err(failure) => Err(failure.reason.clone()),
        };
        let copy = match start {
            Ok(()) => {
                let copy = match copied.is_empty() {
                    true => Ok((WallSeconds::default(), Vec::new())),
                    false => {
                        let copy = cluster.capture(&copied, barrier).await;
                        barrier.leave(copy.is_ok()).await;
                        copy
                    }
                };
                for source in &live {
                    let saved = cluster.upload_live(restic, source).await;
                    outcomes.insert(source.name.clone(), saved);
                }
                copy
            }
            Err(reason) => {
                outcomes.extend(all_failed(live, &reason));
                Err(reason)
            }
        };
        // The `after` hooks clean up, so they also run after a failure.
        let result = cluster.run_hooks(&group.callers, |caller| &caller.after, "after").await;
        match copy {
            Ok((at, copies)) => {
                // A restore then knows that this copy is from another moment than the app's other data.
                let apart =
                    barrier.is_missed().then(|| restic.for_run(Some(WallSeconds(at.0 + 1))));
                let restic = apart.as_ref().unwrap_or(restic);
                for (source, copy) in copied.iter().zip(copies) {
                    let saved = restic.back_up(source, &copy.name, Some(at)).await;
                    let saved = saved.map(|saved| (at, saved)).map_err(|error| error.to_string());
                    outcomes.insert(source.name.clone(), saved);
                    copy.remove(&self.storage).await;
                }
            }
            Err(reason) => {
                outcomes.extend(all_failed(copied.iter().copied(), &reason));
                self.clean_up().await;
            }
        }
        if let Err(reason) = result {
            for outcome in outcomes.values_mut().filter(|outcome| outcome.is_ok()) {
                *outcome = Err(reason.clone());
            }
        }
        outcomes
    }
}

impl Cluster {
    /// Backs up a volume while it is in use.
    async fn upload_live(&self, restic: &Restic<'_>, source: &Source) -> Outcome {
        // Hooks may have run for hours.
        self.storage.verify(&source.name).await?;
        let at = self.core.now().wall;
        let saved = restic.back_up(source, &source.name, None).await;
        let saved = saved.map_err(|error| error.to_string())?;
        let name = source.name.clone();
        let is_written = self.core.query(move |core| {
            let found = work(&core.view(), &Default::default());
            found
                .groups
                .iter()
                .flat_map(|group| &group.volumes)
                .any(|service| service.name == name && service.is_captured())
        });
        if is_written.await.map_err(|error| error.message)? {
            return Err("a service that writes to it was started during the backup".to_owned());
        }
        Ok((at, saved))
    }
}
