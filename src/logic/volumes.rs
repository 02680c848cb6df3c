//! Decisions about volumes that no single revision can make: which apps use one ([`uses`]), what may be deleted
//! ([`removal`]), how long replaced data is kept ([`aside`]), how far a move has come ([`moves`]), which copy is
//! the current one ([`handover`]), and who waits for data that is [`missing`]. [`protection`] adds [`folders`] and the
//! cluster's defaults. [`admission`] applies them to a submitted revision.

pub mod admission;
pub mod backups;
pub mod conflicts;
mod copyable;
pub mod failback;
pub mod folders;
pub mod handover;
pub mod lost;
pub mod missing;
pub mod moves;
pub mod protection;
pub mod removal;
pub mod shares;
pub mod snapshots;
pub mod standby;
#[cfg(test)]
mod tests;
pub mod uses;
pub mod witness;

use std::collections::BTreeSet;

use super::view::ClusterView;
use muster_model::{
    AppName, Assignment, Deployment, FOLDER_LABEL, Intent, LocalData, Placement, REPOSITORY_PREFIX,
    ReplicaId, Replicas, Revision, SealedRevision, ServiceName, folder_of_key,
};
pub use muster_reconcile::aside;

/// Returns the last revision in which an app ran, unless it was removed with its volumes.
pub fn last_run<'a>(view: &ClusterView<'a>, app: &AppName) -> Option<&'a SealedRevision> {
    let winner = view.state.winner(app)?;
    match winner.intent {
        Intent::Run => Some(winner),
        Intent::Remove => {
            running_revisions(view, app).max_by_key(|revision| (revision.sequence, revision.id()))
        }
        Intent::RemoveWithVolumes => None,
    }
}

/// Returns the folder, such as `./data`, that a volume of an app stands in for. If no revision describes the volume any
/// more, its name decides.
pub fn folder_of_volume(view: &ClusterView<'_>, app: &AppName, name: &str) -> Option<String> {
    let key = name.strip_prefix(app.as_str()).and_then(|rest| rest.strip_prefix('_'));
    let Some((key, by_name)) = key.and_then(|key| Some((key, folder_of_key(key)?))) else {
        return shared_folder(view, app, name);
    };
    let kept = view.state.winner(app).and_then(|winner| winner.folder_of_volume(name));
    let declaring = running_revisions(view, app).filter(|it| it.volumes.contains_key(key));
    match declaring.max_by_key(|revision| revision.sequence) {
        Some(revision) => revision.folder_of_volume(key),
        None => Some(kept.unwrap_or(by_name)),
    }
}

/// Like [`folder_of_volume`], for a volume that is named after a Git repository, or after another app of it.
fn shared_folder(view: &ClusterView<'_>, app: &AppName, name: &str) -> Option<String> {
    let (owner, key) = name.rsplit_once('_')?;
    let by_name = folder_of_key(key)?;
    let revisions = view.state.winner(app).into_iter().chain(running_revisions(view, app));
    let mut specs = revisions.flat_map(|it| it.volumes.values()).filter(|spec| spec.name == name);
    let labelled = specs.find_map(|spec| spec.labels.get(FOLDER_LABEL).cloned());
    labelled.or_else(|| owner.starts_with(REPOSITORY_PREFIX).then_some(by_name))
}

/// Returns the current revisions of all running apps.
pub fn running<'a>(view: &ClusterView<'a>) -> impl Iterator<Item = &'a SealedRevision> {
    let state = view.state;
    state
        .apps()
        .filter_map(move |app| state.winner(app))
        .filter(|winner| winner.intent == Intent::Run)
}

/// Returns the last revision of each app that was taken down without `-v`.
fn down_apps<'a>(view: &ClusterView<'a>) -> impl Iterator<Item = &'a SealedRevision> {
    let state = view.state;
    let winners = state.apps().filter_map(move |app| state.winner(app));
    let down = winners.filter(|winner| winner.intent == Intent::Remove);
    down.filter_map(|winner| last_run(view, &winner.app))
}

