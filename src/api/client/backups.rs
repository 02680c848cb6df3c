//! Backup and restore.

use super::{Client, ClientError, WORK};
use crate::{RestoreRequest, Status};
use muster_model::Backup;

impl Client {
    /// [`crate::Backups::backup`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn backup(&self) -> Result<Backup, ClientError> {
        self.get("/v1/backup", WORK).await
    }

    /// [`crate::Backups::restore`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn restore(&self, request: &RestoreRequest) -> Result<Status, ClientError> {
        self.post("/v1/restore", request, WORK).await
    }
}
