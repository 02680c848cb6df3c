//! Backs up apps with restic, and restores them. [`muster_logic::volumes::backups`] and [`muster_backups`] decide.
//!
//! - Both directions: `restic` runs the program, `settings` stores the repository with its credentials, `images` handles
//!   built images, `staging` copies folders, and `barriers` waits for other hosts.
//! - Backups: `task` follows the schedule, `save` does this host's part with `hooks`, `capture` and `changes`, and
//!   `verify` tests the results.
//! - Restores: `restore` fetches volumes and `swap` puts them in place, `files` does so for single files, and `recovery`
//!   and `restore_app` for whole apps.

mod barriers;
mod capture;
mod changes;
pub(crate) mod coordinator;
mod files;
mod hooks;
mod images;
mod recovery;
mod restic;
mod restore;
mod restore_app;
mod save;
mod settings;
pub(super) mod staging;
pub(crate) mod swap;
pub(crate) mod task;
mod verify;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{SemaphorePermit, oneshot};
use tracing::Instrument;

use self::restic::Restic;
use self::settings::read;
use crate::access::audit::AuditChange;
use crate::apps::jobs::running;
use crate::cluster::Cluster;
use crate::event_loop::core_handle::stopping;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{
    ApiError, AppsRestored, BackUp, BackedUp, BackupDownload, BackupPath, BackupSettingsView,
    BackupsChecked, BackupsTested, ClusterBackups, FilesRestored, HostBackedUp, HostBackupsView,
    Principal, RestoreApps, RestoreFiles, RestoreState, RestoreVolumes, ScheduleBackupTests,
    SetBackups, StoredChanged, VolumeBackupView, VolumeBackups, VolumeContent, VolumesRestored,
};
use muster_backups::restic::listing::InnerPath;
use muster_backups::status;
use muster_logic::core::{Core, Event};
use muster_logic::revisions::next::check_restored;
use muster_model::{HostBackups, Snapshot};
pub(crate) use muster_storage::temporary::original_of;
use muster_views::revision_error;

/// Timeout for backups and restores on another host.
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Maximum wait for `Backups::lock`. Without it, two operations on the same hosts could deadlock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

#[async_trait]
impl VolumeBackups for Agent {
    async fn volume_backups(&self) -> Result<ClusterBackups, ApiError> {
        self.cluster()?.core.query(overview).await
    }

    async fn snapshots(&self) -> Result<Vec<Snapshot>, ApiError> {
        self.detached(|agent, cluster| async move {
            Ok(Restic::new(&agent, &cluster).await?.snapshots().await?)
        })
        .await
    }

    async fn set_backups(
        &self,
        principal: &Principal,
        request: SetBackups,
    ) -> Result<BackupSettingsView, ApiError> {
        let by = principal.by();
        self.detached(|agent, cluster| async move {
            let result = agent.store_backup_settings(&cluster, request).await;
            let new = result.as_ref().map(|view| view.repository.clone()).unwrap_or_default();
            agent.audit_change(&by, AuditChange::to("backup set".to_owned(), new), &result).await;
            result
        })
        .await
    }

