//! Containers of Docker Compose on the scripted engine. They have no processes, only a state.

use super::FakeHost;
use crate::{Alteration, EngineError};
use muster_model::ComposeContainer;

impl FakeHost {
    /// Adds a container of Docker Compose.
    pub fn add_compose(&mut self, container: ComposeContainer) {
        self.compose.push(container);
    }

    /// Implements [`ComposeEngine::compose_containers`](crate::ComposeEngine::compose_containers).
    pub fn compose_containers(&self) -> Result<Vec<ComposeContainer>, EngineError> {
        self.check().map(|()| self.compose.clone())
    }

    /// Implements [`ComposeEngine::alter`](crate::ComposeEngine::alter).
    pub fn alter(&mut self, id: &str, change: &Alteration) -> Result<(), EngineError> {
        self.check()?;
        let container = self.compose.iter_mut().find(|one| one.id == id);
        match (container, change) {
            (None, _) => {}
            (Some(mine), Alteration::Restart(policy)) => mine.restart.clone_from(policy),
            (Some(mine), Alteration::Rename(name)) => mine.name.clone_from(name),
            (Some(_), Alteration::Remove) => self.compose.retain(|one| one.id != id),
        }
        Ok(())
    }

    /// Starts or stops a container of Docker Compose. Returns false if there is none with this id.
    pub(super) fn switch_compose(&mut self, id: &str, running: bool) -> bool {
        let container = self.compose.iter_mut().find(|one| one.id == id);
        container.map(|one| one.running = running).is_some()
    }
}
