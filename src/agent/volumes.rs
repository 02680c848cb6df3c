//! Moves volumes to this host. While containers are still using the original, its content is copied into a temporary
//! volume. Once they have stopped, the remaining changes are copied, and the content moves to a volume with the actual
//! name. So that volume is always complete.

mod admin;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_sync::{Pass, Progress as Copied};
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;
use tokio_util::io::SyncIoBridge;

use super::progress::Progress;
use super::rpc::{Header, encode};
use crate::docker::{CreateVolume, Engine, VolumeInfo};
use crate::logic::operation::Failure;
use crate::model::{HostId, Reach, VolumeSpec};
use crate::swarm::{RecvStream, SendStream, Transport};

/// Suffix for the name of the temporary volume.
const INCOMING: &str = ".incoming";
/// Suffix for the name of the copy that a backup or restore uses.
const SAVED: &str = ".backup";
/// Maximum wait for another copy of a volume. A connection to a failed host times out sooner.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time to wait until the containers of a volume have stopped.
pub(super) const STOP: Duration = Duration::from_secs(300);
/// Polling interval for both.
const LOOK: Duration = Duration::from_millis(100);
/// How often the progress of a copy is reported.
const REPORT: Duration = Duration::from_secs(3);

/// Copies volumes from other hosts to this one.
#[derive(Debug)]
pub(super) struct Mover<E> {
    engine: Arc<E>,
    transport: Transport,
    /// Names of the volumes that are being copied.
    busy: Mutex<BTreeSet<String>>,
}

/// Prevents other copies of a volume until it is dropped.
pub(super) struct Turn<'m, E> {
    mover: &'m Mover<E>,
    name: String,
}

impl<E> Drop for Turn<'_, E> {
    fn drop(&mut self) {
        self.mover.busy().remove(&self.name);
    }
}

impl<E> Mover<E> {
    fn busy(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<E: Engine> Mover<E> {
    pub(super) fn new(engine: Arc<E>, transport: Transport) -> Self {
        Self { engine, transport, busy: Mutex::default() }
    }

    /// Prevents other copies of a volume.
    ///
    /// # Errors
    ///
    /// If one is in progress.
    pub(super) fn turn(&self, name: &str) -> Result<Turn<'_, E>, Failure> {
        match self.busy().insert(name.to_owned()) {
            true => Ok(Turn { mover: self, name: name.to_owned() }),
            false => Err(format!("volume `{name}` is already being copied").into()),
        }
    }

    /// Like [`Self::turn`], but first waits for a copy in progress. One from a failed host ends with its connection.
    ///
    /// # Errors
    ///
    /// If it does not end in time.
    pub(super) async fn wait_for_turn(&self, name: &str) -> Result<Turn<'_, E>, Failure> {
        let deadline = Instant::now() + TURN_TIMEOUT;
        while self.busy().contains(name) && Instant::now() < deadline {
            tokio::time::sleep(LOOK).await;
        }
        self.turn(name)
    }

    /// Returns true for the temporary volume of a copy in progress.
    pub(super) fn is_copying(&self, name: &str) -> bool {
        let name = name.strip_suffix(INCOMING).or_else(|| name.strip_suffix(SAVED));
        name.is_some_and(|name| self.busy().contains(name))
    }

    /// Copies a volume that containers on another host may still be using. With `replace`, updates an existing copy.
    ///
    /// # Errors
    ///
    /// If this host already has a volume with this name, or the copy fails. The next attempt continues where this one
    /// stopped.
    pub(super) async fn prepare(
        &self,
        volume: &CreateVolume,
        from: &(HostId, SocketAddr),
        replace: bool,
    ) -> Result<Arc<Copied>, Failure> {
        let name = &volume.spec.name;
        let _turn = self.turn(name)?;
        let incoming = incoming(volume);
        if let Some(old) = self.engine.volume(name).await? {
            if !replace {
                return Err(format!("this host already has a volume `{name}`").into());
            }
            if let Some(user) = self.engine.volume_users(name).await?.first() {
                return Err(format!("container `{user}` uses volume `{name}` on this host").into());
            }
            // Start with the old copy, so that only the differences are transferred.
            self.engine.remove_volume(&incoming.spec.name).await?;
            let new = self.create(&incoming).await?;
            rename(old.folder, new.folder).await?;
            // Docker Compose may have created it.
            self.engine.discard_volume(name).await?;
        }
        let copied = Arc::new(Copied::default());
        let folder = self.create(&incoming).await?.folder;
        self.copy((name, folder), from, Pass::Early, &copied).await?;
        Ok(copied)
    }

