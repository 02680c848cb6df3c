//! Networks and volumes of an engine.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ipnet::Ipv4Net;

use muster_model::{NetworkSpec, VolumeSpec};

/// A Docker network or volume that belongs to muster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labelled {
    /// Name in Docker.
    pub name: String,
    /// The app the object belongs to.
    pub app: String,
    /// The object's key in the Compose file.
    pub key: String,
}

/// A volume on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeInfo {
    /// The volume's driver.
    pub driver: String,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// Path of the volume's data on this host; empty if the driver does not provide one.
    pub folder: PathBuf,
}

impl VolumeInfo {
    /// Returns the volume's folder if the files are always there. A volume with options is only mounted while a
    /// container uses it.
    pub fn plain_folder(self) -> Option<PathBuf> {
        let is_plain = self.driver == "local" && self.options.is_empty();
        Some(self.folder).filter(|folder| is_plain && folder.is_absolute())
    }
}

/// A network to create: a bridge with an explicit subnet, without Docker's masquerading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateNetwork {
    /// The app.
    pub app: String,
    /// Key in the Compose file.
    pub key: String,
    /// Name, labels, and whether it is internal.
    pub spec: NetworkSpec,
    /// Address block on this host.
    pub subnet: Ipv4Net,
    /// Name of the Linux bridge, at most 15 bytes.
    pub bridge: String,
    /// Whether the network may exist beside a network of Docker Compose with the same name.
    pub beside: bool,
}

/// A volume to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateVolume {
    /// The app.
    pub app: String,
    /// Key in the Compose file.
    pub key: String,
    /// Name, driver, options, labels.
    pub spec: VolumeSpec,
}
