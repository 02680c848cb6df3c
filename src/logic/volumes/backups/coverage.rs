//! Which data of an app is not in its backups, and whether a user has chosen to leave it out.

use std::collections::BTreeMap;

use crate::view::ClusterView;
use crate::volumes::copyable::{SHARED, skip_reason};
use crate::volumes::folders::{DISAPPEARED, ON_FILE_SERVER, SPECIAL_FILE};
use crate::volumes::protection::{choice, is_disposable, is_host_path, settings};
use muster_model::{Deployment, Reach, Revision, VolumeSpec, is_path_name};

pub(super) const EXCLUDED: &str = "`x-backup` excludes it";

/// Data that is not backed up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The reason.
    pub reason: &'static str,
    /// What to do, unless a user has chosen this or the data is not on a host's disks. Backups fail until it is done.
    pub remedy: Option<String>,
}

impl Gap {
    fn accepted(reason: &'static str) -> Self {
        Self { reason, remedy: None }
    }
}

/// Describes a volume or path for users.
pub fn describe(name: &str) -> String {
    if is_path_name(name) { format!("`{name}`") } else { format!("volume `{name}`") }
}

/// Like [`skip_reason`], with the remedy.
pub(super) fn of_volume(spec: &VolumeSpec) -> Option<Gap> {
    let remedy = "back it up by other means, and set `x-backup: false` on it".to_owned();
    Some(Gap {
        reason: skip_reason(spec)?,
        remedy: (spec.reach() == Reach::Host).then_some(remedy),
    })
}

/// Returns why a path that a service writes to, and that is in no managed folder, is not backed up. Returns `None` for
/// a path of the system.
pub(super) fn of_path(
    view: &ClusterView<'_>,
    revision: &Revision,
    deployment: &Deployment,
    path: &str,
) -> Option<Gap> {
    let exclude = format!("leave it out with `muster volume exclude {path}`");
    Some(match choice(&settings(view.state), revision, path) {
        _ if is_host_path(path) => return None,
        _ if deployment.placement.shared.contains_key(path) => Gap::accepted(SHARED),
        _ if deployment.backup.volumes.skip => Gap::accepted(EXCLUDED),
        Some(false) => Gap::accepted("`x-standby` or `muster volume exclude` leaves it out"),
        None if is_disposable(revision, path) => Gap::accepted("it is temporary"),
        None => Gap {
            reason: "it is outside the project's folders, and nobody has included or excluded it",
            remedy: Some(format!("{exclude}, or back it up with `muster volume include`")),
        },
        Some(true) => Gap {
            reason: "muster does not manage it, for example because each replica has its own",
            remedy: Some(format!("use a named volume, or {exclude}")),
        },
    })
}

/// Returns all paths that an app writes to and that are not backed up.
pub fn unmanaged_paths(view: &ClusterView<'_>, revision: &Revision) -> BTreeMap<String, Gap> {
    let mut all = BTreeMap::new();
    for deployment in revision.deployments.values() {
        let written = deployment.mounts().filter(|mount| !mount.read_only);
        let paths = written.filter_map(|mount| revision.mounted_path(&mount.source));
        for path in paths.filter(|path| revision.data.folder_of(path).is_none()) {
            all.extend(of_path(view, revision, deployment, &path).map(|gap| (path, gap)));
        }
    }
    all
}

/// Returns true if a host blocks a managed path for a reason that leaves nothing to back up.
pub(super) fn has_no_local_data(reason: &str) -> bool {
    [DISAPPEARED, ON_FILE_SERVER, SPECIAL_FILE].contains(&reason)
}
