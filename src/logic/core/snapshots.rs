//! Says which containers have to stop while a snapshot is taken or restored, and reports when they have stopped.

use std::collections::BTreeMap;

use super::access::NotOwned;
use crate::host::HostMachine;
use crate::view::ClusterView;
use crate::volumes::handover::is_in_transit;
use crate::volumes::moves::incoming;
use crate::volumes::snapshots::result_of;
use muster_model::{AppName, ContainerState, ReplicaId, SnapshotReport, SnapshotStage};

/// Returns why the snapshot of its app keeps a replica or a run stopped.
pub(super) fn stop_reason(view: &ClusterView<'_>, replica: &ReplicaId) -> Option<&'static str> {
    let plan = view.plans.get(&replica.app)?;
    match plan.snapshot.as_ref()?.stage {
        SnapshotStage::Stopping | SnapshotStage::Copying => Some("stopped for a local copy"),
        SnapshotStage::Failing => Some("the update has failed; waiting for the rollback"),
        SnapshotStage::StoppingToRestore | SnapshotStage::Restoring => {
            Some("stopped while its local copy is restored")
        }
        // A restore would undo what a job writes.
        SnapshotStage::Trial if plan.blocks_traffic() && plan.run(replica).is_some() => {
            Some("waiting until the new version is ready")
        }
        SnapshotStage::Trial | SnapshotStage::Done => None,
    }
}

/// Returns the reports of this host, with the apps whose containers have now stopped.
pub(super) fn reports(
    view: &ClusterView<'_>,
    machine: &HostMachine,
    not_owned: &NotOwned,
) -> BTreeMap<AppName, SnapshotReport> {
    let own = view.state.standbys_of(view.me);
    let mut reports = own.map(|own| own.snapshots.clone()).unwrap_or_default();
    reports.retain(|app, _| view.plans.get(app).is_some_and(|plan| !plan.closed));
    for (app, plan) in &view.plans {
        let progress = plan.snapshot.as_ref().filter(|progress| {
            matches!(progress.stage, SnapshotStage::Stopping | SnapshotStage::StoppingToRestore)
                && result_of(view, view.me, app, progress).is_none()
        });
        let Some(progress) = progress else { continue };
        let seen = machine.seen();
        let mut own =
            seen.containers.iter().chain(&seen.steps).filter(|one| one.replica.app == **app);
        let has_stopped = own.all(|container| {
            matches!(
                container.state,
                ContainerState::Created | ContainerState::Exited { .. } | ContainerState::Dead
            )
        });
        let takes_part = progress.snapshot.data.contains_key(view.me)
            || plan.assignments.iter().any(|assignment| assignment.host == *view.me);
        // The coordinator may have missed a move or takeover. A snapshot would record an empty or stale volume.
        let is_incomplete = |name: &String| {
            is_in_transit(view, name)
                || view.has_volume(view.me, &incoming(name)) && !view.has_volume(view.me, name)
        };
        let mut data = progress.snapshot.data.get(view.me).into_iter().flatten();
        // A takeover would undo the restore.
        let awaits_lease = progress.stage == SnapshotStage::StoppingToRestore
            && data.clone().any(|name| not_owned.contains(name));
        if takes_part
            && !awaits_lease
            && has_stopped
            && machine.all_starting().all(|(replica, _)| replica.app != **app)
        {
            let (order, stage) = (progress.order.clone(), progress.stage);
            let moving = data.find(|name| is_incomplete(name));
            let result =
                moving.map_or(Ok(()), |name| Err(format!("`{name}` is still moving there")));
            reports.insert((*app).clone(), SnapshotReport { order, stage, result: Some(result) });
        }
    }
    reports
}
