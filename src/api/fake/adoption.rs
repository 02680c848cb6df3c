//! Projects of Docker Compose of the fake agent. muster takes over those whose app does not fail.

use async_trait::async_trait;

use super::{BROKEN, FakeBackend};
use crate::{AdoptProject, AdoptedImages, ApiError, ComposeProjects, Principal};
use muster_model::{AdoptionStage, AppName, ComposeContainer, ServiceName};

#[async_trait]
impl ComposeProjects for FakeBackend {
    async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, ApiError> {
        Ok(self.state().compose.clone())
    }

    async fn adopt(
        &self,
        principal: &Principal,
        request: AdoptProject,
    ) -> Result<AdoptedImages, ApiError> {
        let mut state = self.record_change(principal)?;
        let containers =
            state.compose.iter().filter(|container| container.project == request.project.as_str());
        let images = containers
            .map(|container| (ServiceName::new(&container.service), container.image.clone()))
            .collect();
        state.adopting.push(request);
        Ok(AdoptedImages { images })
    }

    async fn adoption(&self, app: &AppName) -> Result<Option<AdoptionStage>, ApiError> {
        let state = self.require_cluster()?;
        let deployments = state.apps.get(app).into_iter().flat_map(|(app, _)| &app.deployments);
        let mut images = deployments.map(|(_, deployment)| &deployment.container.image);
        let is_broken = images.any(|image| image.contains(BROKEN));
        Ok(is_broken.then(|| AdoptionStage::Returned("`web` does not start".to_owned())))
    }

    async fn remove_adopted(
        &self,
        principal: &Principal,
        app: &AppName,
    ) -> Result<Vec<String>, ApiError> {
        let mut state = self.record_change(principal)?;
        let is_old =
            |container: &ComposeContainer| container.project == app.as_str() && !container.running;
        let (old, rest): (Vec<_>, Vec<_>) = state.compose.drain(..).partition(is_old);
        state.compose = rest;
        Ok(old.into_iter().map(|container| container.name).collect())
    }
}
