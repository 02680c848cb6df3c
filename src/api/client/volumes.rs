//! Volumes on all hosts.

use std::time::Duration;

use super::{Client, ClientError, WORK};
use crate::{
    ClusterVolumes, CopyVolume, PromoteVolume, RemoveVolumes, VolumeCopied, VolumePromoted,
    VolumesRemoved,
};

/// Timeout for copying a volume.
const COPY: Duration = Duration::from_secs(24 * 3600);

impl Client {
    /// [`crate::Volumes::volumes`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn volumes(&self) -> Result<ClusterVolumes, ClientError> {
        self.get("/v1/volumes", WORK).await
    }

    /// [`crate::Volumes::remove_volumes`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_volumes(
        &self,
        request: &RemoveVolumes,
    ) -> Result<VolumesRemoved, ClientError> {
        self.post("/v1/volumes/remove", request, WORK).await
    }

    /// [`crate::Volumes::promote_volume`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn promote_volume(
        &self,
        request: &PromoteVolume,
    ) -> Result<VolumePromoted, ClientError> {
        self.post("/v1/volumes/promote", request, COPY).await
    }

    /// [`crate::Volumes::copy_volume`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn copy_volume(&self, request: &CopyVolume) -> Result<VolumeCopied, ClientError> {
        self.post("/v1/volumes/copy", request, COPY).await
    }
}
