//! Secret files of existing containers, and updates of them.

use super::{FakeHost, refused};
use crate::EngineError;
use muster_model::{FileSpec, NewFiles};

impl FakeHost {
    /// Implements [`Engine::write_secrets`](crate::Engine::write_secrets).
    pub fn write_secrets(&mut self, id: &str, secrets: &[FileSpec]) -> Result<(), EngineError> {
        self.check()?;
        let Some(container) = self.containers.get_mut(id) else { return Ok(()) };
        for file in container.request.spec.files.iter_mut().filter(|file| file.secret) {
            if let Some(new) = secrets.iter().find(|secret| secret.target == file.target) {
                file.clone_from(new);
            }
        }
        Ok(())
    }

    /// Implements [`Engine::reload`](crate::Engine::reload).
    pub fn reload(&mut self, id: &str, new: &NewFiles) -> Result<(), EngineError> {
        self.check()?;
        let now = self.now;
        let Some(container) = self.containers.get_mut(id) else { return Ok(()) };
        container.request.spec.files.clone_from(&new.spec.files);
        container.files = Some(String::new());
        if let Some(signal) = &new.signal {
            if !container.process.is_running(now) {
                return Err(refused(&format!("send `{signal}`"), 409, "it is not running"));
            }
            self.signals.push((id.to_owned(), signal.clone()));
        }
        container.files = Some(new.spec_hash.clone());
        self.version += 1;
        Ok(())
    }

    /// Returns the signals sent to containers, except for SIGKILL, by container id.
    pub fn signals(&self) -> &[(String, String)] {
        &self.signals
    }
}
