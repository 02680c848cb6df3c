//! Stopping, pausing and signalling processes.

use std::time::Duration;

use super::FakeHost;
use crate::EngineError;
use muster_model::Moment;

/// Signals that always end a fake process.
const FATAL_SIGNALS: [&str; 2] = ["SIGKILL", "9"];

impl FakeHost {
    /// Stops a container within `timeout` seconds, or the grace period of its spec. Returns the time of its exit.
    pub fn stop_within(&mut self, id: &str, timeout: Option<u32>) -> Result<Moment, EngineError> {
        let grace = self.made(id).map(|request| request.spec.stop_grace()).unwrap_or_default();
        let grace = timeout.map_or(grace, |seconds| Duration::from_secs(seconds.into()));
        self.stop(id, grace)
    }

    /// Implements [`Engine::pause`](crate::Engine::pause).
    pub fn pause(&mut self, id: &str, paused: bool) -> Result<(), EngineError> {
        self.check()?;
        let now = self.now;
        if let Some(container) = self.containers.get_mut(id)
            && container.process.state(now).exit_code().is_none()
        {
            container.process.pause(paused);
            self.version += 1;
        }
        Ok(())
    }

    /// Implements [`Engine::signal`](crate::Engine::signal). All signals but SIGKILL are only recorded.
    pub fn signal(&mut self, id: &str, signal: &str) -> Result<(), EngineError> {
        self.check()?;
        if FATAL_SIGNALS.contains(&signal) {
            self.kill(id);
        } else if self
            .containers
            .get(id)
            .is_some_and(|container| container.process.is_running(self.now))
        {
            self.signals.push((id.to_owned(), signal.to_owned()));
        }
        Ok(())
    }
}
