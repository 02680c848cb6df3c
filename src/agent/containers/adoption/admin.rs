//! Begins to take over projects of Docker Compose for users, and reports on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;

use super::{Adoptions, RETIRED_SUFFIX};
use crate::handle::Agent;
use muster_api::{AdoptProject, AdoptedImages, ApiError, ComposeProjects, Principal};
use muster_docker::dynamic::Engine;
use muster_docker::{Alteration, EngineError};
use muster_logic::core::Core;
use muster_logic::host::adoption::begin;
use muster_model::{
    Adoption, AdoptionStage, AppName, ComposeContainer, Intent, ServiceName, WallSeconds,
};

#[async_trait]
impl ComposeProjects for Agent {
    async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, ApiError> {
        let all = self.engine.compose_containers().await.map_err(failed)?;
        Ok(all.into_iter().filter(|container| !container.name.ends_with(RETIRED_SUFFIX)).collect())
    }

    async fn adopt(
        &self,
        principal: &Principal,
        request: AdoptProject,
    ) -> Result<AdoptedImages, ApiError> {
        let what = format!("adopt {}", request.project);
        let result = self.begin_adoption(request).await;
        self.audited(principal, what, result).await
    }

    async fn adoption(&self, app: &AppName) -> Result<Option<AdoptionStage>, ApiError> {
        Ok(self.cluster()?.adoptions.get(app).map(|adoption| adoption.stage))
    }

    async fn remove_adopted(
        &self,
        principal: &Principal,
        app: &AppName,
    ) -> Result<Vec<String>, ApiError> {
        let result = self.remove_retired(app).await;
        let what = format!("adopt --clean {app}");
        self.audited(principal, what, result).await
    }
}

impl Agent {
    async fn begin_adoption(&self, request: AdoptProject) -> Result<AdoptedImages, ApiError> {
        let AdoptProject { project, services, seconds } = request;
        let (cluster, name) = (self.cluster()?, project.clone());
        let query = move |core: &Core| {
            core.state().winner(&name).is_some_and(|winner| winner.intent == Intent::Run)
        };
        if cluster.core.query(query).await? {
            return Err(ApiError::user(format!("app `{project}` is already in the cluster")));
        }
        let mut containers = self.compose_containers().await?;
        containers.retain(|container| {
            container.project == project.as_str()
                && services.contains(&ServiceName::new(&container.service))
        });
        if containers.is_empty() {
            let message =
                format!("Docker Compose has no such services of project `{project}` here");
            return Err(ApiError::user(message));
        }
        let images = images(&*self.engine, &containers).await.map_err(failed)?;
        let until = WallSeconds(cluster.core.now().wall.0.saturating_add(seconds));
        let adoption = begin(&project, containers, until);
        cluster.adoptions.add(project, adoption).await?;
        // Its ports no longer count as taken.
        cluster.observer.refresh().await;
        Ok(AdoptedImages { images })
    }

    /// Removes the old containers of an app that muster has taken over. Returns their names.
    async fn remove_retired(&self, app: &AppName) -> Result<Vec<String>, ApiError> {
        if self.cluster()?.adoptions.get(app).is_some() {
            return Err(unfinished(app));
        }
        let all = self.engine.compose_containers().await.map_err(failed)?.into_iter();
        let mut names = Vec::new();
        for container in all.filter(|container| {
            container.project == app.as_str() && container.name.ends_with(RETIRED_SUFFIX)
        }) {
            self.engine.alter(&container.id, &Alteration::Remove).await.map_err(failed)?;
            names.push(container.name);
        }
        Ok(names)
    }
}

impl Adoptions {
    /// Adds a project, unless muster has already stopped some of its containers.
    async fn add(self: &Arc<Self>, app: AppName, adoption: Adoption) -> Result<(), ApiError> {
        let name = app.clone();
        let add = move |all: &mut super::AdoptionMap| {
            let is_busy = all.get(&name).is_some_and(|old| {
                let is_over = matches!(old.stage, AdoptionStage::Returned(_));
                !is_over && old.containers.iter().any(|predecessor| predecessor.taken)
            });
            if !is_busy {
                all.insert(name, adoption);
            }
            !is_busy
        };
        match self.update(add).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(unfinished(&app)),
            Err(failure) => Err(ApiError::cluster(failure.reason)),
        }
    }
}

fn unfinished(app: &AppName) -> ApiError {
    ApiError::user(format!("muster is still taking over project `{app}`"))
        .hint("try again once that has finished")
}

fn failed(error: EngineError) -> ApiError {
    ApiError::cluster(error.sentence())
}

/// Returns a reference for the image from which each service runs. Adds one if the old reference now denotes another
/// image.
async fn images(
    engine: &dyn Engine,
    containers: &[ComposeContainer],
) -> Result<BTreeMap<ServiceName, String>, EngineError> {
    let mut images = BTreeMap::new();
    for container in containers.iter().filter(|container| container.running) {
        let known =
            engine.image(&container.image).await?.filter(|known| known.id == container.image_id);
        let mut reference = container.image.clone();
        let id = container.image_id.trim_start_matches("sha256:");
        if known.is_none() || reference.contains(id) {
            reference = format!("{}-{}:running-{id:.12}", container.project, container.service);
            engine.tag(&container.image_id, &reference).await?;
        }
        images.insert(ServiceName::new(&container.service), reference);
    }
    Ok(images)
}
