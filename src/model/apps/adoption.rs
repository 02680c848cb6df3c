//! Containers that Docker Compose created, and the projects that muster takes over from it on this host.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Protocol, ReplicaId, WallSeconds};

/// A container that Docker Compose created for a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComposeContainer {
    /// The container's id in the engine.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// Its number within the service, from 1.
    pub number: u32,
    /// Whether it is running.
    pub running: bool,
    /// The image reference from which it was created.
    pub image: String,
    /// Id of that image in the engine. The reference may now denote another one.
    pub image_id: String,
    /// Docker's restart policy.
    pub restart: DockerRestart,
    /// Published ports.
    pub ports: BTreeSet<(u16, Protocol)>,
    /// Volumes that it mounts.
    pub volumes: Vec<ComposeVolume>,
    /// Docker Compose's hash of the service from which it was created.
    pub config_hash: String,
    /// The Compose files, in merge order.
    pub files: Vec<String>,
    /// The project folder.
    pub folder: String,
    /// Files with variables, if they were chosen.
    pub env_files: Vec<String>,
}

/// A restart policy of Docker.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DockerRestart {
    /// `no`, `always`, `unless-stopped` or `on-failure`.
    pub name: String,
    /// Maximum number of attempts for `on-failure`; 0 means unlimited.
    pub attempts: i64,
}

impl DockerRestart {
    /// Returns the policy of a container that Docker never starts by itself.
    pub fn never() -> Self {
        Self { name: "no".to_owned(), attempts: 0 }
    }
}

/// A volume of a [`ComposeContainer`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComposeVolume {
    /// Its name in Docker.
    pub name: String,
    /// Its path in the container.
    pub target: String,
}

impl ComposeVolume {
    /// Returns true if Docker has made up the name, because the Compose file or image names none.
    pub fn is_anonymous(&self) -> bool {
        self.name.len() == 64 && self.name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

/// A project of Docker Compose that muster takes over on this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// Who runs its services.
    pub stage: AdoptionStage,
    /// When muster gives up if they are not all ready.
    pub until: WallSeconds,
    /// Its containers.
    pub containers: Vec<Predecessor>,
}

/// Who runs the services of an [`Adoption`]. Stored before anything is stopped or started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AdoptionStage {
    /// muster runs those whose old container is marked as taken.
    Trying,
    /// For this reason, the old containers are being started again.
    Returning(String),
    /// The old containers run again.
    Returned(String),
}

/// An old container, and the replica that replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// The replica.
    pub replica: ReplicaId,
    /// The container as it was before.
    pub container: ComposeContainer,
    /// Whether muster may have stopped it.
    pub taken: bool,
    /// Volumes of the replica that get the content of anonymous ones of the container, with the names of both.
    pub volumes: BTreeMap<String, String>,
}
