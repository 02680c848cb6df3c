//! Configs and secrets that the cluster stores for Compose files with `external: true`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use muster_model::{AppName, StoredKind, StoredName};

/// A stored config or secret, without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredView {
    /// Kind and name.
    #[serde(flatten)]
    pub name: StoredName,
    /// Time of creation in seconds since 1970.
    pub created: u64,
    /// Time of the last change of the content in seconds since 1970.
    pub updated: u64,
    /// Size of the content in bytes.
    pub size: u64,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Apps that use it.
    pub apps: Vec<AppName>,
}

/// Request of `create` and `rotate`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoreRequest {
    /// Kind and name.
    #[serde(flatten)]
    pub name: StoredName,
    /// The content in base64.
    pub content: String,
    /// Labels of a new one.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Change an existing one, instead of creating one.
    #[serde(default)]
    pub replace: bool,
}

impl fmt::Debug for StoreRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("StoreRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Request of `rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnstoreRequest {
    /// The kind.
    pub kind: StoredKind,
    /// The names. Either all are deleted or none.
    pub names: Vec<String>,
}

/// Response to a [`StoreRequest`] or [`UnstoreRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChanged {
    /// False if the content was the same already.
    pub changed: bool,
    /// Number of hosts that have stored the change on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// The content of a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigContent {
    /// In base64.
    pub content: String,
}
