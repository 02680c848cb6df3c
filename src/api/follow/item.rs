//! The items of streams that merge the output of several hosts.

use serde::{Deserialize, Serialize};

/// An item of a cluster-wide stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowItem<T> {
    /// A line or event.
    Line(T),
    /// A host went missing or is back.
    Host(HostNote),
}

/// A host that went missing or is back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct HostNote {
    /// Its name.
    pub host: String,
    /// Why it is missing; `None` if it is back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

impl<T> From<HostNote> for FollowItem<T> {
    fn from(note: HostNote) -> Self {
        Self::Host(note)
    }
}
