//! Containers that this agent has paused briefly. The core treats them as running. The list is written to a file before
//! any of them is paused, so that the next agent can resume them if this one dies. A pause ends with a reboot, so the
//! file belongs in `/run`, where a full or stalled disk cannot hold up a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::RwLock;

use crate::disk::blocking;
use muster_model::{Container, ContainerState, Health};
use muster_os::write_private;

/// The file in the data folder in which released versions keep the list.
const LEGACY_FILE: &str = "paused.json";
/// Longest time for which a starting container postpones a pause. It covers a health check every five minutes.
const POSTPONE_MAX: Duration = Duration::from_secs(330);

/// Containers that are paused briefly.
#[derive(Debug)]
pub struct PausedContainers {
    file: PathBuf,
    legacy_file: PathBuf,
    names: Mutex<BTreeSet<String>>,
    /// Since when each starting container has postponed a pause.
    starting: Mutex<BTreeMap<String, Instant>>,
    /// Only one host at a time copies volumes while services are paused, and holds this exclusively.
    pub lock: RwLock<()>,
}

impl PausedContainers {
    /// Loads the containers that an earlier agent has paused. The list is next to the agent's socket.
    pub fn load(socket: &Path, data_dir: &Path) -> Arc<Self> {
        let (file, legacy_file) =
            (socket.with_added_extension("paused"), data_dir.join(LEGACY_FILE));
        let read = |path: &PathBuf| {
            let names = serde_json::from_slice::<BTreeSet<String>>(&std::fs::read(path).ok()?);
            names
                .inspect_err(|error| tracing::error!(%error, "cannot read {}", path.display()))
                .ok()
        };
        let names =
            Mutex::new([&file, &legacy_file].into_iter().filter_map(read).flatten().collect());
        Arc::new(Self {
            file,
            legacy_file,
            names,
            starting: Mutex::default(),
            lock: RwLock::new(()),
        })
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the names of all containers that may be paused.
    pub fn all(&self) -> BTreeSet<String> {
        self.names().clone()
    }

    /// Replaces the list. Returns once the file is written.
    pub async fn set(self: &Arc<Self>, names: BTreeSet<String>) -> Result<(), String> {
        let this = Arc::clone(self);
        let write = move || {
            let text = serde_json::to_vec(&names)?;
            write_private(&this.file.with_added_extension("new"), &this.file, &text)?;
            *this.names() = names;
            if this.legacy_file.exists() {
                // If the file stays, the next agent only resumes containers that are not paused.
                let _ = std::fs::remove_file(&this.legacy_file);
            }
            Ok(())
        };
        blocking(write)
            .await
            .map_err(|error| format!("cannot write {}: {error}", self.file.display()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn legacy_file_is_read_until_the_list_is_rewritten() {
        let folder = tempfile::tempdir().unwrap();
        let load = || PausedContainers::load(&folder.path().join("muster.sock"), folder.path());
        std::fs::write(folder.path().join("paused.json"), r#"["shop-db-1"]"#).unwrap();
        let paused = load();
        assert_eq!(paused.all(), ["shop-db-1".to_owned()].into());

        paused.set(["wiki-db-1".to_owned()].into()).await.unwrap();
        assert_eq!(load().all(), ["wiki-db-1".to_owned()].into());
    }
}
