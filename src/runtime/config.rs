//! Settings of the agent and the command line, with their defaults.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ipnet::Ipv4Net;

/// Default UDP port of an agent.
pub const DEFAULT_PORT: u16 = 7400;

/// Default address pool of a cluster.
pub const DEFAULT_POOL: &str = "10.208.0.0/12";

/// Default folder for the agent's state.
pub const DEFAULT_DATA_DIR: &str = "/var/lib/muster";

/// Default Unix socket on which the agent serves the local command line.
pub const DEFAULT_SOCKET: &str = "/run/muster.sock";

/// Default address of the metrics endpoint when metrics are enabled: reachable from this machine only.
pub const DEFAULT_METRICS: &str = "127.0.0.1:7401";

/// Default address of the Docker socket.
pub const DEFAULT_DOCKER: &str = "unix:///var/run/docker.sock";

/// The key that encrypts the state on disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum StateKeyChoice {
    /// The systemd credential if there is one, else the key file used before, else a key file outside the state folder.
    #[default]
    Default,
    /// The key in this file.
    File(PathBuf),
    /// No encryption: the state is stored in plaintext.
    None,
}

impl From<&Path> for StateKeyChoice {
    /// Parses the command-line option.
    fn from(file: &Path) -> Self {
        if file == Path::new("none") { Self::None } else { Self::File(file.to_owned()) }
    }
}

/// The settings an agent starts with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentConfig {
    /// Folder for the agent's state, such as its identity and the store.
    pub data_dir: PathBuf,
    /// The key that encrypts the state.
    pub state_key: StateKeyChoice,
    /// Unix socket for the local command line.
    pub socket: PathBuf,
    /// Docker's address, `unix://…`.
    pub docker: String,
    /// UDP address on which other agents reach this one.
    pub listen: SocketAddr,
    /// TCP address of the metrics endpoint for Prometheus, or `None` to disable it.
    pub metrics: Option<SocketAddr>,
    /// How long to keep unneeded images; `None` keeps them forever.
    pub keep_images: Option<Duration>,
    /// How much output of removed containers to keep.
    pub keep_logs: KeepLogs,
    /// Maximum bytes per second for images to and from other hosts, in each direction.
    pub image_rate: Option<NonZeroU64>,
    /// Whether the agent may ask the router to forward a port.
    pub port_mapping: bool,
}

/// Limits for the output of removed containers, for each service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeepLogs {
    /// Maximum time since the removal.
    pub age: Duration,
    /// Maximum size in bytes.
    pub size: u64,
}

impl Default for KeepLogs {
    fn default() -> Self {
        Self { age: Duration::from_secs(7 * 24 * 3600), size: 20 << 20 }
    }
}

/// Default of [`AgentConfig::keep_images`].
pub const DEFAULT_KEEP_IMAGES: Duration = Duration::from_secs(7 * 24 * 3600);

impl Default for AgentConfig {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from(DEFAULT_DATA_DIR),
            state_key: StateKeyChoice::Default,
            socket: PathBuf::from(DEFAULT_SOCKET),
            docker: DEFAULT_DOCKER.to_owned(),
            listen: SocketAddr::from(([0, 0, 0, 0], DEFAULT_PORT)),
            metrics: None,
            keep_images: Some(DEFAULT_KEEP_IMAGES),
            keep_logs: KeepLogs::default(),
            image_rate: None,
            port_mapping: true,
        }
    }
}

/// Returns the default pool.
pub fn default_pool() -> Ipv4Net {
    DEFAULT_POOL.parse().expect("the constant is a network")
}
