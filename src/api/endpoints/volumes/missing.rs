//! Data that a host cannot find on its disks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::SilentHost;

/// A request to give up missing data, so that its services start with whatever is in its place.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ForgetData {
    /// Names in Docker, or paths. A path includes everything below it.
    pub names: Vec<String>,
    /// Only on this host.
    #[serde(default)]
    pub host: Option<String>,
    /// Only return what would be given up.
    #[serde(default)]
    pub dry_run: bool,
}

/// The data that was or would be given up.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DataForgotten {
    /// The volumes and paths.
    pub data: Vec<MissingData>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// A volume or path that a host has used, and cannot find.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MissingData {
    /// Name of the host.
    pub host: String,
    /// Name in Docker, or the path.
    pub name: String,
    /// Completes a sentence that begins with the name, such as `has disappeared from the disk`.
    pub reason: String,
}
