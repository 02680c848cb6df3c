//! Projects of Docker Compose on the agent's host.

use super::{ASK, Client, ClientError, WORK, escape};
use crate::{AdoptProject, AdoptedImages};
use muster_model::{AdoptionStage, AppName, ComposeContainer};

impl Client {
    /// [`crate::ComposeProjects::compose_containers`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, ClientError> {
        self.get("/v1/compose", WORK).await
    }

    /// [`crate::ComposeProjects::adopt`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn adopt(&self, request: &AdoptProject) -> Result<AdoptedImages, ClientError> {
        self.post("/v1/compose/adopt", request, WORK).await
    }

    /// [`crate::ComposeProjects::remove_adopted`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_adopted(&self, app: &AppName) -> Result<Vec<String>, ClientError> {
        self.post("/v1/compose/clean", app, WORK).await
    }

    /// [`crate::ComposeProjects::adoption`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn adoption(&self, app: &AppName) -> Result<Option<AdoptionStage>, ClientError> {
        self.get(&format!("/v1/compose/{}", escape(app.as_str())), ASK).await
    }
}
