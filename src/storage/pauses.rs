//! Containers that this agent has paused briefly. The core treats them as running. The list is written to disk before
//! any of them is paused, so that the next agent can resume them if this one dies.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::RwLock;

use crate::disk::blocking;
use muster_model::{Container, ContainerState};
use muster_swarm::write_private;

/// File with the names.
const FILE: &str = "paused.json";

/// Containers that are paused briefly.
#[derive(Debug)]
pub struct PausedContainers {
    file: PathBuf,
    names: Mutex<BTreeSet<String>>,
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
        Arc::new(Self { file, names, lock: RwLock::new(()) })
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
