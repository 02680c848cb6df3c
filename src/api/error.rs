//! The error of all API calls.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use muster_model::AppName;
use muster_model::limits::{Limit, LimitExceeded};

/// An error returned by the API.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, thiserror::Error, JsonSchema)]
#[error("{message}")]
pub struct ApiError {
    /// Type of the error, which determines the exit code of the command line.
    pub kind: ErrorKind,
    /// Error message.
    pub message: String,
    /// Hint for users.
    #[serde(default)]
    pub hint: Option<String>,
}

impl ApiError {
    /// Returns an error that the user can fix.
    pub fn user(message: impl Into<String>) -> Self {
        Self { kind: ErrorKind::User, message: message.into(), hint: None }
    }

    /// Returns an error of the cluster or of a host.
    pub fn cluster(message: impl Into<String>) -> Self {
        Self { kind: ErrorKind::Cluster, message: message.into(), hint: None }
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self { kind: ErrorKind::NotFound, message: message.into(), hint: None }
    }

    /// Returns the error for an app that does not exist. It names no other app.
    pub fn unknown_app(app: &AppName) -> Self {
        Self::not_found(format!("no app `{app}` in this cluster"))
            .hint("run `muster ls` to see all apps, or `muster up` to start one")
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Self {
        self.hint_if(Some(hint))
    }

    /// Adds an optional hint.
    #[must_use]
    pub fn hint_if(self, hint: Option<impl Into<String>>) -> Self {
        let hint = hint.map(Into::into).or(self.hint);
        Self { hint, ..self }
    }
}

/// Type of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// The user can fix it; exit code 1.
    User,
    /// The client lacks permission; exit code 1.
    Forbidden,
    /// The app has changed since the user looked at it; exit code 1.
    Conflict,
    /// The app, host or service does not exist; exit code 1.
    NotFound,
    /// This host belongs to no cluster; exit code 1.
    NotInCluster,
    /// An error of the cluster; exit code 3.
    Cluster,
}

impl From<Limit> for ApiError {
    fn from(limit: Limit) -> Self {
        Self::user(limit.to_string()).hint(limit.hint())
    }
}

impl From<LimitExceeded> for ApiError {
    fn from(LimitExceeded { limit, service }: LimitExceeded) -> Self {
        let prefix = service.map(|name| format!("service `{name}` exceeds a limit: "));
        Self { message: format!("{}{limit}", prefix.unwrap_or_default()), ..limit.into() }
    }
}
