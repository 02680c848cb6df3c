//! Persistent state: records, revisions, network blocks, peers, settings and tokens. Values are JSON, so that fields of
//! newer versions are preserved. Has no in-memory copy and makes no decisions.
//!
//! Every call blocks on disk I/O, so call it only where blocking is allowed. Reading order: [`frame`] and
//! [`format`](mod@format) define the on-disk format, [`journal`] stores tables in such files, and [`folder`] accesses
//! the files.

mod batch;
pub(crate) mod encryption;
mod error;
pub mod fake;
#[cfg_attr(not(target_os = "linux"), path = "store/unsupported.rs")]
mod folder;
mod format;
mod frame;
pub mod journal;
pub(crate) mod state_key;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::encryption::Encryption;
pub use self::error::{ReadError, StoreError};
use self::folder::Folder;
use self::journal::{Batch, Files, Journal, OpenError};
pub use crate::deprecated::store::*;
use muster_model::{HostId, NetworkBlock, Record, RecordKey, SealedRevision, StoreWrite};

/// A table of the journal.
type Table = u8;

const META: Table = 1;
const ROWS: Table = 2;
const REVISIONS: Table = 3;
const BLOCKS: Table = 4;
const PEERS: Table = 5;
pub(super) const TOKENS: Table = 6;

/// A lazy write also waits for the disk if the last synced write is older than this, so that a crash loses seconds, not
/// hours.
const LAZY_SYNC_INTERVAL: Duration = Duration::from_secs(2);
/// Separates the parts of a key. No name contains it.
const SEPARATOR: char = '\0';

/// Whether a write waits for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The data is on disk when the call returns.
    Synced,
    /// The data is on disk after the next synced write. A power failure before that loses all of it.
    Lazy,
}

/// The state read from disk.
#[derive(Debug, Clone, PartialEq)]
pub struct Saved {
    /// Boot epoch, which each start increments on disk.
    pub epoch: u64,
    /// Records of all hosts.
    pub records: Vec<Record>,
    /// Revisions of all apps.
    pub revisions: Vec<SealedRevision>,
    /// Allocated network blocks of this host's subnet.
    pub blocks: Vec<NetworkBlock>,
    /// Other members with their last known addresses.
    pub peers: Vec<(HostId, SocketAddr)>,
    /// Data that had been synced is missing. Other hosts may still have it.
    pub damaged: bool,
    /// Number of entries that this version cannot read, by table. They stay on disk.
    pub unreadable: BTreeMap<&'static str, usize>,
}

/// The store of one agent. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    path: PathBuf,
    /// Not locked together with the state, which a slow disk can block for a long time.
    stats: Arc<WriteStats>,
    state: Mutex<OpenStore>,
}

struct OpenStore {
    journal: Journal<Folder>,
    synced: Instant,
    stats: Arc<WriteStats>,
}

/// Statistics since the store was opened.
#[derive(Debug, Default)]
struct WriteStats {
    writes: AtomicU64,
    syncs: AtomicU64,
    /// Set while changes cannot be written.
    is_failing: AtomicBool,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("path", &self.inner.path).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the store in the folder `path`, or creates it, and increments the boot epoch on disk. Skips damaged data
    /// and reports it in [`Saved::damaged`].
    ///
    /// # Errors
    ///
    /// If the store is completely unreadable, in use, or too new, or the disk fails.
    pub fn open(path: &Path, encryption: &Encryption) -> Result<(Self, Saved), StoreError> {
        let folder = Folder::lock(path).map_err(|cause| disk_error(path, cause))?;
        let folder = folder.ok_or_else(|| StoreError::InUse { path: path.to_owned() })?;
        let opened = Journal::open(folder, encryption.clone());
        let (mut journal, damaged) = opened.map_err(|cause| {
            let path = path.to_owned();
            match cause {
                OpenError::Locked => {
                    let key_file = encryption.key().map(|key| key.file().to_owned());
                    StoreError::Locked { path, key_file: key_file.unwrap_or_default() }
                }
                OpenError::Newer(_) => StoreError::Newer { path, cause },
                OpenError::Unreadable => StoreError::Damaged { path, cause },
                OpenError::Io(cause) => StoreError::Disk { path, cause },
            }
        })?;
        let saved = Saved::begin(&mut journal, damaged).map_err(|cause| cause.at(path))?;
        let stats = Arc::new(WriteStats::default());
        let of_state = Arc::clone(&stats);
        let state = Mutex::new(OpenStore { journal, synced: Instant::now(), stats: of_state });
        Ok((Self { inner: Arc::new(Inner { path: path.to_owned(), stats, state }) }, saved))
    }

