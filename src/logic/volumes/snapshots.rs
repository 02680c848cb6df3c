//! Snapshots of an app's data before an update: what they contain, whether one can be restored, and what this host has
//! to do. The planner advances through their stages.
//!
//! A snapshot is data that is set aside, so it is listed, removed and expired like the rest.

pub mod sources;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use self::sources::Sources;
use super::aside::{Reason, SetAsideVolume};
use super::handover::{awaits_takeover, handover};
use super::{last_run, moves, running};
use crate::view::ClusterView;
use muster_model::{
    AUTOMATIC_SUFFIX, AppName, CommandKind, DataSnapshot, HostId, Intent, Liveness, Plan, Revision,
    SealedRevision, SnapshotOrder, SnapshotProgress, SnapshotReport, SnapshotRequest,
    SnapshotStage, Stage, WallSeconds, is_path_name,
};

/// Why a snapshot cannot be taken or restored now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The app is down, or has no plan yet.
    #[error("app `{0}` is not running")]
    NotRunning(AppName),
    /// The app is in the middle of another change.
    #[error("app `{0}` is busy: {1}")]
    Busy(AppName, &'static str),
    /// The new version has not been ready yet, and a change would cancel its automatic rollback.
    #[error("app `{0}` is in the middle of an update with `--snapshot`")]
    OnTrial(AppName),
    /// `down` interrupted such an update. Holds the number of the revision to roll back to.
    #[error("app `{0}` was taken down before its new version was ready")]
    Interrupted(AppName, u64),
    /// A host would ignore the order.
    #[error("host `{0}` runs an older version, which does not support `--snapshot`")]
    OldHost(String),
    /// A host with data is not alive.
    #[error("host `{0}` has data of the app, and is not responding")]
    HostDown(String),
    /// Services write to a path that nobody has included or excluded.
    #[error("`{path}` is neither included nor excluded")]
    Undecided {
        /// The path.
        path: String,
        /// The command that includes it.
        command: &'static str,
    },
    /// A managed folder cannot be replaced.
    #[error("`{0}` {1}")]
    Blocked(String, String),
    /// The app has no such snapshot.
    #[error("app `{0}` has no local copy from before that update")]
    Unknown(AppName),
    /// A part of the snapshot was deleted or restored.
    #[error("the local copy of `{0}` no longer exists: it was restored or removed, or has expired")]
    Deleted(String),
    /// Data is no longer on the host with its snapshot.
    #[error("`{name}` has left host `{host}`, which has its local copy")]
    Moved {
        /// Docker name or path.
        name: String,
        /// Name of the host.
        host: String,
    },
}

impl SnapshotError {
    /// Returns a hint for the user.
    pub fn hint(&self) -> String {
        match self {
            Self::NotRunning(_) => "start its previous version first; a plain `up` of the new one protects nothing".to_owned(),
            Self::Busy(app, _) => format!("try again when `muster ps -p {app}` shows that it has settled"),
            Self::OnTrial(app) => format!(
                "wait until it has succeeded or was rolled back, or undo it now with `muster rollback -p {app} --with-data`"
            ),
            Self::Interrupted(app, sequence) => format!(
                "undo the update with `muster rollback -p {app} --with-data`, or start the old version on \
                 the current data: `muster rollback -p {app} {sequence}`"
            ),
            Self::OldHost(_) => "upgrade muster on all hosts".to_owned(),
            Self::HostDown(_) => "bring the host back, and try again".to_owned(),
            Self::Undecided { path, command } => format!(
                "run `{command} {path}` to have it in the local copy, or `exclude` it"
            ),
            Self::Blocked(path, _) => format!("to leave it out, set `x-standby: false` on the mount of `{path}`"),
            Self::Unknown(_) | Self::Deleted(_) => {
                "`muster history` lists the remaining local copies, and `muster restore` uses a backup".to_owned()
            }
            Self::Moved { .. } => {
                "roll back without `--with-data`, and run `muster volume recover` for each local copy in `muster volume ls`"
                    .to_owned()
            }
        }
    }
}

/// Returns the name of the copy that a snapshot has of a volume or folder.
pub fn copy_name(original: &str, at: WallSeconds) -> String {
    SetAsideVolume { original: original.to_owned(), reason: Reason::Snapshot, at }.name()
}

