//! Labels that identify muster's containers, networks and volumes.

pub use crate::deprecated::label::*;

/// App name.
pub const APP: &str = "muster.app";
/// Service name.
pub const SERVICE: &str = "muster.service";
/// Number of the replica.
pub const REPLICA: &str = "muster.replica";
/// Generation of the replica.
pub const GENERATION: &str = "muster.generation";
/// Id of the revision.
pub const REVISION: &str = "muster.revision";
/// Hash of the container spec.
pub const SPEC: &str = "muster.spec";
/// Key of the network or volume in the Compose file.
pub const KEY: &str = "muster.key";
/// Ids of the devices assigned to the container, separated by commas.
pub const DEVICES: &str = "muster.devices";
/// Id of the cluster.
pub const CLUSTER: &str = "muster.cluster";
/// Position of an init container among those of its replica.
pub const STEP: &str = "muster.step";
/// Hooks to run before the container is stopped.
pub const PRE_STOP: &str = "muster.pre_stop";
/// Marks a `macvlan` or `ipvlan` network that muster has created, and a container on any such network.
pub const LAN: &str = "muster.lan";
