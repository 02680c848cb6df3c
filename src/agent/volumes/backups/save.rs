//! Backs up the volumes of this host. Copies those that services write to, runs the commands of services before and
//! after, and reports the results.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::restic::{Restic, SavedSnapshot};
use crate::cluster::Cluster;
use crate::containers::executor::failure_reason;
use crate::event_loop::core_handle::stopping;
use crate::handle::Agent;
use crate::monitoring::logs::mask_output;
use muster_api::{ApiError, BackUp, HostBackedUp, SavedVolume};
use muster_docker::Exec;
use muster_logic::core::Core;
use muster_logic::volumes::backups::{Caller, Group, Source, images, work};
use muster_model::{
    ContainerState, Generation, Hook, HostBackups, ReplicaId, VolumeBackup, WallSeconds,
};
use muster_storage::Storage;

/// Timeout of a command before or after a backup. The dump of a large database takes hours.
const HOOK_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// Maximum time until a service runs, so that its commands can run in the container.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum time to wait for a program that writes to a volume and runs to its end.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(3600);
/// Polling interval for these.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The result for a volume: the time of its data, and the snapshot.
type Outcome = Result<(WallSeconds, SavedSnapshot), String>;

impl Agent {
    /// Backs up the volumes of this host, or only those of some apps. Failures are part of the result. If the
    /// repository does not respond, a scheduled backup waits for it longer.
    pub(crate) async fn back_up_local(
        &self,
        cluster: &Cluster,
        request: &BackUp,
        is_scheduled: bool,
    ) -> Result<HostBackedUp, ApiError> {
        let _guard = cluster.backup_lock.acquire().await.map_err(|_| stopping())?;
        let restic = Restic::new(self, cluster).await?;
        self.recover(cluster).await.map_err(ApiError::cluster)?;
        cluster.update_folders().await;
        // A container may have started or stopped a moment ago.
        cluster.observer.observe().await;
        let apps = request.apps.clone();
        let query = move |core: &Core| {
            let view = core.view();
            (work(&view, &apps), images::local_only(&view, &apps))
        };
        let (mut found, images) = cluster.core.query(query).await?;
        for group in &mut found.groups {
            drop_uncreated(&self.storage, group).await;
        }
        found.groups.retain(|group| !group.volumes.is_empty());
        // Before any service stops.
        let opened = match is_scheduled {
            _ if found.groups.is_empty() && images.is_empty() => Ok(()),
            true => restic.await_open().await,
            false => restic.open().await,
        };
        let opened = opened.map_err(|error| error.to_string());
        let refused = found.refused.into_iter().map(|(source, reason)| (source, Err(reason)));
        let (refused, now) = (Vec::from_iter(refused), cluster.core.now().wall);
        cluster.report_backups(|report| record_results(report, &refused, now)).await?;
        let mut volumes = Vec::from_iter(refused.iter().map(volume_view));
        for group in &found.groups {
            let mut outcomes = match &opened {
                Ok(()) => self.back_up_group(cluster, &restic, group).await,
                Err(reason) => all_failed(&group.volumes, reason).collect(),
            };
            let now = cluster.core.now().wall;
            let outcome_of = |source: &Source| {
                let lost = || Err("bug: it has no result".to_owned());
                (source.clone(), outcomes.remove(&source.name).unwrap_or_else(lost))
            };
            let results: Vec<(Source, Outcome)> = group.volumes.iter().map(outcome_of).collect();
            volumes.extend(results.iter().map(volume_view));
            cluster.report_backups(|report| record_results(report, &results, now)).await?;
        }
        for one in images {
            let outcome = match &opened {
                Ok(()) => cluster.back_up_images(&restic, &one).await,
                Err(reason) => Err(reason.clone()),
            };
            let (results, now) = ([(one.source, outcome)], cluster.core.now().wall);
            volumes.extend(results.iter().map(volume_view));
            cluster.report_backups(|report| record_results(report, &results, now)).await?;
        }
        let is_all = request.apps.is_empty();
        let finish = |report: &mut HostBackups| {
            report.doing = None;
            if is_all {
                report
                    .volumes
                    .retain(|name, _| volumes.iter().any(|volume| volume.volume == *name));
            }
        };
        cluster.report_backups(finish).await?;
        let host = cluster.settings.name.clone();
        Ok(HostBackedUp { host, volumes, left_out: found.left_out })
    }
}

