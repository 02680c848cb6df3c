//! Operations that this host's executor runs on its container engine. They leave no choices to the executor.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use crate::aside::Reason;
pub use crate::deprecated::operation::*;
pub use muster_model::Failure;
use muster_model::{
    AppName, Container, ContainerSpec, ContainerState, DeviceRequest, FileSpec, Generation, Hook,
    HostDevice, HostId, NetworkBlock, NetworkSpec, NewFiles, PreStopHooks, ReplicaId, Resize,
    RevisionId, VolumeSpec, WallSeconds,
};

/// Identifies an operation until it is finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

/// An operation.
#[derive(Debug, Clone, PartialEq)]
pub enum Operation {
    /// Create networks and volumes, fetch the image, and create and start the container.
    Run(Box<RunReplica>),
    /// Fetch images, and check that this host can run them.
    Pull {
        /// The containers that will use the images.
        containers: Vec<ContainerSpec>,
    },
    /// Start an existing container that is not running.
    Start {
        /// The container's id in the engine.
        container: String,
        /// The container's secret files, which are lost when the host restarts.
        secrets: Vec<FileSpec>,
    },
    /// Run the `post_start` hooks. If one fails, stop the container.
    Greet {
        /// The container's id in the engine.
        container: String,
        /// Commands to run in this order.
        hooks: Vec<Hook>,
    },
    /// Stop an unhealthy container and start it again.
    Restart {
        /// The container's id in the engine.
        container: String,
        /// The `pre_stop` hooks. The container is stopped regardless of their result.
        farewell: Option<PreStopHooks>,
        /// Grace period in seconds; `None` uses the spec's grace period.
        timeout: Option<u32>,
    },
    /// Stop a container without removing it.
    Stop {
        /// The container's id in the engine.
        container: String,
        /// See [`Operation::Restart`].
        farewell: Option<PreStopHooks>,
        /// See [`Operation::Restart`].
        timeout: Option<u32>,
    },
    /// Pause or unpause a container.
    Pause {
        /// The container's id in the engine.
        container: String,
        /// False to unpause the container.
        paused: bool,
    },
    /// Send a signal to the main process of a container.
    Signal {
        /// The container's id in the engine.
        container: String,
        /// The signal, such as `SIGHUP`.
        signal: String,
    },
    /// Rename a container.
    Rename {
        /// The container's id in the engine.
        container: String,
        /// The new name. Fails if another container has it.
        name: String,
    },
    /// Change the limits of a running container.
    Resize {
        /// The container's id in the engine.
        container: String,
        /// The new limits.
        to: Resize,
    },
    /// Update the secrets and configs of an existing container, then send a signal to its program.
    Reload {
        /// The container's id in the engine.
        container: String,
        /// The files and the signal.
        files: Box<NewFiles>,
    },
    /// Stop a container within its grace period, and remove it.
    Remove {
        /// The container's id in the engine.
        container: String,
        /// See [`Operation::Restart`].
        farewell: Option<PreStopHooks>,
    },
    /// Remove a network of a removed app.
    RemoveNetwork {
        /// Name in Docker.
        name: String,
    },
    /// Delete a volume at a user's request.
    RemoveVolume {
        /// Name in Docker.
        name: String,
    },
    /// Remove a volume, and retain its data under another name.
    SetVolumeAside {
        /// Name in Docker.
        name: String,
        /// Why the volume is removed.
        reason: Reason,
    },
}

/// Everything that is needed to run a replica on this host.
#[derive(Debug, Clone, PartialEq)]
pub struct RunReplica {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// The replica's generation.
    pub generation: Generation,
    /// The replica's revision.
    pub revision: RevisionId,
    /// Hash of the spec.
    pub spec_hash: String,
    /// The container's name in Docker, which no other one has.
    pub name: String,
    /// The name that the container gets before it starts, unless a container that is not ours has that name.
    pub usual_name: Option<String>,
    /// Id of the container whose network the replica shares, in which case it has no networks of its own.
    pub joins: Option<String>,
    /// The container spec.
    pub container: ContainerSpec,
    /// The networks to create and connect, with this host's address block of each.
    pub networks: Vec<(NetworkSpec, NetworkBlock)>,
    /// The volumes to create, by key.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Always `None`: a replica is only assigned to a host once its data is there.
    pub data_from: Option<(HostId, SocketAddr)>,
    /// Standby copies on this host from which the replica's volumes continue.
    pub continues: Vec<StandbyPromotion>,
    /// Whether the replica's successor on this host gets the data of the anonymous volumes.
    pub keeps_data: bool,
    /// DNS server for the container.
    pub resolver: Ipv4Addr,
    /// Assigned devices, by the request that they fulfil.
    pub devices: Vec<(DeviceRequest, Vec<HostDevice>)>,
    /// Live hosts that report to have the image.
    pub image_sources: Vec<(HostId, SocketAddr)>,
    /// Index of an init container; `None` for the replica's main container.
    pub step: Option<u32>,
    /// Names of containers that must resolve to their service, although the engine knows the container.
    pub service_names: BTreeSet<String>,
}

/// A standby copy that becomes the actual volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandbyPromotion {
    /// Name of the copy.
    pub copy: String,
    /// The volumes, by key.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Number of the takeover.
    pub number: u64,
    /// Time of the takeover.
    pub at: WallSeconds,
}

/// muster's objects in the engine at one point in time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observation {
    /// Main containers of replicas.
    pub containers: Vec<Container>,
    /// Init containers.
    pub steps: Vec<Container>,
    /// Networks, with their Docker name and app.
    pub networks: Vec<(String, AppName)>,
    /// Volumes, with their Docker name and app.
    pub volumes: Vec<(String, AppName)>,
    /// Volumes that replace anonymous volumes, with their Docker name and replica.
    pub own_volumes: Vec<(String, ReplicaId)>,
}

impl Observation {
    /// Returns a main or init container by its id.
    pub fn container(&self, id: &str) -> Option<&Container> {
        self.containers.iter().chain(&self.steps).find(|container| container.id == id)
    }

    /// Replaces all containers.
    pub fn set_containers(&mut self, all: Vec<Container>) {
        (self.steps, self.containers) =
            all.into_iter().partition(|container| container.step.is_some());
    }

    /// Marks containers without a process as exited, while the engine does not respond. `alive` contains the ids of the
    /// containers that have a process. Returns whether any container has changed.
    pub fn note_lost(&mut self, alive: &BTreeSet<String>) -> bool {
        let mut any = false;
        for container in self.containers.iter_mut().chain(&mut self.steps) {
            let ran = matches!(container.state, ContainerState::Running | ContainerState::Paused);
            if ran && !alive.contains(&container.id) {
                (container.state, any) = (ContainerState::Lost, true);
            }
        }
        any
    }
}
