//! Images on a host.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::WallSeconds;

/// An image on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LocalImage {
    /// The engine's id. For the same image, it differs between image stores.
    pub id: String,
    /// Its tags and digests, as Docker lists them. Empty if the tag has moved to another image.
    pub references: BTreeSet<String>,
    /// Size in bytes.
    pub size: u64,
    /// Size of the layers that no other image on the host uses. Removing the image frees this space.
    pub own_size: u64,
    /// Time of creation.
    pub created: WallSeconds,
    /// Number of containers on the host that use it, running or not.
    pub containers: u32,
}

impl LocalImage {
    /// Returns true if `name` is one of its references, its id, or at least the first 12 digits of its id.
    pub fn is_called(&self, name: &str) -> bool {
        let hex = self.id.strip_prefix("sha256:").unwrap_or(&self.id);
        let prefix = name.strip_prefix("sha256:").unwrap_or(name);
        self.references.contains(&crate::normal_reference(name))
            || (prefix.len() >= 12 && hex.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_is_found_by_reference_and_id() {
        let image = LocalImage {
            id: format!("sha256:{}", "0123456789ab".repeat(5)),
            references: ["redis:7".to_owned(), "redis:latest".to_owned()].into(),
            ..LocalImage::default()
        };
        for name in ["redis", "redis:7", "docker.io/library/redis:7", "0123456789ab", &image.id] {
            assert!(image.is_called(name), "{name}");
        }
        for name in ["redis:8", "0123", "ab0123456789", ""] {
            assert!(!image.is_called(name), "{name}");
        }
    }
}