    /// Writes records atomically: after a crash, either all or none are present.
    ///
    /// # Errors
    ///
    /// `Disk` if writing fails. The records are then written with those of the next call.
    pub fn write(&self, writes: &[StoreWrite], durability: Durability) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        for write in writes {
            put_write(&mut batch, write);
        }
        let written = self
            .lock()
            .write_with_durability(durability, |journal, sync| journal.write(batch, sync));
        written.map_err(|cause| disk_error(&self.inner.path, cause))
    }

    /// Returns the number of writes since the store was opened, and of those that waited for the disk.
    pub fn counts(&self) -> (u64, u64) {
        let WriteStats { writes, syncs, is_failing: _ } = &*self.inner.stats;
        (writes.load(Ordering::Relaxed), syncs.load(Ordering::Relaxed))
    }

    /// Returns true if the last write failed, for example because the disk is full.
    pub fn is_failing(&self) -> bool {
        self.inner.stats.is_failing.load(Ordering::Relaxed)
    }

    /// Writes records atomically and waits for the disk.
    ///
    /// # Errors
    ///
    /// `Disk` if writing fails; then none of them is stored.
    pub fn write_or_refuse(&self, writes: &[StoreWrite]) -> Result<(), StoreError> {
        self.transact(Durability::Synced, |change| {
            writes.iter().for_each(|write| put_write(&mut change.batch, write));
            Ok(())
        })
    }

    /// Stores the agent's settings, which are opaque here, and waits for the disk.
    ///
    /// # Errors
    ///
    /// `Disk` if writing fails.
    pub fn save_settings(&self, settings: &[u8]) -> Result<(), StoreError> {
        self.transact(Durability::Synced, |change| {
            change.batch.put(META, "settings", settings.to_vec());
            Ok(())
        })
    }

    /// Returns the settings stored by [`Store::save_settings`].
    ///
    /// # Errors
    ///
    /// `Disk` if reading fails.
    pub fn load_settings(&self) -> Result<Option<Vec<u8>>, StoreError> {
        self.lock()
            .journal
            .get(META, "settings")
            .map_err(|cause| disk_error(&self.inner.path, cause))
    }

    /// Runs `work`, writes its changes atomically, and returns its result.
    pub(super) fn transact<T>(
        &self,
        durability: Durability,
        work: impl FnOnce(&mut Transaction<'_>) -> io::Result<T>,
    ) -> Result<T, StoreError> {
        let mut state = self.lock();
        let run = || {
            let mut change = Transaction { journal: &state.journal, batch: Batch::default() };
            let result = work(&mut change)?;
            let batch = change.batch;
            if !batch.is_empty() {
                state.write_with_durability(durability, |journal, sync| {
                    journal.commit(&batch, sync)
                })?;
            }
            Ok(result)
        };
        run().map_err(|cause| disk_error(&self.inner.path, cause))
    }

    fn lock(&self) -> MutexGuard<'_, OpenStore> {
        // A panic under the lock means that a change was not made, which is harmless.
        self.inner.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenStore {
    /// Writes, and waits for the disk if requested or due.
    fn write_with_durability(
        &mut self,
        durability: Durability,
        write: impl FnOnce(&mut Journal<Folder>, bool) -> io::Result<()>,
    ) -> io::Result<()> {
        let sync = match durability {
            Durability::Synced => true,
            Durability::Lazy => self.synced.elapsed() >= LAZY_SYNC_INTERVAL,
        };
        let written = write(&mut self.journal, sync);
        self.stats.is_failing.store(written.is_err(), Ordering::Relaxed);
        written?;
        self.stats.writes.fetch_add(1, Ordering::Relaxed);
        if sync {
            self.stats.syncs.fetch_add(1, Ordering::Relaxed);
            self.synced = Instant::now();
        }
        Ok(())
    }
}

/// A transaction: the current state and the changes to it.
pub(super) struct Transaction<'a> {
    journal: &'a Journal<Folder>,
    /// The changes.
    pub(super) batch: Batch,
}

impl Transaction<'_> {
    /// Returns the value of a key before the change.
    pub(super) fn get(&self, table: Table, key: &str) -> io::Result<Option<Vec<u8>>> {
        self.journal.get(table, key)
    }

    /// Returns all keys and values of a table before the change.
    pub(super) fn scan(&self, table: Table) -> io::Result<Vec<(String, Vec<u8>)>> {
        let entries = self.journal.scan(table);
        entries.map(|entry| entry.map(|(key, value)| (key.to_owned(), value))).collect()
    }
}

fn disk_error(path: &Path, cause: io::Error) -> StoreError {
    StoreError::Disk { path: path.to_owned(), cause }
}

