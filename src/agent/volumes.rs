//! Moves volumes to this host. While containers are still using the original, its content is copied into a temporary
//! volume. Once they have stopped, the remaining changes are copied, and the content moves to a volume with the actual
//! name. So that volume is always complete.

mod admin;
pub(crate) mod backups;
mod clones;
pub(super) mod expiry;
mod fetch;
mod files;
pub(crate) mod folders;
pub(crate) mod incoming_moves;
pub(crate) mod locate;
pub(crate) mod missing;
pub(crate) mod protection;
mod recovery;
pub(crate) mod send;
pub(crate) mod shares;
pub(crate) mod snapshots;
pub(crate) mod standby;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_sync::{Pass, Progress as Copied};
use tokio::time::Instant;
use tokio_util::io::SyncIoBridge;

use super::rpc::{StreamHeader, encode};
use crate::event_loop::core_handle::CoreHandle;
use crate::event_loop::progress::Progress;
use muster_docker::{CreateVolume, VolumeInfo};
use muster_doctor::space_of;
use muster_logic::core::{Event, StandbyEvent};
use muster_logic::host::operation::Failure;
use muster_logic::volumes::moves;
use muster_model::{HostId, Reach, VolumeSpec, WallSeconds, is_path_name, is_within};
use muster_storage::aside::{Reason, set_aside};
use muster_storage::folders::Folders;
use muster_storage::size::disk_usage;
use muster_storage::start_gate::StartGate;
use muster_storage::{Storage, aside, blocking, content, find, request, write_failure};
use muster_swarm::{RecvStream, SendStream, Transport};

pub(crate) const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Maximum wait for an interrupted copy of a volume. A connection to a failed host times out sooner.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the progress of a copy is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// Copies volumes from other hosts to this one.
#[derive(Debug)]
pub(super) struct Mover {
    storage: Storage,
    transport: Transport,
    /// Names of the volumes that are being copied.
    busy: Mutex<BTreeSet<String>>,
    /// The containers that are starting.
    pub(super) starts: StartGate,
}

/// Prevents other copies of a volume until it is dropped.
pub(super) struct CopyGuard<'m> {
    mover: &'m Mover,
    name: String,
}

impl Drop for CopyGuard<'_> {
    fn drop(&mut self) {
        self.mover.busy().remove(&self.name);
    }
}

impl Mover {
    fn busy(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Mover {
    pub(super) fn new(storage: Storage, transport: Transport) -> Self {
        Self { storage, transport, busy: Mutex::default(), starts: StartGate::default() }
    }

    /// Prevents other copies of a volume.
    ///
    /// # Errors
    ///
    /// If one is in progress.
    pub(super) fn try_lock(&self, name: &str) -> Result<CopyGuard<'_>, Failure> {
        match self.busy().insert(name.to_owned()) {
            true => Ok(CopyGuard { mover: self, name: name.to_owned() }),
            false => Err(format!("volume `{name}` is already being copied").into()),
        }
    }

    /// Like [`Self::try_lock`], but first waits for a copy in progress.
    ///
    /// # Errors
    ///
    /// If it does not end in time.
    pub(super) async fn lock(
        &self,
        name: &str,
        timeout: Duration,
    ) -> Result<CopyGuard<'_>, Failure> {
        let deadline = Instant::now() + timeout;
        while self.busy().contains(name) && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.try_lock(name)
    }

    /// Returns true if a copy of a volume is in progress.
    pub(super) fn is_copying(&self, name: &str) -> bool {
        self.busy().contains(name)
    }

    /// Returns true if an operation holds the lock on a volume, a path or one of its parents.
    pub(super) fn is_changing(&self, name: &str) -> bool {
        self.busy().iter().any(|busy| is_within(name, busy))
    }

