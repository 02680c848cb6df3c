//! Local snapshots of an app's data from before an update, and the steps that take and restore them.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HostId, RevisionId, ServiceName, WallSeconds};

/// End of the name of the app that rehearses the update of another one.
pub const REHEARSAL_SUFFIX: &str = "-rehearsal";

/// A copy of the volumes and folders of an app, made while all of its containers were stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSnapshot {
    /// The time in the names of its copies.
    pub at: WallSeconds,
    /// The revision that ran on this data.
    pub revision: RevisionId,
    /// The Docker names and paths on each host.
    pub data: BTreeMap<HostId, BTreeSet<String>>,
}

/// What a command asks for besides its revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotRequest {
    /// Take a snapshot first.
    Take,
    /// Restore the snapshot with this time first, in seconds since 1970.
    Restore(u64),
}

/// What has to happen before the containers of a revision start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotOrder {
    /// This snapshot is taken.
    Take(DataSnapshot),
    /// This snapshot is restored.
    Restore(DataSnapshot),
}

/// Progress of the last [`SnapshotOrder`] of an app. Part of the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotProgress {
    /// The revision with the order.
    pub order: RevisionId,
    /// Its sequence number.
    pub sequence: u64,
    /// The snapshot.
    pub snapshot: DataSnapshot,
    /// The current stage.
    pub stage: SnapshotStage,
    /// The services that the revision changes.
    #[serde(default)]
    pub changed: BTreeSet<ServiceName>,
    /// Whether nobody outside the app can have written to the data since the snapshot.
    #[serde(default)]
    pub is_isolated: bool,
    /// Why the update or the restore has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// A stage of taking or restoring a snapshot. Stages only advance. If two coordinators differ, the later one applies.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotStage {
    /// The containers are stopping for a snapshot.
    Stopping,
    /// The last changes are being copied.
    Copying,
    /// The new version is starting. The app gets no traffic from outside until that is ready.
    Trial,
    /// The snapshot or the new version has failed. The containers stay stopped until there is another revision.
    Failing,
    /// The containers are stopping for a restore.
    StoppingToRestore,
    /// The data is being replaced.
    Restoring,
    /// The order is complete, or has ended with a failure.
    Done,
}

/// What a host has done for the last [`SnapshotOrder`] of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotReport {
    /// The revision with the order.
    pub order: RevisionId,
    /// The last stage that it has begun.
    pub stage: SnapshotStage,
    /// The result of that stage; `None` until it has ended.
    pub result: Option<Result<(), String>>,
}

impl DataSnapshot {
    /// Returns each volume and folder, with its host.
    pub fn parts(&self) -> impl Iterator<Item = (&HostId, &String)> {
        self.data.iter().flat_map(|(host, names)| names.iter().map(move |name| (host, name)))
    }
}

impl SnapshotStage {
    /// Returns true if no container of the app may run.
    pub fn stops_app(self) -> bool {
        match self {
            Self::Stopping
            | Self::Copying
            | Self::Failing
            | Self::StoppingToRestore
            | Self::Restoring => true,
            Self::Trial | Self::Done => false,
        }
    }
}

impl SnapshotProgress {
    /// Returns true until the order has ended.
    pub fn is_active(&self) -> bool {
        self.stage != SnapshotStage::Done
    }

    /// Returns true if published ports and sites must not lead to the app, because its data may yet be restored.
    pub fn blocks_traffic(&self) -> bool {
        self.is_active() && self.is_isolated
    }
}
