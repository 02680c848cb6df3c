//! Data that a host owns and cannot find on its disks: which data to look for, and who needs what is missing. The agent
//! does the looking, and `core::missing` keeps services away.

use std::collections::BTreeMap;

use super::copyable::skip_reason;
use super::folders::has_single_replica;
use super::handover::{is_in_transit, moved_to};
use super::protection::is_disposable;
use super::standby::{Group, fallback};
use super::{last_run, planned_revision};
use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use muster_model::{
    AppName, Assignment, Cause, DataLoss, Deployment, HostId, Intent, MountSource, Revision,
    SealedRevision, StandbyCopy, is_path_name, is_within,
};

/// The apps that have used some data, each with the sequence of its revision at the time.
pub type Users = BTreeMap<AppName, u64>;

/// How replicas use a volume or path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Need {
    /// The replicas' apps. Empty if only `muster run` mounts the data, which then needs no looking after.
    pub users: Users,
    /// Whether one of the replicas can write to the data.
    pub writes: bool,
    /// Whether one of the replicas should be running, because no user has stopped it.
    pub is_active: bool,
}

/// Returns the Docker names and paths that a replica mounts, and whether it can write to each. Excludes anonymous volumes.
pub fn mounts(
    view: &ClusterView<'_>,
    assignment: &Assignment,
    (revision, deployment): (&SealedRevision, &Deployment),
) -> Vec<(String, bool)> {
    let host = view.hosts.get(&assignment.host).map(|host| (&assignment.host, host.facts));
    let values = revision.volume_values(&assignment.replica, deployment, host);
    let all = deployment.mounts().filter_map(|mount| {
        let volume = match &mount.source {
            MountSource::Volume { name, .. } => revision.volumes.get(name),
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
        };
        let name = revision.mounted_path(&mount.source).or(volume.map(|spec| spec.name.clone()))?;
        let name = values.as_ref().map(|values| values.fill(&name).into_owned()).unwrap_or(name);
        Some((name, !mount.read_only))
    });
    all.collect()
}

/// Returns the data that has to be on the disks of a replica's host before it starts.
pub fn needs(view: &ClusterView<'_>, assignment: &Assignment) -> BTreeMap<String, Need> {
    let mut all = BTreeMap::new();
    add_needs(view, assignment, &mut all);
    all
}

/// Returns true if a replica needs a volume or folder, or a path in it.
pub(crate) fn uses(view: &ClusterView<'_>, assignment: &Assignment, volume: &str) -> bool {
    needs(view, assignment).keys().any(|name| is_within(name, volume))
}

/// Returns the data that the replicas of this host need.
pub fn local_needs(view: &ClusterView<'_>) -> BTreeMap<String, Need> {
    let mut all = BTreeMap::new();
    let assignments = view.plans.values().flat_map(|plan| &plan.assignments);
    for assignment in assignments.filter(|one| one.host == *view.me && !one.is_over()) {
        add_needs(view, assignment, &mut all);
    }
    all
}

fn add_needs(view: &ClusterView<'_>, assignment: &Assignment, all: &mut BTreeMap<String, Need>) {
    let (replica, state) = (&assignment.replica, view.state);
    let Some(plan) = view.plans.get(&replica.app) else { return };
    let run = plan.run(replica);
    let own = state.revision(&replica.app, &assignment.revision);
    let spec = own.zip(spec_of(state, plan, assignment));
    let Some((own, deployment)) = spec.filter(|_| run.is_none_or(|run| !run.state.is_over()))
    else {
        return;
    };
    let current = planned_revision(view, &replica.app).unwrap_or(own);
    let mounted = mounts(view, assignment, (own, &deployment)).into_iter();
    let mounted =
        mounted.filter(|(name, _)| !is_disposable(current, name) && !has_driver(own, name));
    let anonymous = anonymous_volumes(view, assignment, current).map(|name| (name.clone(), true));
    for (name, writes) in mounted.chain(anonymous) {
        let folder = current.data.folder_of(&name).cloned();
        if assignment.host == *view.me && is_in_transit(view, folder.as_ref().unwrap_or(&name)) {
            continue;
        }
        for name in folder.into_iter().chain([name]) {
            let need = all.entry(name).or_default();
            need.writes |= writes;
            need.is_active |= !plan.held.contains_key(&replica.service);
            if run.is_none_or(|run| matches!(run.cause, Cause::Clock { .. })) {
                need.users.insert(replica.app.clone(), current.sequence);
            }
        }
    }
}

/// Returns true for a volume whose files are only there while a container mounts it.
fn has_driver(revision: &Revision, name: &str) -> bool {
    revision.volumes.values().any(|spec| spec.name == name && skip_reason(spec).is_some())
}

