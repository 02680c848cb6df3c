//! Volume contents, and how the executor and background tasks change them. Copies are instantaneous but may fail.

use std::collections::{BTreeMap, BTreeSet};

use muster_docker::{CreateContainer, CreateVolume, EngineError};
use muster_logic::core::{Event, StandbyEvent};
use muster_logic::host::operation::{Failure, RunReplica, StandbyPromotion};
use muster_logic::volumes::handover;
use muster_logic::volumes::moves::{self, Move};
use muster_logic::volumes::standby::SUFFIX;
use muster_logic::volumes::standby::work::{Former, Order, work};
use muster_model::{
    AppName, ContainerState, DataLoss, HostId, MountSource, StandbyCopy, VolumeSpec, is_path_name,
    split_foreign_key,
};
use muster_views::engine_requests::volumes;

use super::FOLDER;
use crate::simulator::world::World;

/// The numbers that services have appended.
pub(crate) type Writes = BTreeSet<u32>;

/// The data on all disks.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// By host, and Docker name or path. An empty volume may have no entry.
    pub(crate) volumes: BTreeMap<(usize, String), Writes>,
    /// The parts of each standby copy, by host and the name of its volume.
    copies: BTreeMap<(usize, String), BTreeMap<String, Writes>>,
    /// What was set aside, with its host.
    pub(crate) aside: Vec<(usize, Writes)>,
    /// The paths that each host cannot use, with the reasons.
    pub(crate) blocked: BTreeMap<usize, BTreeMap<String, String>>,
    /// The data that each host cannot find, with the reasons.
    pub(crate) missing: BTreeMap<usize, BTreeMap<String, DataLoss>>,
    /// The hosts whose disk for folders is missing.
    pub(crate) unplugged: BTreeSet<usize>,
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
        own.filter_map(|(_, parts)| parts.get(name)).flatten().copied().collect()
    }

    /// Returns everything on all disks, with its host.
    pub(crate) fn all(&self) -> impl Iterator<Item = (usize, &Writes)> {
        let volumes = self.volumes.iter().map(|((host, _), writes)| (*host, writes));
        let copies = self.copies.iter();
        let copies = copies.flat_map(|((host, _), parts)| parts.values().map(|part| (*host, part)));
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
fn standby(name: &str) -> String {
    format!("{name}{SUFFIX}")
}

/// Returns the request for a volume or folder of a revision.
pub(super) fn request(app: &AppName, key: &str, spec: VolumeSpec) -> CreateVolume {
    let (app, key) = split_foreign_key(key).unwrap_or((app.as_str(), key));
    CreateVolume { app: app.to_owned(), key: key.to_owned(), spec }
}

fn renamed(volume: &CreateVolume, name: String) -> CreateVolume {
    CreateVolume { spec: VolumeSpec { name, ..volume.spec.clone() }, ..volume.clone() }
}

fn failed(error: &EngineError) -> Failure {
    error.to_string().into()
}

impl World {
    pub(crate) fn has_volume(&self, host: usize, name: &str) -> bool {
        self.hosts[host].engine.volume(name).is_ok_and(|found| found.is_some())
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
        let parts = self.contents.copies.remove(&place).unwrap_or_default().into_values();
        Ok(parts.chain(self.contents.volumes.remove(&place)).flatten().collect())
    }

    pub(crate) fn set_aside(&mut self, host: usize, name: &str) -> Result<(), EngineError> {
        let writes = self.delete_volume(host, name)?;
        self.contents.aside.push((host, writes));
        Ok(())
    }

    /// Makes room for data of another host. Nothing is ever put in the place of a folder with files.
    fn clear(&mut self, host: usize, name: &str) -> Result<(), Failure> {
        if self.contents.lacks_disk(host, name) {
            return Err(format!("the disk of `{name}` is missing").into());
        }
        if is_path_name(name) && !self.contents.of(host, name).is_empty() {
            return Err(format!("`{name}` already exists").into());
        }
        self.set_aside(host, name).map_err(|error| failed(&error))
    }

    fn fill(&mut self, host: usize, volume: &CreateVolume, writes: Writes) -> Result<(), Failure> {
        self.hosts[host].engine.ensure_volume(volume).map_err(|error| failed(&error))?;
        self.contents.volumes.insert((host, volume.spec.name.clone()), writes);
        Ok(())
    }

    /// Reads a volume of another host. For the last pass of a move, no container may be using it.
    fn read(
        &mut self,
        host: usize,
        from: &HostId,
        name: &str,
        is_last: bool,
    ) -> Result<Writes, Failure> {
        let source = self.index[from];
        self.hosts[source].engine.tick(self.now);
        match self.can_reach(host, source)
            && !self.hosts[host].is_disk_full
            && self.has_volume(source, name)
            && ![host, source].iter().any(|on| self.contents.lacks_disk(*on, name))
        {
            true if !is_last || !self.is_mounted(source, name) => {
                Ok(self.contents.of(source, name))
            }
            true | false => Err(format!("cannot copy volume `{name}`").into()),
        }
    }

    /// Copies a volume while its services run, as the first part of `volume mv --replace`.
    pub(crate) fn begin_move(
        &mut self,
        host: usize,
        volume: &CreateVolume,
        from: &HostId,
    ) -> Result<(), Failure> {
        let name = &volume.spec.name;
        self.clear(host, name)?;
        let writes = self.read(host, from, name, false);
        let filled = self.fill(
            host,
            &renamed(volume, moves::incoming(name)),
            writes.clone().unwrap_or_default(),
        );
        self.observe(host);
        writes.and(filled)
    }

    fn complete_move(
        &mut self,
        host: usize,
        volume: &CreateVolume,
        from: &HostId,
    ) -> Result<(), Failure> {
        let set = moves::arriving_with(&self.hosts[host].core().view(), &volume.spec.name, from);
        let set = set.into_iter().map(|one| request(&one.app, &one.key, one.spec));
        let set: BTreeMap<String, CreateVolume> =
            set.chain([volume.clone()]).map(|one| (one.spec.name.clone(), one)).collect();
        let mut copies = Vec::new();
        for volume in set.values() {
            copies.extend(self.final_sync(host, volume, from)?.map(|writes| (volume, writes)));
        }
        for (volume, _) in &copies {
            self.commit_standby(host, StandbyEvent::Arrived(volume.spec.name.clone()))?;
        }
        for (volume, writes) in copies {
            let name = &volume.spec.name;
            if !self.contents.of(host, name).is_empty() {
                return Err(format!("volume `{name}` is not empty").into());
            }
            self.fill(host, volume, writes)?;
            self.delete_volume(host, &moves::incoming(name)).map_err(|error| failed(&error))?;
        }
        Ok(())
    }

    /// Returns the content of a volume that moves to a host, or `None` if it is already there.
    fn final_sync(
        &mut self,
        host: usize,
        volume: &CreateVolume,
        from: &HostId,
    ) -> Result<Option<Writes>, Failure> {
        let (name, incoming) = (&volume.spec.name, moves::incoming(&volume.spec.name));
        if self.has_volume(host, name) && !self.has_volume(host, &incoming) {
            return Ok(None);
        }
        let writes = self.read(host, from, name, true)?;
        let (source, to) = (self.index[from], self.hosts[host].id.clone());
        if !self.has_volume(host, &incoming) {
            self.fill(host, &renamed(volume, incoming), Writes::new())?;
            self.observe(host);
        }
        let view = self.hosts[source].core().view();
        if !handover::may_hand_over(&view, name, &to) {
            return Err(format!("the copy of `{name}` is not known yet").into());
        }
        if handover::other_recipient(&view, name, &to).is_some() {
            return Err(format!("volume `{name}` was handed over").into());
        }
        self.commit_standby(source, StandbyEvent::HandedOver(name.clone(), to))?;
        // The final sync takes time, during which anything can happen.
        let is_starting =
            self.hosts[source].core.as_ref().is_none_or(|core| core.is_starting_on(name));
        if self.rng.below(3) == 0 || is_starting {
            return Err("the copy was interrupted".to_owned().into());
        }
        Ok(Some(writes))
    }

    fn take_over(
        &mut self,
        host: usize,
        app: &AppName,
        promotion: &StandbyPromotion,
    ) -> Result<(), Failure> {
        let StandbyPromotion { copy, volumes, number, .. } = promotion;
        self.flush(host)?;
        // Other scenarios report copies without creating their volumes.
        let place = (host, standby(copy));
        let is_real = self.contents.copies.contains_key(&place);
        for (key, spec) in volumes.iter().filter(|_| is_real) {
            // An earlier attempt may have moved it.
            let Some(writes) = self.contents.copies[&place].get(&spec.name).cloned() else {
                continue;
            };
            self.delete_volume(host, &moves::incoming(&spec.name))
                .map_err(|error| failed(&error))?;
            self.clear(host, &spec.name)?;
            self.fill(host, &request(app, key, spec.clone()), writes)?;
            self.contents.copies.entry(place.clone()).or_default().remove(&spec.name);
        }
        self.set_aside(host, &standby(copy)).map_err(|error| failed(&error))?;
        self.observe(host);
        let names = volumes.values().map(|volume| volume.name.clone()).collect();
        self.commit_standby(host, StandbyEvent::TookOver(names, *number))
    }

    /// Brings the data of a replica to its host, before its container is created.
    pub(crate) fn fetch_data(&mut self, host: usize, run: &RunReplica) -> Result<(), Failure> {
        run.continues
            .iter()
            .try_for_each(|promotion| self.take_over(host, &run.replica.app, promotion))?;
        if run.volumes.values().any(|spec| spec.external && !self.has_volume(host, &spec.name)) {
            return Err("an external volume does not exist".to_owned().into());
        }
        let Some((from, _)) = &run.data_from else { return Ok(()) };
        volumes(run).iter().try_for_each(|volume| self.complete_move(host, volume, from))
    }

    /// Sends an event to a host's core. Fails if the result cannot be persisted.
    pub(super) fn commit_standby(
        &mut self,
        host: usize,
        event: StandbyEvent,
    ) -> Result<(), Failure> {
        self.event(host, Event::Standby(Box::new(event)));
        self.flush(host)
    }

    fn flush(&self, host: usize) -> Result<(), Failure> {
        match self.hosts[host].writes.is_refused() {
            true => Err("cannot write to the store".to_owned().into()),
            false => Ok(()),
        }
    }

    /// Runs one round of the move and standby tasks. Standby copies are only updated if `is_due`.
    pub(crate) fn reconcile_volumes(&mut self, host: usize, is_due: bool) {
        let wall = self.wall(host);
        let Some(core) = self.hosts[host].core.as_ref().filter(|_| self.can_reach(host, host))
        else {
            return;
        };
        let (found, arrivals) = (work(&core.view(), wall), moves::arrivals(&core.view()));
        let cancelled = handover::cancelled(&core.view());
        let before = self.hosts[host].engine.volumes().unwrap_or_default();
        for name in cancelled {
            self.delete_volume(host, &moves::incoming(&name)).expect("no container mounts a copy");
        }
        for (Move { app, key, spec, from, .. }, address) in arrivals {
            let volume = request(&app, &key, spec);
            // The next round tries again.
            let _ = match address {
                Some(_) => self.complete_move(host, &volume, &from).is_ok(),
                None => self.set_aside(host, &moves::incoming(&volume.spec.name)).is_ok(),
            };
        }
        for (app, promotion) in &found.takeovers {
            _ = self.take_over(host, app, promotion);
        }
        for name in found.orphaned {
            self.set_aside(host, &standby(&name)).expect("no container mounts a copy");
            _ = self.commit_standby(host, StandbyEvent::Removed(name));
        }
        for name in found.unneeded {
            self.delete_volume(host, &standby(&name)).expect("no container mounts a copy");
            _ = self.commit_standby(host, StandbyEvent::Removed(name));
        }
        for Former { spec, number, .. } in found.former {
            // Its old container may not be gone yet.
            if self.set_aside(host, &spec.name).is_ok() {
                _ = self.commit_standby(host, StandbyEvent::TookOver([spec.name].into(), number));
            }
        }
        for order in found.orders.into_iter().filter(|_| is_due) {
            self.update_copy(host, order);
        }
        if self.hosts[host].engine.volumes().unwrap_or_default() != before {
            self.observe(host);
        }
    }

    fn update_copy(&mut self, host: usize, order: Order) {
        let Order { app, name, volumes, leftovers, from, number, .. } = order;
        let read =
            |volume: &String| Some((volume.clone(), self.read(host, &from, volume, false).ok()?));
        let Some(parts) = volumes.iter().map(read).collect() else { return };
        let spec = VolumeSpec { name: standby(&name), ..VolumeSpec::default() };
        let volume = CreateVolume { app: app.to_string(), key: "muster:standby".to_owned(), spec };
        self.hosts[host].engine.ensure_volume(&volume).expect("the engine runs");
        let before = self.contents.copies.insert((host, standby(&name)), parts).unwrap_or_default();
        let leftovers = before.into_iter().filter(|(volume, _)| leftovers.contains(volume));
        self.contents.aside.extend(leftovers.map(|(_, writes)| (host, writes)));
        let at = self.wall(self.index[&from]);
        let copy = StandbyCopy::new(volumes, from, at, number);
        _ = self.commit_standby(host, StandbyEvent::Copied(name, copy));
    }
}
