//! What the sampler and requests share: the history of this host, its file, and the merged answers of all hosts.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::OnceCell;

use super::history::{History, Sample, Window};
use muster_api::{MachineUsage, Series, TrendsView};
use muster_model::{AppName, HostId};
use muster_os::write_private;

const FILE: &str = "trends.json";
/// Maximum number of cached answers: enough for ten pages that each show an app and the hosts.
const CACHED_MAX: usize = 16;
/// Age at which the usage of the machine counts as unknown. Measuring a failing disk can hang.
const MACHINE_AGE_MAX: Duration = Duration::from_secs(60);

/// The merged answer of all hosts. Requests that arrive together wait for the same one.
type CacheEntry = Arc<OnceCell<TrendsView>>;

/// The trends of this host.
#[derive(Debug, Default)]
pub struct SharedTrends {
    history: Mutex<History>,
    /// The last measurement of the machine. It is never stored.
    machine: Mutex<Option<(Instant, MachineUsage)>>,
    /// Whether this process has added a sample.
    has_changed: AtomicBool,
    /// By app, or `None` for the hosts.
    cache: Mutex<BTreeMap<(Option<AppName>, Window), CacheEntry>>,
}

impl SharedTrends {
    /// Reads the history from the agent's folder. It starts empty if the file is damaged, or was written under a
    /// previous host id.
    pub fn load(folder: &Path, host: &HostId) -> Self {
        let Ok(text) = std::fs::read(folder.join(FILE)) else { return Self::default() };
        match serde_json::from_slice::<(HostId, History)>(&text) {
            Ok((owner, history)) if owner == *host => {
                Self { history: Mutex::new(history), ..Self::default() }
            }
            Ok(_) => Self::default(),
            Err(error) => {
                tracing::warn!(%error, "cannot read `{FILE}`; graphs of this host start empty");
                Self::default()
            }
        }
    }

    /// Writes the history to the agent's folder, if it has changed. Blocks.
    pub fn save(&self, folder: &Path, host: &HostId) -> io::Result<()> {
        if !self.has_changed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let text = serde_json::to_vec(&(host, &*lock(&self.history)))?;
        let file = folder.join(FILE);
        write_private(&file.with_extension("new"), &file, &text)
    }

    /// Adds a sample, and frees answers that no request will use again.
    pub fn add(&self, slot: u64, sample: &Sample) {
        lock(&self.history).add(slot, sample);
        self.has_changed.store(true, Ordering::Relaxed);
        lock(&self.cache).retain(|(_, window), _| window.slot + 1 == slot);
    }

    /// Replaces the usage of this machine.
    pub fn set_machine(&self, usage: Option<MachineUsage>) {
        *lock(&self.machine) = usage.map(|usage| (Instant::now(), usage));
    }

    /// Returns the current usage of this machine.
    pub fn machine(&self) -> Option<MachineUsage> {
        let (at, usage) = lock(&self.machine).clone()?;
        (at.elapsed() < MACHINE_AGE_MAX).then_some(usage)
    }

    /// Returns this host's share of an app's services, or the usage of the whole host under the name `host`.
    pub fn read(&self, app: Option<&AppName>, window: Window, host: &str) -> Vec<Series> {
        let history = lock(&self.history);
        app.map_or_else(
            || vec![Series { machine: self.machine(), ..history.host_series(host, window) }],
            |app| history.app_series(app, window),
        )
    }

    /// Returns the cache entry for the merged answer. It expires when the window advances.
    pub fn cached(&self, app: Option<&AppName>, window: Window) -> CacheEntry {
        let (mut cache, key) = (lock(&self.cache), (app.cloned(), window));
        cache.retain(|(_, other), _| other.slot == window.slot);
        if cache.len() >= CACHED_MAX && !cache.contains_key(&key) {
            return CacheEntry::default();
        }
        Arc::clone(cache.entry(key).or_default())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic can only leave a partial sample.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