impl Saved {
    /// Reads the state from a journal and increments the boot epoch on disk.
    ///
    /// # Errors
    ///
    /// If an entry has an unexpected format, or an I/O error occurs.
    pub fn begin<F: Files>(journal: &mut Journal<F>, damaged: bool) -> Result<Self, ReadError> {
        let shape = |cause| ReadError::Shape { table: "meta", cause };
        let before = journal.get(META, "epoch")?;
        let before = before.map(|value| serde_json::from_slice::<u64>(&value)).transpose();
        let mut unreadable = BTreeMap::new();
        let saved = Self {
            epoch: before.map_err(shape)?.unwrap_or(0) + 1,
            records: values(journal, ROWS, "rows", &mut unreadable)?,
            revisions: values(journal, REVISIONS, "revisions", &mut unreadable)?,
            blocks: values(journal, BLOCKS, "blocks", &mut unreadable)?,
            peers: values(journal, PEERS, "peers", &mut unreadable)?,
            damaged,
            unreadable,
        };
        let mut batch = Batch::default();
        batch.put(META, "epoch", json(&saved.epoch));
        journal.commit(&batch, true)?;
        Ok(saved)
    }

    /// Returns messages about entries that cannot be read.
    pub fn problems(&self) -> Vec<String> {
        let of_table = |(table, n): (&&str, &usize)| {
            format!("cannot read part of its state on disk: {n} of `{table}`")
        };
        self.unreadable.iter().map(of_table).collect()
    }
}

/// Reads a table and counts the entries that cannot be parsed. They may come from a newer version.
fn values<T: DeserializeOwned, F: Files>(
    journal: &Journal<F>,
    table: Table,
    name: &'static str,
    unreadable: &mut BTreeMap<&'static str, usize>,
) -> io::Result<Vec<T>> {
    let mut values = Vec::new();
    for entry in journal.scan(table) {
        let (key, value) = entry?;
        match std::panic::catch_unwind(|| serde_json::from_slice(&value)).ok() {
            Some(Ok(value)) => values.push(value),
            failed => {
                let (key, error) = (key.replace(SEPARATOR, " "), failed.and_then(Result::err));
                tracing::error!(table = name, key, ?error, "cannot read an entry of the state");
                *unreadable.entry(name).or_default() += 1;
            }
        }
    }
    Ok(values)
}

/// Adds the changes for a record to a batch.
pub fn put_write(batch: &mut Batch, write: &StoreWrite) {
    match write {
        StoreWrite::Record(record) => {
            batch.put(ROWS, &record_key(&record.owner, &record.key), json(record))
        }
        StoreWrite::ForgetRecord { owner, key } => batch.forget(ROWS, &record_key(owner, key)),
        StoreWrite::Revision(revision) => {
            let key = pair(revision.app.as_str(), revision.id().as_str());
            batch.put(REVISIONS, &key, json(revision));
        }
        StoreWrite::ForgetRevision { app, id } => {
            batch.forget(REVISIONS, &pair(app.as_str(), id.as_str()));
        }
        StoreWrite::Block(block) => {
            batch.put(BLOCKS, &pair(block.app.as_str(), block.network.as_str()), json(block));
        }
        StoreWrite::ForgetBlock { app, network } => {
            batch.forget(BLOCKS, &pair(app.as_str(), network.as_str()));
        }
        StoreWrite::Peer { host, address } => {
            batch.put(PEERS, host.as_str(), json(&(host, address)))
        }
        StoreWrite::ForgetPeer { host } => batch.forget(PEERS, host.as_str()),
    }
}

fn record_key(owner: &HostId, key: &RecordKey) -> String {
    match key {
        RecordKey::Host => pair(owner.as_str(), "host"),
        RecordKey::Replicas(app) => pair(&pair(owner.as_str(), "replicas"), app.as_str()),
        RecordKey::Plan(app) => pair(&pair(owner.as_str(), "plan"), app.as_str()),
        RecordKey::Removed(host) => pair(&pair(owner.as_str(), "removed"), host.as_str()),
        RecordKey::Wanted(host) => pair(&pair(owner.as_str(), "wanted"), host.as_str()),
        RecordKey::Operator(id) => pair(&pair(owner.as_str(), "operator"), id.as_str()),
        RecordKey::Measured(app) => pair(&pair(owner.as_str(), "measured"), app.as_str()),
        RecordKey::Asked(app) => pair(&pair(owner.as_str(), "asked"), app.as_str()),
        RecordKey::Provider => pair(owner.as_str(), "provider"),
        RecordKey::Fleet => pair(owner.as_str(), "fleet"),
        // Older agents store them in the same format.
        RecordKey::Stored(_) | RecordKey::Backups | RecordKey::Standbys | RecordKey::Other(_) => {
            pair(owner.as_str(), &String::from_utf8_lossy(&json(key)))
        }
    }
}

fn pair(first: &str, second: &str) -> String {
    format!("{first}{SEPARATOR}{second}")
}

pub(super) fn json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("stored values contain only strings, numbers and maps")
}

#[cfg(test)]
mod tests;