/// Returns true if a revision runs a container of any of these services.
pub fn has_container(revision: &Revision, services: &BTreeSet<ServiceName>) -> bool {
    let mut all = services.iter().filter_map(|name| revision.deployments.get(name));
    all.any(|deployment| {
        deployment.replicas != Replicas::Count(0)
            && deployment.held.is_none_or(|hold| !hold.state.is_stopped())
    })
}

/// Returns false if the revision of a replica is known, and does not give it this volume or path.
pub fn may_mount(view: &ClusterView<'_>, assignment: &Assignment, data: &str) -> bool {
    let ReplicaId { app, service, index } = &assignment.replica;
    let own = view.state.revision(app, &assignment.revision);
    own.and_then(|own| Some((own, own.pod(service)?))).is_none_or(|(own, pod)| {
        let mut all = planned_data(view, (own, &pod), service)
            .into_iter()
            .chain(own.replica_data(&pod, *index));
        all.any(|one| one.name == data)
    })
}

/// Returns the revision that the plan of an app implements.
pub(crate) fn planned_revision<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
) -> Option<&'a SealedRevision> {
    view.state.revision(app, &view.plans.get(app)?.revision)
}

/// Like [`current_data`], for the revision of the plan.
pub(crate) fn planned_data(
    view: &ClusterView<'_>,
    own: (&Revision, &Deployment),
    service: &ServiceName,
) -> BTreeSet<LocalData> {
    current_data(own, service, planned_revision(view, &own.0.app).map_or(own.0, |planned| planned))
}

/// Returns the local data of a deployment as the `current` revision manages it. During an update and after a failed
/// update, replicas have an earlier revision.
pub(crate) fn current_data(
    (revision, deployment): (&Revision, &Deployment),
    service: &ServiceName,
    current: &Revision,
) -> BTreeSet<LocalData> {
    let mut data = revision.local_data(deployment);
    let Some(newer) = current.deployment(service).filter(|_| current.data != revision.data) else {
        return data;
    };
    let Placement { linked, per_host, .. } = &newer.placement;
    data.retain(|one| {
        !deployment.placement.linked.contains(&one.name)
            && one.path.as_ref().is_none_or(|path| !per_host.contains(path))
    });
    let all = current.all_deployments().flat_map(|(_, one)| current.local_data(one));
    for managed in all.filter(|one| current.data.managed.contains_key(&one.name)) {
        let n_before = data.len();
        data.retain(|one| {
            one.path.as_ref().is_none_or(|path| current.data.folder_of(path) != Some(&managed.name))
        });
        data.extend((data.len() < n_before || linked.contains(&managed.name)).then_some(managed));
    }
    data
}

/// Returns the stored revisions in which an app ran.
fn running_revisions<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
) -> impl Iterator<Item = &'a SealedRevision> {
    view.state
        .revisions(app)
        .map(|(_, revision)| revision)
        .filter(|revision| revision.intent == Intent::Run)
}

/// Returns the Docker names of the volumes that a revision mounts. Host-dependent names are resolved for this host.
pub fn mounted(view: &ClusterView<'_>, revision: &Revision) -> BTreeSet<String> {
    let local_host = view.hosts.get(view.me).map(|host| (view.me, host.facts));
    revision.volumes.keys().flat_map(|key| revision.volume_names(key, 0, local_host)).collect()
}

/// Returns the other apps that mount volumes, with these volumes. An app that is down still counts.
pub fn used_by_other_apps<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
) -> Vec<(&'a SealedRevision, BTreeSet<String>)> {
    let others = view.state.apps().filter(|other| *other != app);
    let others = others.filter_map(|other| last_run(view, other));
    let all = others.map(|revision| (revision, mounted(view, revision)));
    all.filter(|(_, volumes)| !volumes.is_empty()).collect()
}
