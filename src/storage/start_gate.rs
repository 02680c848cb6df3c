//! Keeps container starts apart from changes to volumes. Docker mounts a volume well before it lists the container as
//! running, so an empty list of users does not prove that the volume is free.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

use crate::disk::lock;
use crate::folders::Folders;
use crate::storage::Storage;
use muster_model::{is_path_name, is_within};

/// Maximum time to wait until the containers of a volume have stopped.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The containers that Docker is starting on this host.
#[derive(Debug, Default)]
pub struct StartGate {
    starts: RwLock<()>,
    /// The volumes and folders on which no container may start.
    blocked: Mutex<Vec<String>>,
}

/// Keeps containers from starting on some volumes until it is dropped.
#[derive(Debug)]
pub struct Blocked<'g> {
    gate: &'g StartGate,
    names: Vec<String>,
    /// Blocks all other starts too.
    #[cfg_attr(not(test), expect(dead_code, reason = "it is only held"))]
    all_starts: Option<RwLockWriteGuard<'g, ()>>,
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        let mut blocked = lock(&self.gate.blocked);
        for name in &self.names {
            if let Some(index) = blocked.iter().position(|one| one == name) {
                blocked.swap_remove(index);
            }
        }
    }
}

impl StartGate {
    /// Registers the start of a container that mounts this data, until the guard is dropped. Callers take no other lock
    /// before it.
    pub async fn begin(&self, data: &[String]) -> RwLockReadGuard<'_, ()> {
        let is_mounted = |name: &String| data.iter().any(|own| is_within(own, name));
        loop {
            let guard = self.starts.read().await;
            if !lock(&self.blocked).iter().any(is_mounted) {
                return guard;
            }
            drop(guard);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the starts in progress. No other begins until the guard is dropped.
    pub async fn block(&self) -> RwLockWriteGuard<'_, ()> {
        self.starts.write().await
    }

    /// Waits until no container uses these frozen volumes, and blocks starts. If a volume is a mount point, whose files
    /// take long to replace, containers with other data can still start.
    ///
    /// # Errors
    ///
    /// If a container does not stop.
    pub async fn block_when_released(
        &self,
        storage: &Storage,
        volumes: &[&str],
    ) -> Result<Blocked<'_>, String> {
        let mut is_slow = false;
        for path in volumes.iter().filter(|name| is_path_name(name)) {
            is_slow |= storage
                .on_folder(path, Folders::is_mount_point)
                .await
                .map_err(|error| error.sentence())?;
        }
        loop {
            await_all(storage, volumes, STOP_TIMEOUT).await?;
            let all = self.block().await;
            if await_all(storage, volumes, Duration::ZERO).await.is_ok() {
                let names = Vec::from_iter(volumes.iter().map(|name| (*name).to_owned()));
                lock(&self.blocked).extend(names.clone());
                return Ok(Blocked { gate: self, names, all_starts: (!is_slow).then_some(all) });
            }
        }
    }
}

/// Waits until no container uses these volumes.
///
/// # Errors
///
/// If a volume is still in use after `limit`.
pub async fn await_all(storage: &Storage, volumes: &[&str], limit: Duration) -> Result<(), String> {
    for name in volumes {
        let released = await_release(storage, name, limit).await;
        released.map_err(|reason| format!("volume `{name}`: {reason}"))?;
    }
    Ok(())
}

/// Waits until all containers that use a volume have stopped.
///
/// # Errors
///
/// If a container is still running after `limit`.
pub async fn await_release(storage: &Storage, name: &str, limit: Duration) -> Result<(), String> {
    await_others(storage, name, &BTreeSet::new(), limit).await
}

/// Like [`await_release`], but some containers may continue to use the volume.
///
/// # Errors
///
/// If another one is still running after `limit`.
pub async fn await_others(
    storage: &Storage,
    name: &str,
    accepted: &BTreeSet<String>,
    limit: Duration,
) -> Result<(), String> {
    let until = Instant::now() + limit;
    loop {
        let users = storage.volume_users(name).await.map_err(|error| error.sentence())?;
        match users.difference(accepted).next() {
            None => return Ok(()),
            Some(user) if Instant::now() >= until => {
                return Err(format!("container `{user}` still uses it"));
            }
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::time::timeout;

    use super::*;
    use muster_docker::CreateVolume;
    use muster_docker::dynamic::Engine;
    use muster_docker::fake::{Behaviour, FakeEngine, FakeImage, web};
    use muster_model::VolumeSpec;

    #[tokio::test(start_paused = true)]
    async fn volume_is_not_released_while_a_container_is_starting() {
        let (engine, state) =
            (std::sync::Arc::new(FakeEngine::default()), tempfile::tempdir().unwrap());
        let storage = Storage::load(engine.clone(), state.path());
        let (starts, mut container) = (StartGate::default(), web());
        engine.with(|host| host.add_image("web:1", FakeImage::new(Behaviour::default())));
        let spec = VolumeSpec { name: "data".to_owned(), ..VolumeSpec::default() };
        let volume = CreateVolume { app: "a".to_owned(), key: "data".to_owned(), spec };
        storage.ensure_volume(&volume).await.unwrap();
        container.volumes.insert(volume.key, volume.spec.name);
        let starting = starts.begin(&[]).await;
        let mut released = pin!(starts.block_when_released(&storage, &["data"]));
        assert!(timeout(STOP_TIMEOUT / 4, &mut released).await.is_err(), "it is starting");
        let id = engine.run(&container).await.unwrap();
        drop(starting);
        assert!(timeout(STOP_TIMEOUT / 4, &mut released).await.is_err(), "it is running");
        engine.stop_within(&id, None).await.unwrap();
        let mut blocked = released.await.unwrap();

        let may_start = |name: &str| starts.begin(&[name.to_owned()]).now_or_never().is_some();
        assert!(!may_start("data") && !may_start("other"));
        blocked.all_starts = None;
        assert!(!may_start("data") && may_start("other"));
        drop(blocked);
        assert!(may_start("data"));
    }
}
