//! Names of containers.

use super::{FakeHost, refused};
use crate::{CreateContainer, EngineError};

impl FakeHost {
    /// Returns the existing container of the same replica and generation.
    ///
    /// # Errors
    ///
    /// If another container has the name.
    pub(super) fn find_existing(
        &self,
        request: &CreateContainer,
    ) -> Result<Option<String>, EngineError> {
        let is_same = |other: &CreateContainer| {
            (&other.replica, other.generation, other.step)
                == (&request.replica, request.generation, request.step)
        };
        let mut all = self.containers.iter();
        if let Some((id, _)) = all.find(|(_, container)| is_same(&container.request)) {
            return Ok(Some(id.clone()));
        }
        let action = format!("create container `{}`", request.name);
        self.check_name(&request.name, &action).map(|()| None)
    }

    fn check_name(&self, name: &str, action: &str) -> Result<(), EngineError> {
        match self.containers.iter().find(|(_, container)| container.name == name) {
            Some((id, _)) => {
                let detail = format!("the container name `{name}` is already in use by `{id}`");
                Err(refused(action, 409, &detail))
            }
            None => Ok(()),
        }
    }

    /// Returns the name of a new container.
    pub(super) fn name_for(&self, request: &CreateContainer) -> String {
        let usual = request.usual_name.as_ref().filter(|name| self.check_name(name, "").is_ok());
        usual.unwrap_or(&request.name).clone()
    }

    /// Implements [`Engine::rename`](crate::Engine::rename).
    pub fn rename(&mut self, id: &str, name: &str) -> Result<(), EngineError> {
        self.check()?;
        self.check_name(name, &format!("rename container `{id}` to `{name}`"))?;
        if let Some(container) = self.containers.get_mut(id) {
            name.clone_into(&mut container.name);
            self.version += 1;
        }
        Ok(())
    }
}
