//! The fake agent follows no Git branches. Tests of them use real agents.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{ApiError, GitDeploys, GitView, MonorepoView, WebhookView};

#[async_trait]
impl GitDeploys for FakeBackend {
    async fn git_sources(&self) -> Result<Vec<GitView>, ApiError> {
        Ok(Vec::new())
    }

    async fn monorepos(&self) -> Result<Vec<MonorepoView>, ApiError> {
        Ok(Vec::new())
    }

    async fn webhooks(&self) -> Result<Vec<WebhookView>, ApiError> {
        Ok(Vec::new())
    }
}
