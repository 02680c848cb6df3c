//! Decides what a submitted revision means for data, before it is accepted.

use std::collections::{BTreeMap, BTreeSet};

use super::conflicts::{self, Conflict};
use super::handover::{moved_to, pending_takeovers};
use super::moves;
use super::protection::{self, Blocker, DataSet, Proposal};
use super::removal::Removal;
use super::snapshots::sources::mounts;
use super::{folders, last_run};
use crate::placement::locate::{self, LocateInput, Located, locate};
use crate::view::ClusterView;
use muster_model::{
    DataCopies, HostId, Intent, Placement, Revision, SealedRevision, ServiceName, is_path_name,
    is_within, split_foreign_key,
};

/// A revision as it will be stored, and its effects on data.
#[derive(Debug, Clone)]
pub struct Admitted {
    /// The revision, with the locations of its data and the volumes that its removal keeps.
    pub revision: SealedRevision,
    /// Where the revision's data is.
    pub located: Located,
    /// Conflicts with moves of volumes. If there are any, it must be refused.
    pub conflicts: Vec<Conflict>,
    /// What happens to the volumes, if the revision removes the app with its volumes.
    pub removal: Removal,
}

impl Admitted {
    /// Returns the result for a revision that affects no data.
    pub fn unchanged(revision: SealedRevision) -> Self {
        let (located, removal) = (Located::default(), Removal::default());
        Self { revision, located, conflicts: Vec::new(), removal }
    }
}

/// Decides for the revision of a question. `opened` is a copy of it that can be changed.
pub fn admit(input: LocateInput<'_>, mut opened: Revision) -> Admitted {
    match opened.intent {
        Intent::Run => admit_run(input, opened),
        Intent::Remove => Admitted::unchanged(opened.into()),
        Intent::RemoveWithVolumes => {
            let removal = Removal::of(input.view, &opened.app);
            opened.volumes = removal.kept();
            Admitted { removal, ..Admitted::unchanged(opened.into()) }
        }
    }
}

/// Returns the volumes and paths to look for on all hosts before [`admit`].
pub fn names(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    folder: Option<&str>,
) -> BTreeSet<String> {
    let mut names = locate::names(view, revision);
    if revision.intent == Intent::Run {
        let mut annotated = Revision::clone(revision);
        let proposal = Proposal { moving: moves::requested(view, revision), ..Proposal::default() };
        protection::prepare(view, &mut annotated, folder, proposal);
        names.extend(
            annotated
                .all_deployments()
                .flat_map(|(_, deployment)| deployment.placement.per_host.clone()),
        );
        names.extend(annotated.data.managed.into_keys());
    }
    names
}

fn admit_run(input: LocateInput<'_>, mut opened: Revision) -> Admitted {
    let LocateInput { view, found, folder, .. } = input;
    moves::drop_inherited_locations(view, input.revision, &mut opened);
    let proposal = Proposal {
        found: Some(found),
        moving: moves::requested(view, input.revision),
        ..Proposal::default()
    };
    let survey = protection::prepare(view, &mut opened, folder, proposal);
    let revision = SealedRevision::new(opened.clone());
    let sets = || survey.of_app(&revision.app).filter(|set| set.is_active);
    let set_of = |service: &ServiceName| sets().find(|set| set.has_member(&revision.app, service));
    for (service, deployment) in opened.all_deployments_mut() {
        // Paths that stay behind still decide where a service runs first.
        if set_of(service).is_some_and(|set| set.host.is_none()) {
            deployment.placement.per_host.clear();
        }
    }
    let tied = if opened == *revision { revision.clone() } else { SealedRevision::new(opened) };
    let mut current = found.clone();
    for (host, copies) in &mut current {
        copies.retain(|name, _| moved_to(view, name, host).is_none());
    }
    let input = LocateInput { revision: &tied, found: &current, ..input };
    let located = locate(input);
    let mut settled = located.settle(input, Revision::clone(&revision));
    for (service, deployment) in settled.all_deployments_mut() {
        let Placement { linked, per_host, data_host, .. } = &mut deployment.placement;
        // The planner cannot tell the host from the mounts.
        if let Some(set) =
            set_of(service).filter(|_| data_host.is_none() && linked.len() + per_host.len() > 0)
        {
            let place = located.data.iter().find(|(data, _)| set.data.contains_key(&data.name));
            *data_host = place.map(|(_, host)| host.clone()).or_else(|| set.host.clone());
        }
    }
    let mut conflicts = conflicts::with_moves(view, &revision, found);
    conflicts.extend(
        unstored_takeover(view, &located).or_else(|| snapshot_of_other_app(view, &revision)),
    );
    conflicts.extend(reserved_name(&revision).or_else(|| split_folder(view, &revision, &located)));
    conflicts.extend(survey.of_app(&revision.app).filter_map(|set| {
        let conflict = lost_protection(view, set).or_else(|| swallowed_folder(view, set));
        conflict.or_else(|| occupied_path(view, set, &revision, &current))
    }));
    Admitted { conflicts, revision: settled.into(), located, removal: Removal::default() }
}

/// A plan that this host cannot store reaches no other host. A coordinator that got the new location without the
/// takeover would start the services there with no data.
fn unstored_takeover(view: &ClusterView<'_>, located: &Located) -> Option<Conflict> {
    view.hosts.get(view.me).filter(|host| host.facts.steps_aside)?;
    let mut pending = pending_takeovers(view);
    let (volume, _) =
        pending.find(|(name, _)| located.data.iter().any(|(data, _)| data.name == **name))?;
    Some(Conflict::Unstored { volume: volume.clone() })
}