/// Leaves out volumes that Docker has not created yet, because no container has used them.
async fn drop_uncreated(storage: &Storage, group: &mut Group) {
    let mut kept = Vec::new();
    for source in std::mem::take(&mut group.volumes) {
        // After an error, the backup fails with its reason.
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
fn record_results(report: &mut HostBackups, results: &[(Source, Outcome)], now: WallSeconds) {
    for (source, outcome) in results {
        let entry = report.volumes.entry(source.name.clone()).or_default();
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
    ) -> BTreeMap<String, Outcome> {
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
            group.volumes.iter().partition(|source| source.stops);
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
                        let copy = cluster.copy_volumes(self, &copied, &group.members).await;
                        self.leave_barrier(cluster, &group.members, copy.is_ok()).await;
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
        // They clean up, so they also run after a failure.
        let result = cluster.run_hooks(&group.callers, |caller| &caller.after, "after").await;
        match copy {
            Ok((at, copies)) => {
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
    /// Waits for a program that writes to the volumes, and runs the commands before the backup.
    async fn begin(&self, group: &Group) -> Result<(), String> {
        if let Some(program) = &group.busy {
            let message = format!("waiting for `{}` to finish", program.service);
            self.report_backup_progress(Some(message)).await;
            self.await_exit(program).await?;
        }
        self.run_hooks(&group.callers, |caller| &caller.before, "before").await
    }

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
                .any(|service| service.name == name && service.stops)
        });
        if is_written.await.map_err(|error| error.message)? {
            return Err("a service that writes to it was started during the backup".to_owned());
        }
        Ok((at, saved))
    }

    /// Runs commands of all services in their containers.
    async fn run_hooks(
        &self,
        callers: &[Caller],
        hooks: impl Fn(&Caller) -> &Vec<Hook>,
        name: &str,
    ) -> Result<(), String> {
        for caller in callers.iter().filter(|caller| !hooks(caller).is_empty()) {
            let service = &caller.replica.service;
            let activity = format!("running the `{name}` commands of service `{service}`");
            self.report_backup_progress(Some(activity)).await;
            let container = self.container_of(&caller.replica, caller.generation).await?;
            for hook in hooks(caller) {
                let exec = Exec { hook: hook.clone(), limit: HOOK_TIMEOUT };
                let result = self.engine.exec(&container, &exec).await;
                if let Some(reason) = failure_reason(result) {
                    let reason = mask_output(&self.core, &container, reason).await;
                    return Err(format!("the `{name}` command of service `{service}` {reason}"));
                }
            }
        }
        Ok(())
    }

    /// Returns the container of a replica once it runs.
    async fn container_of(
        &self,
        replica: &ReplicaId,
        generation: Generation,
    ) -> Result<String, String> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let all = self.engine.containers().await.map_err(|error| error.sentence())?;
            let mut own = all.into_iter().filter(|container| {
                container.replica == *replica
                    && container.generation == generation
                    && container.step.is_none()
            });
            if let Some(found) = own.find(|container| container.state == ContainerState::Running) {
                return Ok(found.id);
            }
            if Instant::now() > deadline {
                let service = &replica.service;
                return Err(format!(
                    "service `{service}` is not running, so its commands cannot run"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn await_exit(&self, program: &ReplicaId) -> Result<(), String> {
        let deadline = Instant::now() + COMPLETION_TIMEOUT;
        loop {
            let all = self.engine.containers().await.map_err(|error| error.sentence())?;
            let runs = all.iter().any(|container| {
                container.replica == *program && container.state == ContainerState::Running
            });
            if !runs {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("`{}` has been writing to it for too long", program.service));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
