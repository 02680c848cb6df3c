//! How an image is built.

use std::collections::BTreeMap;

use super::{FileReference, Ulimit, units};

object! {
    /// How an image is built, `build`.
    pub struct Build {
        /// Absolute path or URL.
        pub context: Option<String>,
        /// Path of the Dockerfile in the context; `None` means `Dockerfile`.
        pub dockerfile: Option<String>,
        /// Content of the Dockerfile.
        pub dockerfile_inline: Option<String>,
        /// Entitlements that the builder must grant.
        pub entitlements: Vec<String>,
        /// Build arguments. `None`: the variable is unset.
        pub args: BTreeMap<String, Option<String>>,
        /// SSH agents and keys: `default` or `id=path`.
        pub ssh: Vec<String>,
        /// Labels of the image.
        pub labels: BTreeMap<String, String>,
        /// Caches to import.
        pub cache_from: Vec<String>,
        /// Caches to export.
        pub cache_to: Vec<String>,
        /// Do not use the cache.
        pub no_cache: bool,
        /// Stages that do not use the cache.
        pub no_cache_filter: Vec<String>,
        /// Additional contexts by name.
        pub additional_contexts: BTreeMap<String, String>,
        /// Always pull the base images.
        pub pull: bool,
        /// `host=address` lines for /etc/hosts during the build.
        pub extra_hosts: Vec<String>,
        /// Isolation technology of build containers.
        pub isolation: Option<String>,
        /// Network during the build.
        pub network: Option<String>,
        /// Target stage.
        pub target: Option<String>,
        /// Secrets that the build can read.
        pub secrets: Vec<FileReference>,
        /// Size of /dev/shm in bytes.
        #[serde(with = "units::bytes")]
        pub shm_size: Option<u64>,
        /// Additional tags.
        pub tags: Vec<String>,
        /// Resource limits during the build.
        pub ulimits: BTreeMap<String, Ulimit>,
        /// Target platforms.
        pub platforms: Vec<String>,
        /// Build with extended privileges.
        pub privileged: bool,
    }
}
