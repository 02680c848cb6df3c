//! Finds data that a change leaves behind: volumes and folders that are no longer mounted, and the data of an app that
//! was probably renamed.

use std::collections::BTreeSet;

use super::{Finder, Note, key};
use crate::view::ClusterView;
use crate::volumes::last_run;
use muster_model::{
    AppName, DataOrigin, HostId, LocalData, MountSource, SealedRevision, ServiceName, clean_path,
};

/// Returns the names to look for on hosts to detect data that is left behind.
pub(super) fn names(view: &ClusterView<'_>, revision: &SealedRevision) -> BTreeSet<String> {
    let before = last_run(view, &revision.app).into_iter().flat_map(mounts);
    let before = before.map(|mount| key(&mount.data).to_owned());
    let others = similar_app(view, revision).into_iter().flat_map(|(_, volumes)| volumes);
    before.chain(others.map(|(theirs, _)| theirs)).collect()
}

pub(super) fn notes(finder: &Finder<'_>) -> Vec<Note> {
    let (view, revision) = (finder.input.view, finder.input.revision);
    let Some(before) = last_run(view, &revision.app) else {
        return rename_note(finder).into_iter().collect();
    };
    let now = mounts(revision);
    let mut notes = Vec::new();
    let mut notified = BTreeSet::new();
    for old in mounts(before) {
        let is_used = now.iter().any(|mount| mount.data.name == old.data.name);
        let hosts = hosts(finder, &old.data);
        if is_used || hosts.is_empty() || !notified.insert(old.data.name.clone()) {
            continue;
        }
        let successor =
            now.iter().find(|new| new.service == old.service && new.target == old.target);
        // The service may have been renamed too.
        let successor = successor.or_else(|| now.iter().find(|new| new.target == old.target));
        // Paths are not reported, since muster did not create them.
        if old.data.path.is_some() && (successor.is_none() || old.read_only) {
            continue;
        }
        let successor = successor.filter(|new| finder.is_new(&new.data)).map(|new| {
            let volume = revision.volumes.iter().find(|(_, spec)| spec.name == new.data.name);
            (key(&new.data).to_owned(), volume.map(|(key, _)| key.clone()))
        });
        notes.push(Note::LeftBehind { name: key(&old.data).to_owned(), hosts, successor });
    }
    notes
}

/// A volume or path mounted by a service.
struct MountedData<'a> {
    service: &'a ServiceName,
    target: &'a str,
    read_only: bool,
    data: LocalData,
}

fn mounts(revision: &SealedRevision) -> Vec<MountedData<'_>> {
    let mut mounts = Vec::new();
    for (service, deployment) in revision.all_deployments() {
        let local = revision.local_data(deployment);
        for mount in deployment.mounts() {
            let name = match &mount.source {
                MountSource::Bind { path, .. } => Some(clean_path(path)),
                MountSource::Volume { name, .. } => {
                    revision.volumes.get(name).map(|spec| spec.name.clone())
                }
                MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
            };
            let data = local.iter().find(|data| Some(&data.name) == name.as_ref());
            mounts.extend(data.filter(|data| data.begins != DataOrigin::InMemory).map(|data| {
                MountedData {
                    service,
                    target: &mount.target,
                    read_only: mount.read_only,
                    data: data.clone(),
                }
            }));
        }
    }
    mounts
}

/// Returns the names of hosts that are known to have content in it.
fn hosts(finder: &Finder<'_>, data: &LocalData) -> BTreeSet<String> {
    let copies = finder.copies(data);
    let filled =
        copies.iter().filter(|(_, copy)| !copy.empty && !copy.missing).map(|(host, _)| *host);
    let is_silent = |host: &&HostId| !finder.input.found.contains_key(*host);
    let last = finder.last_used.get(&data.name).filter(is_silent);
    filled.chain(last).map(|host| finder.name_of(host)).collect()
}

/// Returns a note for a new app if it is probably a renamed app with existing data.
fn rename_note(finder: &Finder<'_>) -> Option<Note> {
    let (from, volumes) = similar_app(finder.input.view, finder.input.revision)?;
    volumes.into_iter().find_map(|(theirs, ours)| {
        let local = |name| LocalData { name, path: None, begins: DataOrigin::Anywhere };
        let (theirs, ours) = (local(theirs), local(ours));
        let hosts = hosts(finder, &theirs);
        let is_meant = finder.is_new(&ours) && !hosts.is_empty();
        is_meant.then(|| Note::Renamed { from: from.clone(), volume: theirs.name, hosts })
    })
}

/// Returns the only other app with the same services, and the volumes whose names differ just by the name of the app:
/// the old volume and the new volume. If several apps match, they are copies of one Compose file, and none is returned.
fn similar_app(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
) -> Option<(AppName, Vec<(String, String)>)> {
    let others = view.state.apps().filter(|app| **app != revision.app);
    let mut found = others.filter_map(|app| {
        let theirs = last_run(view, app)?;
        let volumes = theirs.volumes.iter().filter_map(|(key, their)| {
            let our = revision.volumes.get(key).filter(|our| !our.external && !their.external)?;
            (our.name != their.name).then(|| (their.name.clone(), our.name.clone()))
        });
        let volumes: Vec<(String, String)> = volumes.collect();
        let is_alike = theirs.deployments.keys().eq(revision.deployments.keys());
        (is_alike && !volumes.is_empty()).then(|| (app.clone(), volumes))
    });
    found.next().filter(|_| found.next().is_none())
}