/// Returns the data of an app that a snapshot would contain now.
pub fn prepare(view: &ClusterView<'_>, app: &AppName) -> Result<Sources, SnapshotError> {
    let (winner, plan) = running_app(view, app)?;
    let is_updating = |stage: Stage| stage != Stage::RolledBack;
    let busy = [
        (plan.revision != *winner.id(), "its last change has not been planned yet"),
        (plan.rollouts.values().any(|one| is_updating(one.stage)), "an update is in progress"),
        (plan.open_runs().next().is_some(), "a job is running"),
    ];
    if let Some((_, reason)) = busy.into_iter().find(|(is_busy, _)| *is_busy) {
        return Err(SnapshotError::Busy(app.clone(), reason));
    }
    let sources = Sources::of(view, winner, plan)?;
    check_hosts(view, app, sources.data.iter())?;
    Ok(sources)
}

/// Returns the order for the next revision of an app, or `None` if it has no data to take a snapshot of.
pub fn order(
    view: &ClusterView<'_>,
    app: &AppName,
    request: SnapshotRequest,
    now: WallSeconds,
) -> Result<Option<SnapshotOrder>, SnapshotError> {
    if let SnapshotRequest::Restore(at) = request {
        let (_, plan) = app_without_active_snapshot(view, app)?;
        let found = plan.snapshots.iter().find(|snapshot| snapshot.at.0 == at);
        let snapshot = found.ok_or_else(|| SnapshotError::Unknown(app.clone()))?;
        let snapshot = restorable_part(view, plan, snapshot);
        check_restorable(view, plan, &snapshot)?;
        check_hosts(view, app, snapshot.data.iter())?;
        return Ok(Some(SnapshotOrder::Restore(snapshot)));
    }
    let (winner, plan) = running_app(view, app)?;
    let Sources { data, .. } = prepare(view, app)?;
    // After a rollback, the current revision is not the one that runs.
    let rolled_back = plan.rollouts.values().map(|rollout| &rollout.from.revision).next();
    let revision = rolled_back.unwrap_or(winner.id()).clone();
    // The time is part of the names, which must be new even if clocks differ.
    let last = plan.snapshot.iter().map(|last| &last.snapshot).chain(&plan.snapshots);
    let at = last.map(|last| WallSeconds(last.at.0 + 1)).fold(now, WallSeconds::max);
    Ok((!data.is_empty()).then_some(SnapshotOrder::Take(DataSnapshot { at, revision, data })))
}

/// Refuses new revisions until the version of an update with a snapshot is ready, also after `down`. New revisions
/// would cancel the automatic rollback as a side effect. Users can still roll back, or take the app down.
pub fn check_change(view: &ClusterView<'_>, next: &Revision) -> Result<(), SnapshotError> {
    let found = view.plans.get(&next.app).zip(last_run(view, &next.app));
    let Some((plan, current)) = found.filter(|_| next.intent == Intent::Run) else { return Ok(()) };
    let Some(SnapshotOrder::Take(snapshot)) = &current.origin.snapshot else { return Ok(()) };
    // After `down`, the default of `rollback` is the version on trial.
    let repeats = matches!(next.origin.kind(), CommandKind::Rollback { to: Some(to), is_plain: true, .. } if to == current.sequence.to_string());
    if next.origin.is_rollback() && !repeats {
        return Ok(());
    }
    let progress = plan.snapshot.as_ref().filter(|progress| progress.order == *current.id());
    let is_over = progress.is_some_and(|progress| !progress.is_active());
    if view.state.winner(&next.app) == Some(current) {
        return if is_over { Ok(()) } else { Err(SnapshotError::OnTrial(next.app.clone())) };
    }
    let was_ready = is_over && progress.is_some_and(|progress| progress.failure.is_none());
    let can_undo = progress.is_some_and(|progress| progress.is_isolated)
        && plan.snapshots.contains(snapshot)
        && check_restorable(view, plan, snapshot).is_ok();
    match view.state.revision(&next.app, &snapshot.revision).filter(|_| can_undo && !was_ready) {
        Some(old) => Err(SnapshotError::Interrupted(next.app.clone(), old.sequence)),
        None => Ok(()),
    }
}

/// Returns the current revision and plan of a running app that is not busy with a snapshot.
fn running_app<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
) -> Result<(&'a SealedRevision, &'a Plan), SnapshotError> {
    let found = Some(app_without_active_snapshot(view, app)?)
        .filter(|(winner, _)| winner.intent == Intent::Run);
    found.ok_or_else(|| SnapshotError::NotRunning(app.clone()))
}

