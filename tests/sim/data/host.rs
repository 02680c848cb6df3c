//! The host of the agent's steps: a fake engine with [`Contents`](super::contents::Contents), and the real core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use muster_data_steps::{Content, Host, Place, StoredCopy};
use muster_docker::{CreateVolume, EngineError, Labelled};
use muster_logic::core::{Core, Event};
use muster_logic::volumes::aside::{APP, Reason, SetAsideVolume, split};
use muster_logic::volumes::moves::{destination, is_sealed};
use muster_model::{
    ContainerState, CopyLog, DataChecksum, Failure, HostId, StandbyCopy, VolumeSpec, WallSeconds,
    is_path_name,
};

use super::agent::Agent;
use super::contents::{Writes, data_of, standby};
use crate::simulator::world::World;

const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

const START_DELAY_MAX: Duration = Duration::from_secs(1);

/// Longest time that a copy between hosts takes.
const FETCH_MILLIS_MAX: u64 = 400;

/// Releases a name when it is dropped.
pub(crate) struct Lock(Arc<Mutex<BTreeSet<String>>>, String);

impl Drop for Lock {
    fn drop(&mut self) {
        self.0.lock().unwrap().remove(&self.1);
    }
}

/// An owned [`Place`]: the standby copy, if it is in one, and the volume.
struct Folder(Option<String>, String);

impl From<Place<'_>> for Folder {
    fn from(place: Place<'_>) -> Self {
        match place {
            Place::Volume(name) => Self(None, name.to_owned()),
            Place::Part { copy, volume } => Self(Some(standby(copy)), volume.to_owned()),
        }
    }
}

fn failed(error: EngineError) -> Failure {
    error.to_string().into()
}

/// Returns true for a folder that services mount.
fn is_original(name: &str) -> bool {
    is_path_name(name) && destination(name).is_none() && split(name).is_none()
}

pub(super) fn check(holds: bool, otherwise: &str) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(otherwise.to_owned().into()) }
}

impl World {
    fn files(&self, host: usize, Folder(copy, name): &Folder) -> Result<Option<&Writes>, Failure> {
        check(self.has_volume(host, copy.as_ref().unwrap_or(name)), "there is no such volume")?;
        let files = match copy {
            Some(copy) => self
                .contents
                .copies
                .get(&(host, copy.clone()))
                .and_then(|(_, parts)| parts.get(name)),
            None => self.contents.volumes.get(&(host, name.clone())),
        };
        Ok(files.filter(|_| !self.contents.lacks_disk(host, name)))
    }

    /// Renames a folder away.
    fn take_files(&mut self, host: usize, folder: &Folder) -> Result<Writes, Failure> {
        let Folder(copy, name) = folder;
        self.files(host, folder)?;
        check(!self.contents.lacks_disk(host, name), "the disk is missing")?;
        check(!self.contents.bad_disks.contains(&host), "input/output error")?;
        let files = match copy {
            Some(copy) => self
                .contents
                .copies
                .get_mut(&(host, copy.clone()))
                .and_then(|(_, parts)| parts.remove(name)),
            None => self.contents.volumes.remove(&(host, name.clone())),
        };
        Ok(files.unwrap_or_default())
    }

    fn move_aside(&mut self, host: usize, folder: &Folder) -> Result<(), Failure> {
        check(folder.0.is_some() || !self.is_mounted(host, &folder.1), "a container is using it")?;
        let files = self.take_files(host, folder)?;
        self.contents.aside.push((host, files));
        Ok(())
    }

    fn path_conflict(&self, host: usize, path: &str) -> Option<String> {
        let reason = match self.contents.lacks_disk(host, path) {
            true => Some("is on a disk that is not mounted"),
            false => (!self.contents.of(host, path).is_empty()).then_some("already exists"),
        };
        reason.map(str::to_owned)
    }
}

impl Host for Agent {
    type Lock = Lock;

