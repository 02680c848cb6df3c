//! Probes and commands in containers.

use std::time::Duration;

use super::{FakeHost, refused};
use crate::EngineError;
use crate::fake::image::{Answers, FakeExec};
use muster_model::Moment;

impl FakeHost {
    /// Returns the delay and result of a probe.
    pub fn answer(&self, id: &str, timeout: Duration) -> Result<(Duration, bool), EngineError> {
        let now = self.now;
        let missing = || refused("ask a container", 404, "it does not run");
        let container = self.containers.get(id).filter(|c| c.process.is_running(now));
        let process = &container.ok_or_else(missing)?.process;
        let ran = process.since().map_or(Duration::ZERO, |since| now.since(since));
        let (quick, unresponsive) = (Duration::from_millis(2), self.unresponsive.contains(id));
        Ok(match process.behaviour().answers {
            _ if unresponsive => (timeout, false),
            Answers::Well => (quick, true),
            Answers::After(time) => (quick, ran >= time),
            Answers::Badly => (quick, false),
            Answers::Hangs => (timeout, false),
        })
    }

    /// Makes a container ignore probes until it is restarted.
    pub fn deafen(&mut self, id: &str) {
        self.unresponsive.insert(id.to_owned());
    }

    /// Makes it respond again.
    pub fn hear(&mut self, id: &str) {
        self.unresponsive.remove(id);
    }

    /// Returns how often a container was started.
    pub fn n_starts(&self, id: &str) -> u32 {
        self.containers.get(id).map_or(0, |container| container.process.n_starts())
    }

    /// Runs a command in a running container. Returns its result and duration.
    pub fn exec(&mut self, id: &str, command: &[String]) -> Result<FakeExec, EngineError> {
        let now = self.now;
        let action = format!("run a command in container `{id}`");
        let container = self.container_mut(id, &action)?;
        if !container.process.is_running(now) {
            return Err(refused(&action, 409, "the container is not running"));
        }
        let image = container.request.spec.image.clone();
        self.executed.push((now, id.to_owned(), command.to_vec()));
        let execs = self.images.get(&image).map(|image| image.execs.as_slice());
        let scripted = execs.unwrap_or_default().iter().find(|(words, _)| words == command);
        Ok(scripted.map(|(_, exec)| exec.clone()).unwrap_or_default())
    }

    /// Returns the exit code of a container, or `None` if it is running.
    pub fn exit_code(&self, id: &str) -> Option<i64> {
        self.containers.get(id)?.process.state(self.now).exit_code()
    }

    /// Returns the total number of created init containers.
    pub fn n_steps(&self) -> u64 {
        self.n_steps
    }

    /// Returns every command that was run in a container: time, container, and command.
    pub fn executed(&self) -> &[(Moment, String, Vec<String>)] {
        &self.executed
    }
}
