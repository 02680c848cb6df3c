//! Containers of Docker Compose on a [`FakeEngine`]. It has no networks of Docker Compose.

use super::FakeEngine;
use crate::{Alteration, ComposeEngine, CreateContainer, EngineError};
use muster_model::ComposeContainer;

impl ComposeEngine for FakeEngine {
    async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, EngineError> {
        self.with(|host| host.compose_containers())
    }

    async fn alter(&self, id: &str, change: &Alteration) -> Result<(), EngineError> {
        self.with(|host| host.alter(id, change))
    }

    async fn create(&self, container: &CreateContainer) -> Result<String, EngineError> {
        self.with(|host| host.create(container))
    }

    async fn tag(&self, image: &str, reference: &str) -> Result<(), EngineError> {
        self.with(|host| {
            let image = host.export(image)?;
            host.add_image(reference, image);
            Ok(())
        })
    }

    async fn remove_compose_networks(&self, _: &str) -> Result<(), EngineError> {
        self.with(|host| host.info()).map(|_| ())
    }
}
