//! Rarely used settings of a container.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Rarely used settings. Unset fields use Docker's defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tuning {
    /// Annotations for the runtime (Engine API 1.43).
    pub annotations: BTreeMap<String, String>,
    /// Control group namespace: `host` or `private`.
    pub cgroup: Option<String>,
    /// The parent control group.
    pub cgroup_parent: Option<String>,
    /// Length of a scheduler period in microseconds.
    pub cpu_period: Option<i64>,
    /// CPU time per period in microseconds.
    pub cpu_quota: Option<i64>,
    /// Length of a real-time period in microseconds.
    pub cpu_rt_period: Option<i64>,
    /// Real-time CPU time per period in microseconds.
    pub cpu_rt_runtime: Option<i64>,
    /// Allowed CPUs, such as `0-3,5`.
    pub cpuset: Option<String>,
    /// Rules of the device control group in Docker's syntax.
    pub device_cgroup_rules: Vec<String>,
    /// Limit of memory and swap together in bytes; -1 means unlimited.
    pub memory_swap: Option<i64>,
    /// Tendency to swap out its memory, from 0 to 100.
    pub memory_swappiness: Option<i64>,
    /// Whether to disable the kernel's OOM killer.
    pub oom_kill_disable: bool,
    /// Options of the storage driver.
    pub storage_opt: BTreeMap<String, String>,
    /// UTS namespace: `host`.
    pub uts: Option<String>,
    /// Weights and limits for disk I/O.
    pub block_io: BlockIo,
}

impl Tuning {
    /// Returns true if nothing is set. It is then omitted in the JSON, so that ids of revisions from before these
    /// settings existed stay valid.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Weights and limits for disk I/O. Devices are paths on the host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockIo {
    /// Default weight, 10 to 1000.
    pub weight: Option<u16>,
    /// Weights of individual disks.
    pub weight_device: Vec<(String, u16)>,
    /// Read limit in bytes per second.
    pub read_bps: Vec<(String, u64)>,
    /// Read limit in operations per second.
    pub read_iops: Vec<(String, u64)>,
    /// Write limit in bytes per second.
    pub write_bps: Vec<(String, u64)>,
    /// Write limit in operations per second.
    pub write_iops: Vec<(String, u64)>,
}
