//! The objects inside a service.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Other, units};

object! {
    /// A published or exposed port. Ranges are already expanded.
    pub struct Port {
        /// Description.
        pub name: Option<String>,
        /// `ingress` or `host`.
        pub mode: Option<String>,
        /// Address to listen on.
        pub host_ip: Option<String>,
        /// Port in the container.
        pub target: u16,
        /// Published port or range; `None` means any port.
        pub published: Option<String>,
        /// `tcp`, `udp`, `sctp`.
        pub protocol: Option<String>,
        /// Application protocol.
        pub app_protocol: Option<String>,
    }
}

/// Kind of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MountType {
    /// A volume, anonymous without a source.
    #[default]
    Volume,
    /// A path on the host.
    Bind,
    /// A tmpfs.
    Tmpfs,
    /// A Windows named pipe.
    Npipe,
    /// A Swarm cluster volume.
    Cluster,
    /// The content of an image.
    Image,
}

/// One mount.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeMount {
    /// Its kind.
    #[serde(rename = "type")]
    pub kind: MountType,
    /// Volume key, absolute path on the host, or image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Path inside the container.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// Mount read-only.
    #[serde(skip_serializing_if = "super::absent")]
    pub read_only: bool,
    /// Hint for Docker Desktop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<String>,
    /// Options of a bind mount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind: Option<BindOptions>,
    /// Options of a volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeOptions>,
    /// Options of a tmpfs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tmpfs: Option<TmpfsOptions>,
    /// Options of an image mount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageOptions>,
    /// Valid keys without a field, and `x-` keys.
    #[serde(flatten)]
    pub other: Other,
}

object! {
    /// Options of a bind mount.
    pub struct BindOptions {
        /// Propagation: `rprivate`, `rshared` …
        pub propagation: Option<String>,
        /// Create a missing folder on the host; `None` means yes.
        pub create_host_path: Option<bool>,
        /// Treatment of submounts: `enabled`, `disabled`, `writable`, `readonly`.
        pub recursive: Option<String>,
        /// `z` (shared) or `Z` (private).
        pub selinux: Option<String>,
    }
}

object! {
    /// Options of a volume.
    pub struct VolumeOptions {
        /// Labels for a volume that the mount creates.
        pub labels: BTreeMap<String, String>,
        /// Do not copy data of the image into an empty volume.
        pub nocopy: bool,
        /// A folder in the volume.
        pub subpath: Option<String>,
    }
}

object! {
    /// Options of a tmpfs.
    pub struct TmpfsOptions {
        /// Size in bytes; `None` means no limit.
        #[serde(with = "units::bytes")]
        pub size: Option<u64>,
        /// Permission bits.
        pub mode: Option<u32>,
    }
}

object! {
    /// Options of an image mount.
    pub struct ImageOptions {
        /// A folder in the image.
        pub subpath: Option<String>,
    }
}

object! {
    /// How a service joins a network.
    pub struct Attachment {
        /// Additional names on this network.
        pub aliases: Vec<String>,
        /// Options of the driver.
        pub driver_opts: BTreeMap<String, String>,
        /// Priority for the default gateway: the highest wins.
        pub gw_priority: i64,
        /// Name of the interface inside the container.
        pub interface_name: Option<String>,
        /// Static IPv4 address.
        pub ipv4_address: Option<String>,
        /// Static IPv6 address.
        pub ipv6_address: Option<String>,
        /// Link-local addresses.
        pub link_local_ips: Vec<String>,
        /// Static MAC address.
        pub mac_address: Option<String>,
        /// Priority for connecting: the highest first.
        pub priority: i64,
        /// Whether the file has a mapping, which is printed even if it is empty.
        #[serde(skip)]
        pub written: bool,
    }
}

/// A dependency on another service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DependsOn {
    /// Condition to wait for.
    #[serde(default)]
    pub condition: DependsOnCondition,
    /// Restart this service after an update of the dependency.
    #[serde(default, skip_serializing_if = "super::absent")]
    pub restart: bool,
    /// Whether a missing service is an error.
    #[serde(default = "yes")]
    pub required: bool,
}

