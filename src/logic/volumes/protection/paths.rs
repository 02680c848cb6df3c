//! Decides for each mounted path whether muster manages it. The first rule that applies wins:
//!
//! 1. Paths of the operating system stay behind.
//! 2. A path in a managed folder is part of that folder.
//! 3. The Compose file decides, then `volume include` and `volume exclude`.
//! 4. Paths in the project folder are managed, and so are those that muster has managed or moved before.

use std::collections::BTreeMap;

use super::units::{Kind, Transfers, Unit};
use crate::view::ClusterView;
use crate::volumes::last_run;
use muster_model::{DataChoice, Protection, Revision, is_os_path, is_path_name, is_within};

/// Folders with sockets, devices and the state of Docker and muster.
const HOST_TREES: [&str; 8] = [
    "/dev",
    "/etc/muster",
    "/run",
    "/tmp/.X11-unix",
    "/var/lib/containerd",
    "/var/lib/docker",
    "/var/lib/muster",
    "/var/run",
];

/// Folders that the system cleans out.
const TEMPORARY_TREES: [&str; 2] = ["/tmp", "/var/tmp"];

/// Returns true for a path that is never copied, because each host has its own.
pub fn is_host_path(path: &str) -> bool {
    let is_socket = matches!(path.rsplit_once('.'), Some((_, "sock" | "socket")));
    is_socket
        || is_os_path(path)
        || matches!(path, "/tmp" | "/var/tmp")
        || HOST_TREES.iter().any(|tree| is_within(path, tree))
}

/// Returns true for a path of the system, and for a temporary one outside the project folder.
pub fn is_disposable(revision: &Revision, name: &str) -> bool {
    let is_in_project = revision.data.folder.as_ref().is_some_and(|folder| is_within(name, folder));
    let is_temporary = TEMPORARY_TREES.iter().any(|tree| is_within(name, tree)) && !is_in_project;
    is_path_name(name) && (is_host_path(name) || is_temporary)
}

/// Sets the kind of each path, and replaces the paths in a managed folder with that folder.
pub(super) fn classify(
    view: &ClusterView<'_>,
    settings: &Protection,
    transfers: &Transfers,
    units: &mut [Unit<'_>],
) {
    let mut moved = view.relocated();
    moved.retain(|name| is_path_name(name) && view.volume_host(name).is_some());
    let included = units
        .iter()
        .filter(|unit| !unit.is_global)
        .flat_map(|unit| unit.data.keys().map(move |path| (path, unit)));
    let mut included: Vec<_> = included
        .filter(|(path, unit)| {
            is_path_name(path) && choice(settings, unit.revision, path) == Some(true)
        })
        .collect();
    // The app whose project folder contains these paths may be down now.
    for unit in units.iter().filter(|unit| !unit.is_global) {
        let is_wanted = |path: &&String| choice(settings, unit.revision, path) != Some(false);
        let before = last_run(view, &unit.revision.app);
        let folders =
            unit.data.keys().filter(is_wanted).filter_map(|path| before?.data.folder_of(path));
        included.extend(folders.filter(is_wanted).map(|folder| (folder, unit)));
    }
    let resolve = |unit: &Unit<'_>, path: &String| {
        let is_excluded = choice(settings, unit.revision, path) == Some(false);
        let chosen = included
            .iter()
            .filter(|(_, other)| transfers.are_neighbors(unit, other))
            .map(|(folder, _)| *folder);
        let moved = moved.iter().copied().filter(|folder| {
            !is_excluded && unit.host.as_ref().is_none_or(|host| view.has_volume(host, folder))
        });
        match chosen.chain(moved).filter(|folder| is_within(path, folder) && !unit.is_global).min()
        {
            Some(folder) => (folder.clone(), Kind::Folder),
            None if is_excluded => (path.clone(), Kind::PerHost),
            None => (path.clone(), Kind::Undecided),
        }
    };
    let classified: Vec<BTreeMap<_, _>> = units
        .iter()
        .map(|unit| {
            unit.data
                .iter()
                .map(|(name, kind)| {
                    if *kind == Kind::Undecided {
                        resolve(unit, name)
                    } else {
                        (name.clone(), kind.clone())
                    }
                })
                .collect()
        })
        .collect();
    for (unit, data) in units.iter_mut().zip(classified) {
        unit.data = data;
    }
}

/// Returns whether an app includes a path, or `None` if nobody has decided.
pub(crate) fn choice(settings: &Protection, revision: &Revision, path: &str) -> Option<bool> {
    if is_host_path(path) {
        return Some(false);
    }
    if let Some(choice) = revision.data.choices.get(path) {
        return Some(*choice != DataChoice::Exclude);
    }
    if revision
        .volumes
        .values()
        .any(|spec| spec.standby.is_some() && spec.bound_path().as_deref() == Some(path))
    {
        return Some(true);
    }
    let project =
        revision.data.folder.as_ref().filter(|folder| *folder != path && is_within(path, folder));
    // Excluding `/srv` for a file browser must not exclude the projects in it.
    let mut matching = settings.choices.iter().filter(|(folder, _)| {
        is_within(path, folder) && project.is_none_or(|project| folder.len() > project.len())
    });
    matching.next_back().map(|(_, is_included)| *is_included).or(project.map(|_| true))
}
