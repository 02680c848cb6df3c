//! The agent's work on volumes and folders. This file has what the parts share: the locks of volumes, and copying from
//! another host.

mod admin;
pub(crate) mod backups;
mod clones;
pub(super) mod expiry;
pub(crate) mod failback;
mod fetch;
pub(crate) mod files;
pub(crate) mod folders;
mod lease;
mod legacy;
pub(crate) mod local_host;
pub(crate) mod locate;
pub(crate) mod missing;
pub(crate) mod moves;
pub(crate) mod protection;
mod recovery;
pub(crate) mod send;
pub(crate) mod shares;
pub(crate) mod snapshots;
pub(crate) mod standby;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_sync::{Pass, Progress as Copied};
use tokio::time::Instant;
use tokio_util::io::SyncIoBridge;

use super::rpc::{StreamHeader, encode};
use crate::event_loop::core_handle::CoreHandle;
use muster_data_steps::LOCK_TIMEOUT;
use muster_logic::core::{Event, StandbyEvent};
use muster_logic::host::operation::Failure;
use muster_model::{HostId, is_within};
use muster_storage::start_gate::StartGate;
use muster_storage::{Storage, blocking};
use muster_swarm::{RecvStream, SendStream, Transport};

pub(crate) const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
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
pub(crate) struct CopyGuard<'m> {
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

/// Returns once the core has written the news to the disk.
async fn commit(core: &CoreHandle, event: StandbyEvent) -> Result<(), String> {
    core.commit(Event::Standby(Box::new(event))).await.map_err(|error| error.message)
}
