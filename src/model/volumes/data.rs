//! Copies of the volumes and paths of an app, as hosts report them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::WallSeconds;

/// Copies on a host, by Docker name of the volume or absolute path. Missing entries do not exist on the host.
pub type DataCopies = BTreeMap<String, DataCopy>;

/// One host's copy of a volume or a path.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DataCopy {
    /// Whether the data contains no files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
    /// Whether the data is part of the operating system, a socket or a device, of which every host has its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub system: bool,
    /// Hash of the content; `None` if it is too large to compare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// Last modification of a file by that host's clock; `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<WallSeconds>,
    /// Whether the data is on a file server. If so, the fingerprint identifies the server and the path, and is the same
    /// on every host that mounts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Whether the host owns the data, and cannot find it on its disks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
    /// The mount point of the local file system that has a path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
}
