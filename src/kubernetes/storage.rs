//! Who uses the volumes and folders of a project. Pure; `claims` makes objects of them.

pub(crate) mod binds;
pub(crate) mod claims;
pub(crate) mod copy;
pub(crate) mod files;
pub(crate) mod mounts;

use std::collections::{BTreeMap, BTreeSet};

use super::service::has_multiple_pods;
use super::unit::Units;
use muster_compose::project::MountType;

/// Who uses the volumes and folders of a project: the pods, by the keys of their leaders.
#[derive(Debug, Default)]
pub(super) struct Storage {
    pub(super) users: BTreeMap<String, BTreeSet<String>>,
    /// Who uses them while a profile disables the others.
    fallback_users: BTreeMap<String, BTreeSet<String>>,
    /// Volumes of services with several replicas.
    multi_replica: BTreeSet<String>,
    /// Claims of folders by their path.
    pub(super) binds: BTreeMap<String, String>,
    /// Volumes with claim templates.
    pub(super) templates: BTreeSet<String>,
    /// What claims are for: the volume's key, or the folder.
    pub(super) claims: BTreeMap<String, String>,
}

impl Storage {
    /// Reads all mounts.
    pub(super) fn collect(units: &Units) -> Self {
        let mut storage = Self::default();
        for unit in units.iter() {
            let pods: Vec<&str> = if units.is_init_container(&unit.key) {
                units
                    .completion_dependents(&unit.key)
                    .iter()
                    .map(|unit| units.leader(&unit.key))
                    .collect()
            } else {
                vec![units.leader(&unit.key)]
            };
            for mount in &unit.service.volumes {
                let Some(source) = mount.source.as_ref() else { continue };
                if !matches!(mount.kind, MountType::Volume | MountType::Bind) {
                    continue;
                }
                let users = storage.users.entry(source.clone()).or_default();
                users.extend(pods.iter().map(|pod| (*pod).to_owned()));
                if units.also_has_workload(&unit.key) {
                    let colocated = storage.fallback_users.entry(source.clone()).or_default();
                    colocated.insert(unit.key.clone());
                }
                let leader = units.get(units.leader(&unit.key)).unwrap_or(unit);
                if has_multiple_pods(&leader.service) {
                    storage.multi_replica.insert(source.clone());
                }
            }
        }
        storage
    }

    /// Whether a claim may be written by one node at a time only.
    pub(super) fn is_single_writer(&self, claim: &str) -> bool {
        self.claims.get(claim).is_some_and(|source| !self.is_shared(source))
    }

    /// The owners of a claim.
    pub(super) fn owners(&self, source: &str) -> Vec<String> {
        let lookup = |map: &BTreeMap<String, BTreeSet<String>>| map.get(source).cloned();
        lookup(&self.users).into_iter().chain(lookup(&self.fallback_users)).flatten().collect()
    }

    pub(super) fn is_shared(&self, source: &str) -> bool {
        let is_used_twice = self.users.get(source).is_some_and(|users| users.len() > 1);
        is_used_twice || self.multi_replica.contains(source)
    }
}
