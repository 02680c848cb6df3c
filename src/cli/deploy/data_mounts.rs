//! Detects mount changes that would hide existing data. `folder_switch` asks the user to confirm them.

use std::path::Path;

use muster_logic::volumes::protection::is_host_path;
use muster_model::{
    ContainerSpec, Mount, MountSource, Revision, clean_path, is_path_name, relative_to,
};

/// The data directory of the official image, up to PostgreSQL 17.
const DEFAULT_PGDATA: &str = "/var/lib/postgresql/data";

/// A change that would cut a container off from its data.
pub(super) struct Change {
    /// The host path or Docker volume that holds the data.
    pub(super) data: String,
    /// Completes a sentence that begins with the service.
    pub(super) description: String,
}

/// The mounts of a container.
pub(super) struct DataMounts<'a> {
    container: &'a ContainerSpec,
    revision: &'a Revision,
}

/// Where the files of a container path are stored.
struct Location {
    /// The host path or Docker volume that is mounted.
    data: String,
    /// `data`, and the path inside it.
    path: String,
}

impl<'a> DataMounts<'a> {
    pub(super) fn of(container: &'a ContainerSpec, revision: &'a Revision) -> Self {
        Self { container, revision }
    }

    /// Detects that a writable mount would have other data in `next`, or none.
    pub(super) fn change(&self, mount: &Mount, next: &Self) -> Option<Change> {
        let target = &mount.target;
        let Location { data, path } = self.locate(target)?;
        let has_it = |mounts: &Self, at: &str| mounts.locate(at).is_some_and(|it| it.path == path);
        // From a laptop, the project's own files travel with the app instead of being mounted.
        let is_shipped = next.container.files.iter().any(|it| it.mount.as_ref() == Some(target));
        if mount.read_only || is_shipped || has_it(next, target) || !may_hold_data(&data) {
            return None;
        }
        let mut targets = next.container.mounts.iter().map(|mount| &mount.target);
        let moved = targets.find(|at| has_it(next, at) && !has_it(self, at));
        let has = format!("has its data for `{target}` in `{path}`");
        let description = match (moved, next.locate(target)) {
            (Some(at), _) => {
                format!("has its data at `{target}`, but would get it at `{at}` instead")
            }
            (None, Some(other)) if is_file(&other.path) => return None,
            (None, Some(other)) => format!("{has}, but would get `{}`", other.path),
            (None, None) => format!("{has}, but would start without it"),
        };
        Some(Change { data, description })
    }

    /// Detects that PostgreSQL would get another directory, where it creates an empty database.
    pub(super) fn pgdata_change(&self, next: &Self) -> Option<Change> {
        let [before, after] = [self, next].map(|mounts| {
            let value = mounts.container.environment.get("PGDATA");
            clean_path(value.map_or(DEFAULT_PGDATA, String::as_str))
        });
        let Location { data, path } = self.locate(&before)?;
        if next.locate(&after).is_some_and(|it| it.path == path) {
            return None;
        }
        let cause = if before == after {
            // `change` reports the mounts that were there before.
            let [outer, inner] = [self, next].map(|it| Some(&it.innermost(&before)?.0.target));
            let inner = inner.filter(|inner| outer.is_some_and(|it| it.len() < inner.len()))?;
            format!("the mount at `{inner}` would hide it")
        } else {
            format!("`PGDATA` would be `{after}`")
        };
        Some(Change { data, description: format!("has its database in `{before}`, but {cause}") })
    }

    /// Returns the mounts that `next` adds. Each may replace an anonymous volume at the same target.
    pub(super) fn added_mounts(&self, next: &Self) -> impl Iterator<Item = &'a Mount> {
        let is_explicit = |mount: &&Mount| mount.source != MountSource::Anonymous;
        next.container.mounts.iter().filter(is_explicit).filter(move |mount| {
            self.container.mounts.iter().filter(is_explicit).all(|it| it.target != mount.target)
        })
    }

    /// Returns the innermost mount above a path, and the rest of that path.
    fn innermost<'p>(&self, path: &'p str) -> Option<(&'a Mount, &'p str)> {
        let mounts = self.container.mounts.iter();
        let covering = mounts.filter_map(|it| Some((it, relative_to(path, &it.target)?)));
        covering.min_by_key(|(_, rest)| rest.len())
    }

    /// Resolves a container path. Returns `None` unless it is backed by a bind mount or a named volume.
    fn locate(&self, path: &str) -> Option<Location> {
        let (Mount { source, .. }, rest) = self.innermost(path)?;
        let (volume, subpath) = match source {
            MountSource::Volume { name, subpath, .. } => {
                (self.revision.volume_names(name, 0, None).pop_first(), subpath.as_deref())
            }
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                (None, None)
            }
        };
        let data = self.revision.mounted_path(source).or(volume)?;
        let path = clean_path(&format!("{data}/{}/{rest}", subpath.unwrap_or_default()));
        Some(Location { data, path })
    }
}

/// Returns false for system paths and single files.
pub(super) fn may_hold_data(name: &str) -> bool {
    !is_path_name(name) || !is_host_path(name) && !is_file(name)
}

fn is_file(name: &str) -> bool {
    is_path_name(name) && Path::new(name).metadata().is_ok_and(|found| !found.is_dir())
}
