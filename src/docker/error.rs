//! Errors of a container engine, and how to classify them.

use std::time::Duration;

use muster_model::Failure;

/// Why an engine operation failed. The engine's state is unchanged unless stated otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The socket does not respond.
    #[error("no response from Docker on `{socket}`")]
    Unreachable {
        /// The socket.
        socket: String,
        /// Details of the failure.
        detail: String,
    },
    /// The call timed out. The engine may still complete it.
    #[error("Docker did not {action} within {} s", limit.as_secs())]
    TimedOut {
        /// The operation.
        action: String,
        /// The timeout.
        limit: Duration,
    },
    /// The image exists neither on this host nor in its registry.
    #[error("image `{reference}` not found")]
    NoImage {
        /// The reference.
        reference: String,
        /// Error message of the registry or engine.
        detail: String,
    },
    /// The registry requires a login for the image, or a different login.
    #[error("registry `{registry}` denied access to image `{reference}`")]
    Denied {
        /// The registry.
        registry: String,
        /// The reference.
        reference: String,
    },
    /// The engine rejected the request.
    #[error("failed to {action}: {detail}")]
    Refused {
        /// The operation.
        action: String,
        /// HTTP status, or 0 if the response was invalid.
        status: u16,
        /// Error message of the engine.
        detail: String,
    },
    /// The engine's API version is not supported.
    #[error("Docker API version {found} is not supported (supported: {supported})")]
    Version {
        /// The versions that the engine supports.
        found: String,
        /// The versions that muster supports.
        supported: String,
    },
}

impl EngineError {
    /// Returns true if the engine's disk was full.
    pub fn is_for_want_of_room(&self) -> bool {
        let detail = match self {
            Self::Refused { detail, .. } | Self::NoImage { detail, .. } => detail,
            Self::Unreachable { .. }
            | Self::TimedOut { .. }
            | Self::Denied { .. }
            | Self::Version { .. } => return false,
        };
        let detail = detail.to_ascii_lowercase();
        // ENOSPC and EDQUOT, as reported by Go.
        detail.contains("no space left on device") || detail.contains("disk quota exceeded")
    }

    /// Returns the complete error in one sentence for users.
    pub fn sentence(&self) -> String {
        match self {
            Self::Unreachable { detail, .. } | Self::NoImage { detail, .. }
                if !detail.is_empty() =>
            {
                format!("{self}: {detail}")
            }
            Self::Denied { registry, .. } => {
                format!("{self}; run `muster image registry login {registry}`")
            }
            Self::Unreachable { .. }
            | Self::NoImage { .. }
            | Self::TimedOut { .. }
            | Self::Refused { .. }
            | Self::Version { .. } => self.to_string(),
        }
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Self {
        Self { no_room: error.is_for_want_of_room(), ..Self::from(error.sentence()) }
    }
}