/// Returns the anonymous volumes of a single replica that are managed or missing. Which other volumes the image still
/// declares is only known when the replica starts.
fn anonymous_volumes<'a>(
    view: &ClusterView<'a>,
    Assignment { replica, host, .. }: &Assignment,
    current: &Revision,
) -> impl Iterator<Item = &'a String> {
    let is_single = current.deployment(&replica.service).is_some_and(has_single_replica);
    let facts = view.hosts.get(host).filter(|_| is_single).map(|host| host.facts);
    facts.into_iter().flat_map(move |facts| {
        let own = facts.anonymous_volumes.iter().filter(move |(name, volume)| {
            (&volume.app, &volume.service) == (&replica.app, &replica.service)
                && (current.data.managed.contains_key(*name)
                    || facts.missing_data.contains_key(*name))
        });
        own.map(|(name, _)| name)
    })
}

/// Returns the first data that a replica needs and its host is missing, with the reason.
pub fn blocker<'a>(
    view: &ClusterView<'a>,
    assignment: &Assignment,
) -> Option<(&'a String, &'a DataLoss)> {
    let missing = &view.hosts.get(&assignment.host)?.facts.missing_data;
    let needs = (!missing.is_empty() && !assignment.is_over()).then(|| needs(view, assignment))?;
    missing.iter().find(|(name, _)| needs.contains_key(*name))
}

/// Returns true if a host is missing a part of a group.
pub fn lacks(view: &ClusterView<'_>, host: &HostId, group: &Group) -> bool {
    let mut missing = view.hosts.get(host).into_iter().flat_map(|on| on.facts.missing_data.keys());
    missing.any(|name| group.contains(name))
}

/// Returns true if the source of a copy cannot find a part of the copied data.
pub(crate) fn lacks_original(view: &ClusterView<'_>, copy: &StandbyCopy) -> bool {
    let source = view.hosts.get(&copy.from);
    let mut missing = source.into_iter().flat_map(|source| source.facts.missing_data.keys());
    missing.any(|name| copy.volumes.iter().any(|volume| is_within(name, volume)))
}

/// Returns true if a person has deleted or replaced a part of a group on a host.
pub fn is_deliberate(view: &ClusterView<'_>, host: &HostId, group: &Group) -> bool {
    let mut missing = view.hosts.get(host).into_iter().flat_map(|on| &on.facts.missing_data);
    missing.any(|(name, loss)| group.contains(name) && loss.is_deliberate)
}

/// Returns true if a host has stopped the services of a group, so that a copy may take over.
pub fn has_given_up(view: &ClusterView<'_>, host: &HostId, group: &Group) -> bool {
    let report = view.state.standbys_of(host);
    report.is_some_and(|own| group.volumes.keys().all(|name| own.given_up.contains(name)))
}

/// Returns true if all apps that used some data have been removed with `down -v` since. Such apps count as new, so the
/// user may have deleted a path or an external volume to start over.
pub fn is_released(view: &ClusterView<'_>, users: &Users) -> bool {
    all_have_later_revision(view, users, |one| one.intent == Intent::RemoveWithVolumes)
}

/// Returns true if all apps that used some data have been down or stopped since.
pub fn has_been_down(view: &ClusterView<'_>, users: &Users) -> bool {
    all_have_later_revision(view, users, |one| {
        one.intent != Intent::Run || one.deployments.values().all(|it| it.held.is_some())
    })
}

fn all_have_later_revision(
    view: &ClusterView<'_>,
    users: &Users,
    matches: fn(&SealedRevision) -> bool,
) -> bool {
    let has_had = |(app, sequence): (&AppName, &u64)| {
        let mut revisions = view.state.revisions(app).map(|(_, revision)| revision);
        revisions.any(|one| one.sequence > *sequence && matches(one))
    };
    !users.is_empty() && users.iter().all(has_had)
}

/// Returns true if an app may yet look for data on this host, although no replica needs it now.
pub fn is_expected(view: &ClusterView<'_>, name: &str, users: &Users) -> bool {
    users.keys().any(|app| last_run(view, app).is_some())
        && (moved_to(view, name, view.me).is_none()
            || !is_path_name(name) && fallback::with_volume(view, name).is_some())
        && !is_released(view, users)
}

/// Describes missing data, with the remedy.
pub fn describe(name: &str, reason: &str) -> String {
    format!("`{name}` {reason}; {}", remedy(name))
}

/// Says what to do about missing data.
pub fn remedy(name: &str) -> String {
    let command = forget_command([name]);
    format!("bring it back, restore its backup, or continue with what is there now: `{command}`")
}

/// Returns the command that gives up data.
pub(super) fn forget_command<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-".contains(letter);
    let words = names.into_iter().map(|name| match name.chars().all(is_plain) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    });
    format!("muster volume forget {}", Vec::from_iter(words).join(" "))
}

#[cfg(test)]
mod tests;
