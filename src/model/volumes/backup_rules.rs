//! How the volumes of an app are backed up.

use serde::{Deserialize, Serialize};

use crate::Hook;

/// How volumes are backed up (`x-backup` of a volume, and of a service for all volumes that it mounts).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeRules {
    /// Whether they are not backed up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip: bool,
    /// Files to leave out, as patterns of restic. Those that start with `/` are relative to the volume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    /// Whether to stop services while their volumes are copied. By default, those without [`ServiceRules::before`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop: Option<bool>,
}

impl VolumeRules {
    /// Returns true for the default.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// `x-backup` of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ServiceRules {
    /// Rules for all volumes that it mounts.
    #[serde(flatten)]
    pub volumes: VolumeRules,
    /// Commands to run in its container before the backup, such as a dump of a database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub before: Vec<Hook>,
    /// Commands to run in its container after the backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<Hook>,
}

impl ServiceRules {
    /// Returns true for the default.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
