//! What is on the disks of all hosts.

use std::collections::{BTreeMap, BTreeSet};

use muster_docker::{CreateContainer, EngineError};
use muster_logic::volumes::aside::split;
use muster_logic::volumes::standby::SUFFIX;
use muster_logic::volumes::standby::fallback::with_volume;
use muster_model::{ContainerState, DataLoss, MountSource, StandbyCopy, is_path_name};

use super::FOLDER;
use super::agent::{Activity, Mishap};
use crate::simulator::world::World;

/// The numbers that services have appended.
pub(crate) type Writes = BTreeSet<u32>;

/// The data on all disks.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// By host, and Docker name or path. An empty volume may have no entry.
    pub(crate) volumes: BTreeMap<(usize, String), Writes>,
    /// The state and the parts of each standby copy, by host and the name of its volume.
    pub(super) copies: BTreeMap<(usize, String), (StandbyCopy, BTreeMap<String, Writes>)>,
    /// What was set aside, with its host.
    pub(crate) aside: Vec<(usize, Writes)>,
    /// The paths that each host cannot use, with the reasons.
    pub(crate) blocked: BTreeMap<usize, BTreeMap<String, String>>,
    /// The data that each host cannot find, with the reasons.
    pub(crate) missing: BTreeMap<usize, BTreeMap<String, DataLoss>>,
    /// The hosts whose disk for folders is missing.
    pub(crate) unplugged: BTreeSet<usize>,
    /// The hosts on which renames fail.
    pub(super) bad_disks: BTreeSet<usize>,
    /// The next mishap of each activity, with the number of its writes before that.
    pub(super) mishaps: BTreeMap<Activity, (u32, Mishap)>,
    pub(super) n_mishaps: usize,
}

impl Contents {
    pub(crate) fn lacks_disk(&self, host: usize, name: &str) -> bool {
        is_path_name(name) && self.unplugged.contains(&host)
    }

    pub(crate) fn of(&self, host: usize, name: &str) -> Writes {
        self.volumes.get(&(host, name.to_owned())).cloned().unwrap_or_default()
    }

    /// Returns what the standby copies of a host have of a volume or folder.
    pub(crate) fn copied(&self, host: usize, name: &str) -> Writes {
        let own = self.copies.iter().filter(|((on, _), _)| *on == host);
        own.filter_map(|(_, (_, parts))| parts.get(name)).flatten().copied().collect()
    }

    /// Returns the state of a standby copy without its missing parts, or `None` if none is left.
    pub(super) fn present_parts(&self, host: usize, name: &str) -> Option<StandbyCopy> {
        let (state, parts) = self.copies.get(&(host, standby(name)))?;
        let volumes = parts.keys().filter(|part| !self.lacks_disk(host, part)).cloned().collect();
        Some(StandbyCopy { volumes, ..state.clone() }).filter(|copy| !copy.volumes.is_empty())
    }

    /// Returns what the last move has set aside of a folder on a host.
    pub(crate) fn left_by_move(&self, host: usize, path: &str) -> Writes {
        let mut own = self.volumes.iter().filter(|((on, name), _)| {
            *on == host && split(name).is_some_and(|(original, _)| original == path)
        });
        own.next_back().map(|(_, writes)| writes.clone()).unwrap_or_default()
    }

    /// Returns everything on all disks, with its host.
    pub(crate) fn all(&self) -> impl Iterator<Item = (usize, &Writes)> {
        let volumes = self.volumes.iter().map(|((host, _), writes)| (*host, writes));
        let copies = self.copies.iter();
        let copies =
            copies.flat_map(|((host, _), (_, parts))| parts.values().map(|part| (*host, part)));
        volumes.chain(copies).chain(self.aside.iter().map(|(host, writes)| (*host, writes)))
    }
}

/// Returns the volumes that a container mounts, and the managed folder.
pub(crate) fn data_of(request: &CreateContainer) -> impl Iterator<Item = &str> {
    let has_folder = request
        .spec
        .mounts
        .iter()
        .any(|mount| matches!(&mount.source, MountSource::Bind { path, .. } if path == FOLDER));
    request.volumes.values().map(String::as_str).chain(has_folder.then_some(FOLDER))
}

/// Returns the name of the volume with a standby copy.
pub(super) fn standby(name: &str) -> String {
    format!("{name}{SUFFIX}")
}

impl World {
    pub(crate) fn has_volume(&self, host: usize, name: &str) -> bool {
        self.hosts[host].engine.volume(name).is_ok_and(|found| found.is_some())
    }

    /// Returns the writes with which a host would take over a volume or folder.
    pub(super) fn successor_files(&self, host: usize, name: &str) -> Writes {
        let core = self.hosts[host].core.as_ref();
        if core.is_none_or(|core| with_volume(&core.view(), name).is_none()) {
            return self.contents.copied(host, name);
        }
        let in_place = self.contents.volumes.get(&(host, name.to_owned())).cloned();
        in_place
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| self.contents.left_by_move(host, name))
    }

    /// Returns true if the agent of one host can talk to that of another.
    pub(crate) fn can_reach(&self, host: usize, other: usize) -> bool {
        let is_awake = self.hosts[other].paused_until <= self.now;
        self.hosts[other].core.is_some() && is_awake && (host == other || self.reaches(host, other))
    }

    /// Returns the running containers that mount a volume or folder.
    pub(crate) fn users(&self, host: usize, name: &str) -> Vec<&CreateContainer> {
        let engine = &self.hosts[host].engine;
        let running =
            engine.truth(self.now).into_iter().filter(|one| one.state == ContainerState::Running);
        let requests = running.map(|container| engine.made(&container.id).expect("it was listed"));
        requests.filter(|request| data_of(request).any(|own| own == name)).collect()
    }

    pub(crate) fn is_mounted(&self, host: usize, name: &str) -> bool {
        !self.users(host, name).is_empty()
    }

    pub(crate) fn delete_volume(&mut self, host: usize, name: &str) -> Result<Writes, EngineError> {
        self.hosts[host].engine.remove_volume(name)?;
        let place = (host, name.to_owned());
        let parts = self
            .contents
            .copies
            .remove(&place)
            .into_iter()
            .flat_map(|(_, parts)| parts.into_values());
        Ok(parts.chain(self.contents.volumes.remove(&place)).flatten().collect())
    }

    pub(crate) fn set_aside(&mut self, host: usize, name: &str) -> Result<(), EngineError> {
        let writes = self.delete_volume(host, name)?;
        self.contents.aside.push((host, writes));
        Ok(())
    }
}
