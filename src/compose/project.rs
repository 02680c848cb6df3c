//! The typed model of a loaded Compose project: merged, interpolated, in long form, validated.
//!
//! As JSON, a [`Project`] is close to the output of `docker compose config --format json`, and can
//! be read back with [`Project::from_canonical`]. The loader creates it; nothing here reads files.
//!
//! Every object has a field `other` with valid keys that have no field of their own, and with `x-`
//! keys. No part of a file is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Keys without a field of their own, in the order of the file, with their canonical values.
pub type Other = IndexMap<String, Value>;

/// Returns true if a field need not be printed.
fn absent<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Declares an object of the Compose Specification. All fields are optional, empty ones are not
/// printed, and keys without a field go to `other`.
macro_rules! object {
    (
        $(#[$meta:meta])*
        pub struct $name:ident {
            $($(#[$field_meta:meta])* pub $field:ident: $type:ty,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq, Default, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct $name {
            $(
                $(#[$field_meta])*
                #[serde(skip_serializing_if = "crate::project::absent")]
                pub $field: $type,
            )*
            /// Valid keys without a field, and `x-` keys.
            #[serde(flatten)]
            pub other: crate::project::Other,
        }
    };
}

mod build;
mod deploy;
mod service;
mod service_parts;
mod units;

pub use self::units::{format_duration, parse_bytes, parse_duration};
pub use build::*;
pub use deploy::*;
pub use service::*;
pub use service_parts::*;

/// A loaded Compose project.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Project {
    /// The project's name, `[a-z0-9][a-z0-9_-]*`.
    pub name: String,
    /// Enabled services by key, in the order of the file.
    pub services: IndexMap<String, Service>,
    /// Services without an active profile.
    #[serde(skip)]
    pub disabled_services: IndexMap<String, Service>,
    /// Networks by key, with `default` if a service joins it.
    #[serde(skip_serializing_if = "absent")]
    pub networks: IndexMap<String, Network>,
    /// Named volumes by key.
    #[serde(skip_serializing_if = "absent")]
    pub volumes: IndexMap<String, Volume>,
    /// Configs by key.
    #[serde(skip_serializing_if = "absent")]
    pub configs: IndexMap<String, FileObject>,
    /// Secrets by key.
    #[serde(skip_serializing_if = "absent")]
    pub secrets: IndexMap<String, FileObject>,
    /// Models by key, canonical values.
    #[serde(skip_serializing_if = "absent")]
    pub models: Other,
    /// Jobs by key, canonical values.
    #[serde(skip_serializing_if = "absent")]
    pub jobs: Other,
    /// The project directory, absolute; relative paths were resolved against it.
    #[serde(skip)]
    pub working_dir: PathBuf,
    /// Absolute paths of the project's files, in merge order.
    #[serde(skip)]
    pub compose_files: Vec<PathBuf>,
    /// Variables used for interpolation: the process environment, then `.env`. Also the source of
    /// configs and secrets with `environment:`.
    #[serde(skip)]
    pub environment: BTreeMap<String, String>,
    /// Values of the encrypted variables that the project may refer to.
    #[serde(skip)]
    pub secret_values: crate::secrets::SecretValues,
    /// Decrypts the files that the project names.
    #[serde(skip)]
    pub decrypter: crate::secrets::Decrypter,
    /// Whether the project was loaded with [`crate::load_sealed`], so that the files that it names must not be read.
    #[serde(skip)]
    pub is_sealed: bool,
    /// The files that a sealed project can read instead.
    #[serde(skip)]
    pub sealed_files: Arc<crate::inputs::SealedFiles>,
    /// What the load has read.
    #[serde(skip)]
    pub inputs: Arc<crate::inputs::Inputs>,
    /// `x-` keys of the top level.
    #[serde(flatten)]
    pub extensions: Other,
}

impl Project {
    /// Reads the canonical JSON form: long forms only, sizes as numbers or texts, durations as
    /// texts. Fields that are not printed stay empty.
    ///
    /// # Errors
    /// If the value is not canonical. The message contains the location.
    pub fn from_canonical(value: Value) -> Result<Self, serde_json::Error> {
        serde_json::from_value(value)
    }

    /// Returns enabled and disabled services.
    pub fn all_services(&self) -> impl Iterator<Item = (&String, &Service)> {
        self.services.iter().chain(&self.disabled_services)
    }

    /// Returns the mounts of a service. Includes the volumes and bind mounts of the services in `volumes_from`,
    /// read-only for `ro`. The service's own mounts take precedence at the same target. A tmpfs is not shared.
    pub fn mounts_of(&self, service: &Service) -> Vec<VolumeMount> {
        self.mounts_excluding(service, &mut BTreeSet::new())
    }

    /// Like `mounts_of`, but skips services in `seen`.
    fn mounts_excluding<'a>(
        &'a self,
        service: &'a Service,
        seen: &mut BTreeSet<&'a str>,
    ) -> Vec<VolumeMount> {
        let mut mounts: Vec<VolumeMount> = Vec::new();
        for text in &service.volumes_from {
            let (name, mode) = text.split_once(':').unwrap_or((text, "rw"));
            let Some((name, other)) = self.services.get_key_value(name) else { continue };
            if !seen.insert(name) {
                continue;
            }
            let theirs = self.mounts_excluding(other, seen);
            for mut mount in theirs {
                let is_there = mounts.iter().any(|before| before.target == mount.target);
                if mount.kind != MountType::Tmpfs && !is_there {
                    mount.read_only |= mode == "ro";
                    mounts.push(mount);
                }
            }
        }
        mounts.retain(|mount| service.volumes.iter().all(|own| own.target != mount.target));
        mounts.extend(service.volumes.iter().cloned());
        mounts
    }
}

object! {
    /// A network, top-level `networks`.
    pub struct Network {
        /// Name in Docker: `<project>_<key>` unless the file says otherwise.
        pub name: String,
        /// Network driver.
        pub driver: Option<String>,
        /// Options of the driver.
        pub driver_opts: BTreeMap<String, String>,
        /// Address management.
        pub ipam: Option<Ipam>,
        /// Not created by this project.
        pub external: bool,
        /// Isolated from external networks.
        pub internal: bool,
        /// Whether containers outside the project may join.
        pub attachable: bool,
        /// Labels.
        pub labels: BTreeMap<String, String>,
        /// IPv4 on or off.
        pub enable_ipv4: Option<bool>,
        /// IPv6 on or off.
        pub enable_ipv6: Option<bool>,
    }
}

object! {
    /// Address management of a network, `ipam`.
    pub struct Ipam {
        /// IPAM driver.
        pub driver: Option<String>,
        /// Address pools.
        pub config: Vec<IpamPool>,
        /// Options of the driver.
        pub options: BTreeMap<String, String>,
    }
}

object! {
    /// An address pool.
    pub struct IpamPool {
        /// Subnet in CIDR notation.
        pub subnet: Option<String>,
        /// Address of the gateway.
        pub gateway: Option<String>,
        /// Range for the addresses of containers.
        pub ip_range: Option<String>,
        /// Reserved addresses by host name.
        pub aux_addresses: BTreeMap<String, String>,
    }
}

object! {
    /// A named volume, top-level `volumes`.
    pub struct Volume {
        /// Name in Docker: `<project>_<key>` unless the file says otherwise.
        pub name: String,
        /// Volume driver.
        pub driver: Option<String>,
        /// Options of the driver.
        pub driver_opts: BTreeMap<String, String>,
        /// Not created by this project.
        pub external: bool,
        /// Labels.
        pub labels: BTreeMap<String, String>,
    }
}

object! {
    /// A config or a secret, top-level `configs` and `secrets`.
    pub struct FileObject {
        /// Name in Docker Swarm.
        pub name: String,
        /// Absolute path of the file that holds the content.
        pub file: Option<String>,
        /// Variable that holds the content.
        pub environment: Option<String>,
        /// Content, for a config.
        pub content: Option<String>,
        /// Not created by this project.
        pub external: bool,
        /// Labels.
        pub labels: BTreeMap<String, String>,
        /// Driver of a secret.
        pub driver: Option<String>,
        /// Options of that driver.
        pub driver_opts: BTreeMap<String, String>,
        /// Template engine for the content.
        pub template_driver: Option<String>,
    }
}

#[cfg(test)]
mod tests;
