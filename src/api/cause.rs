//! The causes of errors that callers react to. Released agents send no code for them, so this file, and no other,
//! recognizes them by their messages.

use crate::{ApiError, ErrorKind};
use muster_model::VOLUME_EXISTS;

/// Last error in a stream when the agent stops.
pub const STOPPING: &str = "the agent is stopping";

/// Start of the error for a broken connection.
pub(crate) const CONNECTION_LOST: &str = "the stream from the agent was interrupted";
/// The response of a host to a request that it does not know.
pub const UNKNOWN_REQUEST: &str = "unknown request; this host runs an older version";

/// Why a call has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The agent has stopped, or the connection has broken.
    Disconnected,
    /// The target of a move already has a volume of that name.
    VolumeExists,
    /// Another host runs a version that does not know the request.
    UnknownRequest,
}

impl Cause {
    /// Returns the cause of an error, if it is one of these.
    pub fn of(ApiError { kind, message, hint: _ }: &ApiError) -> Option<Self> {
        if message == STOPPING || message.starts_with(CONNECTION_LOST) {
            Some(Self::Disconnected)
        } else if message.contains(VOLUME_EXISTS) {
            Some(Self::VolumeExists)
        } else {
            // The only word that all releases use for an unknown request.
            (*kind == ErrorKind::Cluster && message.contains(" older"))
                .then_some(Self::UnknownRequest)
        }
    }
}
