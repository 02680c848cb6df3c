//! Roles in the fake agent. Tests of `muster project` and of limits use real agents.

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::FakeBackend;
use crate::{ApiError, Principal, ProjectChanged, ProjectView, Projects, SetLimits};
use muster_model::{AppName, ProjectRole};

fn unsupported<T>() -> Result<T, ApiError> {
    Err(ApiError::user("the fake agent stores no projects"))
}

#[async_trait]
impl Projects for FakeBackend {
    async fn roles_of(&self, _: &str) -> Result<BTreeMap<AppName, ProjectRole>, ApiError> {
        Ok(self.state().roles.clone())
    }

    async fn projects(&self) -> Result<Vec<ProjectView>, ApiError> {
        Ok(Vec::new())
    }

    async fn project(&self, _: &AppName) -> Result<ProjectView, ApiError> {
        unsupported()
    }

    async fn set_role(
        &self,
        _: &Principal,
        _: &AppName,
        _: &str,
        _: Option<ProjectRole>,
    ) -> Result<ProjectChanged, ApiError> {
        unsupported()
    }

    async fn set_limits(
        &self,
        _: &Principal,
        _: &AppName,
        _: SetLimits,
    ) -> Result<ProjectChanged, ApiError> {
        unsupported()
    }
}
