//! Gangs: replicas that run together or not at all, and their state.

use serde::{Deserialize, Serialize};

/// Settings for running all replicas of a deployment together or not at all (`x-gang`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gang {
    /// How long to wait until all workers fit, in milliseconds; `None` means forever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The rendezvous port on the first worker.
    pub port: u16,
}

impl Gang {
    /// PyTorch's default port.
    pub const PORT: u16 = 29_500;
}

/// State of a gang in the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GangState {
    /// Hash of its workers' spec.
    pub spec_hash: String,
    /// Number of workers.
    pub size: u32,
    /// The deployment's attempt to which this refers.
    #[serde(default)]
    pub attempt: u32,
    /// How often it was restarted because a worker failed.
    #[serde(default)]
    pub failures: u32,
    /// Its stage.
    pub stage: GangStage,
    /// Why it was restarted or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Stage of a gang.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GangStage {
    /// Not running: there are not enough resources for all workers, or old workers have to stop first.
    Waiting,
    /// All workers are assigned to hosts.
    Running,
    /// All workers exited with code 0.
    Done,
    /// Workers failed more often than allowed.
    Failed,
    /// There were not enough resources for all workers within the timeout.
    TimedOut,
}
