//! Downloads from backups, whose length is not known in advance.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::BodyStream;

use super::{Client, ClientError, post_json};
use crate::BackupPath;
use muster_docker::BoxStream;

/// Timeout for the start of a download. The agent may have to pull restic and wait for the repository first.
const DOWNLOAD_START_TIMEOUT: Duration = Duration::from_secs(3600);

impl Client {
    /// [`crate::VolumeBackups::download_backup`]. An incomplete download ends with an error.
    pub async fn download_backup(
        &self,
        request: &BackupPath,
    ) -> Result<BoxStream<Result<Bytes, ClientError>>, ClientError> {
        let request = post_json("/v1/volumes/backups/download", request);
        let response = self.send(request, Some(DOWNLOAD_START_TIMEOUT)).await?;
        let client = self.clone();
        Ok(Box::pin(BodyStream::new(response.into_body()).map(move |frame| match frame {
            Ok(frame) => Ok(frame.into_data().unwrap_or_default()),
            Err(error) => Err(client.broken(&error)),
        })))
    }
}