    /// Copies a volume that containers on another host may still be using. If `replace` has the current time, an
    /// existing copy is set aside. The caller holds the lock of the volume.
    ///
    /// # Errors
    ///
    /// If this host already has a volume with this name, or the copy fails. The next attempt continues where this one
    /// stopped.
    #[tracing::instrument(name = "volume", skip_all, fields(id = %volume.spec.name))]
    pub(super) async fn prepare(
        &self,
        volume: &CreateVolume,
        from: &(HostId, SocketAddr),
        replace: Option<WallSeconds>,
    ) -> Result<Arc<Copied>, Failure> {
        tracing::info!(host = %from.0, "copying a volume to this host");
        let name = &volume.spec.name;
        if is_path_name(name) {
            // An entry for an empty or deleted folder must not pass for the complete copy.
            let release = |folders: &Folders, path: &str| match folders.conflict(path)? {
                Some(reason) => Err(io::Error::other(format!("it {reason}"))),
                None => folders.release(path),
            };
            self.storage.on_folder(name, release).await?;
        } else if self.storage.volume(name).await?.is_some() {
            let now = replace.ok_or_else(|| format!("this host already has a volume `{name}`"))?;
            self.replace(volume, now).await?;
        }
        let copied = Arc::new(Copied::default());
        let folder = self.create_incoming(volume).await?;
        self.copy((name, folder.clone()), from, Pass::Early, &copied).await?;
        self.storage.check_room(name, move || disk_usage(&folder).bytes).await?;
        Ok(copied)
    }

    /// Sets the old copy of a volume aside, and starts the new one with its files, so that only the differences are
    /// transferred.
    async fn replace(&self, volume: &CreateVolume, now: WallSeconds) -> Result<(), Failure> {
        let name = &volume.spec.name;
        let all = self.storage.local_volumes(false).await?;
        let Some(old) = all.into_iter().find(|volume| volume.name == *name) else { return Ok(()) };
        if let Some(user) = old.containers.first() {
            return Err(format!(
                "container `{user}` uses volume `{name}` on this host; remove it first"
            )
            .into());
        }
        let folder = find(&self.storage, name).await?.folder;
        let is_short = move || {
            Ok(space_of(&folder).is_some_and(|space| space.free < disk_usage(&folder).bytes))
        };
        if blocking(is_short).await.map_err(|error| write_failure(&error))? {
            return Err(format!(
                "this host has no space to keep its old copy of `{name}`; remove that with `muster \
                 volume rm --host HOST {name}`"
            )
            .into());
        }
        self.remove_incoming(volume).await?;
        let new = self.create_incoming(volume).await?;
        let Some(old) = set_aside(&self.storage, name, Reason::Replaced, now).await? else {
            return Ok(());
        };
        let copy = move || {
            muster_sync::copy(&old, &new, Pass::Early, &Copied::default(), UnixStream::pair()?)
        };
        blocking(copy).await.map_err(|error| write_failure(&error))
    }

    /// Copies the remaining changes of a volume that moves to this host, and of the rest of its set, unless they are
    /// already here. No container may be using them.
    ///
    /// # Errors
    ///
    /// If a copy fails. The next attempt continues where this one stopped.
    #[tracing::instrument(name = "volume", skip_all, fields(id = %volume.spec.name))]
    pub(super) async fn complete(
        &self,
        volume: &CreateVolume,
        from: &(HostId, SocketAddr),
        core: &CoreHandle,
        progress: Option<&Progress>,
    ) -> Result<(), Failure> {
        if volume.spec.reach() != Reach::Host || volume.spec.bound_path().is_some() {
            return Ok(());
        }
        let (name, source) = (volume.spec.name.clone(), from.0.clone());
        let set = core.query(move |core| moves::arriving_with(&core.view(), &name, &source)).await;
        let set = set.map_err(|error| Failure::from(error.message))?.into_iter();
        let set = set.map(|one| request(one.app.as_str(), &one.key, one.spec));
        let set: BTreeMap<String, CreateVolume> =
            set.chain([volume.clone()]).map(|one| (one.spec.name.clone(), one)).collect();
        // Both the start of a container and `arrivals` get here. They lock in the same order.
        let (mut guards, mut copies) = (Vec::new(), Vec::new());
        for name in set.keys() {
            guards.push(self.lock(name, COPY_TIMEOUT).await?);
        }
        for volume in set.values() {
            let copy = self.final_sync(volume, from, progress).await?;
            copies.extend(copy.map(|folder| (volume, folder)));
        }
        for (volume, folder) in copies.iter().cloned() {
            self.storage.check_room(&volume.spec.name, move || disk_usage(&folder).bytes).await?;
        }
        for (volume, _) in &copies {
            // First, so that no two hosts ever name each other for a complete volume.
            commit(core, StandbyEvent::Arrived(volume.spec.name.clone())).await?;
        }
        for (volume, folder) in copies {
            self.install(volume, folder).await?;
            tracing::info!(volume = volume.spec.name, host = %from.0, "moved a volume to this host");
        }
        Ok(())
    }

