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
        made: &CreateContainer,
    ) -> Result<Option<String>, EngineError> {
        let is_same = |of: &CreateContainer| {
            (&of.replica, of.generation, of.step) == (&made.replica, made.generation, made.step)
        };
        let mut all = self.containers.iter();
        if let Some((id, _)) = all.find(|(_, container)| is_same(&container.made)) {
            return Ok(Some(id.clone()));
        }
        let action = format!("create container `{}`", made.name);
        self.check_name(&made.name, &action).map(|()| None)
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
    pub(super) fn name_for(&self, made: &CreateContainer) -> String {
        let usual = made.usual_name.as_ref().filter(|name| self.check_name(name, "").is_ok());
        usual.unwrap_or(&made.name).clone()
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
