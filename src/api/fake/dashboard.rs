//! The fake agent serves no dashboard. Tests of sessions use real agents.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{
    ApiError, Dashboard, DashboardSettings, DashboardView, Link, LinkRequest, Principal,
    StoredChanged,
};

fn unsupported<T>() -> Result<T, ApiError> {
    Err(ApiError::user("the fake agent serves no dashboard"))
}

#[async_trait]
impl Dashboard for FakeBackend {
    async fn dashboard(&self) -> Result<DashboardView, ApiError> {
        Ok(DashboardView::default())
    }

    async fn set_dashboard(
        &self,
        _: &Principal,
        _: Option<DashboardSettings>,
    ) -> Result<StoredChanged, ApiError> {
        unsupported()
    }

    async fn create_link(&self, _: &Principal, _: LinkRequest) -> Result<Link, ApiError> {
        unsupported()
    }

    async fn revoke_sessions(&self, _: &Principal, _: &str) -> Result<StoredChanged, ApiError> {
        unsupported()
    }
}
