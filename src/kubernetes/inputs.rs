//! Inputs of an export besides the project and its [`Options`](crate::Options), whose fields are fixed.

use std::collections::BTreeMap;

use crate::choices::Choices;
use muster_compose::Loaded;
use muster_compose::project::Healthcheck;

/// Facts that only the caller can find out, and further settings.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Inputs {
    /// The choices of the last export into the same folder.
    pub earlier: Choices,
    /// A short hash of everything that goes into the image, by the key of each service with `build`.
    pub build_digests: BTreeMap<String, String>,
    /// Whether that hash is added even to a tag that the file sets.
    pub always_content_tags: bool,
    /// The `HEALTHCHECK` of images, by the key of the service.
    pub image_health_checks: BTreeMap<String, Healthcheck>,
    /// Options that make `docker compose` read the same files, such as `-f`.
    pub compose_args: Vec<String>,
    /// The Secret with which nodes pull images.
    pub pull_secret: Option<String>,
    /// Whether claims are `ReadWriteMany`.
    pub shared_storage: bool,
}

/// The form of an export.
#[derive(Debug, Clone, Copy)]
pub enum Format<'a> {
    /// One file per object.
    Manifests,
    /// Manifests that are printed together, so that no folder keeps the choices.
    Stream,
    /// A base, and an overlay for each of these, which are the project with other files or profiles.
    Kustomize(&'a [(String, Loaded)]),
    /// A chart. The project has all profiles.
    Helm {
        /// The file before interpolation.
        raw: Option<&'a serde_json::Value>,
        /// The profiles that are enabled.
        active: &'a [String],
    },
}
