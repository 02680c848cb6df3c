//! The containers of all hosts, as a Docker socket shows them (`x-docker-api`). The agent sends this to the process
//! that serves the sockets, which has the same version.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::{AppName, DockerSocket, Health, HostId, PublishedPort, WallSeconds};

/// What the Docker sockets of a host serve.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// The sockets that containers on this host need.
    pub sockets: BTreeSet<DockerSocket>,
    /// All replicas, by container id.
    pub replicas: BTreeMap<String, Entry>,
}

/// The container of a replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The container's app.
    pub app: AppName,
    /// The container's name in Docker.
    pub name: String,
    /// Where the container runs.
    pub engine: EngineLocation,
    /// The container's image, as in the Compose file.
    pub image: String,
    /// Labels from the file, and those that Docker Compose would add.
    pub labels: BTreeMap<String, String>,
    /// If members control the container, the only labels that sockets of other projects show, besides muster's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_labels: Option<BTreeMap<String, String>>,
    /// The container's state.
    pub state: EntryState,
    /// Only [`Health::None`] or [`Health::Healthy`] if the container may get traffic.
    pub health: Health,
    /// The container's addresses, by the network names that Docker Compose would use.
    pub networks: BTreeMap<String, Option<Ipv4Addr>>,
    /// Ports such as `80/tcp`.
    pub exposed: BTreeSet<String>,
    /// The container's published ports.
    pub ports: Vec<PublishedPort>,
    /// Number of restarts.
    pub restarts: u32,
    /// When the container was created.
    pub created: Option<WallSeconds>,
    /// When the container last started.
    pub started: Option<WallSeconds>,
    /// When the container exited.
    pub ended: Option<WallSeconds>,
}

/// Where the engine of a container is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EngineLocation {
    /// On this host.
    Local,
    /// On another host, whose agent forwards reads.
    Remote(HostId),
    /// On a host with an older agent.
    Unsupported,
}

/// State of a container in Docker's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryState {
    /// The container has not started.
    Created,
    /// The container runs.
    Running,
    /// A user has paused the container.
    Paused,
    /// Draining in-flight requests.
    Removing,
    /// The container has exited with this code.
    Exited(i64),
}
