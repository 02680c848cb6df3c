//! Short-lived containers of the programs that the agent itself needs, such as restic. Callers interpret the output.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;

use crate::cluster::Cluster;
use muster_docker::dynamic::Engine;
use muster_docker::{Console, CreateContainer, EngineError, ExecOutput};
use muster_model::{ContainerSpec, Generation, ReplicaId, WallSeconds};

/// A program that runs in a container.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tool {
    /// The app in the labels of its containers. Must be a name that no app can have.
    pub(crate) app: &'static str,
    pub(crate) name: &'static str,
}

impl Tool {
    /// Starts a container and attaches to it. `volumes` has the Docker name for each key in the mounts.
    pub(crate) async fn start(
        self,
        cluster: &Cluster,
        spec: ContainerSpec,
        volumes: BTreeMap<String, String>,
    ) -> Result<ToolContainer<'_>, EngineError> {
        let (engine, index) = (&*cluster.engine, rand::random());
        let container = CreateContainer {
            name: format!("muster-{}-{index}", self.name),
            usual_name: None,
            replica: ReplicaId { app: self.app.into(), service: self.name.into(), index },
            generation: Generation(cluster.core.now().wall.0),
            revision: String::new(),
            spec_hash: String::new(),
            cluster: cluster.identity.cluster().to_owned(),
            spec,
            volumes,
            networks: Vec::new(),
            joins: None,
            resolver: None,
            devices: Vec::new(),
            step: None,
            service_names: BTreeSet::new(),
        };
        let id = engine.run(&container).await?;
        match engine.attach(&id).await {
            Ok(console) => Ok(ToolContainer { engine, id, console }),
            Err(error) => engine.remove(&id).await.and(Err(error)),
        }
    }

    /// Removes the containers that an earlier agent left behind. `started` is the start time of this one.
    pub(crate) async fn remove_leftovers(
        self,
        engine: &dyn Engine,
        started: WallSeconds,
    ) -> Result<(), EngineError> {
        for container in engine.containers().await? {
            if container.replica.app.as_str() == self.app && container.generation.0 < started.0 {
                engine.remove(&container.id).await?;
            }
        }
        Ok(())
    }
}

/// A started container, which the caller has to remove.
pub(crate) struct ToolContainer<'e> {
    engine: &'e dyn Engine,
    id: String,
    /// Includes the unused input, because some engines close the connection when that is dropped.
    console: Option<Console>,
}

impl ToolContainer<'_> {
    /// Returns the next output, or `None` if the connection is closed.
    pub(crate) async fn read(&mut self) -> Option<Result<ExecOutput, EngineError>> {
        self.console.as_mut()?.output.next().await
    }

    pub(crate) async fn remove(self) -> Result<(), EngineError> {
        drop(self.console);
        self.engine.remove(&self.id).await
    }
}
