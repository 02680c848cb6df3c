//! Describes snapshots from before updates. Pure.

use std::collections::{BTreeMap, BTreeSet};

use muster_api::{Advice, ApiError, RevisionSnapshot, SnapshotPlan, SnapshotStatus};
use muster_logic::view::ClusterView;
use muster_logic::volumes::snapshots::sources::Sources;
use muster_logic::volumes::snapshots::{
    SnapshotError, check_restorable, other_users, restorable_part,
};
use muster_model::{AppName, CommandKind, HostId, Plan, SealedRevision, SnapshotOrder};

/// Converts an error for clients.
pub fn refusal(error: &SnapshotError) -> ApiError {
    ApiError::user(error.to_string()).hint(error.hint())
}

/// Lists the data of a snapshot that is about to be taken.
pub fn plan(view: &ClusterView<'_>, sources: &Sources) -> SnapshotPlan {
    let left_out = sources.left_out.iter().map(|(name, why)| (name.clone(), (*why).to_owned()));
    SnapshotPlan { data: by_host_name(view, &sources.data), left_out: left_out.collect() }
}

/// Returns the newest snapshot of the data on which a revision ran.
pub(super) fn of_revision(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
) -> Option<RevisionSnapshot> {
    let plan = view.plans.get(&revision.app)?;
    let snapshot = plan.snapshots.iter().rfind(|one| one.revision == *revision.id())?;
    let snapshot = &restorable_part(view, plan, snapshot);
    let problem = check_restorable(view, plan, snapshot).err();
    Some(RevisionSnapshot {
        at: snapshot.at.0,
        data: by_host_name(view, &snapshot.data),
        is_shared: !other_users(view, &revision.app, snapshot).is_empty(),
        problem: problem
            .map(|error| Advice { message: error.to_string(), hint: Some(error.hint()) }),
    })
}

/// Returns the progress of an order that is active, or belongs to this revision.
pub(super) fn status(revision: &SealedRevision, plan: Option<&Plan>) -> Option<SnapshotStatus> {
    let progress = plan?.snapshot.as_ref();
    let progress = progress.filter(|one| one.is_active() || one.order == *revision.id())?;
    Some(SnapshotStatus { stage: progress.stage, failure: progress.failure.clone() })
}

/// Describes the failed update that the current revision of an app has undone.
pub fn automatic_rollback(view: &ClusterView<'_>, app: &AppName) -> Option<String> {
    let winner = view.state.winner(app).filter(|one| one.origin.kind().is_automatic_rollback())?;
    let plan = view.plans.get(app).filter(|plan| plan.revision == *winner.id())?;
    let progress = plan.snapshot.as_ref().filter(|progress| !progress.is_active())?;
    let reason = winner.parents.iter().find_map(|failed| plan.undone.get(failed))?;
    let mut failed = winner.parents.iter().filter_map(|id| view.state.revision(app, id));
    let is_by_policy = failed.any(|one| one.origin.kind() == CommandKind::AutoUpdate);
    let data = match (&winner.origin.snapshot, &progress.failure) {
        // The policy reports that, with the image.
        (Some(SnapshotOrder::Restore(_)), None) if is_by_policy => return None,
        (Some(SnapshotOrder::Restore(_)), None) => " with its data".to_owned(),
        (Some(SnapshotOrder::Restore(_)), Some(failure)) => {
            format!(" without its data ({failure})")
        }
        (Some(SnapshotOrder::Take(_)) | None, _) if plan.snapshots.contains(&progress.snapshot) => {
            " without its data, which others may have changed".to_owned()
        }
        (Some(SnapshotOrder::Take(_)) | None, _) => String::new(),
    };
    Some(format!("the update of `{app}` was rolled back{data}: {reason}"))
}

fn by_host_name(
    view: &ClusterView<'_>,
    data: &BTreeMap<HostId, BTreeSet<String>>,
) -> BTreeMap<String, Vec<String>> {
    data.iter()
        .map(|(host, names)| (view.host_name(host), names.iter().cloned().collect()))
        .collect()
}
