//! Describes how Docker is installed: its features, its data folders, and whether muster can use it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Default configuration and data folder of the system's containerd.
const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
const CONTAINERD_ROOT: &str = "/var/lib/containerd";

/// Properties of an engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineInfo {
    /// Version such as `20.10.24`.
    pub version: String,
    /// The API version in use, such as `1.41`.
    pub api_version: String,
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// Thousandths of a CPU.
    pub cpu_millis: u64,
    /// Bytes of memory.
    pub memory: u64,
    /// Docker's data folder, which holds the volumes; empty if unknown.
    pub folder: PathBuf,
    /// Optional features.
    pub offers: Offers,
}

/// Optional features of an engine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Offers {
    /// OCI runtimes by name.
    pub runtimes: BTreeSet<String>,
    /// Folders with files of the Container Device Interface (CDI); empty if the engine does not support it.
    pub cdi_folders: Vec<PathBuf>,
    /// CDI devices found by the engine, if it reports them (API 1.50).
    pub cdi_devices: BTreeSet<String>,
    /// Generic resources configured for the host, by kind (`node-generic-resources`).
    pub resources: BTreeMap<String, u64>,
    /// Labels of the engine.
    pub labels: BTreeMap<String, String>,
    /// The kernel cannot limit the number of processes.
    pub no_pids_limit: bool,
    /// containerd's data folder, if images are stored there. It may be on another disk than the volumes.
    pub containerd_folder: Option<PathBuf>,
    /// Why muster cannot use this engine at all.
    pub unsupported: Option<Unsupported>,
}

/// How an engine connects to registries.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Registries {
    /// Whether it pulls from other machines. A fake does not.
    pub reaches_remote: bool,
    /// Registries that may use plain HTTP (`insecure-registries`): `HOST:PORT`, or networks.
    pub insecure: BTreeSet<String>,
}

/// An installation of Docker that cannot be a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// From the Snap Store.
    #[error(
        "Docker is installed as a snap, which cannot read muster's secrets and most bind mounts"
    )]
    Snap,
    /// Run by a user.
    #[error("Docker runs in rootless mode, where other hosts cannot reach its containers")]
    Rootless,
}

impl Unsupported {
    /// Detects one from the data folder and the security options in `docker info`.
    pub fn detect(folder: &str, security_options: &str) -> Option<Self> {
        let snap = folder.starts_with("/var/snap/").then_some(Self::Snap);
        snap.or(security_options.contains("name=rootless").then_some(Self::Rootless))
    }

    /// Returns a hint for users.
    pub fn hint(self) -> &'static str {
        match self {
            Self::Snap => {
                "copy your volumes out of /var/snap/docker, which `snap remove docker` deletes; then \
                 replace the snap with the package `docker.io` or `docker-ce`"
            }
            Self::Rootless => {
                "start the system's Docker with `systemctl enable --now docker`, and unset `DOCKER_HOST`"
            }
        }
    }
}

/// Returns the data folder of the containerd at `socket`, or `None` if Docker runs it within its own folder.
pub(crate) fn containerd_root(socket: &str) -> Option<PathBuf> {
    let config = || std::fs::read_to_string(CONTAINERD_CONFIG).unwrap_or_default();
    socket.ends_with("/run/containerd/containerd.sock").then(|| configured_root(&config()).into())
}

fn configured_root(config: &str) -> &str {
    let top_level = config.lines().take_while(|line| !line.trim_start().starts_with('['));
    let mut settings = top_level.filter_map(|line| line.split_once('='));
    let root = settings.find(|(key, _)| key.trim() == "root");
    root.and_then(|(_, value)| value.split(['"', '\'']).nth(1)).unwrap_or(CONTAINERD_ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snap_and_rootless_docker_are_unsupported() {
        for (folder, options, expected) in [
            ("/var/lib/docker", "name=seccomp,profile=builtin name=cgroupns", None),
            ("/var/snap/docker/common/var-lib-docker", "name=apparmor", Some(Unsupported::Snap)),
            ("/home/pi/.local/share/docker", "name=rootless", Some(Unsupported::Rootless)),
        ] {
            assert_eq!(Unsupported::detect(folder, options), expected, "{folder}");
        }
    }

    #[test]
    fn images_are_in_the_root_of_the_system_containerd() {
        assert_eq!(containerd_root("/var/run/docker/containerd/containerd.sock"), None);
        assert_eq!(configured_root("version = 2\nroot = '/srv/images' # SSD\n"), "/srv/images");
        assert_eq!(configured_root("#root = \"/a\"\n[plugins]\nroot = \"/b\"\n"), CONTAINERD_ROOT);
    }
}
