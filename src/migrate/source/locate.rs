//! Matches the data that the export expects with the data that the source has, so that none is left behind unnoticed.
//! Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{Inventory, Mounted, Place, Storage};
use crate::error::Problem;
use muster_compose::project::{MountType, Project, VolumeMount};
use muster_kubernetes::{DataCopy, DataSource};
use muster_model::is_os_path;

/// Folders with devices and sockets rather than data.
const VOLATILE_PATHS: [&str; 3] = ["/dev", "/run", "/var/run"];

/// The expectations of the export and the user.
pub(crate) struct Wanted<'a> {
    pub(crate) project: &'a Project,
    pub(crate) data: &'a [DataCopy],
    /// The paths that pods mount from their nodes.
    pub(crate) host_paths: &'a BTreeSet<PathBuf>,
    pub(crate) leave_behind: &'a [String],
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Located {
    /// Data for claims, with its name for the user.
    pub(crate) copies: Vec<(String, DataCopy, Place)>,
    /// Writable paths that become ConfigMaps or Secrets.
    pub(crate) settings: BTreeMap<PathBuf, Place>,
    /// Data without a claim, with the problem in case it is not empty.
    pub(crate) unclaimed: BTreeMap<Place, Problem>,
    pub(crate) notes: BTreeSet<String>,
    pub(crate) problems: Vec<Problem>,
    /// The values of `--leave-behind` that match.
    skipped: BTreeSet<String>,
}