/// Like [`running_app`], but the app may be down.
fn app_without_active_snapshot<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
) -> Result<(&'a SealedRevision, &'a Plan), SnapshotError> {
    let winner = view.state.winner(app).filter(|one| one.intent != Intent::RemoveWithVolumes);
    let found = winner.zip(view.plans.get(app).copied());
    let (winner, plan) = found.ok_or_else(|| SnapshotError::NotRunning(app.clone()))?;
    let is_open = |stage| !matches!(stage, SnapshotStage::Trial | SnapshotStage::Failing);
    let is_ordered = winner.origin.snapshot.is_some() && plan.revision != *winner.id();
    if is_ordered || plan.active_snapshot().is_some_and(|progress| is_open(progress.stage)) {
        return Err(SnapshotError::Busy(app.clone(), "a local copy is being made or restored"));
    }
    Ok((winner, plan))
}

fn check_hosts<'d>(
    view: &ClusterView<'_>,
    app: &AppName,
    mut data: impl Iterator<Item = (&'d HostId, &'d BTreeSet<String>)>,
) -> Result<(), SnapshotError> {
    if let Some(old) = view.hosts.values().find(|host| !host.facts.takes_snapshots) {
        return Err(SnapshotError::OldHost(old.facts.name.clone()));
    }
    let moving = moves::in_progress(view);
    data.try_for_each(|(host, names)| {
        if view.liveness(host) != Liveness::Alive {
            return Err(SnapshotError::HostDown(view.host_name(host)));
        }
        let is_taken_over = names.iter().any(|name| awaits_takeover(view, name, host).is_some());
        match is_taken_over || moving.iter().any(|one| names.contains(&one.spec.name)) {
            true => Err(SnapshotError::Busy(app.clone(), "its data is moving")),
            false => Ok(()),
        }
    })
}

/// Returns a snapshot without its anonymous volumes if the app is down, which has deleted their originals.
pub fn restorable_part(
    view: &ClusterView<'_>,
    plan: &Plan,
    snapshot: &DataSnapshot,
) -> DataSnapshot {
    let mut part = snapshot.clone();
    let revision = view.state.revision(&plan.app, &snapshot.revision);
    let Some(revision) = revision.filter(|_| plan.intent != Intent::Run) else { return part };
    part.data.retain(|id, names| {
        let host = view.hosts.get(id).map(|host| (id, host.facts));
        let named = revision.volumes.keys().flat_map(|key| revision.volume_names(key, 0, host));
        let named: BTreeSet<String> = named.collect();
        names.retain(|name| is_path_name(name) || named.contains(name));
        !names.is_empty()
    });
    part
}

/// Checks that all data of a snapshot is still on the same hosts.
pub fn check_in_place(
    view: &ClusterView<'_>,
    plan: &Plan,
    snapshot: &DataSnapshot,
) -> Result<(), SnapshotError> {
    let has_left = |(host, name): &(&HostId, &String)| {
        view.state.is_removed(host)
            || plan.pins.get(*name).is_some_and(|pinned| pinned != *host)
            || handover(view, name, host).is_some()
    };
    snapshot.parts().find(has_left).map_or(Ok(()), |(host, name)| {
        Err(SnapshotError::Moved { name: name.clone(), host: view.host_name(host) })
    })
}

/// Checks that a snapshot is complete, and beside the current data.
pub fn check_restorable(
    view: &ClusterView<'_>,
    plan: &Plan,
    snapshot: &DataSnapshot,
) -> Result<(), SnapshotError> {
    check_in_place(view, plan, snapshot)?;
    let missing =
        snapshot.parts().find(|(host, name)| !view.has_volume(host, &copy_name(name, snapshot.at)));
    missing.map_or(Ok(()), |(_, name)| Err(SnapshotError::Deleted(name.clone())))
}

/// Returns the other running apps that use data of a snapshot.
pub fn other_users<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
    snapshot: &DataSnapshot,
) -> BTreeSet<&'a AppName> {
    let others = running(view).filter(|other| other.app != *app);
    let users =
        others.filter(|other| snapshot.parts().any(|(_, name)| sources::mounts(other, name)));
    users.map(|other| &other.app).collect()
}

