//! The fake agent follows no Git branches. Tests of them use real agents.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{
    ApiError, ApproveCommit, GitAccepted, GitDeploys, GitPreview, GitRequest, GitView, Principal,
    StoredChanged,
};
use muster_model::AppName;

fn unsupported<T>() -> Result<T, ApiError> {
    Err(ApiError::user("the fake agent follows no branches"))
}

#[async_trait]
impl GitDeploys for FakeBackend {
    async fn git_sources(&self) -> Result<Vec<GitView>, ApiError> {
        Ok(Vec::new())
    }

    async fn git_source(&self, _: &AppName) -> Result<GitView, ApiError> {
        unsupported()
    }

    async fn plan_git(&self, _: &Principal, _: GitRequest) -> Result<GitPreview, ApiError> {
        unsupported()
    }

    async fn set_git(&self, _: &Principal, _: GitRequest) -> Result<GitAccepted, ApiError> {
        unsupported()
    }

    async fn remove_git(&self, _: &Principal, _: &AppName) -> Result<StoredChanged, ApiError> {
        unsupported()
    }

    async fn approve_git(
        &self,
        _: &Principal,
        _: &AppName,
        _: ApproveCommit,
    ) -> Result<GitAccepted, ApiError> {
        unsupported()
    }

    async fn sync_git(&self, _: &Principal, _: &AppName) -> Result<GitAccepted, ApiError> {
        unsupported()
    }
}
