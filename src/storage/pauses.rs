//! Containers that this agent has paused briefly. The core treats them as running. The list is written to disk before
//! any of them is paused, so that the next agent can resume them if this one dies.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::RwLock;

use crate::disk::blocking;
use muster_model::{Container, ContainerState, Health};
use muster_os::write_private;

/// File with the names.
const FILE: &str = "paused.json";
/// Longest time for which a starting container postpones a pause. It covers a health check every five minutes.
const POSTPONE_MAX: Duration = Duration::from_secs(330);

/// Containers that are paused briefly.
#[derive(Debug)]
pub struct PausedContainers {
    file: PathBuf,
    names: Mutex<BTreeSet<String>>,
    /// Since when each starting container has postponed a pause.
    starting: Mutex<BTreeMap<String, Instant>>,
    /// Only one host at a time copies volumes while services are paused, and holds this exclusively.
    pub lock: RwLock<()>,
}

impl PausedContainers {
    /// Loads the containers that an earlier agent has paused.
    pub fn load(folder: &Path) -> Arc<Self> {
        let file = folder.join(FILE);
        let names = std::fs::read(&file).ok().and_then(|text| {
            let names = serde_json::from_slice(&text);
            names.inspect_err(|error| tracing::error!(%error, "cannot read {FILE}")).ok()
        });
        let names = Mutex::new(names.unwrap_or_default());
        Arc::new(Self { file, names, starting: Mutex::default(), lock: RwLock::new(()) })
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the names of all containers that may be paused.
    pub fn all(&self) -> BTreeSet<String> {
        self.names().clone()
    }

    /// Replaces the list. Returns once it is on disk.
    pub async fn set(self: &Arc<Self>, names: BTreeSet<String>) -> Result<(), String> {
        let this = Arc::clone(self);
        let write = move || {
            let text = serde_json::to_vec(&names)?;
            write_private(&this.file.with_extension("new"), &this.file, &text)?;
            *this.names() = names;
            Ok(())
        };
        blocking(write).await.map_err(|error| format!("cannot write {FILE}: {error}"))
    }

    /// Returns a writer that should pass its first health check before it is paused. A pause ends Docker's start period
    /// and restarts its timer, so frequent ones would keep the container from ever becoming ready.
    pub fn postponed_by(
        &self,
        writers: &BTreeSet<String>,
        containers: &[Container],
    ) -> Option<String> {
        let is_starting = |name: &String| {
            containers.iter().any(|one| one.name == *name && one.health == Health::Starting)
        };
        let mut starting = self.starting.lock().unwrap_or_else(PoisonError::into_inner);
        starting.retain(|name, _| is_starting(name));
        let name = writers.iter().find(|name| is_starting(name))?;
        if starting.entry(name.clone()).or_insert_with(Instant::now).elapsed() < POSTPONE_MAX {
            return Some(name.clone());
        }
        starting.remove(name);
        None
    }

    /// Shows briefly paused containers as running.
    pub fn hide(&self, containers: &mut [Container]) {
        let names = self.names();
        let is_paused = |container: &&mut Container| {
            container.state == ContainerState::Paused && names.contains(&container.name)
        };
        containers
            .iter_mut()
            .filter(is_paused)
            .for_each(|container| container.state = ContainerState::Running);
    }
}
