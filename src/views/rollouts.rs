//! Desired state and progress of an app during an update. Pure.

use std::collections::BTreeMap;

use muster_api::RolloutView;
use muster_logic::plan::targets::{Targets, targets};
use muster_logic::view::ClusterView;
use muster_model::{Assignment, Plan, SealedRevision, ServiceName};

/// Returns the desired state of each deployment, according to the coordinator's last decision.
pub(super) fn current_targets<'v>(
    view: &ClusterView<'v>,
    revision: &'v SealedRevision,
    plan: Option<&Plan>,
) -> Targets<'v> {
    let (no_rollout, no_scaling) = (BTreeMap::new(), BTreeMap::new());
    let scalings = plan.map_or(&no_scaling, |plan| &plan.scalings);
    // Decisions about the update of an older revision may no longer apply.
    let plan = plan.filter(|plan| plan.revision == *revision.id());
    targets(view.state, revision, plan.map_or(&no_rollout, |plan| &plan.rollouts), scalings)
}

/// Returns the progress of a service's update.
pub(super) fn rollout(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: &Plan,
    service: &ServiceName,
) -> Option<RolloutView> {
    let rollout = plan.rollouts.get(service).filter(|_| plan.revision == *revision.id())?;
    let assignments: Vec<&Assignment> = super::of_service(Some(plan), service).collect();
    let updated = assignments.iter().filter(|a| a.spec_hash == rollout.spec_hash).count();
    Some(RolloutView {
        stage: rollout.stage,
        from: view.state.revision(&plan.app, &rollout.from.revision).map(|from| from.sequence),
        updated: updated as u32,
        total: assignments.len() as u32,
        failed: rollout.failed.len() as u32,
        reason: rollout.reason.clone(),
        failed_container: rollout.failed_container.clone(),
    })
}
