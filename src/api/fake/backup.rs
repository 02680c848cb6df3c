//! Backups of the fake agent. They contain its apps and no usable keys.

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{ApiError, Backups, RestoreRequest, Status};
use muster_model::{BACKUP_FORMAT, Backup, Overlay, RecordBody, WallSeconds};

#[async_trait]
impl Backups for FakeBackend {
    async fn backup(&self) -> Result<Backup, ApiError> {
        let state = self.require_cluster()?;
        Ok(Backup {
            format: BACKUP_FORMAT,
            made: WallSeconds(1_790_000_000),
            muster: env!("CARGO_PKG_VERSION").to_owned(),
            host: HOSTS[0].to_owned(),
            cluster: "fake".to_owned(),
            pool: muster_runtime::config::default_pool(),
            overlay: Overlay::Quic,
            authority: RecordBody::null(),
            records: Vec::new(),
            revisions: state.apps.values().map(|(revision, _)| revision.clone()).collect(),
        })
    }

    async fn restore(&self, request: RestoreRequest) -> Result<Status, ApiError> {
        self.set_in_cluster(true)?;
        self.state().restored = Some(request);
        Ok(self.current_status())
    }
}
