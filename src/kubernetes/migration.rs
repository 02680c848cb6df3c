//! The work that an export leaves to do, as data: MIGRATION.md describes it, and `muster migrate` does it.

use std::path::PathBuf;

/// The image of init containers if none of the project is known to have a shell, and of pods that receive data.
pub const HELPER_IMAGE: &str = "busybox:1.37";
/// Marks a claim that has received its data. Copying again would destroy newer data.
pub const COPIED_ANNOTATION: &str = "muster.dev/copied";

/// Every apply puts this on its claims. A migration that has removed it can tell whether pods may have written since.
pub const APPLIED_ANNOTATION: &str = "muster.dev/applied";

/// Everything that has to happen around the first apply.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Migration {
    /// Images that the cluster expects in a registry.
    pub images: Vec<BuiltImage>,
    /// Data that belongs in claims.
    pub data: Vec<DataCopy>,
    /// Objects that must exist in the cluster, as `kind/name`.
    pub expected: Vec<String>,
    /// The Pod Security level that the namespace must allow.
    pub security_level: &'static str,
}

/// The image of a service with `build`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuiltImage {
    /// The key of the service or job.
    pub service: String,
    /// The name that Docker Compose builds it under.
    pub local: String,
    /// The name that pods pull.
    pub remote: String,
}

/// A volume, folder or file, and its place in a claim.
#[derive(Debug, Clone, PartialEq)]
pub struct DataCopy {
    /// Where the data is today.
    pub source: DataSource,
    /// The name of the claim.
    pub claim: String,
    /// The folder of the claim that pods mount, or the name of the file. Empty for its root.
    pub sub_path: String,
    /// The claim as an object, even if it is external or a StatefulSet would create it.
    pub manifest: serde_json::Value,
    /// Keys of the services and jobs that mount it.
    pub services: Vec<String>,
    /// Whether any of them can write to it.
    pub is_writable: bool,
    /// Whether the volume is `external`: other projects may use it, and the export does not create its claim.
    pub is_external: bool,
}

/// Data on a Docker host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataSource {
    /// A volume, by its name in Docker.
    Volume(String),
    /// An anonymous volume, which only its container identifies.
    Anonymous {
        /// The key of the service.
        service: String,
        /// The path in the container.
        target: String,
    },
    /// A bind-mounted folder.
    Folder(PathBuf),
    /// A bind-mounted file.
    File(PathBuf),
}
