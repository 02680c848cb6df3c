//! Standby copies for all apps, and moves that include folders.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Advice, DatabaseSync};
use muster_model::{AppName, SealedRevision};

/// A change of the settings. Omitted settings stay as they are.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Protect {
    /// Number of copies; 0 turns the default off.
    pub copies: Option<u32>,
    /// Seconds between updates.
    pub every: Option<u64>,
    /// Whether copies take over by themselves.
    pub auto: Option<bool>,
    /// Absolute paths and names of volumes, and whether to include each.
    pub choices: BTreeMap<String, bool>,
    /// Only return the effects.
    pub dry_run: bool,
    /// Also measure the data, which reads all folders.
    pub sizes: bool,
}

/// A [`Protect`] that can also turn `sync` on or off.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProtectSync {
    /// The other settings.
    #[serde(flatten)]
    pub change: Protect,
    /// Whether the commits of PostgreSQL services wait for the host of a copy. Turning it on implies `auto`.
    pub sync: Option<bool>,
    /// With `dry_run`: assume that the cluster has a witness, or that it has none.
    pub witness: Option<bool>,
}

impl From<Protect> for ProtectSync {
    fn from(change: Protect) -> Self {
        Self { change, sync: None, witness: None }
    }
}

/// The settings, and what they mean for the data of all running apps.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProtectionPlan {
    /// Number of copies for data without `x-standby`; 0 for none.
    pub copies: u32,
    /// Seconds between updates.
    pub every: u64,
    /// Whether copies take over by themselves.
    pub auto: bool,
    /// Whether the commits of PostgreSQL services wait for the host of a copy.
    pub sync: bool,
    /// The PostgreSQL services that `sync` already applies to, and the services that these settings cannot cover.
    pub databases: Vec<DatabaseSync>,
    /// Services with `sync`, such as `shop/db`, that have not been checked for PostgreSQL yet.
    pub unchecked: Vec<String>,
    /// All paths and volumes that were included or excluded.
    pub choices: BTreeMap<String, bool>,
    /// Whether the new settings differ from the previous settings.
    pub changed: bool,
    /// The data.
    pub sets: Vec<ProtectedSet>,
    /// Space for the copies that do not exist yet.
    pub disks: Vec<DiskDemand>,
    /// What else users should know.
    pub notes: Vec<Advice>,
}

/// Volumes and folders that are copied together.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProtectedSet {
    /// The apps that use the data.
    pub apps: BTreeSet<AppName>,
    /// Name of the host with the data.
    pub host: String,
    /// The volumes and paths.
    pub data: Vec<ProtectedData>,
    /// Names of the hosts that keep copies.
    pub copies_on: Vec<String>,
    /// Why the data gets no copies.
    pub left_out: Option<Advice>,
    /// Why the copies cannot be made now.
    pub problem: Option<Advice>,
    /// Whether the settings apply, and all copies are complete.
    pub done: bool,
}

/// A volume or path.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProtectedData {
    /// Docker name or path.
    pub name: String,
    /// Whether the data is included; `None` if nobody has decided.
    pub included: Option<bool>,
    /// Size in bytes, if it was measured.
    pub size: Option<u64>,
    /// Whether the data is larger than reported, because measuring took too long.
    pub partial: bool,
}

/// Space on one file system of a host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DiskDemand {
    /// Name of the host.
    pub host: String,
    /// The mount point.
    pub mount: String,
    /// Bytes that new copies need.
    pub needed: u64,
    /// Free bytes.
    pub free: u64,
}

/// A question before a move.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanMove {
    /// Docker name or path.
    pub name: String,
}

/// What moves together with a volume or path.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MovePlan {
    /// The revision of the app that orders the move, with all data that moves.
    pub revision: SealedRevision,
    /// All apps that use the data.
    pub apps: BTreeSet<AppName>,
    /// Name of the host with the data.
    pub from: String,
    /// Why the data cannot move.
    pub refusal: Option<Advice>,
}
