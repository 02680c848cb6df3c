//! The files, settings and output of restic. The agent runs it.

pub mod errors;
pub mod files;
pub mod listing;
pub mod output;

/// Cache of the repository's metadata in the container.
pub const CACHE_PATH: &str = "/cache";
/// Precedes the path of a managed folder in snapshots. No volume or app can have this name.
pub const HOST_ROOT: &str = "/_host";
