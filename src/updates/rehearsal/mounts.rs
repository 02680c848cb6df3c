//! Points the mounts of a rehearsal at clones. Whatever has no clone is read-only, empty or left out.

use std::collections::{BTreeMap, BTreeSet};

use super::Rehearsal;
use muster_logic::volumes::protection::is_host_path;
use muster_model::{
    ContainerSpec, Mount, MountSource, Reach, ServiceName, VolumeSpec, clean_path, is_within,
};

/// Folders of the system with nothing but plain files, such as time zones and certificates.
const PLAIN_TREES: [&str; 3] = ["/etc", "/lib", "/usr"];

/// Collects the volumes of a rehearsal, and notes about its mounts.
pub(super) struct Mounts<'r> {
    rehearsal: &'r Rehearsal,
    /// The location of each cloned folder or file.
    paths: &'r BTreeMap<String, String>,
    volumes: BTreeMap<String, VolumeSpec>,
    notes: BTreeSet<String>,
}

impl<'r> Mounts<'r> {
    pub(super) fn new(rehearsal: &'r Rehearsal, paths: &'r BTreeMap<String, String>) -> Self {
        Self { rehearsal, paths, volumes: BTreeMap::new(), notes: BTreeSet::new() }
    }

    pub(super) fn finish(self) -> (BTreeMap<String, VolumeSpec>, BTreeSet<String>) {
        (self.volumes, self.notes)
    }

    /// Mounts the clones of a service's anonymous volumes, unless its new version has something else there.
    pub(super) fn add_anonymous(&mut self, service: &ServiceName, container: &mut ContainerSpec) {
        for (target, name) in self.rehearsal.anonymous.get(service).into_iter().flatten() {
            let is_there = |mount: &Mount| clean_path(&mount.target) == clean_path(target);
            container
                .mounts
                .retain(|mount| !is_there(mount) || mount.source != MountSource::Anonymous);
            if !container.mounts.iter().any(is_there) {
                let key = self.rehearsal.clone_name(name);
                self.volumes
                    .insert(key.clone(), VolumeSpec { name: key.clone(), ..VolumeSpec::default() });
                let source = MountSource::Volume { name: key, nocopy: false, subpath: None };
                container.mounts.push(Mount { target: target.clone(), read_only: false, source });
            }
        }
    }

    pub(super) fn replace(&mut self, container: &mut ContainerSpec) {
        let real = &self.rehearsal.revision;
        let all = std::mem::take(&mut container.mounts).into_iter();
        container.mounts = all
            .filter_map(|mount| match (real.mounted_path(&mount.source), &mount.source) {
                (Some(path), MountSource::Volume { subpath: Some(inner), .. }) => {
                    self.path(clean_path(&format!("{path}/{inner}")), mount)
                }
                (Some(path), _) => self.path(path, mount),
                (None, MountSource::Volume { name, .. }) => {
                    let is_real =
                        real.volumes.get(name).is_some_and(|spec| self.volume(name, spec));
                    Some(Mount { read_only: mount.read_only || is_real, ..mount })
                }
                (None, _) => Some(mount),
            })
            .collect();
    }

    fn path(&mut self, path: String, mount: Mount) -> Option<Mount> {
        let selinux = match &mount.source {
            MountSource::Bind { selinux, .. } => selinux.clone(),
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
        };
        let bind = |path, create, selinux| MountSource::Bind {
            path,
            create,
            propagation: None,
            recursive: None,
            selinux,
        };
        if let Some((folder, clone)) =
            self.paths.iter().find(|(folder, _)| is_within(&path, folder))
        {
            let inner = &path[folder.len()..];
            return Some(Mount {
                source: bind(format!("{clone}{inner}"), !inner.is_empty(), selinux),
                ..mount
            });
        }
        let is_plain = PLAIN_TREES.iter().any(|tree| is_within(&path, tree))
            && !is_within(&path, "/etc/muster");
        if is_host_path(&path) && !is_plain {
            self.notes.insert(format!("`{path}` is not mounted"));
            return None;
        }
        if !mount.read_only && !is_host_path(&path) {
            if !self.rehearsal.sources.left_out.contains_key(&path) {
                self.notes.insert(format!("`{path}` is empty"));
                return Some(Mount { source: MountSource::Anonymous, ..mount });
            }
            self.notes.insert(format!("`{path}` is not cloned, and is read-only"));
        }
        // Without a label, which would take the files away from the real containers.
        Some(Mount { source: bind(path, false, None), read_only: true, ..mount })
    }

    /// Declares what stands in for a volume. Returns true if that has the real data.
    fn volume(&mut self, key: &str, real: &VolumeSpec) -> bool {
        let Rehearsal { sources, existing, .. } = self.rehearsal;
        let is_cloned = sources.data.values().any(|names| names.contains(&real.name));
        let own =
            VolumeSpec { name: self.rehearsal.clone_name(&real.name), ..VolumeSpec::default() };
        let same_backend = VolumeSpec {
            driver: real.driver.clone(),
            driver_opts: real.driver_opts.clone(),
            ..own.clone()
        };
        let is_local = real.driver.as_deref().is_none_or(|driver| driver == "local");
        let (spec, is_real) = match real.reach() {
            _ if is_cloned => (own, false),
            Reach::Memory => (same_backend, false),
            // Removing a volume of the local driver leaves the files on its server alone.
            Reach::Everywhere if is_local => (same_backend, true),
            Reach::Everywhere | Reach::Host if real.external || existing.contains(&real.name) => {
                (VolumeSpec { name: real.name.clone(), external: true, ..own }, true)
            }
            Reach::Everywhere | Reach::Host => (own, false),
        };
        if is_real && sources.left_out.contains_key(&real.name) {
            self.notes.insert(format!("volume `{}` is not cloned, and is read-only", real.name));
        }
        self.volumes.insert(key.to_owned(), spec);
        is_real
    }
}
