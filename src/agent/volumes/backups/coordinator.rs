//! What this host remembers about backups and restores that involve several hosts.
//! [`muster_logic::volumes::backups::together`] decides. Only in memory.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Semaphore;

use muster_api::ApiError;
use muster_logic::volumes::backups::together::{Barriers, Progress, Step};
use muster_model::HostId;

/// The backups and restores that are running on this host.
#[derive(Debug)]
pub(crate) struct Backups {
    /// Allows one backup or restore at a time, so that no volume is copied twice.
    pub(crate) lock: Semaphore,
    /// Held while this host restores whole apps.
    pub(crate) recovery_lock: Semaphore,
    pub(crate) coordinator: BackupCoordinator,
}

impl Default for Backups {
    fn default() -> Self {
        Self {
            lock: Semaphore::new(1),
            recovery_lock: Semaphore::new(1),
            coordinator: BackupCoordinator::default(),
        }
    }
}

/// Tracks backups across hosts that this host coordinates, and restores that it started.
#[derive(Debug, Default)]
pub(crate) struct BackupCoordinator {
    barriers: Mutex<Barriers>,
    restores: Mutex<BTreeMap<u64, Progress>>,
}

impl BackupCoordinator {
    /// Returns the progress of backups.
    pub(crate) fn barriers(&self) -> MutexGuard<'_, Barriers> {
        self.barriers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn restores(&self) -> MutexGuard<'_, BTreeMap<u64, Progress>> {
        self.restores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a restore on these hosts.
    pub(super) fn begin(&self, restore: u64, hosts: impl IntoIterator<Item = HostId>) {
        self.restores().insert(restore, Progress::of(hosts));
    }

    /// Notes that a host has completed a step of a restore. Returns true if all hosts have.
    ///
    /// # Errors
    ///
    /// If another host has failed, or the restore is over.
    pub(crate) fn complete(
        &self,
        restore: u64,
        host: &HostId,
        step: Step,
    ) -> Result<bool, ApiError> {
        let mut all = self.restores();
        let progress = all.get_mut(&restore);
        let progress = progress.ok_or_else(|| ApiError::cluster("the restore is over"))?;
        progress.complete(host, step).map_err(ApiError::cluster)
    }

    /// Notes that a host has ended its part, and why it failed, if it did.
    pub(super) fn finish_host(&self, restore: u64, host: &HostId, failure: Option<String>) {
        if let Some(progress) = self.restores().get_mut(&restore) {
            progress.end(host, failure);
        }
    }

    /// Forgets a restore whose hosts have all ended.
    pub(super) fn end(&self, restore: u64) {
        self.restores().remove(&restore);
    }
}
