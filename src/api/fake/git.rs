//! The fake agent follows no Git branches. Tests of them use real agents.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{ApiError, GitDeploys, GitView};

#[async_trait]
impl GitDeploys for FakeBackend {
    async fn git_sources(&self) -> Result<Vec<GitView>, ApiError> {
        Ok(Vec::new())
    }
}
