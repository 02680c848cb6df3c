//! Containers and their mounts.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    DeviceRequest, Hooks, LanAttachment, NetworkName, SecretVariables, StandbyRules, StoredKind,
    StoredName, Templates, Tuning, VolumeRules, clean_path,
};

/// A named volume of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Docker name: `<project>_<key>` unless specified otherwise.
    pub name: String,
    /// The volume driver; `None` means `local`.
    #[serde(default)]
    pub driver: Option<String>,
    /// Options of the driver.
    #[serde(default)]
    pub driver_opts: BTreeMap<String, String>,
    /// Labels of the Docker volume.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Whether it is managed outside of muster, which never creates or removes it.
    #[serde(default)]
    pub external: bool,
    /// How it is backed up (`x-backup`).
    #[serde(default, skip_serializing_if = "VolumeRules::is_default")]
    pub backup: VolumeRules,
    /// How other hosts keep copies of it (`x-standby`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyRules>,
}

/// The container of a replica. Contains only what Docker needs to create it. Unset fields mean the default of the image
/// or Docker.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The image reference in the Compose file, or the name of a built image.
    pub image: String,
    /// When to pull the image.
    #[serde(default)]
    pub pull_policy: PullPolicy,
    /// Overrides the image's command.
    #[serde(default)]
    pub command: Option<Vec<String>>,
    /// Overrides the image's entrypoint; an empty list clears it.
    #[serde(default)]
    pub entrypoint: Option<Vec<String>>,
    /// Environment variables.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Labels of the container, to which muster adds its own.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// `user[:group]`.
    #[serde(default)]
    pub user: Option<String>,
    /// Additional groups.
    #[serde(default)]
    pub group_add: Vec<String>,
    /// Working directory.
    #[serde(default)]
    pub working_dir: Option<String>,
    /// Hostname of the container; `None` means `service-index`.
    #[serde(default)]
    pub hostname: Option<String>,
    /// Domain name of the container.
    #[serde(default)]
    pub domainname: Option<String>,
    /// Volumes, bind mounts and tmpfs mounts.
    #[serde(default)]
    pub mounts: Vec<Mount>,
    /// Configs, secrets and files of the project folder, which are written before the container starts.
    #[serde(default)]
    pub files: Vec<FileSpec>,
    /// Docker health check; `None` uses the image's.
    #[serde(default)]
    pub health: Option<HealthSpec>,
    /// Limits and reservations.
    #[serde(default)]
    pub resources: Resources,
    /// Stop signal; `None` uses the image's, or else SIGTERM.
    #[serde(default)]
    pub stop_signal: Option<String>,
    /// Time between the stop signal and SIGKILL in milliseconds; `None` means 10 s.
    #[serde(default)]
    pub stop_grace_ms: Option<u64>,
    /// Whether to run an init process.
    #[serde(default)]
    pub init: Option<bool>,
    /// Whether it runs in privileged mode.
    #[serde(default)]
    pub privileged: bool,
    /// Whether the root file system is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Additional capabilities.
    #[serde(default)]
    pub cap_add: Vec<String>,
    /// Removed capabilities.
    #[serde(default)]
    pub cap_drop: Vec<String>,
    /// Security options in Docker's syntax.
    #[serde(default)]
    pub security_opt: Vec<String>,
    /// Kernel parameters (sysctls).
    #[serde(default)]
    pub sysctls: BTreeMap<String, String>,
    /// Resource limits (ulimits) by name: soft and hard limit.
    #[serde(default)]
    pub ulimits: BTreeMap<String, (i64, i64)>,
    /// Devices: path on the host, path in the container, permissions.
    #[serde(default)]
    pub devices: Vec<(String, String, String)>,
    /// Additional `host:address` entries in /etc/hosts.
    #[serde(default)]
    pub extra_hosts: Vec<String>,
    /// DNS servers in the container's resolver configuration; empty uses muster's.
    #[serde(default)]
    pub dns: Vec<String>,
    /// Search domains.
    #[serde(default)]
    pub dns_search: Vec<String>,
    /// Options of the resolver.
    #[serde(default)]
    pub dns_opt: Vec<String>,
    /// Size of /dev/shm in bytes.
    #[serde(default)]
    pub shm_size: Option<u64>,
    /// Whether to allocate a terminal.
    #[serde(default)]
    pub tty: bool,
    /// Whether to keep standard input open.
    #[serde(default)]
    pub stdin_open: bool,
    /// Whether to close standard input when the first attached client disconnects, and to attach before the start. Only
    /// for interactive runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stdin_once: bool,
    /// PID namespace: `host` or none.
    #[serde(default)]
    pub pid: Option<String>,
    /// IPC namespace: `host`, `shareable`, `private` or none.
    #[serde(default)]
    pub ipc: Option<String>,
    /// User namespace: `host` or none.
    #[serde(default)]
    pub userns: Option<String>,
    /// `host` or `none` instead of networks.
    #[serde(default)]
    pub network_mode: Option<String>,
    /// Name of the OCI runtime.
    #[serde(default)]
    pub runtime: Option<String>,
    /// Log driver and its options; `None` uses the daemon's default.
    #[serde(default)]
    pub logging: Option<(String, BTreeMap<String, String>)>,
    /// Exposed ports such as `8080/tcp`.
    #[serde(default)]
    pub expose: Vec<String>,
    /// OOM score adjustment.
    #[serde(default)]
    pub oom_score_adj: Option<i64>,
    /// Devices that are assigned exclusively to this container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub device_requests: Vec<DeviceRequest>,
    /// Rarely used settings.
    #[serde(default, skip_serializing_if = "Tuning::is_empty")]
    pub tuning: Tuning,
    /// Commands and init containers to run around its lifecycle.
    #[serde(default, skip_serializing_if = "Hooks::is_empty")]
    pub hooks: Hooks,
    /// Set if texts with templates such as `{{.Task.Slot}}` differ between replicas. With `None`, they are literal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub templates: Option<Templates>,
    /// Its interfaces on the LAN, by network.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lans: BTreeMap<NetworkName, LanAttachment>,
    /// The values of the secret variables that it refers to.
    #[serde(default, skip_serializing_if = "SecretVariables::is_empty")]
    pub secret_variables: SecretVariables,
}

