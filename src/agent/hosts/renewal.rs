//! Renews this host's certificate, and is the only place that changes the identity of a running agent. The host signs
//! its own certificate with the CA's key, so it needs no other host, even after years offline.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use muster_api::ApiError;
use muster_runtime::telemetry::chain;
use muster_swarm::{Encryption, Identity, IdentityError, Transport, WallClock};

/// Interval between checks of the expiry date. The clock may be changed at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Returns the identity to start with. Renews it and writes it to disk if it is due. Blocks on disk I/O.
pub(crate) fn renew_at_start(identity: Identity, dir: &Path, encryption: &Encryption) -> Identity {
    let renewed = match identity.renewed(WallClock::system().now()) {
        Ok(renewed) => renewed,
        Err(error) => {
            tracing::error!(error = chain(&error), "cannot renew the certificate of this host");
            None
        }
    };
    let Some(renewed) = renewed else { return identity };
    match renewed.replace(dir, encryption) {
        Ok(()) => tracing::info!("renewed the certificate of this host"),
        // It can be used anyway, and is renewed again at the next start.
        Err(error) => {
            tracing::warn!(error = chain(&error), "cannot write a renewed certificate to disk")
        }
    }
    renewed
}

/// The identity of a running agent. Changes are serialized and written to disk before they take effect.
#[derive(Debug, Clone)]
pub(crate) struct Keys {
    dir: PathBuf,
    encryption: Encryption,
    transport: Transport,
    lock: Arc<Semaphore>,
}

impl Keys {
    pub(crate) fn new(dir: PathBuf, encryption: Encryption, transport: Transport) -> Self {
        Self { dir, encryption, transport, lock: Arc::new(Semaphore::new(1)) }
    }

    /// Replaces the identity with the result of the closure, or keeps it if that is `None`. Returns the current
    /// identity, and whether it changed.
    ///
    /// # Errors
    ///
    /// If it cannot be created, written or used; the old one stays in use.
    pub(crate) async fn update(
        &self,
        change: impl FnOnce(&Identity) -> Result<Option<Identity>, IdentityError> + Send + 'static,
    ) -> Result<(Identity, bool), ApiError> {
        let permit = self.lock.acquire().await;
        let _permit = permit.expect("the semaphore is never closed");
        let (old, dir) = (self.transport.identity(), self.dir.clone());
        let encryption = self.encryption.clone();
        let make = move || match change(&old)? {
            Some(new) => new.replace(&dir, &encryption).map(|()| (new, true)),
            None => Ok((old, false)),
        };
        let result = tokio::task::spawn_blocking(make).await;
        let result = result.map_err(|error| ApiError::cluster(error.to_string()))?;
        let (identity, is_new) = result.map_err(|error| {
            let message = format!("cannot change the identity of this host: {}", chain(&error));
            ApiError::cluster(message).hint_if(error.hint())
        })?;
        if is_new {
            let shown = self.transport.set_identity(identity.clone());
            shown.map_err(|error| ApiError::cluster(chain(&error)))?;
        }
        Ok((identity, is_new))
    }

    /// Renews the certificate when it is due, until the agent stops.
    pub(crate) async fn renew(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            match self.update(|identity| identity.renewed(WallClock::system().now())).await {
                Ok((_, true)) => tracing::info!("renewed the certificate of this host"),
                Ok((_, false)) => {}
                Err(error) => tracing::error!(%error, "cannot renew the certificate"),
            }
        }
    }
}
