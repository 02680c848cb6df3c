//! Results and errors of commands, with their exit codes.

use std::fmt;
use std::process::ExitCode;

pub use crate::deprecated::errors::*;
use muster_api::client::ClientError;
use muster_api::{ApiError, ErrorKind};
use muster_files::{FileError, FileErrorKind};

/// What a command returns.
pub(crate) type CliResult = Result<Outcome, CliError>;

/// Result of a successful command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Exit code 0.
    Done,
    /// `plan` found changes: exit code 2.
    ChangesPending,
    /// `run` and similar commands return the exit code of the program.
    Exited(u8),
    /// The user interrupted the command: exit code 130.
    Interrupted,
}

impl From<Outcome> for ExitCode {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Done => Self::SUCCESS,
            Outcome::ChangesPending => Self::from(2),
            Outcome::Exited(code) => Self::from(code),
            Outcome::Interrupted => Self::from(Kind::Interrupted.code()),
        }
    }
}

/// Category of an error. Determines the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// User error: 1.
    User,
    /// Wrong usage: 2.
    Usage,
    /// Error of the cluster or this machine: 3.
    Cluster,
    /// Interrupted by the user: 130.
    Interrupted,
    /// Output was closed: 0, without a message.
    BrokenPipe,
}

impl Kind {
    /// Returns the exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::User => 1,
            Self::Usage => 2,
            Self::Cluster => 3,
            Self::Interrupted => 130,
            Self::BrokenPipe => 0,
        }
    }
}

/// A problem and how to solve it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorMessage {
    /// The problem: lower case, no full stop.
    pub message: String,
    /// What to do.
    pub hint: Option<String>,
}

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CliError {
    /// Category.
    pub kind: Kind,
    /// The problems. Empty if the excerpt contains everything.
    pub complaints: Vec<ErrorMessage>,
    /// Text to print first, such as an error in a Compose file with its line.
    pub excerpt: Option<String>,
}

impl CliError {
    /// Creates an error of a category.
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        let complaint = ErrorMessage { message: message.into(), hint: None };
        Self { kind, complaints: vec![complaint], excerpt: None }
    }

    /// Combines the errors of several tasks.
    pub fn all(errors: Vec<Self>) -> Self {
        let is_users = errors.iter().all(|error| error.kind == Kind::User);
        let kind = if is_users { Kind::User } else { Kind::Cluster };
        let excerpts: Vec<String> =
            errors.iter().filter_map(|error| error.excerpt.clone()).collect();
        let excerpt = (!excerpts.is_empty()).then(|| excerpts.join("\n\n"));
        let complaints = errors.into_iter().flat_map(|error| error.complaints).collect();
        Self { kind, complaints, excerpt }
    }

    /// Adds where the error is, for one of several projects.
    #[must_use]
    pub fn within(mut self, location: &str) -> Self {
        self.excerpt = self.excerpt.map(|excerpt| format!("in `{location}`:\n{excerpt}"));
        for message in &mut self.complaints {
            message.message = format!("`{location}`: {}", message.message);
        }
        self
    }

    /// Creates a user error.
    pub fn user(message: impl Into<String>) -> Self {
        Self::new(Kind::User, message)
    }

    /// Creates an error of the cluster or this machine.
    pub fn cluster(message: impl Into<String>) -> Self {
        Self::new(Kind::Cluster, message)
    }

    /// Adds a hint to the last problem, unless it has one.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        if let Some(message) = self.complaints.last_mut() {
            message.hint.get_or_insert(hint.into());
        } else if let Some(excerpt) = &mut self.excerpt {
            excerpt.push_str(&format!("\n  hint: {}", hint.into()));
        }
        self
    }

    /// Like [`CliError::hint`], for an optional hint.
    #[must_use]
    pub(crate) fn hint_if(self, hint: Option<impl Into<String>>) -> Self {
        match hint {
            Some(hint) => self.hint(hint),
            None => self,
        }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.complaints.is_empty() {
            f.write_str(self.excerpt.as_deref().unwrap_or_default())?;
        }
        for (index, message) in self.complaints.iter().enumerate() {
            let comma = if index == 0 { "" } else { "; " };
            write!(f, "{comma}{}", message.message)?;
        }
        Ok(())
    }
}

impl std::error::Error for CliError {}

impl From<ApiError> for CliError {
    fn from(error: ApiError) -> Self {
        let kind = match error.kind {
            ErrorKind::User
            | ErrorKind::Forbidden
            | ErrorKind::Conflict
            | ErrorKind::NotFound
            | ErrorKind::NotInCluster => Kind::User,
            ErrorKind::Cluster => Kind::Cluster,
        };
        let message = ErrorMessage { message: error.message, hint: error.hint };
        Self { kind, complaints: vec![message], excerpt: None }
    }
}

impl CliError {
    /// Refuses a command that needs an agent on a system that has none.
    pub(crate) fn host_only() -> Self {
        Self::user("this command only runs on a host, and hosts need Linux")
            .hint("run it there, or set up a host from here with `muster host add USER@HOST`")
    }

    /// Refuses a feature that Windows lacks.
    pub(crate) fn not_on_windows(feature: &str) -> Self {
        Self::user(format!("{feature} is not available on Windows"))
            .hint("use muster for Linux in WSL")
    }
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        let message = error.to_string();
        match error {
            ClientError::NoAgent { .. } if !muster_os::HAS_AGENT => {
                Self::user("no cluster is selected, and only Linux can run an agent").hint(
                    "select one with `muster context use NAME`, or create one with \
                     `muster host add USER@HOST`",
                )
            }
            ClientError::NoAgent { .. } => Self::user(message).hint(
                "start one with `muster agent install`, or use `muster up`, which starts one",
            ),
            ClientError::Denied { .. } => Self::user(message).hint(
                "use `sudo`, or run `sudo muster access invite NAME` to get access without it",
            ),
            ClientError::TimedOut { .. } => Self::cluster(message)
                .hint("check `muster ls` and the agent's log; the request may still be processed"),
            ClientError::Broken { .. } => Self::cluster(message).hint("check the agent's log"),
            ClientError::Away { way: _, detail: _, hint, is_ours } => {
                let error = if is_ours { Self::user(message) } else { Self::cluster(message) };
                error.hint_if(hint)
            }
            ClientError::Refused(error) => error.into(),
        }
    }
}

impl From<FileError> for CliError {
    fn from(FileError { kind, message, hint }: FileError) -> Self {
        let kind = match kind {
            FileErrorKind::User => Kind::User,
            FileErrorKind::System => Kind::Cluster,
            FileErrorKind::Closed => Kind::BrokenPipe,
        };
        Self::new(kind, message).hint_if(hint)
    }
}

impl From<std::io::Error> for CliError {
    /// Converts an error of writing to a terminal or pipe.
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => Self::new(Kind::BrokenPipe, "the output was closed"),
            // `ErrorKind` is non-exhaustive.
            _ => Self::cluster(format!("cannot write the output: {error}")),
        }
    }
}

/// Turns a "not found" response into `None`.
pub(crate) fn if_found<T>(response: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match response {
        Err(error) if error.is_not_found() => Ok(None),
        response => response.map(Some),
    }
}
