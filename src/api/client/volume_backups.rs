//! Backups of volumes.

use std::time::Duration;

use super::{ASK, Client, ClientError, WORK};
use crate::{
    BackUp, BackedUp, BackupSettingsView, BackupsChecked, ClusterBackups, RestoreVolumes,
    SetBackups, StoredChanged, VolumesRestored,
};
use muster_model::Snapshot;

/// Timeout for copying volumes.
const COPY: Duration = Duration::from_secs(24 * 3600);

impl Client {
    /// [`crate::VolumeBackups::volume_backups`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn volume_backups(&self) -> Result<ClusterBackups, ClientError> {
        self.get("/v1/volumes/backups", ASK).await
    }

    /// [`crate::VolumeBackups::snapshots`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>, ClientError> {
        self.get("/v1/volumes/backups/snapshots", WORK).await
    }

    /// [`crate::VolumeBackups::set_backups`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn set_backups(
        &self,
        request: &SetBackups,
    ) -> Result<BackupSettingsView, ClientError> {
        self.post("/v1/volumes/backups/set", request, WORK).await
    }

    /// [`crate::VolumeBackups::unset_backups`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn unset_backups(&self) -> Result<StoredChanged, ClientError> {
        self.post("/v1/volumes/backups/unset", &(), WORK).await
    }

    /// [`crate::VolumeBackups::back_up`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn back_up(&self, request: &BackUp) -> Result<BackedUp, ClientError> {
        self.post("/v1/volumes/backups/run", request, COPY).await
    }

    /// [`crate::VolumeBackups::check_backups`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn check_backups(&self) -> Result<BackupsChecked, ClientError> {
        self.post("/v1/volumes/backups/check", &(), COPY).await
    }

    /// [`crate::VolumeBackups::restore_volumes`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn restore_volumes(
        &self,
        request: &RestoreVolumes,
    ) -> Result<VolumesRestored, ClientError> {
        self.post("/v1/volumes/backups/restore", request, COPY).await
    }
}
