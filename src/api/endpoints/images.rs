//! Images on all hosts.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::SilentHost;
use muster_model::{AppName, LocalImage};

/// Images on all hosts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterImages {
    /// Images by host.
    pub hosts: Vec<HostImages>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// Images on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostImages {
    /// Name of the host.
    pub host: String,
    /// Its images.
    pub images: Vec<ImageView>,
}

/// An image on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageView {
    /// The image.
    #[serde(flatten)]
    pub image: LocalImage,
    /// Apps that run it or need it for a rollback.
    pub apps: BTreeSet<AppName>,
}

/// Which images to remove.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RemoveImages {
    /// References or ids.
    #[serde(default)]
    pub names: Vec<String>,
    /// Also remove images that no container uses and no app needs.
    #[serde(default)]
    pub unused: Option<Unused>,
    /// Also remove the given images if an app needs them for a rollback.
    #[serde(default)]
    pub force: bool,
    /// Only return what would be removed.
    #[serde(default)]
    pub dry_run: bool,
}

/// Selection of unused images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unused {
    /// Images without a tag.
    Untagged,
    /// All unused images.
    All,
}

/// Removed images, by host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImagesRemoved {
    /// The removed images.
    pub images: Vec<RemovedImage>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// An image that was or would be removed from a host, or the reason why not.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RemovedImage {
    /// Name of the host.
    pub host: String,
    /// Its reference, or its id if it has none.
    pub image: String,
    /// Number of bytes freed.
    pub freed: u64,
    /// Why it was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
}

/// An image to look up in its registry and to pull.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullImage {
    /// Its reference.
    pub reference: String,
}

/// The current version of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulledImage {
    /// Its reference.
    pub reference: String,
    /// Digest in the registry.
    pub digest: String,
    /// Whether the cluster used another version before.
    pub changed: bool,
}

/// An image to push to a registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushImage {
    /// Reference of an image that a host has.
    pub image: String,
    /// Reference in the registry.
    pub target: String,
}
