//! Containers of Docker Compose: the part of an [`Engine`](crate::Engine) that replaces them by muster's own. Nothing
//! else touches what muster did not create.

use std::future::Future;

use muster_model::{ComposeContainer, DockerRestart};

use crate::{CreateContainer, EngineError};

engine_trait! {
    /// Replaces containers of Docker Compose.
    pub trait ComposeEngine {
        /// Returns the containers that Docker Compose created for services, running or not, oldest first. Excludes
        /// one-off containers.
        async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, EngineError>;

        /// Changes a container of Docker Compose. Succeeds if it does not exist.
        async fn alter(&self, id: &str, change: &Alteration) -> Result<(), EngineError>;

        /// Creates and connects a container like [`Engine::run`](crate::Engine::run), but does not start it.
        async fn create(&self, container: &CreateContainer) -> Result<String, EngineError>;

        /// Adds a reference to an image, which is identified by its id or another reference.
        async fn tag(&self, image: &str, reference: &str) -> Result<(), EngineError>;

        /// Removes the networks of a project that muster has beside them, unless they are in use. Docker cannot start
        /// the old containers without them.
        async fn remove_compose_networks(&self, project: &str) -> Result<(), EngineError>;
    }
}

/// A change to a container of Docker Compose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Alteration {
    /// Set its restart policy.
    Restart(DockerRestart),
    /// Rename it.
    Rename(String),
    /// Remove it if it is not running. Its volumes are kept.
    Remove,
}
