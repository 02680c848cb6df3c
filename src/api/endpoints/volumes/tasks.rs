//! Backups, restores and moves that an agent completes by itself, for clients that may disconnect.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ApiError, BackUp, PlanPreview, RestoreVolumes, VolumesRestored};
use muster_model::AppName;

/// `muster volume mv`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveVolume {
    /// Name in Docker, or the path of a managed folder.
    pub volume: String,
    /// Name or id of the new host.
    pub host: String,
}

/// What a move would do.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MovePreview {
    /// What happens to the data.
    pub scope: MoveScope,
    /// What happens to the replicas of the app that orders the move.
    pub plan: PlanPreview,
}

/// The data that a move affects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveScope {
    /// All apps that use it.
    pub apps: BTreeSet<AppName>,
    /// Name of its current host.
    pub from: String,
    /// The volumes and folders that move together.
    pub volumes: Vec<String>,
    /// Those with an unused copy on the new host, which is set aside.
    pub replaces: Vec<String>,
}

/// A task to start. It fails without a change if its plan differs from `expected`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum StartVolumeTask {
    /// Like `muster backup run`.
    BackUp {
        /// The apps.
        request: BackUp,
    },
    /// Like `muster restore --detach`.
    Restore {
        /// The volumes and backups.
        request: RestoreVolumes,
        /// The response to the same request with `dry_run`.
        expected: VolumesRestored,
    },
    /// Like `muster volume mv`.
    Move {
        /// The volume and its new host.
        request: MoveVolume,
        /// `scope` of the preview.
        expected: MoveScope,
    },
}

/// A request to cancel a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CancelVolumeTask {
    /// Its id.
    pub id: u64,
}

/// A running or recent task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeTask {
    /// Its id on this host.
    pub id: u64,
    /// What was requested.
    pub title: String,
    /// The apps whose data it changes.
    pub apps: BTreeSet<AppName>,
    /// Start time in seconds since 1970.
    pub started: u64,
    /// Its progress or result.
    #[serde(flatten)]
    pub state: VolumeTaskState,
}

/// Progress or result of a [`VolumeTask`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum VolumeTaskState {
    /// It is running.
    Running {
        /// The current step, if it has several.
        step: Option<String>,
        /// Whether it can be cancelled: a move can, until its services stop.
        cancellable: bool,
    },
    /// It has succeeded.
    Done {
        /// What it has done, and what it has left out.
        notes: Vec<String>,
    },
    /// It has failed, at least in part.
    Failed {
        /// The reason.
        error: ApiError,
    },
    /// It was cancelled.
    Cancelled,
}
