//! The fake agent serves no dashboard. Tests of sessions use real agents.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{ApiError, Dashboard, DashboardView, SingleSignOn};

#[async_trait]
impl Dashboard for FakeBackend {
    async fn dashboard(&self) -> Result<DashboardView, ApiError> {
        Ok(DashboardView::default())
    }
}

impl SingleSignOn for FakeBackend {}
