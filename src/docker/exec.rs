//! Types for running commands in containers, interactively or not.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWrite;

use super::{BoxStream, EngineError};
use muster_model::{Hook, TerminalSize};

/// How long the streams of an interactive container are kept until a user attaches.
pub const ATTACH_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum size of the stored output of a command in bytes. The end is kept, as it usually contains the error.
pub const OUTPUT_MAX: usize = 1024;

/// A command to run in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exec {
    /// Command, user and working directory.
    pub hook: Hook,
    /// Timeout.
    pub limit: Duration,
}

/// Result of a command in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecEnd {
    /// Exit code.
    pub code: i64,
    /// The end of its output, from both streams.
    pub output: String,
}

/// An interactive program to run in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Command, user and working directory.
    pub hook: Hook,
    /// Size of the terminal; `None` uses three pipes instead. Older engines ignore the initial size, so the client sets
    /// it again with [`super::Engine::resize_terminal`].
    pub terminal: Option<TerminalSize>,
}

/// The process behind a console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsoleTarget {
    /// An additional command.
    Command {
        /// The container's id.
        container: String,
        /// The engine's id of the command.
        exec: String,
    },
    /// The container's main process, by container id.
    Container(String),
}

/// Streams of an interactive program. Dropping them closes its input, except for a terminal: see
/// [`super::Engine::hang_up`].
pub struct Console {
    /// The process they belong to.
    pub of: ConsoleTarget,
    /// Whether it has a terminal, which combines both outputs.
    pub terminal: bool,
    /// Standard input. Shutting it down signals the end of input.
    pub input: Pin<Box<dyn AsyncWrite + Send>>,
    /// Output, followed by the exit code or an error as last item.
    pub output: BoxStream<Result<ExecOutput, EngineError>>,
}

impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Console").field("of", &self.of).finish_non_exhaustive()
    }
}

/// Output or exit code of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecOutput {
    /// Data from standard output or the terminal.
    Output(Bytes),
    /// Data from standard error.
    Errors(Bytes),
    /// The exit code, which is the last item.
    Ended(i64),
}
