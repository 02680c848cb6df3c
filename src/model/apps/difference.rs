//! A difference between two revisions.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ServiceName;

/// A difference between two revisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// Service name; `None` if it concerns the whole app.
    pub service: Option<ServiceName>,
    /// The key, similar to the Compose file; empty if the whole service was added or removed.
    pub key: String,
    /// The old value; `None` if there was none. Never contains secrets.
    pub before: Option<String>,
    /// The new value; `None` if it was removed.
    pub after: Option<String>,
}

impl fmt::Display for Difference {
    /// Formats it like `web: image nginx:1 -> nginx:2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, key, before, after } = self;
        if let Some(service) = service {
            write!(f, "{service}: ")?;
        }
        match (before, after) {
            (None, Some(after)) if key.is_empty() => write!(f, "new, {after}"),
            (Some(_), None) if key.is_empty() => write!(f, "gone"),
            (Some(before), Some(after)) if before == after => write!(f, "{key} changed"),
            (Some(before), Some(after)) => write!(f, "{key} {before} -> {after}"),
            (None, Some(after)) => write!(f, "{key} {after}"),
            (Some(_), None) => write!(f, "{key} gone"),
            (None, None) => write!(f, "{key}"),
        }
    }
}
