//! Who uses the volumes and bind mounts that hold data. `claims` gives each a claim.

pub(crate) mod anonymous;
pub(crate) mod binds;
pub(crate) mod claims;
pub(crate) mod content;
pub(crate) mod copy;
pub(crate) mod files;
pub(crate) mod mounts;
pub(crate) mod nfs;
pub(crate) mod prepare;

use std::collections::{BTreeMap, BTreeSet};

use self::binds::{BindKind, bind_kind};
use super::choices::{AccessMode, Claim};
use super::disk::Disk;
use super::unit::Units;
use muster_compose::project::{MountType, VolumeMount};

/// The data of a project.
#[derive(Debug, Default)]
pub(super) struct Storage {
    /// By the key of the volume, or the path of the bind mount.
    pub(super) data: BTreeMap<String, Data>,
    /// A name for each set of pods that must share a node, by the keys of their main services.
    pub(super) node_groups: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum DataKind {
    #[default]
    Volume,
    Folder,
    File,
}

/// A volume, or a bind mount with data.
#[derive(Debug, Clone, Default)]
pub(super) struct Data {
    pub(super) kind: DataKind,
    pub(super) claim: Claim,
    /// The key in the Compose file that notes refer to.
    pub(super) path: String,
    /// Its mounts, with the keys of their units.
    pub(super) mounts: Vec<(String, VolumeMount)>,
    /// Keys of the main services of the pods that mount it.
    pub(super) pods: BTreeSet<String>,
    /// Whether several pods can mount it at once.
    pub(super) is_shared: bool,
    /// Whether its content exists already: it is external, or on a file server.
    pub(super) is_preexisting: bool,
}

impl Data {
    pub(super) fn is_writable(&self) -> bool {
        self.mounts.iter().any(|(_, mount)| !mount.read_only)
    }

    /// Returns true if several pods mount a claim that only one node can attach.
    pub(super) fn needs_one_node(&self) -> bool {
        let is_shared =
            if self.claim.template.is_some() { self.pods.len() > 1 } else { self.is_shared };
        is_shared && !self.is_preexisting && self.claim.access_mode == AccessMode::ReadWriteOnce
    }
}

/// Finds the data of all units, without claims. `has_claim` tells whether an earlier export gave a path one.
pub(super) fn collect(
    units: &Units,
    disk: &dyn Disk,
    has_claim: impl Fn(&str) -> bool,
) -> BTreeMap<String, Data> {
    let mut all: BTreeMap<String, Data> = BTreeMap::new();
    for unit in units.iter() {
        let steps = unit.pre_start_steps();
        for mount in std::iter::once(unit).chain(&steps).flat_map(|unit| &unit.service.volumes) {
            let Some(source) = mount.source.as_ref().filter(|source| !source.is_empty()) else {
                continue;
            };
            let (kind, path) = match mount.kind {
                MountType::Volume if anonymous::parse(source).is_some() => {
                    (DataKind::Volume, format!("{}.volumes", unit.path))
                }
                MountType::Volume => (DataKind::Volume, format!("volumes.{source}")),
                MountType::Bind => (DataKind::Folder, format!("{}.volumes", unit.path)),
                _ => continue,
            };
            let data =
                all.entry(source.clone()).or_insert_with(|| Data { kind, path, ..Data::default() });
            data.mounts.push((unit.key.clone(), mount.clone()));
            for main in units.pods_of(&unit.key) {
                data.pods.insert(main.key.clone());
                data.is_shared |= data.pods.len() > 1 || main.is_replicated();
            }
        }
    }
    // If one mount of a path needs a claim, the others must see what it writes.
    all.retain(|source, data| {
        if data.kind == DataKind::Volume {
            return true;
        }
        let kinds: Vec<BindKind> =
            data.mounts.iter().map(|(_, mount)| bind_kind(disk, mount)).collect();
        if kinds.iter().any(|kind| matches!(kind, BindKind::File | BindKind::DataFile)) {
            data.kind = DataKind::File;
        }
        kinds.iter().any(|kind| matches!(kind, BindKind::Data | BindKind::DataFile))
            || (data.is_writable() && has_claim(source))
    });
    all
}

impl Storage {
    pub(super) fn new(data: BTreeMap<String, Data>) -> Self {
        // The scheduler only counts pods that match all terms of an affinity, so overlapping sets are merged.
        let mut node_groups: BTreeMap<String, String> = BTreeMap::new();
        for data in data.values().filter(|data| data.needs_one_node()) {
            let merged: BTreeSet<String> =
                data.pods.iter().filter_map(|pod| node_groups.get(pod).cloned()).collect();
            let name = merged.first().unwrap_or(&data.claim.name);
            node_groups
                .values_mut()
                .filter(|group| merged.contains(*group))
                .for_each(|group| group.clone_from(name));
            node_groups.extend(data.pods.iter().map(|pod| (pod.clone(), name.clone())));
        }
        Self { data, node_groups }
    }

    /// The sets of claims that must be attached to the same node, because their pods share one of them.
    pub(super) fn colocated_claims(&self) -> Vec<Vec<String>> {
        let mut groups: BTreeMap<&String, BTreeSet<String>> = BTreeMap::new();
        for (pod, group) in &self.node_groups {
            groups
                .entry(group)
                .or_default()
                .extend(self.of_pod(pod).map(|data| data.claim.object_name(0)));
        }
        groups.into_values().filter(|claims| claims.len() > 1).map(Vec::from_iter).collect()
    }

    /// The data that a pod mounts.
    pub(super) fn of_pod<'a>(&'a self, main: &'a str) -> impl Iterator<Item = &'a Data> {
        self.data.values().filter(move |data| data.pods.contains(main))
    }
}
