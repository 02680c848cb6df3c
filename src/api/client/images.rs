//! Images on all hosts.

use std::time::Duration;

use super::{Client, ClientError, WORK};
use crate::{ClusterImages, ImagesRemoved, PullImage, PulledImage, PushImage, RemoveImages};

/// Timeout for transferring an image.
const TRANSFER: Duration = Duration::from_secs(4 * 3600);

impl Client {
    /// [`crate::Images::images`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn images(&self) -> Result<ClusterImages, ClientError> {
        self.get("/v1/images/all", WORK).await
    }

    /// [`crate::Images::remove_images`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_images(
        &self,
        request: &RemoveImages,
    ) -> Result<ImagesRemoved, ClientError> {
        self.post("/v1/images/remove", request, WORK).await
    }

    /// [`crate::Images::pull_image`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn pull_image(&self, request: &PullImage) -> Result<PulledImage, ClientError> {
        self.post("/v1/images/pull", request, TRANSFER).await
    }

    /// [`crate::Images::push_image`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn push_image(&self, request: &PushImage) -> Result<(), ClientError> {
        self.post("/v1/images/push", request, TRANSFER).await
    }
}
