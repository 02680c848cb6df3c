//! Projects of Docker Compose on this host.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use muster_model::{AppName, ServiceName};

/// A request to replace the containers of a project by those of an app with the same name, which is submitted
/// afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptProject {
    /// The project.
    pub project: AppName,
    /// The services to take over. Others stay with Docker Compose.
    pub services: BTreeSet<ServiceName>,
    /// Number of seconds after which the old containers run again unless all services are ready.
    pub seconds: u64,
}

/// Response to an [`AdoptProject`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AdoptedImages {
    /// A reference for the image from which each service runs.
    pub images: BTreeMap<ServiceName, String>,
}
