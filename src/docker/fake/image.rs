//! Scripted behaviour of an image's containers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use muster_model::Health;

/// Behaviour of an image's containers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Behaviour {
    /// Time from the start call until the process runs.
    pub start_delay: Duration,
    /// The image's own health check.
    pub health: Option<FakeHealth>,
    /// When and how the process exits by itself.
    pub exit: Option<FakeExit>,
    /// Error message of a failed start.
    pub fail_start: Option<String>,
    /// Time from the stop signal to the exit. If it exceeds the grace period, the container is killed (137).
    pub stop_delay: Duration,
    /// Exit code after a stop signal.
    pub stop_code: i64,
    /// Standard output and standard error.
    pub output: (String, String),
    /// Responses to probes.
    #[serde(default)]
    pub answers: Answers,
}

/// Responses of a container to probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Answers {
    /// Successful as soon as it is running.
    #[default]
    Well,
    /// Successful after this time.
    After(Duration),
    /// Failed immediately.
    Badly,
    /// No response.
    Hangs,
}

/// Result of a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FakeHealth {
    /// Time since the start of the process.
    pub after: Duration,
    /// The result, which does not change afterwards.
    pub verdict: Health,
}

/// Exit of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FakeExit {
    /// Time since the start of the process.
    pub after: Duration,
    /// Exit code.
    pub code: i64,
    /// Whether it was killed because it ran out of memory.
    pub oom_killed: bool,
}

/// An image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FakeImage {
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// Behaviour of its containers.
    pub behaviour: Behaviour,
    /// Behaviour of containers with exactly this command.
    pub commands: Vec<(Vec<String>, Behaviour)>,
    /// Results of commands in its containers. Others exit immediately with 0.
    #[serde(default)]
    pub execs: Vec<(Vec<String>, FakeExec)>,
}

/// Result of a command in a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FakeExec {
    /// Duration.
    pub takes: Duration,
    /// Exit code.
    pub code: i64,
    /// Standard output.
    pub output: String,
    /// Standard error, which only interactive users see.
    #[serde(default)]
    pub errors: String,
}

impl FakeImage {
    /// Creates an image for `linux/amd64` whose containers run until stopped.
    pub fn new(behaviour: Behaviour) -> Self {
        Self {
            platform: "linux/amd64".to_owned(),
            behaviour,
            commands: Vec::new(),
            execs: Vec::new(),
        }
    }

    pub(super) fn behaviour(&self, command: Option<&[String]>) -> &Behaviour {
        let scripted = self.commands.iter().find(|(words, _)| Some(words.as_slice()) == command);
        scripted.map_or(&self.behaviour, |(_, behaviour)| behaviour)
    }
}