    /// Copies the remaining changes of a volume that moves to this host, unless it is already here. No container may be
    /// using it.
    ///
    /// # Errors
    ///
    /// If the copy fails. The next attempt continues where this one stopped.
    pub(super) async fn complete(
        &self,
        volume: &CreateVolume,
        from: &(HostId, SocketAddr),
        progress: &Progress,
    ) -> Result<(), Failure> {
        if volume.spec.reach() != Reach::Host || volume.spec.bound_path().is_some() {
            return Ok(());
        }
        let name = &volume.spec.name;
        let _turn = self.turn(name)?;
        let incoming = incoming(volume);
        let copy = self.engine.volume(&incoming.spec.name).await?;
        let is_begun = match copy {
            Some(copy) => tokio::fs::try_exists(&copy.folder).await.unwrap_or(true),
            None => false,
        };
        if is_begun || self.engine.volume(name).await?.is_none() {
            let copied = Arc::new(Copied::default());
            let folder = self.create(&incoming).await?.folder;
            let copy = self.copy((name, folder.clone()), from, Pass::Last, &copied);
            tokio::pin!(copy);
            let mut report = tokio::time::interval(REPORT);
            loop {
                // Both branches are cancel-safe: the copy is only pinned here.
                tokio::select! {
                    result = &mut copy => break result?,
                    _ = report.tick() => progress.tell_received(words(name, &copied)).await,
                }
            }
            self.install(volume, folder).await?;
            tracing::info!(volume = name, host = %from.0, "moved a volume to this host");
            return Ok(());
        }
        self.engine.remove_volume(&incoming.spec.name).await.map_err(Failure::from)
    }

    /// Moves the complete content of the temporary volume to the actual one, and removes the temporary one.
    async fn install(&self, volume: &CreateVolume, content: PathBuf) -> Result<(), Failure> {
        self.engine.ensure_volume(volume).await?;
        rename(content, self.find(&volume.spec.name).await?.folder).await?;
        self.engine.remove_volume(&incoming(volume).spec.name).await.map_err(Failure::from)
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
        let _turn = self.turn(name)?;
        let incoming = incoming(volume);
        if self.engine.volume(name).await?.is_some() {
            let begun = self.engine.volume(&incoming.spec.name).await?;
            if !begun.is_some_and(|begun| begun.folder.is_dir()) {
                return Err(format!("this host already has a volume `{name}`").into());
            }
            // The agent was stopped before it could move the files there.
            self.engine.remove_volume(name).await?;
        }
        self.engine.remove_volume(&incoming.spec.name).await?;
        let folder = self.create(&incoming).await?.folder;
        let place = folder.clone();
        let written = tokio::task::spawn_blocking(move || write(&place)).await;
        let written = written.unwrap_or_else(|error| Err(io::Error::other(error)));
        if let Err(error) = written {
            self.engine.remove_volume(&incoming.spec.name).await?;
            return Err(failed(&error));
        }
        self.install(volume, folder).await
    }

    /// Creates a volume if it does not exist, and its folder.
    async fn create(&self, volume: &CreateVolume) -> Result<VolumeInfo, Failure> {
        self.engine.ensure_volume(volume).await?;
        let found = self.find(&volume.spec.name).await?;
        tokio::fs::create_dir_all(&found.folder).await.map_err(|error| failed(&error))?;
        Ok(found)
    }

    async fn find(&self, name: &str) -> Result<VolumeInfo, Failure> {
        let found = self.engine.volume(name).await?;
        let found = found.filter(|found| found.folder.is_absolute());
        found.ok_or_else(|| format!("volume `{name}` has no folder on this host").into())
    }

    /// Opens the content of a volume on another host.
    pub(super) async fn open(
        &self,
        name: &str,
        (host, address): &(HostId, SocketAddr),
        pass: Pass,
    ) -> Result<(SyncIoBridge<RecvStream>, SyncIoBridge<SendStream>), Failure> {
        let header = Header::Volume { name: name.to_owned(), last: pass == Pass::Last };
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
        let result = tokio::task::spawn_blocking(copy).await;
        let result = result.unwrap_or_else(|error| Err(io::Error::other(error)));
        result.map_err(|error| format!("cannot copy volume `{name}`: {error}").into())
    }
}

