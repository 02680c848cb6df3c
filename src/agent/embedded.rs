//! The agent as other programs embed it. muster itself uses [`handle::Agent`], which has no type parameter.

use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::Arc;

use crate::handle;
use muster_api::{ApiError, Backend, Delegate};
use muster_docker::Engine;
use muster_runtime::config::AgentConfig;
use muster_runtime::supervisor::Supervisor;

/// An agent with the container engine `E`. Implements [`Backend`]. Clones refer to the same agent.
#[derive(Debug)]
pub struct Agent<E>(handle::Agent, PhantomData<Arc<E>>);

impl<E: Engine> Agent<E> {
    /// Creates an agent that belongs to no cluster yet.
    pub fn new(config: AgentConfig, engine: Arc<E>, supervisor: Supervisor) -> Self {
        Self(handle::Agent::new(config, engine, supervisor), PhantomData)
    }

    /// Sets the path of the `muster` program, for an agent that runs in another program such as a test.
    #[must_use]
    pub fn with_program(self, program: PathBuf) -> Self {
        Self(self.0.with_program(program), PhantomData)
    }

    /// Resumes the membership stored on this host's disk, if any.
    ///
    /// # Errors
    ///
    /// If the state cannot be read or the port cannot be bound.
    pub async fn resume(&self) -> Result<(), ApiError> {
        self.0.resume().await
    }
}

// A derive would require `E: Clone`.
impl<E> Clone for Agent<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<E: Engine> Delegate for Agent<E> {
    fn delegate(&self) -> &dyn Backend {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;
    use muster_docker::api::DockerApi;

    #[test]
    fn released_signatures_compile() {
        fn embed<E: Engine + Debug>(
            config: AgentConfig,
            engine: Arc<E>,
        ) -> (impl Backend + Clone + Debug, impl Future<Output = Result<(), ApiError>> + Send)
        {
            let agent: crate::Agent<E> = crate::Agent::new(config, engine, Supervisor::new());
            let agent = agent.with_program(PathBuf::new());
            (agent.clone(), async move { agent.resume().await })
        }
        let _ = embed::<DockerApi>;
    }
}
