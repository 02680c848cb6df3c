//! Keeps container starts apart from changes to volumes. Docker mounts a volume well before it lists the container as
//! running, so an empty list of users does not prove that the volume is free.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::storage::Storage;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use tokio::time::Instant;

/// Maximum time to wait until the containers of a volume have stopped.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The containers that Docker is starting on this host.
#[derive(Debug, Default)]
pub struct StartGate(RwLock<()>);

impl StartGate {
    /// Registers a start until the guard is dropped. Callers take no other lock before it.
    pub async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.0.read().await
    }

    /// Waits for the starts in progress. No other begins until the guard is dropped.
    pub async fn block(&self) -> RwLockWriteGuard<'_, ()> {
        self.0.write().await
    }

    /// Waits until no container uses these frozen volumes, and blocks starts.
    ///
    /// # Errors
    ///
    /// If a container does not stop.
    pub async fn block_when_released(
        &self,
        storage: &Storage,
        volumes: &[&str],
    ) -> Result<RwLockWriteGuard<'_, ()>, String> {
        loop {
            await_all(storage, volumes, STOP_TIMEOUT).await?;
            let blocked = self.block().await;
            if await_all(storage, volumes, Duration::ZERO).await.is_ok() {
                return Ok(blocked);
            }
        }
    }
}

/// Waits until no container uses these volumes.
///
/// # Errors
///
/// If one is still in use after `limit`.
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
        let starting = starts.begin().await;
        let mut released = pin!(starts.block_when_released(&storage, &["data"]));
        assert!(timeout(STOP_TIMEOUT / 4, &mut released).await.is_err(), "it is starting");
        let id = engine.run(&container).await.unwrap();
        drop(starting);
        assert!(timeout(STOP_TIMEOUT / 4, &mut released).await.is_err(), "it is running");
        engine.stop_within(&id, None).await.unwrap();
        let blocked = released.await.unwrap();

        assert!(starts.begin().now_or_never().is_none());
        drop(blocked);
        assert!(starts.begin().now_or_never().is_some());
    }
}
