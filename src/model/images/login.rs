//! Logins for image registries.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{registry_of, split_reference};

/// Name of Docker Hub's registry.
pub const DOCKER_HUB: &str = "docker.io";

/// A login for a registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryLogin {
    /// The registry, such as `ghcr.io` or `registry.example:5000`.
    pub registry: String,
    /// The user.
    pub username: String,
    /// The password or access token.
    pub password: String,
    /// A token that some registries issue instead of a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity_token: Option<String>,
}

impl fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep passwords out of logs.
        f.debug_struct("RegistryLogin").field("registry", &self.registry).finish_non_exhaustive()
    }
}

/// Returns the registry of an image reference.
pub fn registry_of_image(reference: &str) -> &str {
    match registry_of(split_reference(reference).0) {
        Some("index.docker.io") | None => DOCKER_HUB,
        Some(registry) => registry,
    }
}

/// Returns the registry of an address as `docker login` accepts it, such as `https://index.docker.io/v1/`.
pub fn registry_of_address(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    match rest.split('/').next().unwrap_or_default() {
        "index.docker.io" | "registry-1.docker.io" | "" => DOCKER_HUB,
        registry => registry,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_and_addresses_name_the_same_registry() {
        for (reference, expected) in [
            ("redis", "docker.io"),
            ("me/web:2", "docker.io"),
            ("index.docker.io/me/web", "docker.io"),
            ("ghcr.io/me/web@sha256:00", "ghcr.io"),
            ("localhost:5000/web:1", "localhost:5000"),
        ] {
            assert_eq!(registry_of_image(reference), expected, "{reference}");
        }
        for (address, expected) in [
            ("https://index.docker.io/v1/", "docker.io"),
            ("ghcr.io", "ghcr.io"),
            ("http://registry.example:5000/", "registry.example:5000"),
        ] {
            assert_eq!(registry_of_address(address), expected, "{address}");
        }
    }
}