impl ContainerSpec {
    /// Returns true if it has a static address on the LAN, which only one container at a time may use.
    pub fn has_static_lan_address(&self) -> bool {
        self.lans.values().any(LanAttachment::is_static)
    }

    /// Returns true if `extra_hosts` has a name for its host, such as `host.docker.internal`.
    pub fn uses_host_gateway(&self) -> bool {
        self.extra_hosts.iter().any(|line| line.ends_with(":host-gateway"))
    }

    /// Returns true for `network_mode: host`.
    pub fn uses_host_network(&self) -> bool {
        self.network_mode.as_deref() == Some("host")
    }

    /// Returns the time between the stop signal and SIGKILL.
    pub fn stop_grace(&self) -> Duration {
        Duration::from_millis(self.stop_grace_ms.unwrap_or(10_000))
    }
}

/// `pull_policy` in the Compose Specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    /// If the host does not have it: from another host, or else from its registry.
    #[default]
    Missing,
    /// From the registry whenever a replica is created.
    Always,
    /// Never; the host must already have it.
    Never,
}

/// A mount of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Mount {
    /// Absolute path in the container.
    pub target: String,
    /// Whether it is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// What is mounted.
    pub source: MountSource,
}

/// Returns true if the `subpath` of a mount is absolute, or leads out of its volume.
pub fn leaves_volume(subpath: &str) -> bool {
    subpath.starts_with('/') || clean_path(subpath).split('/').next() == Some("..")
}