    async fn unset_backups(&self, principal: &Principal) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let result = self.remove_backup_settings(&cluster).await;
        let what = "backup rm".to_owned();
        self.audited(principal, what, result).await
    }

    async fn back_up(&self, principal: &Principal, request: BackUp) -> Result<BackedUp, ApiError> {
        let names: Vec<&str> = request.apps.iter().map(|app| app.as_str()).collect();
        let what = format!("backup run {}", names.join(" ")).trim_end().to_owned();
        self.detached_and_audited(principal, what, |agent, cluster| async move {
            agent.back_up_all(&cluster, request).await
        })
        .await
    }

    async fn check_backups(&self, _: &Principal) -> Result<BackupsChecked, ApiError> {
        self.detached(|agent, cluster| async move { agent.verify_backups(&cluster).await }).await
    }

    async fn restore_volumes(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
    ) -> Result<VolumesRestored, ApiError> {
        self.audited_restore(principal, request, false).await
    }

    async fn force_restore(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
    ) -> Result<VolumesRestored, ApiError> {
        self.audited_restore(principal, request, true).await
    }

    async fn restore_apps(
        &self,
        principal: &Principal,
        request: RestoreApps,
    ) -> Result<AppsRestored, ApiError> {
        let (what, dry_run) = (muster_backups::recovery::command(&request), request.dry_run);
        let principal = principal.clone();
        self.detached(|agent, cluster| async move {
            let result = agent.recover_apps(&cluster, &principal, request).await;
            let outcome = result.as_ref().map_err(ApiError::clone).and_then(|restored| {
                let failed = restored.apps.iter().find(|app| app.state == RestoreState::Failed);
                failed.map_or(Ok(()), |it| {
                    Err(ApiError::cluster(format!("app `{}` was not restored", it.app)))
                })
            });
            if !dry_run {
                agent.audit_change(&principal.by(), AuditChange::of(what), &outcome).await;
            }
            result
        })
        .await
    }

    async fn restore_files(
        &self,
        principal: &Principal,
        request: RestoreFiles,
    ) -> Result<FilesRestored, ApiError> {
        let what = format!("restore {} {}", request.app, describe(&request.at)?);
        self.detached_and_audited(principal, what, |agent, cluster| async move {
            agent.restore_in_place(&cluster, request).await
        })
        .await
    }

    async fn browse_backup(
        &self,
        principal: &Principal,
        request: BackupPath,
    ) -> Result<VolumeContent, ApiError> {
        let what = format!("backup browse {}", describe(&request)?);
        self.detached_and_audited(principal, what, |agent, cluster| async move {
            agent.list_backup(&cluster, &request).await
        })
        .await
    }

    async fn download_backup(
        &self,
        principal: &Principal,
        request: BackupPath,
    ) -> Result<BackupDownload, ApiError> {
        let what = format!("backup download {}", describe(&request)?);
        self.detached_and_audited(principal, what, |agent, cluster| async move {
            agent.start_download(&cluster, &request).await
        })
        .await
    }

    async fn test_backups(
        &self,
        _: &Principal,
        request: BackUp,
    ) -> Result<BackupsTested, ApiError> {
        self.detached(|agent, cluster| async move { agent.test_all(&cluster, request).await }).await
    }

    async fn schedule_backup_tests(
        &self,
        principal: &Principal,
        request: ScheduleBackupTests,
    ) -> Result<BackupSettingsView, ApiError> {
        let result = self.store_test_days(&*self.cluster()?, request.days).await;
        self.audited(principal, format!("backup set --test-every {}", request.days), result).await
    }
}

/// Describes a path for the audit log.
fn describe(at: &BackupPath) -> Result<String, ApiError> {
    let snapshot: String = at.snapshot.chars().take(8).collect();
    Ok(format!("{snapshot}:/{}", InnerPath::parse(&at.path)?.as_str()))
}

/// Runs work in a task of its own, so that it is completed even if the client disconnects.
pub(super) async fn run_detached<T, F>(
    cluster: &Arc<Cluster>,
    work: impl FnOnce(Arc<Cluster>) -> F,
) -> Result<T, ApiError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let (reply, answer) = oneshot::channel();
    // These futures are large enough to overflow the stack of a debug build.
    let work = Box::pin(work(Arc::clone(cluster))).in_current_span();
    cluster.supervisor.spawn_until_stop("backup", async move {
        // The client may have disconnected.
        let _ = reply.send(work.await);
    });
    answer.await.map_err(|_| stopping())?
}

