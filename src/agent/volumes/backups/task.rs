//! Follows the schedule of backups. [`muster_logic::volumes::backups::rounds`] decides when.

use std::sync::Arc;
use std::time::Duration;

use super::local_report;
use super::restic::{Restic, TOOL};
use super::settings::read;
use crate::cluster::Cluster;
use crate::event_loop::core_handle::stopping;
use crate::handle::Agent;
use crate::rpc::calls::HostBackup;
use muster_api::{ApiError, BackUp};
use muster_backups::status::forget_deleted;
use muster_docker::EngineError;
use muster_logic::core::Core;
use muster_logic::volumes::backups::rounds::{cleanup_due, due};
use muster_model::{HostBackups, WallSeconds};

/// How often the schedule is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Makes all scheduled backups of this host until the agent stops.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    let started = cluster.core.now().wall;
    let mut is_tidy = false;
    loop {
        let result = match is_tidy {
            true => agent.follow_schedule(&cluster).await,
            false => agent.clean_up_after_crash(&cluster, started).await,
        };
        match result {
            Ok(()) => is_tidy = true,
            Err(error) => tracing::warn!(%error, "cannot run scheduled backups at the moment"),
        }
        let is_scheduled =
            cluster.core.query(|core| read(core.state()).is_some()).await != Ok(false);
        cluster.core.pause_or_poll(POLL_INTERVAL, is_scheduled || !is_tidy).await;
    }
}

impl Cluster {
    async fn forget_deleted_volumes(&self) -> Result<(), ApiError> {
        let shortened = |core: &Core| {
            let mut report = local_report(core);
            forget_deleted(&core.view(), &mut report).then_some(report)
        };
        // A backup that is running updates the report.
        let Ok(_guard) = self.backups.lock.try_acquire() else { return Ok(()) };
        match self.core.query(shortened).await? {
            Some(new) => self.report_backups(|report| *report = new).await,
            None => Ok(()),
        }
    }
}

impl Agent {
    /// Cleans up after an agent that died during a backup or restore. `started` is the start of this agent.
    async fn clean_up_after_crash(
        &self,
        cluster: &Cluster,
        started: WallSeconds,
    ) -> Result<(), ApiError> {
        let _guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
        let failed = |error: EngineError| ApiError::cluster(error.sentence());
        TOOL.remove_leftovers(&*self.engine, started).await.map_err(failed)?;
        self.recover(cluster).await.map_err(ApiError::cluster)?;
        if cluster.core.query(|core| local_report(core).doing.is_some()).await? {
            cluster.report_backups(|report| report.doing = None).await?;
        }
        Ok(())
    }

    async fn follow_schedule(&self, cluster: &Cluster) -> Result<(), ApiError> {
        cluster.forget_deleted_volumes().await?;
        let now = cluster.core.now().wall;
        let query = move |core: &Core| {
            let schedule = read(core.state())?.schedule?;
            let report = local_report(core);
            let (next, at) = due(&schedule, &report, now);
            let cleanup = cleanup_due(&core.view(), &schedule);
            Some((schedule, next != report, at, cleanup))
        };
        let Some((schedule, is_new, at, cleanup)) = cluster.core.query(query).await? else {
            return self.run_due_tests(cluster, false).await;
        };
        // The cleanup comes first, so that frequent backups do not prevent it.
        if let Some(round) = cleanup {
            self.remove_old_backups(cluster, round).await?;
        }
        if is_new {
            let _guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
            cluster.report_backups(|report| *report = due(&schedule, report, now).0).await?;
        }
        if let Some(at) = at {
            self.back_up_local(
                cluster,
                &HostBackup { request: BackUp::default(), run: Some(at) },
                true,
            )
            .await?;
            let guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
            cluster.report_backups(|report| report.finished = at).await?;
            drop(guard);
            self.run_due_tests(cluster, true).await?;
        }
        Ok(())
    }

    /// Removes snapshots that are no longer kept. A failure is reported by this host.
    pub(super) async fn remove_old_backups(
        &self,
        cluster: &Cluster,
        round: WallSeconds,
    ) -> Result<(), ApiError> {
        let _guard = cluster.backups.lock.acquire().await.map_err(|_| stopping())?;
        let result = Restic::new(self, cluster).await?.clean_up().await;
        let problem = result.err().map(|error| error.to_string());
        let note = |report: &mut HostBackups| {
            (report.doing, report.cleaned, report.problem) = (None, round, problem);
        };
        cluster.report_backups(note).await
    }
}
