//! Vertical scaling (`x-autoscale.vertical`): settings in a Compose file, and decisions of the coordinator.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Resources, WallSeconds};

/// `x-autoscale.vertical` of a service with `apply: true`. Resources without bounds keep the limits in the Compose
/// file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vertical {
    /// Bounds in thousandths of a CPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_millis: Option<Bounds>,
    /// Bounds in bytes of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<Bounds>,
    /// Minimum time between changes, and how long less must have been sufficient before a limit is lowered, in
    /// milliseconds.
    pub window_ms: u64,
}

impl Vertical {
    /// Default window.
    pub const WINDOW: Duration = Duration::from_secs(300);
    /// Maximum interval between decisions.
    const INTERVAL_MAX: Duration = Duration::from_secs(15);

    /// Returns the window.
    pub fn window(&self) -> Duration {
        Duration::from_millis(self.window_ms)
    }

    /// Returns the interval between decisions: a fraction of the window.
    pub fn interval(&self) -> Duration {
        (self.window() / 4).clamp(Duration::from_secs(1), Self::INTERVAL_MAX)
    }
}

/// The allowed range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// The minimum.
    pub min: u64,
    /// The maximum.
    pub max: u64,
}

impl Bounds {
    /// Limits an amount to the allowed range.
    pub fn clamp(&self, amount: u64) -> u64 {
        amount.min(self.max).max(self.min.min(self.max))
    }
}

/// Limits and reservation of a replica. `None` fields use the values in the Compose file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Size {
    /// Thousandths of a CPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_millis: Option<u64>,
    /// Bytes of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<u64>,
}

impl Size {
    /// Returns the limits in the Compose file.
    pub fn of(resources: &Resources) -> Self {
        Self { cpu_millis: resources.cpu_limit_millis, memory: resources.memory_limit }
    }

    /// Fills unset fields from another size.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            cpu_millis: self.cpu_millis.or(other.cpu_millis),
            memory: self.memory.or(other.memory),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cpus = self.cpu_millis.map(|millis| format!("{} CPUs", millis as f64 / 1000.0));
        let memory = self.memory.map(|bytes| {
            let mib = bytes as f64 / f64::from(1 << 20);
            format!("{} MiB", (mib * 10.0).round() / 10.0)
        });
        match (cpus, memory) {
            (Some(cpus), Some(memory)) => write!(f, "{cpus}, {memory}"),
            (Some(one), None) | (None, Some(one)) => f.write_str(&one),
            (None, None) => f.write_str("no limit"),
        }
    }
}

/// Vertical scaling state of a deployment. Part of the plan, so that hosts can apply it and the next coordinator can
/// continue. The time for which less would be sufficient is not stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sizing {
    /// Current limits per replica.
    pub size: Size,
    /// The initial limits in the Compose file. If they change, scaling starts again.
    pub began: Size,
    /// Time between the last change and the writing of the plan, in milliseconds.
    pub age_ms: u64,
    /// Why no decision is possible at the moment, for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
    /// Recent decisions, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<SizeDecision>,
}

impl Sizing {
    /// Number of decisions to keep.
    pub const DECISIONS_MAX: usize = 8;

    /// Returns true if both are equal except for ages.
    pub fn is_same(&self, other: &Self) -> bool {
        let Self { size, began, age_ms: _, hold, decisions } = self;
        *size == other.size
            && *began == other.began
            && *hold == other.hold
            && *decisions == other.decisions
    }
}

/// A change of the limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SizeDecision {
    /// Time by the coordinator's clock.
    pub at: WallSeconds,
    /// Old limits.
    pub from: Size,
    /// New limits.
    pub to: Size,
    /// The reason, for users.
    pub reason: String,
}

/// Limits of a container in the engine; `None` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limits {
    /// Thousandths of a CPU.
    pub cpu_millis: Option<u64>,
    /// Bytes of memory.
    pub memory: Option<u64>,
}

/// New limits for an existing container; `None` fields stay unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Resize {
    /// Thousandths of a CPU.
    pub cpu_millis: Option<u64>,
    /// New memory and swap limits.
    pub memory: Option<MemoryLimit>,
}

/// A memory limit and related settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    /// Limit in bytes.
    pub limit: u64,
    /// Limit of memory and swap together in bytes, at least `limit`; -1 means unlimited swap.
    pub with_swap: i64,
    /// Reserved memory in bytes, at most `limit`; 0 means none.
    pub reserved: u64,
}