    /// Completes the temporary volume of a move, and returns its folder. Returns `None` if it has been installed.
    async fn final_sync(
        &self,
        volume: &CreateVolume,
        from: &(HostId, SocketAddr),
        progress: Option<&Progress>,
    ) -> Result<Option<PathBuf>, Failure> {
        let name = &volume.spec.name;
        if !self.has_content(volume).await? && self.storage.volume(name).await?.is_some() {
            if self.find_incoming(volume).await?.is_some() {
                // The agent died right after the rename.
                self.storage.adopt(name).await?;
            }
            return self.remove_incoming(volume).await.map(|()| None);
        }
        let copied = Arc::new(Copied::default());
        let folder = self.create_incoming(volume).await?;
        let copy = self.copy((name, folder.clone()), from, Pass::Last, &copied);
        tokio::pin!(copy);
        let mut report = tokio::time::interval(PROGRESS_INTERVAL);
        loop {
            // Both branches are cancel-safe: the copy is only pinned here.
            tokio::select! {
                result = &mut copy => return result.map(|()| Some(folder)),
                _ = report.tick() => {}
            }
            if let Some(progress) = progress {
                progress.report_received(describe_progress(name, &copied)).await;
            }
        }
    }

    /// Moves the complete content of the temporary volume to the actual one, and removes the temporary one.
    async fn install(&self, volume: &CreateVolume, copy: PathBuf) -> Result<(), Failure> {
        let content = content(&volume.spec.name, copy).await?;
        self.storage.ensure_volume(volume).await?;
        self.storage.rename(content, find(&self.storage, &volume.spec.name).await?.folder).await?;
        self.storage.adopt(&volume.spec.name).await?;
        self.remove_incoming(volume).await
    }

