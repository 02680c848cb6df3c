//! Volumes on a host.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::AppName;

/// A volume on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LocalVolume {
    /// Its name in Docker.
    pub name: String,
    /// Its driver.
    pub driver: String,
    /// The app for which muster created it. `None` if it was not created by muster.
    pub app: Option<AppName>,
    /// Size in bytes, if it was requested and the driver provides it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Names of the containers that mount it, running or not.
    pub containers: BTreeSet<String>,
}
