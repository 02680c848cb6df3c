//! Keeps container starts apart from changes to volumes. Docker mounts a volume well before it lists the container as
//! running, so an empty list of users does not prove that the volume is free.

use std::time::Duration;

use muster_docker::dynamic::Engine;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{STOP_TIMEOUT, await_release};

/// The containers that Docker is starting on this host.
#[derive(Debug, Default)]
pub(crate) struct StartGate(RwLock<()>);

impl StartGate {
    /// Registers a start until the guard is dropped. Callers take no other lock before it.
    pub(crate) async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.0.read().await
    }

    /// Waits for the starts in progress. No other begins until the guard is dropped.
    pub(crate) async fn block(&self) -> RwLockWriteGuard<'_, ()> {
        self.0.write().await
    }

    /// Waits until no container uses these frozen volumes, and blocks starts.
    ///
    /// # Errors
    ///
    /// If a container does not stop.
    pub(crate) async fn block_when_released(
        &self,
        engine: &dyn Engine,
        volumes: &[&str],
    ) -> Result<RwLockWriteGuard<'_, ()>, String> {
        loop {
            await_all(engine, volumes, STOP_TIMEOUT).await?;
            let blocked = self.block().await;
            if await_all(engine, volumes, Duration::ZERO).await.is_ok() {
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
pub(crate) async fn await_all(
    engine: &dyn Engine,
    volumes: &[&str],
    limit: Duration,
) -> Result<(), String> {
    for name in volumes {
        let released = await_release(engine, name, limit).await;
        released.map_err(|reason| format!("volume `{name}`: {reason}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::time::timeout;

    use super::*;
    use muster_docker::CreateVolume;
    use muster_docker::fake::{Behaviour, FakeEngine, FakeImage, web};
    use muster_model::VolumeSpec;

    #[tokio::test(start_paused = true)]
    async fn volume_is_not_released_while_a_container_is_starting() {
        let (engine, starts, mut container) = (FakeEngine::default(), StartGate::default(), web());
        engine.with(|host| host.add_image("web:1", FakeImage::new(Behaviour::default())));
        let spec = VolumeSpec { name: "data".to_owned(), ..VolumeSpec::default() };
        let volume = CreateVolume { app: "a".to_owned(), key: "data".to_owned(), spec };
        engine.ensure_volume(&volume).await.unwrap();
        container.volumes.insert(volume.key, volume.spec.name);
        let starting = starts.begin().await;
        let mut released = pin!(starts.block_when_released(&engine, &["data"]));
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