/// Returns the temporary volume for a copy.
fn incoming(volume: &CreateVolume) -> CreateVolume {
    let name = format!("{}{INCOMING}", volume.spec.name);
    CreateVolume { spec: VolumeSpec { name, ..volume.spec.clone() }, ..volume.clone() }
}

/// Returns the name of the temporary volume for a backup or restore.
pub(super) fn saved(name: &str) -> String {
    format!("{name}{SAVED}")
}

/// Describes the progress for users.
fn words(name: &str, copied: &Copied) -> String {
    let [done, total] =
        [&copied.done, &copied.total].map(|bytes| bytes.load(Ordering::Relaxed) / 1_000_000);
    format!("copying volume `{name}`: {done} of {total} MB")
}

fn failed(error: &io::Error) -> Failure {
    Failure::from(format!("cannot write to a volume: {error}"))
}

/// Moves the content of a volume to another, empty one. Both are on the same file system.
pub(super) async fn rename(from: PathBuf, to: PathBuf) -> Result<(), Failure> {
    let rename = move || {
        std::fs::rename(&from, &to)?;
        let parents = [from.parent(), to.parent()];
        // The new names must be on disk before a container writes to the volume.
        parents.into_iter().flatten().try_for_each(|folder| std::fs::File::open(folder)?.sync_all())
    };
    let result = tokio::task::spawn_blocking(rename).await;
    let result = result.unwrap_or_else(|error| Err(io::Error::other(error)));
    result.map_err(|error| failed(&error))
}

/// Sends a volume to another host. If `last` is set, first waits until no container is using it.
pub(super) async fn serve<E: Engine>(
    engine: &E,
    (name, last): (&str, bool),
    mut to: SendStream,
    from: RecvStream,
) {
    let folder = folder(engine, name, last).await;
    let sent = match folder {
        Ok(folder) => {
            let (from, to) = (SyncIoBridge::new(from), SyncIoBridge::new(to));
            let pass = if last { Pass::Last } else { Pass::Early };
            let send = move || send(&folder, pass, from, to);
            tokio::task::spawn_blocking(send).await.unwrap_or_else(|e| Err(io::Error::other(e)))
        }
        Err(reason) => {
            let mut message = Vec::new();
            muster_sync::refuse(&mut message, reason).expect("a vector accepts everything");
            match to.write_all(&message).await {
                Ok(()) => to.shutdown().await,
                Err(error) => Err(error),
            }
        }
    };
    if let Err(error) = sent {
        tracing::info!(volume = name, %error, "cannot send a volume to another host");
    }
}

fn send(
    folder: &Path,
    pass: Pass,
    from: SyncIoBridge<RecvStream>,
    mut to: SyncIoBridge<SendStream>,
) -> io::Result<()> {
    muster_sync::send(folder, pass, from, &mut to)?;
    to.shutdown()
}

/// Returns the folder of a volume.
async fn folder<E: Engine>(engine: &E, name: &str, last: bool) -> Result<PathBuf, String> {
    if last {
        await_release(engine, name, STOP).await?;
    }
    let volume = engine.volume(name).await.map_err(|error| error.sentence())?;
    let folder = volume.map(|volume| volume.folder).filter(|folder| folder.is_absolute());
    folder.ok_or_else(|| "the host has no such volume".to_owned())
}

/// Waits until all containers that use a volume have stopped.
///
/// # Errors
///
/// If a container is still running after `limit`.
pub(super) async fn await_release<E: Engine>(
    engine: &E,
    name: &str,
    limit: Duration,
) -> Result<(), String> {
    await_others(engine, name, &BTreeSet::new(), limit).await
}

/// Like [`await_release`], but some containers may continue to use the volume.
///
/// # Errors
///
/// If another one is still running after `limit`.
pub(super) async fn await_others<E: Engine>(
    engine: &E,
    name: &str,
    accepted: &BTreeSet<String>,
    limit: Duration,
) -> Result<(), String> {
    let until = Instant::now() + limit;
    loop {
        let users = engine.volume_users(name).await.map_err(|error| error.sentence())?;
        match users.difference(accepted).next() {
            None => return Ok(()),
            Some(user) if Instant::now() > until => {
                return Err(format!("container `{user}` still uses it"));
            }
            Some(_) => tokio::time::sleep(LOOK).await,
        }
    }
}
