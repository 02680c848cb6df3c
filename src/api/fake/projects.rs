//! Roles in the fake agent. Tests of `muster access` and of limits use real agents.

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::FakeBackend;
use crate::{ApiError, ProjectView, Projects};
use muster_model::{AppName, ProjectRole};

#[async_trait]
impl Projects for FakeBackend {
    async fn roles_of(&self, _: &str) -> Result<BTreeMap<AppName, ProjectRole>, ApiError> {
        Ok(self.state().roles.clone())
    }

    async fn projects(&self) -> Result<Vec<ProjectView>, ApiError> {
        Ok(Vec::new())
    }
}
