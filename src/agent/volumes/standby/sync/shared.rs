//! What senders and receivers share with each other, and with the rest of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, broadcast, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::event_loop::core_handle::CoreHandle;
use muster_logic::core::{Core, Event, StandbyEvent, SyncEvent};
use muster_model::{Failure, HostId, ReplicaId, SyncNote, database_name};
use muster_swarm::{RecvStream, SendStream};

/// Interval at which this host looks for work.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the stage of a session is read while something waits for it.
pub(super) const STAGE_INTERVAL: Duration = Duration::from_millis(50);
/// How long a start of a server, or a stop of the agent, waits for sessions to end.
pub(super) const END_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) type Link = (SendStream, RecvStream);

/// What the tasks for synchronous replication share.
#[derive(Debug)]
pub(crate) struct Replication {
    /// Cancelled before a planned stop of the agent.
    pub(super) stopping: CancellationToken,
    /// Notified when a session begins to end, so that the witness records that at once.
    pub(crate) ending: Notify,
    /// The standby hosts that have fallen silent.
    pub(super) silent: broadcast::Sender<HostId>,
    /// The sessions that wait for their standby to connect.
    pub(super) awaited: Mutex<BTreeMap<(HostId, u64), oneshot::Sender<Link>>>,
    /// The folders of the logs that are being received.
    pub(super) active: Mutex<BTreeSet<PathBuf>>,
    /// The copies that should be updated early, because their log is long.
    pub(super) long: Mutex<BTreeSet<String>>,
    /// The copies on which a log could not be replayed. The damage may be in the copy instead of the log.
    pub(super) suspect: Mutex<BTreeSet<String>>,
}

impl Replication {
    pub(crate) fn new() -> Self {
        Self {
            stopping: CancellationToken::new(),
            ending: Notify::new(),
            silent: broadcast::Sender::new(16),
            awaited: Mutex::default(),
            active: Mutex::default(),
            long: Mutex::default(),
            suspect: Mutex::default(),
        }
    }

    /// Passes a stream to the session that expects it from this host. Closes any other stream.
    pub(crate) fn accept(&self, from: HostId, session: u64, link: Link) {
        if let Some(awaited) = lock(&self.awaited).remove(&(from, session)) {
            // The session may just have ended.
            _ = awaited.send(link);
        }
    }

    /// Completes when a host stops confirming the log. Commits cannot be released in a container that is paused for it.
    pub(crate) async fn silence_of(&self, host: &HostId) {
        let mut silent = self.silent.subscribe();
        while silent.recv().await.as_ref() != Ok(host) {}
    }

    pub(crate) fn active_logs(&self) -> BTreeSet<PathBuf> {
        lock(&self.active).clone()
    }

    /// Returns true once if the log of a copy is long.
    pub(crate) fn take_long_log(&self, copy: &str) -> bool {
        lock(&self.long).remove(copy)
    }

    /// Returns true once if a copy may be damaged.
    pub(crate) fn take_suspect_copy(&self, copy: &str) -> bool {
        lock(&self.suspect).remove(copy)
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until a container of a replica may start. A new server confirms commits without a standby.
///
/// # Errors
///
/// If other hosts may still take its copy to be in sync.
pub(crate) async fn check_start(core: &CoreHandle, replica: &ReplicaId) -> Result<(), Failure> {
    let name = database_name(&replica.app, &replica.service);
    let key = name.clone();
    let session = core.query(move |core| Some(core.sync()?.ledger.sessions.get(&key)?.id)).await;
    if let Some(id) = session.map_err(|error| error.message)? {
        let note = SyncNote::Interrupted("the server has restarted".to_owned());
        report(core, SyncEvent::End(name, id, note)).await?;
    }
    let replica = replica.clone();
    let may_start = move |core: &Core| core.may_start_server(&replica);
    timeout(END_TIMEOUT, until(core, STAGE_INTERVAL, may_start)).await.map_err(|_| {
        Failure::waiting("waiting for other hosts to record that its copy is behind".to_owned())
    })
}

/// Records that a server is about to commit without a standby. Call this only after checking its data, or a start that
/// fails on a missing disk would block the failover.
///
/// # Errors
///
/// If that cannot be stored.
pub(crate) async fn record_asynchronous(core: &CoreHandle, name: String) -> Result<(), String> {
    let (key, now) = (name.clone(), core.now().wall);
    let is_needed = move |core: &Core| core.must_record_asynchronous(&key, now);
    match core.query(is_needed).await.map_err(|error| error.message)? {
        true => report(core, SyncEvent::Asynchronous(name)).await,
        false => Ok(()),
    }
}

/// Sends an event to the core, and waits until it is on the disk.
pub(super) async fn report(core: &CoreHandle, event: SyncEvent) -> Result<(), String> {
    let event = Event::Standby(Box::new(StandbyEvent::Sync(event)));
    core.commit(event).await.map_err(|error| error.message)
}

/// Waits until a condition holds. Never completes while the agent stops.
pub(super) async fn until(
    core: &CoreHandle,
    interval: Duration,
    condition: impl Fn(&Core) -> bool + Clone + Send + 'static,
) {
    while core.query(condition.clone()).await != Ok(true) {
        sleep(interval).await;
    }
}