impl Wanted<'_> {
    /// `exists` tells whether this machine has a path.
    pub(crate) fn locate(&self, inventory: &Inventory, exists: &dyn Fn(&Path) -> bool) -> Located {
        let mut found = Located { problems: inventory.problems.clone(), ..Located::default() };
        let unknown =
            inventory.running.iter().filter(|key| !self.project.services.contains_key(*key));
        found.problems.extend(unknown.map(|key| Problem::NotExported { service: key.clone() }));
        found.notes.extend(
            inventory
                .environments
                .iter()
                .filter_map(|(key, running)| self.changed_variables(key, running)),
        );
        let mut claimed = BTreeSet::new();
        for copy in self.data {
            let (storage, places) = self.find(&copy.source, inventory, exists);
            claimed.extend(places.clone());
            if !self.skips(&self.name(&storage), &storage, &mut found) {
                found.add_copy(self.name(&storage), copy, places, inventory);
            }
        }
        for mount in inventory.mounts.iter().filter(|mount| !claimed.contains(&mount.place)) {
            self.add_unclaimed(mount, &mut found);
        }
        let unknown = self.leave_behind.iter().filter(|name| !found.skipped.contains(*name));
        found.problems.extend(unknown.map(|name| Problem::UnknownData { name: name.clone() }));
        found
    }

    /// Returns a note if the file has other values than the running service, as with a forgotten `--env-file`.
    fn changed_variables(&self, key: &str, running: &BTreeSet<String>) -> Option<String> {
        let wanted = self.project.services.get(key)?.environment.iter();
        let changed = wanted.filter(|(name, value)| {
            value.as_ref().is_some_and(|value| !running.contains(&format!("{name}={value}")))
        });
        let names = changed
            .map(|(name, _)| format!("`{name}`"))
            .reduce(|all, name| format!("{all}, {name}"))?;
        Some(format!(
            "service `{key}` will get new values for {names}; if you did not change them, use the same `--env-file` as for `up`"
        ))
    }

    /// Returns the data as the user knows it, and its copies.
    fn find(
        &self,
        source: &DataSource,
        inventory: &Inventory,
        exists: &dyn Fn(&Path) -> bool,
    ) -> (Storage, BTreeSet<Place>) {
        let storage = match source {
            DataSource::Volume(name) => Storage::Volume(name.clone()),
            DataSource::Folder(path) | DataSource::File(path) => Storage::Path(path.clone()),
            DataSource::Anonymous { service, target } => {
                let mounts = inventory.mounts.iter().filter(|mount| {
                    mount.service == *service
                        && mount.target.as_ref() == Some(target)
                        && matches!(mount.place.storage, Storage::Volume(_))
                });
                return (
                    Storage::Volume(format!("{service}:{target}")),
                    mounts.map(|mount| mount.place.clone()).collect(),
                );
            }
        };
        let places = self.places(&storage, inventory, exists);
        (storage, places)
    }

    fn name(&self, storage: &Storage) -> String {
        match storage {
            Storage::Volume(name) => name.clone(),
            Storage::Path(path) => match path.strip_prefix(&self.project.working_dir) {
                Ok(inside) => format!("./{}", inside.display()),
                Err(_) => path.display().to_string(),
            },
        }
    }

    fn skips(&self, name: &str, storage: &Storage, found: &mut Located) -> bool {
        let is_alias = |given: &String| match storage {
            Storage::Volume(volume) => {
                given == volume
                    || self.project.volumes.get(given).is_some_and(|one| one.name == *volume)
            }
            Storage::Path(path) => self.project.working_dir.join(given) == *path,
        };
        let given: Vec<_> =
            self.leave_behind.iter().filter(|given| *given == name || is_alias(given)).collect();
        found.notes.extend(given.first().map(|_| format!("`{name}` is left behind, as requested")));
        found.skipped.extend(given.iter().copied().cloned());
        !given.is_empty()
    }

    /// Returns what the Compose file has in place of a mount.
    fn declared(&self, mount: &Mounted) -> Option<VolumeMount> {
        let job = || serde_json::from_value(self.project.jobs.get(&mount.service)?.clone()).ok();
        let service = self.project.services.get(&mount.service).cloned().or_else(job)?;
        let target = Path::new(mount.target.as_ref()?);
        self.project.mounts_of(&service).into_iter().find(|one| Path::new(&one.target) == target)
    }

    /// Returns the path in the Compose file that a mount stands for. On muster, the data can be in a volume, or in the
    /// project folder of another host.
    fn declared_path(&self, mount: &Mounted) -> Option<PathBuf> {
        let path =
            PathBuf::from(self.declared(mount).filter(|one| one.kind == MountType::Bind)?.source?);
        (mount.place.host.is_some() || mount.place.storage == Storage::Path(path.clone()))
            .then_some(path)
    }

    fn places(
        &self,
        storage: &Storage,
        inventory: &Inventory,
        exists: &dyn Fn(&Path) -> bool,
    ) -> BTreeSet<Place> {
        let is_match = |mount: &&Mounted| {
            mount.place.storage == *storage
                || self.declared_path(mount).map(Storage::Path).as_ref() == Some(storage)
        };
        let mounts = inventory.mounts.iter().filter(is_match);
        let mounted: BTreeSet<Place> = mounts.map(|mount| mount.place.clone()).collect();
        match storage {
            _ if !mounted.is_empty() => mounted,
            Storage::Volume(_) => inventory
                .volumes
                .iter()
                .filter(|place| place.storage == *storage)
                .cloned()
                .collect(),
            Storage::Path(path) => exists(path)
                .then(|| Place { host: None, storage: storage.clone() })
                .into_iter()
                .collect(),
        }
    }

    fn add_unclaimed(&self, mount: &Mounted, found: &mut Located) {
        let Mounted { service, target, place, is_writable } = mount.clone();
        let mut name = self.name(&place.storage);
        let problem = match (&place.storage, self.declared_path(mount)) {
            (Storage::Path(path), _) if is_os_path(&path.to_string_lossy()) => return,
            (_, Some(path)) if self.host_paths.contains(&path) => {
                if !is_writable || VOLATILE_PATHS.iter().any(|folder| path.starts_with(folder)) {
                    found.notes.insert(format!(
                        "`{name}` is not copied: pods mount that path of their node"
                    ));
                    return;
                }
                Problem::HostPath { name: name.clone(), service }
            }
            (Storage::Path(_), _) if !is_writable => return,
            (_, Some(path)) => {
                found.settings.insert(path, place);
                return;
            }
            (Storage::Path(_), None) => Problem::NotInFile { name: name.clone(), service },
            (Storage::Volume(volume), None) => {
                let key = self.declared(mount).and_then(|declared| declared.source);
                let declared = key.as_ref().and_then(|key| self.project.volumes.get(key));
                // The export mounts the same file server, or a new tmpfs.
                let is_elsewhere = |kind: &String| kind.starts_with("nfs") || kind == "tmpfs";
                if declared.is_some_and(|one| {
                    one.name == *volume && one.driver_opts.get("type").is_some_and(is_elsewhere)
                }) {
                    found
                        .notes
                        .insert(format!("`{name}` is not copied: it is not on a disk of the host"));
                    return;
                }
                if key.is_some() || !self.project.services.contains_key(&service) {
                    Problem::NotInFile { name: name.clone(), service }
                } else {
                    name = target.map_or(name, |target| format!("{service}:{target}"));
                    Problem::LeftBehind { name: name.clone(), service }
                }
            }
        };
        if !self.skips(&name, &place.storage, found) {
            found.unclaimed.insert(place, problem);
        }
    }
}