    /// Creates a volume with the files that `write` puts into its folder. Until they are complete, they are in the
    /// temporary volume.
    ///
    /// # Errors
    ///
    /// If this host already has a volume with this name, or `write` fails.
    pub(super) async fn fill(
        &self,
        volume: &CreateVolume,
        write: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Failure> {
        let name = &volume.spec.name;
        if is_path_name(name) {
            return Err(format!("invalid volume name `{name}`").into());
        }
        let _guard = self.try_lock(name)?;
        self.storage.verify(name).await?;
        if self.storage.volume(name).await?.is_some() {
            let is_empty = aside::is_empty(&find(&self.storage, name).await?.folder).await?;
            if !is_empty || !self.has_content(volume).await? {
                return Err(format!("this host already has a volume `{name}`").into());
            }
            // The agent was stopped before it could move the files there.
            self.storage.remove_volume(name).await?;
        }
        self.remove_incoming(volume).await?;
        let folder = self.create_incoming(volume).await?;
        let path = folder.clone();
        if let Err(error) = blocking(move || write(&path)).await {
            self.remove_incoming(volume).await?;
            return Err(write_failure(&error));
        }
        self.install(volume, folder).await
    }

    /// Returns the temporary volume of a copy. A volume of the user with that name has other labels, and does not
    /// count.
    async fn find_incoming(&self, volume: &CreateVolume) -> Result<Option<VolumeInfo>, Failure> {
        let name = moves::incoming(&volume.spec.name);
        let all = self.storage.volumes().await?;
        match all
            .iter()
            .any(|one| one.name == name && one.app == volume.app && one.key == volume.key)
        {
            true => Ok(self.storage.volume(&name).await?),
            false => Ok(None),
        }
    }

    /// Returns true if there is a temporary volume whose content has not moved to the actual one yet.
    async fn has_content(&self, volume: &CreateVolume) -> Result<bool, Failure> {
        let Some(copy) = self.find_incoming(volume).await? else { return Ok(false) };
        if is_path_name(&volume.spec.name)
            && self.storage.volume(&volume.spec.name).await?.is_some()
        {
            // A single file leaves its folder behind.
            return Ok(!aside::is_empty(&copy.folder).await?);
        }
        tokio::fs::try_exists(&copy.folder).await.map_err(|error| write_failure(&error))
    }

    /// Creates the temporary volume of a copy if it does not exist. Returns its folder.
    async fn create_incoming(&self, volume: &CreateVolume) -> Result<PathBuf, Failure> {
        let name = moves::incoming(&volume.spec.name);
        let spec = VolumeSpec { name: name.clone(), ..volume.spec.clone() };
        self.storage.ensure_volume(&CreateVolume { spec, ..volume.clone() }).await?;
        if self.find_incoming(volume).await?.is_none() {
            return Err(
                format!("the copy needs the name `{name}`, but another volume has it").into()
            );
        }
        let folder = find(&self.storage, &name).await?.folder;
        tokio::fs::create_dir_all(&folder).await.map_err(|error| write_failure(&error))?;
        Ok(folder)
    }

    async fn remove_incoming(&self, volume: &CreateVolume) -> Result<(), Failure> {
        if self.find_incoming(volume).await?.is_some() {
            self.storage.remove_volume(&moves::incoming(&volume.spec.name)).await?;
        }
        Ok(())
    }

    /// Opens the content of a volume on another host.
    pub(super) async fn open(
        &self,
        name: &str,
        (host, address): &(HostId, SocketAddr),
        pass: Pass,
    ) -> Result<(SyncIoBridge<RecvStream>, SyncIoBridge<SendStream>), Failure> {
        let header = StreamHeader::Volume { name: name.to_owned(), last: pass == Pass::Last };
        let opened = self.transport.open(host, *address, encode(&header)).await;
        let (send, receive) = opened.map_err(|error| Failure::from(error.to_string()))?;
        Ok((SyncIoBridge::new(receive), SyncIoBridge::new(send)))
    }

    /// Updates a folder with the content of a volume on another host.
    pub(super) async fn copy(
        &self,
        (name, folder): (&str, PathBuf),
        host: &(HostId, SocketAddr),
        pass: Pass,
        copied: &Arc<Copied>,
    ) -> Result<(), Failure> {
        let link = self.open(name, host, pass).await?;
        let copied = Arc::clone(copied);
        let copy = move || muster_sync::receive(&folder, pass, link, &copied);
        blocking(copy).await.map_err(|error| format!("cannot copy volume `{name}`: {error}").into())
    }
}

fn describe_progress(name: &str, copied: &Copied) -> String {
    let [done, total] =
        [&copied.done, &copied.total].map(|bytes| bytes.load(Ordering::Relaxed) / 1_000_000);
    format!("copying volume `{name}`: {done} of {total} MB")
}

/// Returns once the core has written the news to the disk.
async fn commit(core: &CoreHandle, event: StandbyEvent) -> Result<(), String> {
    core.commit(Event::Standby(Box::new(event))).await.map_err(|error| error.message)
}
