//! Takes and restores the snapshots that plans order, and rolls back updates that fail before they get traffic.
//! [`muster_logic::volumes::snapshots`] decides.

mod restore;
mod take;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use super::COPY_TIMEOUT;
use super::locate::PathOrigin;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, Principal, SnapshotPlan, SubmitRequest};
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::volumes::snapshots::sources::new_data;
use muster_logic::volumes::snapshots::{self, Rollback, Task};
use muster_model::{
    AppName, Revision, SnapshotOrder, SnapshotReport, SnapshotRequest, SnapshotStage, WallSeconds,
};
use muster_views::snapshots::{plan, refusal};

/// How often an idle host looks for orders. Once there is one, its app is down, so the host follows every change.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a step that has to be repeated.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Runs until the agent stops.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    let mut changes = cluster.core.changed.subscribe();
    loop {
        changes.mark_unchanged();
        let Ok(pending) = cluster.core.query(pending).await else { return };
        let Some((tasks, rollbacks)) = pending else {
            cluster.core.pause(IDLE_INTERVAL).await;
            continue;
        };
        let mut errors = Vec::new();
        for request in rollbacks {
            errors
                .extend(agent.roll_back(&cluster, request).await.err().map(|error| error.message));
        }
        for task in tasks {
            errors.extend(agent.carry_out(&cluster, task).await.err());
        }
        for reason in &errors {
            tracing::warn!(reason, "cannot continue an update with a snapshot yet");
        }
        if !errors.is_empty() {
            tokio::time::sleep(RETRY_DELAY).await;
        } else if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the tasks of this host and the revisions that it has to submit, or `None` if no order is in progress.
fn pending(core: &Core) -> Option<(Vec<Task>, Vec<SubmitRequest>)> {
    core.state().plans().find_map(|plan| plan.active_snapshot())?;
    let view = core.view();
    let own = view.plans.iter().filter(|(app, _)| core.coordinator(app) == core.me());
    let rollbacks = own.filter_map(|(app, plan)| {
        let Rollback { to, command, snapshot } = snapshots::rollback(&view, app)?;
        let request = SubmitRequest::new(to.clone(), Some(plan.revision.clone()), command);
        Some(SubmitRequest { snapshot, ..request })
    });
    Some((snapshots::tasks(&view), rollbacks.collect()))
}

/// Returns the order for a request, at the app's coordinator.
pub(crate) fn order(
    core: &Core,
    request: &SubmitRequest,
    now: WallSeconds,
) -> Result<Option<SnapshotOrder>, ApiError> {
    let (app, view) = (&request.revision.app, core.view());
    // The submit then either conflicts, or repeats one whose response was lost.
    let is_repeated =
        view.state.winner(app).zip(request.expected.as_ref()).is_some_and(|(winner, expected)| {
            winner.origin.command == request.command && winner.parents.contains(expected)
        });
    let Some(wanted) = request.snapshot.filter(|_| !is_repeated) else { return Ok(None) };
    let order = snapshots::order(&view, app, wanted, now).map_err(|error| refusal(&error))?;
    let current = view.state.winner(app).filter(|_| wanted == SnapshotRequest::Take);
    match current.and_then(|current| new_data(&view, current, &request.revision)) {
        Some(name) => Err(ApiError::user(format!(
            "a local copy cannot include `{name}`, because only the new version writes to it"
        ))
        .hint("mount it in the version that runs now, run `muster up`, and then update")),
        None => Ok(order),
    }
}

/// Refuses a revision that would leave an update without its protection.
pub(crate) fn check_change(core: &Core, next: &Revision) -> Result<(), ApiError> {
    snapshots::check_change(&core.view(), next).map_err(|error| refusal(&error))
}

impl Agent {
    /// Has all hosts copy most of an app's data, so that a submit with a snapshot only stops it briefly.
    pub(crate) async fn begin_snapshot(
        &self,
        cluster: &Cluster,
        app: &AppName,
        dry_run: bool,
    ) -> Result<SnapshotPlan, ApiError> {
        let app = app.clone();
        let prepare = move |core: &Core| {
            let view = core.view();
            let sources = snapshots::prepare(&view, &app).map_err(|error| refusal(&error))?;
            Ok::<_, ApiError>((plan(&view, &sources), sources.data))
        };
        let (plan, data) = cluster.core.on_snapshot(prepare).await??;
        let copies = data.into_iter().filter(|_| !dry_run).map(|(host, names)| async move {
            match host == cluster.host {
                true => cluster.copy_early(&names).await,
                false => {
                    Ok(cluster.call(&host, &calls::PrepareSnapshot(names), COPY_TIMEOUT).await?)
                }
            }
        });
        try_join_all(copies).await.map(|_| plan)
    }

    async fn roll_back(&self, cluster: &Cluster, request: SubmitRequest) -> Result<(), ApiError> {
        let found = self.find_data(cluster, &request.revision, PathOrigin::Remote).await?;
        let request = SubmitRequest { revision: found.into_revision()?, ..request };
        self.submit_local(cluster, &Principal::Local.by(), request).await.map(drop)
    }

    /// Does the part of this host, and reports the result. An error means that it has to be repeated.
    #[tracing::instrument(name = "volume", skip_all, fields(id = ?task.data))]
    async fn carry_out(&self, cluster: &Cluster, task: Task) -> Result<(), String> {
        let result = match task.report.stage {
            SnapshotStage::Restoring => self.restore_snapshot(cluster, &task).await?,
            _ => self.take_snapshot(cluster, &task).await,
        };
        tracing::info!(app = %task.app, stage = ?task.report.stage, ?result, "handled a snapshot");
        // The coordinator checks the list of volumes before it orders a restore.
        cluster.observer.observe().await;
        let report = SnapshotReport { result: Some(result), ..task.report };
        super::commit(&cluster.core, StandbyEvent::Snapshot(task.app, report)).await
    }
}