impl Located {
    fn add_copy(
        &mut self,
        name: String,
        copy: &DataCopy,
        mut places: BTreeSet<Place>,
        inventory: &Inventory,
    ) {
        if places.len() > 1 && copy.is_writable {
            let places: Vec<String> = places
                .into_iter()
                .map(|place| place.host.unwrap_or_else(|| place.storage.to_string()))
                .collect();
            return self.problems.push(Problem::SeveralCopies { name, places: places.join(", ") });
        }
        let Some(place) = places.pop_first() else {
            self.notes.insert(format!(
                "there is no data to copy for `{name}`, so claim `{}` starts empty",
                copy.claim
            ));
            return;
        };
        for (writer, theirs) in
            inventory.writers.iter().filter(|(_, theirs)| theirs.host == place.host)
        {
            if contains(&place.storage, &theirs.storage) {
                self.problems
                    .push(Problem::OtherWriter { name: name.clone(), writer: writer.clone() });
            } else if contains(&theirs.storage, &place.storage) {
                // File managers and monitors mount whole disks.
                self.notes.insert(format!(
                    "{writer} mounts a folder above `{name}`; its later changes are not copied"
                ));
            }
        }
        self.copies.push((name, copy.clone(), place));
    }
}

fn contains(outer: &Storage, inner: &Storage) -> bool {
    outer == inner
        || matches!((outer, inner), (Storage::Path(outer), Storage::Path(inner)) if inner.starts_with(outer))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Parses `NAME` or `HOST:NAME`.
    fn place(text: &str) -> Place {
        let (host, name) =
            text.split_once(':').map_or((None, text), |(host, name)| (Some(host.into()), name));
        let storage = if name.starts_with('/') {
            Storage::Path(name.into())
        } else {
            Storage::Volume(name.into())
        };
        Place { host, storage }
    }

    fn locate(mounts: &str, written: &str, leave_behind: &str) -> Located {
        let mut project: Project = serde_json::from_value(json!({
            "services": {"db": {"volumes": [
                {"type": "volume", "source": "data", "target": "/data"},
                {"type": "bind", "source": "/p/files", "target": "/files"},
                {"type": "bind", "source": "/p/a.conf", "target": "/conf"},
            ]}},
            "volumes": {"data": {"name": "p_data"}},
        }))
        .unwrap();
        project.working_dir = "/p".into();
        let data = [
            DataSource::Volume("p_data".into()),
            DataSource::Folder("/p/files".into()),
            DataSource::Anonymous { service: "db".into(), target: "/spool".into() },
        ]
        .map(|source| DataCopy {
            source,
            claim: "c".into(),
            sub_path: String::new(),
            manifest: json!({}),
            services: vec![],
            is_writable: true,
            is_external: false,
        });
        let mount = |text: &str| {
            let (from, target) = text.split_once('=').unwrap();
            Mounted {
                service: "db".into(),
                target: Some(target.into()),
                place: place(from),
                is_writable: true,
            }
        };
        let inventory = Inventory {
            mounts: mounts.split_whitespace().map(mount).collect(),
            writers: written.split_whitespace().map(|text| ("x".into(), place(text))).collect(),
            ..Inventory::default()
        };
        let leave_behind: Vec<String> = leave_behind.split_whitespace().map(Into::into).collect();
        let wanted = Wanted {
            project: &project,
            data: &data,
            host_paths: &BTreeSet::new(),
            leave_behind: &leave_behind,
        };
        wanted.locate(&inventory, &|_| false)
    }

    #[test]
    fn data_is_copied_or_refused_or_left_behind_on_request() {
        let cases = [
            ("p_data=/data /p/files=/files", "", "", 2, ""),
            ("h2:p_files-12=/files", "", "", 1, ""),
            ("p_data=/data /p/files=/files", "", "data files", 0, ""),
            ("0a1b=/spool", "", "", 1, ""),
            ("0a1b=/spool", "", "db:/spool", 0, ""),
            ("0a1b=/spool 2c3d=/spool", "", "", 0, "SeveralCopies"),
            ("0a1b=/cache", "", "", 0, "LeftBehind"),
            ("0a1b=/cache", "", "db:/cache", 0, ""),
            ("p_renamed=/data", "", "", 0, "NotInFile"),
            ("/other/files=/files", "", "", 0, "NotInFile"),
            ("p_data=/data", "p_data", "", 1, "OtherWriter"),
            ("h1:p_data=/data", "h2:p_data", "", 1, ""),
            ("/p/files=/files", "/p/files/in", "", 1, "OtherWriter"),
            ("/p/files=/files", "/ /p/files2", "", 1, ""),
            ("h1:p_data=/data h2:p_data=/data", "", "", 0, "SeveralCopies"),
            ("", "", "typo", 0, "UnknownData"),
        ];
        for (mounts, written, leave_behind, n_copies, expected) in cases {
            let found = locate(mounts, written, leave_behind);
            let problems = found.problems.iter().chain(found.unclaimed.values());
            let names: String = problems
                .map(|one| format!("{one:?}").split(' ').next().unwrap().to_owned())
                .collect();
            assert_eq!((found.copies.len(), names.as_str()), (n_copies, expected), "{mounts}");
        }
    }

    #[test]
    fn writable_settings_are_read_on_their_host() {
        let expected = [("/p/a.conf".into(), place("h2:/srv/a.conf"))];
        assert_eq!(locate("h2:/srv/a.conf=/conf", "", "").settings, expected.into());
    }
}