fn yes() -> bool {
    true
}

impl Default for DependsOn {
    fn default() -> Self {
        Self { condition: DependsOnCondition::default(), restart: false, required: true }
    }
}

/// `depends_on.condition`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum DependsOnCondition {
    /// The dependency has started.
    #[default]
    #[serde(rename = "service_started")]
    Started,
    /// The dependency is healthy.
    #[serde(rename = "service_healthy")]
    Healthy,
    /// The dependency has exited with code 0.
    #[serde(rename = "service_completed_successfully")]
    CompletedSuccessfully,
}

object! {
    /// A health check.
    pub struct Healthcheck {
        /// `["CMD", …]`, `["CMD-SHELL", line]` or `["NONE"]`. A text is already in the second form.
        pub test: Option<Vec<String>>,
        /// Time between checks.
        #[serde(with = "units::duration")]
        pub interval: Option<Duration>,
        /// Timeout of a check.
        #[serde(with = "units::duration")]
        pub timeout: Option<Duration>,
        /// Consecutive failures until the container is unhealthy.
        pub retries: Option<u32>,
        /// Grace period after the start, in which failures do not count.
        #[serde(with = "units::duration")]
        pub start_period: Option<Duration>,
        /// Interval during the start period.
        #[serde(with = "units::duration")]
        pub start_interval: Option<Duration>,
        /// Disable all checks, including that of the image.
        pub disable: bool,
    }
}

/// A file with variables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnvFile {
    /// Absolute path.
    pub path: String,
    /// Whether a missing file is an error.
    #[serde(default = "yes")]
    pub required: bool,
    /// `raw`: values are not parsed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
}

object! {
    /// A config or secret for a container or a build.
    pub struct FileReference {
        /// Its key.
        pub source: String,
        /// Path inside the container.
        pub target: Option<String>,
        /// Owner.
        pub uid: Option<String>,
        /// Group.
        pub gid: Option<String>,
        /// Permission bits.
        #[serde(with = "units::mode")]
        pub mode: Option<u32>,
    }
}

object! {
    /// A device of the host.
    pub struct Device {
        /// Path on the host, or the name of a CDI device.
        pub source: String,
        /// Path inside the container.
        pub target: Option<String>,
        /// Subset of `rwm`.
        pub permissions: Option<String>,
    }
}

object! {
    /// Logging of a container.
    pub struct Logging {
        /// Log driver.
        pub driver: Option<String>,
        /// Its options.
        pub options: BTreeMap<String, String>,
    }
}

object! {
    /// Weights and limits for block devices.
    pub struct BlkioConfig {
        /// Weight for all devices, 10 to 1000.
        pub weight: Option<u16>,
        /// Weights for single devices.
        pub weight_device: Vec<WeightDevice>,
        /// Read limits in bytes per second.
        pub device_read_bps: Vec<ThrottleDevice>,
        /// Read limits in operations per second.
        pub device_read_iops: Vec<ThrottleDevice>,
        /// Write limits in bytes per second.
        pub device_write_bps: Vec<ThrottleDevice>,
        /// Write limits in operations per second.
        pub device_write_iops: Vec<ThrottleDevice>,
    }
}

/// Weight for a device. Serialised with capitals, like Docker Compose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightDevice {
    /// Path of the device on the host.
    #[serde(rename = "Path", alias = "path")]
    pub path: String,
    /// Weight, 10 to 1000.
    #[serde(rename = "Weight", alias = "weight")]
    pub weight: u16,
}

/// Limit for a device. Serialised with capitals, like Docker Compose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThrottleDevice {
    /// Path of the device on the host.
    #[serde(rename = "Path", alias = "path")]
    pub path: String,
    /// Bytes or operations per second.
    #[serde(rename = "Rate", alias = "rate", default, with = "units::bytes")]
    pub rate: Option<u64>,
}

/// A resource limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Ulimit {
    /// The same soft and hard limit.
    Single(i64),
    /// Separate limits.
    Range {
        /// Soft limit, which the process can raise up to `hard`.
        soft: i64,
        /// Hard limit.
        hard: i64,
    },
}