    async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Core) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        Ok(self.call(|world, host| query(world.hosts[host].core())).await)
    }

    async fn commit(&self, event: Event) -> Result<(), Failure> {
        self.write(|world, host| world.commit(host, event)).await
    }

    async fn observe(&self) {
        self.call(World::observe).await;
    }

    async fn now(&self) -> WallSeconds {
        self.call(|world, host| world.wall(host)).await
    }

    async fn sleep(&self, time: Duration) {
        self.call_and_wait(time, |_, _| ()).await;
    }

    async fn lock(&self, name: &str, timeout: Duration) -> Result<Lock, Failure> {
        let mut waited = Duration::ZERO;
        while !self.locks.lock().unwrap().insert(name.to_owned()) {
            check(waited < timeout, "it is already being copied")?;
            self.sleep(LOCK_POLL_INTERVAL).await;
            waited += LOCK_POLL_INTERVAL;
        }
        Ok(Lock(Arc::clone(&self.locks), name.to_owned()))
    }

    async fn volumes(&self) -> Result<Vec<Labelled>, Failure> {
        self.call(|world, host| world.hosts[host].engine.volumes().map_err(failed)).await
    }

    async fn exists(&self, name: &str) -> Result<bool, Failure> {
        let name = name.to_owned();
        self.call(move |world, host| {
            let is_listed = world.hosts[host].engine.volume(&name).map_err(failed)?.is_some();
            let is_original = is_original(&name);
            Ok(is_listed && (!is_original || world.files(host, &Folder(None, name))?.is_some()))
        })
        .await
    }

    async fn content(&self, place: Place<'_>) -> Result<Content, Failure> {
        let folder = Folder::from(place);
        let content =
            |files: &Writes| if files.is_empty() { Content::Empty } else { Content::Files };
        self.call(move |world, host| Ok(world.files(host, &folder)?.map_or(Content::Gone, content)))
            .await
    }

    async fn has_files(&self, volume: &str) -> Result<bool, Failure> {
        Ok(self.checksum(volume).await?.n_files > 0)
    }

    async fn checksum(&self, volume: &str) -> Result<DataChecksum, Failure> {
        let folder = Folder::from(Place::Volume(volume));
        let sum = |files: &Writes| DataChecksum {
            n_files: files.len() as u64,
            hash: files.iter().copied().map(u64::from).sum(),
        };
        self.call(move |world, host| Ok(world.files(host, &folder)?.map(sum).unwrap_or_default()))
            .await
    }

    async fn users(&self, name: &str) -> Result<BTreeSet<String>, Failure> {
        let name = name.to_owned();
        self.call(move |world, host| {
            let engine = &world.hosts[host].engine;
            // Docker lists a container once its start has returned, but the fake engine takes a moment longer.
            let all = engine
                .containers()
                .map_err(failed)?
                .into_iter()
                .chain(engine.truth(world.now + START_DELAY_MAX));
            let users = all.filter(|container| {
                container.state == ContainerState::Running
                    && engine
                        .made(&container.id)
                        .is_some_and(|made| data_of(made).any(|own| own == name))
            });
            Ok(users.map(|container| container.name).collect())
        })
        .await
    }

    async fn create(&self, volume: &CreateVolume) -> Result<(), Failure> {
        let volume = volume.clone();
        self.write(move |world, host| {
            let name = &volume.spec.name;
            let is_new = !world.has_volume(host, name);
            check(!world.contents.lacks_disk(host, name), "the disk is missing")?;
            check(!is_new || world.path_conflict(host, name).is_none(), "it already exists")?;
            world.hosts[host].engine.ensure_volume(&volume).map_err(failed)?;
            if is_new || is_path_name(name) {
                world.contents.volumes.entry((host, name.clone())).or_default();
            }
            Ok(())
        })
        .await
    }

    async fn remove(&self, name: &str) -> Result<(), Failure> {
        let name = name.to_owned();
        self.write(move |world, host| {
            let is_original = is_original(&name);
            check(!world.contents.lacks_disk(host, &name), "the disk is missing")?;
            check(!is_original || world.contents.of(host, &name).is_empty(), "it is not empty")?;
            world.delete_volume(host, &name).map(drop).map_err(failed)
        })
        .await
    }

    async fn rename(&self, from: Place<'_>, to: &str) -> Result<(), Failure> {
        let (from, to) = (Folder::from(from), Folder(None, to.to_owned()));
        self.write(move |world, host| {
            check(world.files(host, &from)?.is_some(), "there is no such folder")?;
            check(world.files(host, &to)?.is_none_or(Writes::is_empty), "it is not empty")?;
            let files = world.take_files(host, &from)?;
            world.contents.volumes.insert((host, to.1), files);
            Ok(())
        })
        .await
    }

    async fn adopt(&self, _: &str) -> Result<(), Failure> {
        // Simulated disks have no identity: they are either there or not.
        self.write(|_, _| Ok(())).await
    }

    async fn set_content_aside(
        &self,
        (original, place): (&str, Place<'_>),
        reason: Reason,
        at: WallSeconds,
    ) -> Result<(), Failure> {
        // Only these local copies are ever read again, so the others need no name.
        if reason == Reason::Moved && is_path_name(original) {
            let name = SetAsideVolume { original: original.to_owned(), reason, at }.name();
            let spec = VolumeSpec { name: name.clone(), ..VolumeSpec::default() };
            self.create(&CreateVolume { app: APP.to_owned(), key: reason.key().to_owned(), spec })
                .await?;
            return self.rename(place, &name).await;
        }
        let folder = Folder::from(place);
        self.write(move |world, host| world.move_aside(host, &folder)).await
    }

    async fn set_aside(&self, name: &str, reason: Reason, at: WallSeconds) -> Result<(), Failure> {
        if self.exists(name).await? {
            self.set_content_aside((name, Place::Volume(name)), reason, at).await?;
            self.remove(name).await?;
        }
        Ok(())
    }

    async fn make_room(&self, name: &str, reason: Reason, at: WallSeconds) -> Result<(), Failure> {
        if self.exists(name).await? {
            self.set_content_aside((name, Place::Volume(name)), reason, at).await?;
        }
        Ok(())
    }

    async fn fetch(
        &self,
        (from, name): (&HostId, &str),
        into: &str,
        is_final: bool,
    ) -> Result<(), Failure> {
        let (from, name, into) = (from.clone(), name.to_owned(), into.to_owned());
        let (source, copy) = (from.clone(), into.clone());
        let begin = move |world: &mut World, host: usize| {
            let (index, files) = (world.index[&source], world.read(host, &source, &name)?);
            let is_sealed =
                is_sealed(&world.hosts[index].core().view(), &name, &world.hosts[host].id);
            check(!is_final || is_sealed && !world.is_mounted(index, &name), "it is not sealed")?;
            // The copy is torn until the end.
            world.contents.volumes.entry((host, copy)).or_default().pop_first();
            Ok::<_, Failure>((
                files,
                world.rng.below(FETCH_MILLIS_MAX),
                world.hosts[index].incarnation,
            ))
        };
        let (files, millis, incarnation) = self.call(begin).await?;
        self.sleep(Duration::from_millis(millis)).await;
        self.write(move |world, host| {
            let source = world.index[&from];
            let is_connected =
                world.can_reach(host, source) && world.hosts[source].incarnation == incarnation;
            check(is_connected && !world.hosts[host].is_disk_full, "the copy was interrupted")?;
            check(world.files(host, &Folder(None, into.clone()))?.is_some(), "the folder is gone")?;
            world.contents.volumes.insert((host, into), files);
            Ok(())
        })
        .await
    }

    async fn check_room(&self, _: &str, _: &str) -> Result<(), Failure> {
        // No simulated folder is a mount point.
        Ok(())
    }

    async fn conflict(&self, path: &str) -> Result<Option<String>, Failure> {
        let path = path.to_owned();
        Ok(self.call(move |world, host| world.path_conflict(host, &path)).await)
    }

    async fn release(&self, path: &str) -> Result<(), Failure> {
        let path = path.to_owned();
        self.write(move |world, host| world.hosts[host].engine.remove_volume(&path).map_err(failed))
            .await
    }

    async fn lacks_disk(&self, path: &str) -> Result<bool, Failure> {
        let path = path.to_owned();
        Ok(self.call(move |world, host| world.contents.lacks_disk(host, &path)).await)
    }

    async fn mark_moved(&self, _: &str, _: String) -> Result<(), Failure> {
        // The marker only stops other programs.
        Ok(())
    }

    async fn complete_update(&self, name: &str) -> Result<Option<StandbyCopy>, Failure> {
        let name = standby(name);
        let read = move |world: &mut World, host| {
            world.contents.copies.get(&(host, name)).map(|(state, _)| state.clone())
        };
        Ok(self.call(read).await)
    }

    async fn present_parts(&self, name: &str) -> Result<Option<StandbyCopy>, Failure> {
        let name = name.to_owned();
        Ok(self.call(move |world, host| world.contents.present_parts(host, &name)).await)
    }

    async fn stored_copy(&self, name: &str) -> Result<Option<StoredCopy>, Failure> {
        let Some(state) = self.complete_update(name).await? else { return Ok(None) };
        let present = self.present_parts(name).await?.map(|it| it.volumes).unwrap_or_default();
        Ok(Some(StoredCopy { state, present, damage: BTreeMap::new() }))
    }

    async fn check_log(
        &self,
        _: &str,
        copy: &StandbyCopy,
        log: &CopyLog,
    ) -> Result<Option<String>, Failure> {
        let (from, session) = (copy.from.clone(), log.session);
        Ok(self.call(move |world, host| world.postgres.check_log(host, from, session)).await)
    }

    async fn install_logs(
        &self,
        name: &str,
        copy: &StandbyCopy,
        parts: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Option<String>>, Failure> {
        if copy.logs.is_empty() {
            return Ok(BTreeMap::new());
        }
        let (name, copy, parts) = (name.to_owned(), copy.clone(), parts.clone());
        Ok(self.call(move |world, host| world.install_logs(host, (&name, &copy), &parts)).await)
    }

    async fn remove_copy(&self, name: &str) -> Result<(), Failure> {
        self.remove(&standby(name)).await
    }
}
