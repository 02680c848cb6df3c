//! Folders and unnamed volumes that are treated like named volumes, and the settings that select them.
//!
//! A managed folder or file has its absolute path as its name. No Docker volume has such a name.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    AppName, MountSource, Revision, ServiceName, StandbyRules, VolumeSpec, clean_path, is_within,
};

/// Prefix for the keys of volumes that replace anonymous ones.
pub const ANONYMOUS_PREFIX: &str = "anonymous:";

/// The cluster's settings from `muster volume protect`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Protection {
    /// Rules for data without `x-standby`; `None` if it gets no copies.
    #[serde(default)]
    pub standby: Option<StandbyRules>,
    /// Paths and external volumes, and whether each is included. The longest matching path applies.
    #[serde(default)]
    pub choices: BTreeMap<String, bool>,
}

/// `x-standby` of a bind mount, or `false` for a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataChoice {
    /// The data gets no copies.
    Exclude,
    /// The data is copied by the cluster's rules.
    Include,
    /// The data is copied by these rules.
    Rules(StandbyRules),
}

/// Data of an app beyond what the `volumes` of its file say.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AppData {
    /// The project folder, if services mount something in it. Set by the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Choices in the file, by path or Docker name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub choices: BTreeMap<String, DataChoice>,
    /// Folders, and volumes whose rules are not from this file, by name. Set by the agent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub managed: BTreeMap<String, ManagedData>,
    /// The volumes and folders after which standby copies are named, where that is not the default. So a copy keeps its
    /// name, and need not be made again, when other data joins it. Set by the agent.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub anchors: BTreeSet<String>,
}

/// A volume, folder or file that muster can copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedData {
    /// The key in the Compose file, the path, or a [`foreign_key`].
    pub key: String,
    /// How another host creates the data, and the data's rules.
    pub spec: VolumeSpec,
    /// The app that plans the data's moves and takeovers, if that is another app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<AppName>,
}

/// An anonymous volume of the first replica of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnonymousVolume {
    /// The app.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// The key in the volume's labels.
    pub key: String,
}

impl AppData {
    /// Returns true for the default.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the managed folders and files.
    pub fn folders(&self) -> impl Iterator<Item = &String> {
        self.managed.keys().filter(|name| is_path_name(name))
    }

    /// Returns the managed folder that is or contains a clean path.
    pub fn folder_of(&self, path: &str) -> Option<&String> {
        self.folders().find(|folder| is_within(path, folder))
    }
}

impl Revision {
    /// Returns the revision's volumes and managed data by key, with the rules that apply.
    pub fn data_specs(&self) -> impl Iterator<Item = (&String, &VolumeSpec)> {
        let declared = self.volumes.iter().filter(|(_, spec)| {
            let is_folder =
                spec.bound_path().is_some_and(|path| self.data.folder_of(&path).is_some());
            !is_folder && !self.data.managed.contains_key(&spec.name)
        });
        declared.chain(self.data.managed.values().map(|data| (&data.key, &data.spec)))
    }

    /// Returns the entry of [`Revision::data_specs`] with this name.
    pub fn data_spec(&self, name: &str) -> Option<(&String, &VolumeSpec)> {
        self.data_specs().find(|(_, spec)| spec.name == name)
    }

    /// Returns the host path of a bind mount, or of a volume that is bound to a path.
    pub fn mounted_path(&self, source: &MountSource) -> Option<String> {
        match source {
            MountSource::Bind { path, .. } => Some(clean_path(path)),
            MountSource::Volume { name, .. } => self.volumes.get(name)?.bound_path(),
            MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
        }
    }

    /// Returns the managed folder that contains what is mounted.
    pub fn mounted_folder(&self, source: &MountSource) -> Option<&String> {
        self.data.folder_of(&self.mounted_path(source)?)
    }
}

/// Returns true if a name stands for a folder or file rather than a Docker volume.
pub fn is_path_name(name: &str) -> bool {
    name.starts_with('/')
}

/// Returns the service, if this is the key of an anonymous volume.
pub fn anonymous_service(key: &str) -> Option<&str> {
    Some(key.strip_prefix(ANONYMOUS_PREFIX)?.split_once('/')?.0)
}

/// Returns the key under which an app lists a volume that it does not own.
pub fn foreign_key(owner: &str, key: &str) -> String {
    format!("@{owner}/{key}")
}

/// Returns the owner and the original key in a [`foreign_key`].
pub fn split_foreign_key(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix('@')?.split_once('/')
}