/// Rejects a new mount of data in another app's active snapshot, since an automatic restore would discard its writes.
fn snapshot_of_other_app(view: &ClusterView<'_>, revision: &SealedRevision) -> Option<Conflict> {
    let current = view.state.winner(&revision.app).filter(|winner| winner.intent == Intent::Run);
    let is_new = |name: &String| {
        mounts(revision, name) && !current.is_some_and(|current| mounts(current, name))
    };
    view.plans.values().filter(|plan| plan.app != revision.app).find_map(|plan| {
        let (_, name) = plan.active_snapshot()?.snapshot.parts().find(|(_, name)| is_new(name))?;
        Some(Conflict::SnapshotOfOtherApp { volume: name.clone(), app: plan.app.clone() })
    })
}

/// A volume must not pass for a folder, or for a volume of another app.
fn reserved_name(revision: &Revision) -> Option<Conflict> {
    let (_, spec) = revision.volumes.iter().find(|(key, spec)| {
        is_path_name(&spec.name) || is_path_name(key) || split_foreign_key(key).is_some()
    })?;
    Some(Conflict::InvalidName { volume: spec.name.clone() })
}

fn split_folder(
    view: &ClusterView<'_>,
    revision: &Revision,
    located: &Located,
) -> Option<Conflict> {
    view.relocated().into_iter().find_map(|part| {
        let folder = revision.data.folder_of(part).filter(|folder| *folder != part)?;
        let (_, host) = located.data.iter().find(|(data, _)| data.name == *folder)?;
        moved_to(view, part, host)?;
        Some(Conflict::Split {
            folder: folder.clone(),
            part: part.clone(),
            host: view.host_name(host),
        })
    })
}

/// A new mount must not silently end the copies of existing data.
fn lost_protection(view: &ClusterView<'_>, set: &DataSet) -> Option<Conflict> {
    let blocker = set.blocker.as_ref().filter(|_| set.rules.is_some())?;
    let volume = protected_data(view, set)?;
    let hint = match blocker {
        Blocker::Undecided(_)
        | Blocker::External(_)
        | Blocker::Ambiguous(_)
        | Blocker::Driver(_) => blocker.remedy(),
        Blocker::Global(_) | Blocker::PerReplica(_) => {
            format!("run `muster volume exclude {volume}` first")
        }
    };
    Some(Conflict::Unprotected { volume, reason: blocker.to_string(), hint })
}

/// Returns a volume or folder in the set that already has standby copies.
fn protected_data(view: &ClusterView<'_>, set: &DataSet) -> Option<String> {
    let has_copies = |name: &&String| {
        protection::running(view).any(|winner| {
            winner.data.managed.get(*name).is_some_and(|data| data.spec.standby.is_some())
        })
    };
    set.data.keys().find(has_copies).cloned()
}

/// Rejects a new mount that cannot be copied because its path is occupied on every other host. Also rejects an empty
/// mount while the set's previous host is unreachable, since `down -v` may have left the app's files there.
fn occupied_path(
    view: &ClusterView<'_>,
    set: &DataSet,
    revision: &Revision,
    found: &BTreeMap<HostId, DataCopies>,
) -> Option<Conflict> {
    let host = set.host.as_ref().filter(|_| set.rules.is_some())?;
    let volume = protected_data(view, set)?;
    let known =
        last_run(view, &revision.app).map(|last| folders::mounted(last)).unwrap_or_default();
    let is_new = |path: &&String| {
        set.data.contains_key(*path)
            && !known.contains(path)
            && protection::running(view).all(|other| !other.data.managed.contains_key(*path))
    };
    let others = || view.hosts.keys().copied().filter(|other| *other != host);
    let has_files = |host: &HostId, path: &String| {
        found.get(host).and_then(|all| all.get(path)).is_some_and(|copy| !copy.empty)
    };
    let had_set =
        |other: &HostId| set.data.keys().any(|name| moved_to(view, name, other).is_some());
    let silent =
        others().find(|other| !found.is_empty() && !found.contains_key(*other) && had_set(other));
    let new: Vec<&String> = folders::mounted(revision).into_iter().filter(is_new).collect();
    if let Some((silent, path)) = silent.zip(new.iter().find(|path| !has_files(host, path))) {
        let silent = view.host_name(silent);
        return Some(Conflict::Unprotected {
            volume,
            reason: format!(
                "host `{silent}` is not responding, and may have other files at `{path}`"
            ),
            hint: format!(
                "bring that host back, or give it up with `muster host forget --force {silent}`"
            ),
        });
    }
    let is_taken =
        |path: &&String| has_files(host, path) && others().all(|other| has_files(other, path));
    let path = new.into_iter().find(is_taken)?;
    Some(Conflict::Unprotected {
        volume,
        reason: format!("`{path}` also exists on host `{}`", view.host_name(others().next()?)),
        hint: "rename it there, or set `x-standby: false` on its mount".to_owned(),
    })
}

/// The standby copy of a folder is in its parent on the other host, so that parent cannot be copied there.
fn swallowed_folder(view: &ClusterView<'_>, set: &DataSet) -> Option<Conflict> {
    set.rules?;
    let managed = set
        .apps()
        .into_iter()
        .filter_map(|app| view.state.winner(app))
        .flat_map(|winner| &winner.data.managed);
    managed.filter(|(_, data)| data.spec.standby.is_some()).find_map(|(inner, _)| {
        let outer = set.data.keys().find(|outer| *outer != inner && is_within(inner, outer))?;
        Some(Conflict::Unprotected {
            volume: inner.clone(),
            reason: format!("it would become a part of `{outer}`"),
            hint: format!(
                "set `x-standby: false` on the mount of `{outer}`, or turn the copies off first"
            ),
        })
    })
}
