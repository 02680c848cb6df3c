//! The place where a project runs before the migration. The command line implements it for muster.

pub(crate) mod docker;
pub(crate) mod locate;
pub(crate) mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::rc::Rc;

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Error, Problem, Result};
use crate::shell::Shell;
use muster_kubernetes::BuiltImage;

/// A running or stopped project. All changes can be repeated.
#[async_trait(?Send)]
pub trait Source {
    /// Returns what runs the project.
    fn kind(&self) -> SourceKind;
    /// Returns its containers and data.
    async fn inventory(&self) -> Result<Inventory>;
    /// Starts helper containers that mount each place read-only at its path, and returns a shell for each.
    async fn open(&self, mounts: &[(Place, String)]) -> Result<Vec<Rc<dyn Shell>>>;
    /// Removes the helper containers.
    async fn close(&self) -> Result<()>;
    /// Builds and pushes an image.
    async fn publish(&self, image: &BuiltImage) -> Result<()>;
    /// Returns what [`Self::start`] needs to undo a stop. `earlier` is from an interrupted attempt, or null.
    async fn snapshot(&self, earlier: &Value) -> Result<Value>;
    /// Stops the project so that it stays stopped after a reboot.
    async fn stop(&self) -> Result<()>;
    /// Starts what was running.
    async fn start(&self, snapshot: &Value) -> Result<()>;
}

/// Parses the result of [`Source::snapshot`]. Null gives the default.
///
/// # Errors
///
/// If the snapshot is damaged.
pub fn read_snapshot<T: DeserializeOwned + Default>(snapshot: &Value) -> Result<T> {
    let saved = Option::deserialize(snapshot).map(Option::unwrap_or_default);
    saved.map_err(|error| Error::failed("read the source's saved state", error))
}

/// The program that runs a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceKind {
    /// Docker Compose.
    DockerCompose,
    /// A muster cluster.
    Muster,
}

/// A volume or a path.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Storage {
    /// By its name in Docker.
    Volume(String),
    /// A folder or file.
    Path(PathBuf),
}

/// Data on a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// A muster host, or `None` for the local Docker engine.
    pub host: Option<String>,
    /// The data.
    pub storage: Storage,
}

/// A mount of a container of the project.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mounted {
    /// The key of the service.
    pub service: String,
    /// The path in the container, if it is known.
    pub target: Option<String>,
    /// The data.
    pub place: Place,
    /// Whether the container can change it.
    pub is_writable: bool,
}

/// The state of a source.
#[derive(Debug, Clone, Default)]
pub struct Inventory {
    /// Whether the project has any containers or volumes.
    pub exists: bool,
    /// The services with running containers.
    pub running: BTreeSet<String>,
    /// A text that sorts higher after any container was started. Empty if the containers were removed.
    pub last_start: String,
    /// The mounts of its containers, running or not.
    pub mounts: BTreeSet<Mounted>,
    /// The variables that its services run with, as `NAME=VALUE`.
    pub environments: BTreeMap<String, BTreeSet<String>>,
    /// The volumes of all projects, without outdated copies.
    pub volumes: BTreeSet<Place>,
    /// Others that can write to data, such as "container `backup`".
    pub writers: BTreeSet<(String, Place)>,
    /// Reasons why the project cannot be migrated now.
    pub problems: Vec<Problem>,
}

impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => f.write_str(name),
            Self::Path(path) => write!(f, "{}", path.display()),
        }
    }
}
