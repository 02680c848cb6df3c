//! Roles and limits of projects. A project is the name of an app, whether or not the app exists yet.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, StoredKind, StoredName, sha256_hex};

/// Role of a person in a project. Later roles include the permissions of earlier roles.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProjectRole {
    /// May read everything about the app except for secrets.
    Viewer,
    /// May change the app and run commands in its containers.
    Deployer,
    /// May also delete the app's volumes and grant roles.
    Admin,
}

impl fmt::Display for ProjectRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
            Self::Admin => "admin",
        })
    }
}

/// A resource that can be limited for a project.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProjectResource {
    /// Sum of the CPU limits of all containers, in thousandths of a CPU.
    Cpu,
    /// Sum of the memory limits of all containers, in bytes.
    Memory,
    /// Measured size of all volumes, in bytes.
    VolumeSize,
    /// Number of replicas and unfinished runs.
    Replicas,
    /// Number of published ports.
    Ports,
    /// Number of host names of sites.
    Sites,
}

impl ProjectResource {
    /// All resources.
    pub const ALL: [Self; 6] =
        [Self::Cpu, Self::Memory, Self::VolumeSize, Self::Replicas, Self::Ports, Self::Sites];

    /// Formats an amount with its unit, such as `1.5 CPUs` or `512 MiB of memory`.
    pub fn amount(self, amount: u64) -> String {
        let plural = |is_one: bool| if is_one { "" } else { "s" };
        let mib = (amount as f64 / f64::from(1 << 20) * 10.0).round() / 10.0;
        match self {
            Self::Cpu => format!("{} CPU{}", amount as f64 / 1000.0, plural(amount == 1000)),
            Self::Memory => format!("{mib} MiB of memory"),
            Self::VolumeSize => format!("{mib} MiB in volumes"),
            Self::Replicas => format!("{amount} replica{}", plural(amount == 1)),
            Self::Ports => format!("{amount} published port{}", plural(amount == 1)),
            Self::Sites => format!("{amount} site{}", plural(amount == 1)),
        }
    }
}

impl fmt::Display for ProjectResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU",
            Self::Memory => "memory",
            Self::VolumeSize => "volume size",
            Self::Replicas => "replicas",
            Self::Ports => "published ports",
            Self::Sites => "sites",
        })
    }
}

/// An amount of each [`ProjectResource`]. `None` means no limit in limits, and unknown in usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProjectAmounts {
    /// Thousandths of a CPU.
    pub cpu_millis: Option<u64>,
    /// Bytes of memory.
    pub memory: Option<u64>,
    /// Bytes in volumes.
    pub volume_size: Option<u64>,
    /// Replicas and unfinished runs.
    pub replicas: Option<u64>,
    /// Published ports.
    pub ports: Option<u64>,
    /// Host names of sites.
    pub sites: Option<u64>,
}

impl ProjectAmounts {
    /// Returns the amount of a resource.
    pub fn get(mut self, resource: ProjectResource) -> Option<u64> {
        *self.get_mut(resource)
    }

    /// Returns a mutable reference to the amount of a resource.
    pub fn get_mut(&mut self, resource: ProjectResource) -> &mut Option<u64> {
        match resource {
            ProjectResource::Cpu => &mut self.cpu_millis,
            ProjectResource::Memory => &mut self.memory,
            ProjectResource::VolumeSize => &mut self.volume_size,
            ProjectResource::Replicas => &mut self.replicas,
            ProjectResource::Ports => &mut self.ports,
            ProjectResource::Sites => &mut self.sites,
        }
    }

    /// Returns true if no amount is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Content of a [`StoredKind::Project`] object. Entries are stored separately, so a grant on one host cannot undo a
/// concurrent revocation or limit on another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProjectEntry {
    /// The role of a person.
    Role {
        /// The project.
        app: AppName,
        /// Name of the person.
        name: String,
        /// The role.
        role: ProjectRole,
    },
    /// The limits.
    Limits {
        /// The project.
        app: AppName,
        /// The limits.
        limits: ProjectAmounts,
    },
    /// The last measured size of the volumes, while there is a limit for it.
    Volumes {
        /// The project.
        app: AppName,
        /// Bytes on all hosts.
        bytes: u64,
    },
}

impl ProjectEntry {
    /// Returns the name under which the role of a person is stored.
    pub fn role_name(app: &AppName, name: &str) -> StoredName {
        stored_name("role", &format!("{app}/{name}"))
    }

    /// Returns the name under which the limits are stored.
    pub fn limits_name(app: &AppName) -> StoredName {
        stored_name("limits", app.as_str())
    }

    /// Returns the name under which the size of the volumes is stored.
    pub fn volumes_name(app: &AppName) -> StoredName {
        stored_name("volumes", app.as_str())
    }

    /// Returns the name under which this entry is stored.
    pub fn name(&self) -> StoredName {
        match self {
            Self::Role { app, name, role: _ } => Self::role_name(app, name),
            Self::Limits { app, limits: _ } => Self::limits_name(app),
            Self::Volumes { app, bytes: _ } => Self::volumes_name(app),
        }
    }
}

/// Uses a hash, because the names of apps and people may be too long for a stored name, or have other characters.
pub(crate) fn stored_name(prefix: &str, subject: &str) -> StoredName {
    let hash = sha256_hex(subject.as_bytes());
    StoredName { kind: StoredKind::Project, name: format!("{prefix}.{}", &hash[..32]) }
}