/// Returns true if an unfinished update has exclusive use of any of this data, and may still restore its snapshot.
pub fn is_on_trial(view: &ClusterView<'_>, names: impl IntoIterator<Item: AsRef<str>>) -> bool {
    names.into_iter().any(|name| {
        let active = view.plans.values().filter_map(|plan| plan.active_snapshot());
        let mut isolated = active.filter(|progress| progress.is_isolated);
        isolated.any(|progress| progress.snapshot.parts().any(|(_, part)| part == name.as_ref()))
    })
}

/// A revision that undoes a failed update.
#[derive(Debug, Clone, PartialEq)]
pub struct Rollback<'a> {
    /// The revision to submit again.
    pub to: &'a SealedRevision,
    /// The command that is recorded for the revision.
    pub command: String,
    /// The snapshot to restore, unless writes could be lost.
    pub snapshot: Option<SnapshotRequest>,
}

/// Returns the revision that the coordinator of an app has to submit, because its snapshot or its new version has failed.
pub fn rollback<'a>(view: &ClusterView<'a>, app: &AppName) -> Option<Rollback<'a>> {
    let plan = view.plans.get(app)?;
    let progress = plan.snapshot.as_ref().filter(|one| one.stage == SnapshotStage::Failing)?;
    view.state.winner(app).filter(|winner| *winner.id() == progress.order)?;
    let SnapshotProgress { snapshot, is_isolated, .. } = progress;
    let to = view.state.revision(app, &snapshot.revision)?;
    let restores = *is_isolated
        && plan.snapshots.contains(snapshot)
        && other_users(view, app, snapshot).is_empty()
        && check_restorable(view, plan, snapshot).is_ok();
    let data = if restores { " with data" } else { "" };
    let command = format!("rollback to {}{data}{AUTOMATIC_SUFFIX}", to.sequence);
    Some(Rollback {
        to,
        command,
        snapshot: restores.then_some(SnapshotRequest::Restore(snapshot.at.0)),
    })
}

/// The part of a host in copying or restoring a snapshot. All containers of the app have stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// The app.
    pub app: AppName,
    /// The report to complete.
    pub report: SnapshotReport,
    /// The time of the snapshot.
    pub at: WallSeconds,
    /// The volumes and folders on this host.
    pub data: BTreeSet<String>,
    /// Whether an earlier agent has begun the task.
    pub is_resumed: bool,
}

/// Returns what this host has to do.
pub fn tasks(view: &ClusterView<'_>) -> Vec<Task> {
    let tasks = view.plans.values().filter_map(|plan| {
        let progress = plan.snapshot.as_ref()?;
        matches!(progress.stage, SnapshotStage::Copying | SnapshotStage::Restoring).then_some(())?;
        let data = progress.snapshot.data.get(view.me)?.clone();
        result_of(view, view.me, &plan.app, progress).is_none().then_some(())?;
        let report =
            SnapshotReport { order: progress.order.clone(), stage: progress.stage, result: None };
        let is_resumed = report_of(view, view.me, &plan.app) == Some(&report);
        Some(Task { app: plan.app.clone(), report, at: progress.snapshot.at, data, is_resumed })
    });
    tasks.collect()
}

/// Returns the copies on this host that an order in progress may need.
pub fn needed(view: &ClusterView<'_>) -> BTreeSet<String> {
    let active = view.plans.values().filter_map(|plan| plan.active_snapshot());
    let own = active.flat_map(|SnapshotProgress { snapshot, .. }| {
        snapshot.data.get(view.me).into_iter().flatten().map(|name| copy_name(name, snapshot.at))
    });
    own.collect()
}

fn report_of<'a>(
    view: &ClusterView<'a>,
    host: &HostId,
    app: &AppName,
) -> Option<&'a SnapshotReport> {
    view.state.standbys_of(host)?.snapshots.get(app)
}

/// Returns the result of the current stage on a host, or `None` until there is a result.
pub(crate) fn result_of<'a>(
    view: &ClusterView<'a>,
    host: &HostId,
    app: &AppName,
    progress: &SnapshotProgress,
) -> Option<Result<(), &'a String>> {
    let report = report_of(view, host, app).filter(|report| report.order == progress.order)?;
    match report.stage.cmp(&progress.stage) {
        std::cmp::Ordering::Less => None,
        std::cmp::Ordering::Equal => Some(report.result.as_ref()?.as_ref().copied()),
        // The host has followed the plan of another coordinator.
        std::cmp::Ordering::Greater => Some(Ok(())),
    }
}
