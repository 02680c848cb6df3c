//! A path in a volume or managed folder, and what users see there.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A file or folder in one host's copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumePath {
    /// Name in Docker, or the path of a managed folder.
    pub volume: String,
    /// Name or id of the host.
    pub host: String,
    /// Path in the volume, without `..` and symbolic links. Empty for the volume itself.
    #[serde(default)]
    pub path: String,
}

/// What is at a path in a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum VolumeContent {
    /// A folder.
    Folder {
        /// Its entries by name, folders first.
        entries: Vec<VolumeEntry>,
        /// Whether it has more entries.
        truncated: bool,
    },
    /// A regular file.
    File {
        /// Size in bytes.
        size: u64,
        /// Time of the last change in seconds since 1970.
        modified: i64,
        /// Its beginning, if that is UTF-8 text.
        text: Option<String>,
        /// Whether the file is longer than a preview.
        truncated: bool,
    },
}

/// An entry of a folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeEntry {
    /// Its name.
    pub name: String,
    /// Its type.
    pub kind: VolumeEntryKind,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change in seconds since 1970.
    pub modified: i64,
}

/// Type of a [`VolumeEntry`]. Only folders and files can be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VolumeEntryKind {
    /// A folder.
    Folder,
    /// A regular file.
    File,
    /// A symbolic link.
    Link,
    /// A socket, pipe or device.
    Special,
    /// Anything whose name is not UTF-8.
    InvalidName,
}
