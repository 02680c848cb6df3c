//! Roles and limits of projects.

use super::{Client, ClientError, WORK};
use crate::{GrantRole, NameRequest, Node, ProjectChanged, ProjectView, SetLimits};
use muster_model::AppName;

impl Client {
    /// Like [`Client::nodes`], but returns none for a member, who may not see them.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn visible_nodes(&self) -> Result<Vec<Node>, ClientError> {
        self.nodes().await.or_else(|error| match error.is_forbidden() {
            true => Ok(Vec::new()),
            false => Err(error),
        })
    }

    /// [`crate::Projects::projects`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn projects(&self) -> Result<Vec<ProjectView>, ClientError> {
        self.get("/v1/projects", WORK).await
    }

    /// [`crate::Projects::project`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn project(&self, app: &AppName) -> Result<ProjectView, ClientError> {
        self.get(&format!("/v1/projects/{app}"), WORK).await
    }

    /// Grants a role with [`crate::Projects::set_role`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn grant_role(
        &self,
        app: &AppName,
        request: &GrantRole,
    ) -> Result<ProjectChanged, ClientError> {
        self.post(&format!("/v1/projects/{app}/grant"), request, WORK).await
    }

    /// Revokes a role with [`crate::Projects::set_role`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn revoke_role(
        &self,
        app: &AppName,
        request: &NameRequest,
    ) -> Result<ProjectChanged, ClientError> {
        self.post(&format!("/v1/projects/{app}/revoke"), request, WORK).await
    }

    /// [`crate::Projects::set_limits`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn set_limits(
        &self,
        app: &AppName,
        request: &SetLimits,
    ) -> Result<ProjectChanged, ClientError> {
        self.post(&format!("/v1/projects/{app}/limits"), request, WORK).await
    }
}