impl Agent {
    /// Like [`run_detached`], for work that needs the agent.
    async fn detached<T, F>(
        &self,
        work: impl FnOnce(Self, Arc<Cluster>) -> F,
    ) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        run_detached(&self.cluster()?, |cluster| work(self.clone(), cluster)).await
    }

    /// Like `detached`, but the task also writes the audit entry.
    async fn detached_and_audited<T, F>(
        &self,
        principal: &Principal,
        what: String,
        work: impl FnOnce(Self, Arc<Cluster>) -> F,
    ) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let by = principal.by();
        self.detached(|agent, cluster| {
            let work = Box::pin(work(agent.clone(), cluster));
            async move {
                let result = work.await;
                let outcome = result.as_ref().map(|_| ()).map_err(ApiError::clone);
                agent.audit_change(&by, AuditChange::of(what), &outcome).await;
                result
            }
        })
        .await
    }

    async fn audited_restore(
        &self,
        principal: &Principal,
        request: RestoreVolumes,
        force: bool,
    ) -> Result<VolumesRestored, ApiError> {
        let (what, dry_run) = (format!("restore {}", request.app), request.dry_run);
        let restore = move |agent: Self, cluster: Arc<Cluster>| async move {
            agent.restore_all(&cluster, request, force).await
        };
        match dry_run {
            true => self.detached(restore).await,
            false => self.detached_and_audited(principal, what, restore).await,
        }
    }

    /// Backs up volumes on all hosts.
    async fn back_up_all(
        &self,
        cluster: &Arc<Cluster>,
        request: BackUp,
    ) -> Result<BackedUp, ApiError> {
        let apps = request.apps.clone();
        let query = move |core: &Core| {
            apps.iter().try_for_each(|app| {
                check_restored(running(core.state(), app)?).map_err(revision_error)
            })?;
            read(core.state()).ok_or_else(settings::not_configured)
        };
        let settings = cluster.core.query(query).await??;
        // Opens the repository first, to report one error instead of one for each volume.
        Restic::with_settings(self, cluster, settings.clone()).open().await?;
        let call = calls::BackUp(calls::HostBackup {
            request: request.clone(),
            run: Some(cluster.core.now().wall),
        });
        let local = Box::pin(self.back_up_local(cluster, &call.0, false));
        let (all, silent) = cluster.call_all(local, &call, COPY_TIMEOUT).await?;
        // Otherwise, this follows the next scheduled backup.
        if settings.schedule.is_none() && request.apps.is_empty() {
            self.remove_old_backups(cluster, cluster.core.now().wall).await?;
        }
        let hosts = all.into_iter().map(|(host, saved)| HostBackedUp { host, ..saved });
        Ok(BackedUp { hosts: hosts.collect(), silent })
    }
}

impl Cluster {
    /// Acquires the lock that serializes backups, restores and snapshots. Fails after [`LOCK_TIMEOUT`].
    pub(super) async fn await_backup_lock(&self) -> Result<SemaphorePermit<'_>, ApiError> {
        let permit = tokio::time::timeout(LOCK_TIMEOUT, self.backups.lock.acquire()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            let seconds = LOCK_TIMEOUT.as_secs();
            ApiError::user(format!("a backup or restore is still in progress after {seconds} s"))
                .hint("run `muster backup ls` to see its progress, and try again afterwards")
        })
    }

    /// Changes what this host reports about its backups. The caller holds `Backups::lock`.
    async fn report_backups(&self, change: impl FnOnce(&mut HostBackups)) -> Result<(), ApiError> {
        let mut report = self.core.query(local_report).await?;
        change(&mut report);
        self.core.event(Event::BackedUp(Box::new(report))).await;
        Ok(())
    }

    /// Reports the current action to users.
    async fn report_backup_progress(&self, activity: Option<String>) {
        // Fails only if the agent is stopping.
        let _ = self.report_backups(|report| report.doing = activity).await;
    }
}

fn local_report(core: &Core) -> HostBackups {
    let own = core.state().backups().find(|(host, _)| *host == core.me());
    own.map(|(_, report)| report.clone()).unwrap_or_default()
}

/// Returns the last backups of all hosts, by name.
pub(crate) fn views(core: &Core) -> Vec<HostBackupsView> {
    let (view, has_settings) = (core.view(), read(core.state()).is_some());
    let one = |report: &HostBackups| HostBackupsView {
        host: String::new(),
        doing: report.doing.clone(),
        next: report.fired.and_then(|fired| fired.next).filter(|_| has_settings).map(|at| at.0),
        problem: report.problem.clone(),
        volumes: report
            .volumes
            .iter()
            .map(|(volume, backup)| VolumeBackupView {
                volume: volume.clone(),
                apps: backup.apps.clone(),
                last: backup.last.map(|at| at.0),
                failure: backup.failure.as_ref().map(|(_, reason)| reason.clone()),
                failed: backup.failure.as_ref().map(|(at, _)| at.0),
            })
            .collect(),
    };
    // Two hosts may have the same name until somebody renames one.
    let all: BTreeMap<String, HostBackupsView> =
        core.state().backups().map(|(host, report)| (view.host_name(host), one(report))).collect();
    all.into_iter().map(|(host, view)| HostBackupsView { host, ..view }).collect()
}

/// Returns the settings, and the last backups of all hosts.
pub(crate) fn overview(core: &Core) -> ClusterBackups {
    let settings = read(core.state()).map(|settings| settings::view(&settings));
    let view = core.view();
    let (apps, settings_failure) = match settings {
        Some(_) => (status::apps(&view), status::settings_failure(&view)),
        None => Default::default(),
    };
    ClusterBackups { settings, hosts: views(core), apps, settings_failure }
}