/// Source of a mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    /// A named volume.
    Volume {
        /// Key in [`Revision::volumes`](crate::Revision::volumes).
        name: String,
        /// Whether to leave an empty volume empty instead of copying files from the image.
        #[serde(default)]
        nocopy: bool,
        /// A subfolder of the volume.
        #[serde(default)]
        subpath: Option<String>,
    },
    /// A path on the host.
    Bind {
        /// Absolute path on the host.
        path: String,
        /// Whether to create a folder if the path does not exist.
        #[serde(default)]
        create: bool,
        /// Mount propagation such as `rprivate` or `rshared`.
        #[serde(default)]
        propagation: Option<String>,
        /// Whether mounts below the path are included: `disabled`, `writable` or `readonly`. By default, they are
        /// included, and read-only if the kernel supports it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        recursive: Option<String>,
        /// SELinux label: `z` if several containers share it, `Z` for a private one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        selinux: Option<String>,
    },
    /// A tmpfs.
    Tmpfs {
        /// Size limit in bytes; `None` means unlimited.
        #[serde(default)]
        size: Option<u64>,
        /// File mode of its root folder.
        #[serde(default)]
        mode: Option<u32>,
        /// Additional mount options such as `exec` or `uid=1000`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        options: Vec<String>,
    },
    /// An anonymous volume, which is removed with the container.
    Anonymous,
}

/// A file that is written before the container starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    /// Absolute path in the container.
    pub target: String,
    /// The content in base64.
    pub content: String,
    /// User id of the owner.
    #[serde(default)]
    pub uid: u32,
    /// Group id of the owner.
    #[serde(default)]
    pub gid: u32,
    /// File mode.
    pub mode: u32,
    /// Whether it must not be displayed or logged: a secret, or a file of the project folder.
    #[serde(default)]
    pub secret: bool,
    /// Name of the config or secret in the cluster that provides the content (`external: true`). The agent that accepts
    /// the revision fills in the content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<String>,
    /// Path in the container where this file is mounted, or the folder that contains it. `None` for configs and
    /// secrets. Older agents mount every file of a folder separately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mount: Option<String>,
}

impl FileSpec {
    /// Returns the config or secret in the cluster that provides the content.
    pub fn stored_name(&self) -> Option<StoredName> {
        let kind = if self.secret { StoredKind::Secret } else { StoredKind::Config };
        Some(StoredName { kind, name: self.external.clone()? })
    }

    /// Returns the path in the container where this file, or the folder that contains it, is mounted.
    pub fn mounted_at(&self) -> &String {
        self.mount.as_ref().unwrap_or(&self.target)
    }
}

/// A health check (`healthcheck` in Compose). Unset fields use Docker's defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HealthSpec {
    /// `["CMD", …]`, `["CMD-SHELL", line]` or `["NONE"]`; `None` uses the image's test.
    #[serde(default)]
    pub test: Option<Vec<String>>,
    /// Interval between checks in milliseconds.
    #[serde(default)]
    pub interval_ms: Option<u64>,
    /// Timeout of a check in milliseconds.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// Number of consecutive failures after which it is unhealthy.
    #[serde(default)]
    pub retries: Option<u32>,
    /// Time after the start in which failures are ignored, in milliseconds.
    #[serde(default)]
    pub start_period_ms: Option<u64>,
    /// Interval during the start period in milliseconds (Engine API 1.44).
    #[serde(default)]
    pub start_interval_ms: Option<u64>,
}

/// Limits and reservations of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Resources {
    /// CPU limit in thousandths of a CPU.
    #[serde(default)]
    pub cpu_limit_millis: Option<u64>,
    /// Memory limit in bytes.
    #[serde(default)]
    pub memory_limit: Option<u64>,
    /// Maximum number of processes.
    #[serde(default)]
    pub pids_limit: Option<i64>,
    /// Reserved CPU in thousandths, for scheduling.
    #[serde(default)]
    pub cpu_reserved_millis: u64,
    /// Reserved memory in bytes, for scheduling.
    #[serde(default)]
    pub memory_reserved: u64,
    /// Relative CPU weight.
    #[serde(default)]
    pub cpu_shares: Option<i64>,
}
