//! The result of a failed operation on the engine.

/// Why an operation failed. Its partial results were removed, or the next attempt continues from them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The reason for users: the engine's message and a hint.
    pub reason: String,
    /// Whether the host's disk was full.
    pub no_room: bool,
    /// Whether it only came too early, so that it does not count as a failure of the replica.
    pub waits: bool,
}

impl Failure {
    /// Returns the result of a start that has to wait for something outside of muster.
    pub fn waiting(reason: String) -> Self {
        Self { waits: true, ..Self::from(reason) }
    }
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, no_room: false, waits: false }
    }
}

/// Part of the reason when a host refuses to receive a volume because it has one of that name. All versions send this
/// text.
#[doc(hidden)]
pub const VOLUME_EXISTS: &str = "already has a volume";
