//! Checks the repository, and restores backups as a test. [`muster_backups::duties`] decides when.

use std::collections::BTreeSet;

use super::restic::Restic;
use super::settings::read;
use super::{COPY_TIMEOUT, local_report};
use crate::apps::jobs::running;
use crate::cluster::Cluster;
use crate::event_loop::core_handle::stopping;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, BackUp, BackupsChecked, BackupsTested, TestedBackup};
use muster_backups::definition::{Definition, decode};
use muster_backups::duties::due_tests;
use muster_backups::settings::ClusterSettings;
use muster_logic::core::Core;
use muster_logic::volumes::backups::restore::sample;
use muster_model::{AppName, HostBackups, Snapshot};
use muster_storage::space_of;
use muster_storage::temporary::TempVolume;

/// Name of the temporary volume for test restores, without its suffix.
const TEST_VOLUME: &str = "muster-check";

impl Agent {
    /// Checks the repository, and restores one of the last snapshots into a temporary volume.
    pub(super) async fn verify_backups(
        &self,
        cluster: &Cluster,
    ) -> Result<BackupsChecked, ApiError> {
        let _guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
        let check = async {
            let restic = Restic::new(self, cluster).await?;
            // Fails soon if the server does not respond.
            restic.open().await?;
            restic.check().await?;
            let snapshots = restic.snapshots().await?;
            let restored = sample(&snapshots, cluster.core.now().wall).cloned();
            if let Some(snapshot) = &restored {
                cluster.test_snapshot(&restic, snapshot).await?;
            }
            Ok(BackupsChecked { snapshots: snapshots.len(), restored })
        };
        let result = check.await;
        cluster.report_backup_progress(None).await;
        result
    }

    /// Lets all hosts test their last backups of some apps, or of all apps if none is given.
    pub(super) async fn test_all(
        &self,
        cluster: &Cluster,
        request: BackUp,
    ) -> Result<BackupsTested, ApiError> {
        let apps = request.apps.clone();
        let query =
            move |core: &Core| apps.iter().try_for_each(|app| running(core.state(), app).map(drop));
        let hint = "only running apps are tested; see what a removed one has with `muster restore APP --dry-run`";
        cluster
            .core
            .query(query)
            .await?
            .map_err(|error| ApiError { hint: Some(hint.to_owned()), ..error })?;
        Restic::new(self, cluster).await?.open().await?;
        let (local, call) =
            (self.test_apps(cluster, &request.apps), calls::TestBackups(request.clone()));
        let (all, silent) = cluster.call_all(local, &call, COPY_TIMEOUT).await?;
        let tests: Vec<TestedBackup> = all.into_iter().flat_map(|(_, tests)| tests).collect();
        match request.apps.iter().find(|app| !tests.iter().any(|test| test.apps.contains(*app))) {
            Some(app) if silent.is_empty() => {
                Err(ApiError::user(format!("app `{app}` has no backup to test"))
                    .hint(format!("make one with `muster backup run {app}`")))
            }
            Some(_) | None => Ok(BackupsTested { tests, silent }),
        }
    }

    /// Tests this host's last backups of some apps, or of all if there are none.
    pub(crate) async fn test_apps(
        &self,
        cluster: &Cluster,
        apps: &BTreeSet<AppName>,
    ) -> Result<Vec<TestedBackup>, ApiError> {
        let report = cluster.core.query(local_report).await?;
        let all = report.volumes.into_iter().chain(report.definitions);
        let names = all.filter(|(_, backup)| apps.is_empty() || !backup.apps.is_disjoint(apps));
        self.run_tests(cluster, names.map(|(name, _)| name).collect()).await
    }

    /// Runs the tests that are due on this host.
    pub(super) async fn run_due_tests(
        &self,
        cluster: &Cluster,
        after_backup: bool,
    ) -> Result<(), ApiError> {
        let now = cluster.core.now().wall;
        let due = move |core: &Core| {
            Some(due_tests(&read(core.state())?, &local_report(core), now, after_backup))
        };
        self.run_tests(cluster, cluster.core.query(due).await?.unwrap_or_default()).await.map(drop)
    }

    /// Tests the last backups under these names in this host's report, and adds the results to the report.
    async fn run_tests(
        &self,
        cluster: &Cluster,
        names: Vec<String>,
    ) -> Result<Vec<TestedBackup>, ApiError> {
        let (mut tests, mut all) = (Vec::new(), Vec::<Snapshot>::new());
        for name in names {
            // For each, so that a restore need not wait for all.
            let _guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
            let (restic, mut report) =
                (Restic::new(self, cluster).await?, cluster.core.query(local_report).await?);
            let Some(backup) = report.volumes.remove(&name).or(report.definitions.remove(&name))
            else {
                continue;
            };
            let test = async {
                let id =
                    backup.snapshot.as_ref().ok_or_else(|| ApiError::user("it has no backup"))?;
                let is_it = |snapshot: &Snapshot| snapshot.id.starts_with(id);
                if !all.iter().any(is_it) {
                    all = restic.everything().await?;
                }
                let snapshot = all.iter().find(|snapshot| is_it(snapshot));
                let gone = || ApiError::user("its last backup is no longer in the repository");
                cluster.test_snapshot(&restic, snapshot.ok_or_else(gone)?).await
            };
            let (failure, now) =
                (test.await.err().map(|error| error.message), cluster.core.now().wall);
            let note = |report: &mut HostBackups| {
                let test = report.tests.entry(name.clone()).or_default();
                test.failure = failure.clone().map(|reason| (now, reason));
                test.passed = if failure.is_none() { Some(now) } else { test.passed };
                report.doing = None;
            };
            cluster.report_backups(note).await?;
            tests.push(TestedBackup {
                volume: name,
                apps: backup.apps,
                host: cluster.settings.name.clone(),
                failure,
            });
        }
        Ok(tests)
    }
}

impl Cluster {
    /// Restores a snapshot, and compares the files with it. Without room for the files, only reads the snapshot.
    async fn test_snapshot(
        &self,
        restic: &Restic<'_>,
        snapshot: &Snapshot,
    ) -> Result<(), ApiError> {
        if !snapshot.is_data() {
            let json = restic.read_json(snapshot).await?;
            let read = match snapshot.defines() {
                Some(_) => decode::<Definition>(&json).map(drop),
                None => decode::<ClusterSettings>(&json).map(drop),
            };
            return read.map_err(ApiError::user);
        }
        let _guard = self
            .mover
            .try_lock(TEST_VOLUME)
            .map_err(|failure| ApiError::cluster(failure.reason))?;
        let test =
            TempVolume::create(&self.storage, TEST_VOLUME).await.map_err(ApiError::cluster)?;
        let room =
            space_of(&test.folder).map(|space| space.free.saturating_sub(space.low_watermark()));
        let result = match room.zip(snapshot.size).is_some_and(|(room, size)| room < size) {
            true => restic.read_through(snapshot).await,
            false => restic.restore(snapshot, &test.name, true).await,
        };
        test.remove(&self.storage).await;
        Ok(result?)
    }
}
