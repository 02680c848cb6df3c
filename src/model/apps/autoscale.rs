//! Horizontal autoscaling (`x-autoscale`): settings in a Compose file, measurements of hosts, and decisions of the
//! coordinator.

mod measured;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::measured::{Fetched, Measured, MeasuredReplica, Peak};
use crate::{ServiceName, WallSeconds, stable_hash};

/// `x-autoscale` of a service. The defaults are those of Kubernetes' `HorizontalPodAutoscaler` (`autoscaling/v2`), so
/// that an export behaves the same.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Autoscale {
    /// Minimum number of replicas. With 0, the service stops when idle, until an external metric starts it again.
    pub min: u32,
    /// Maximum number of replicas.
    pub max: u32,
    /// The rules. The highest result wins.
    pub rules: Vec<ScaleRule>,
    /// Interval between decisions in milliseconds.
    pub interval_ms: u64,
    /// Relative deviation from the target that is ignored.
    pub tolerance: f64,
    /// Limits for scaling up.
    pub up: ScaleBehavior,
    /// Limits for scaling down.
    pub down: ScaleBehavior,
    /// The last manually chosen number of replicas (`muster scale`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<ManualReplicas>,
}

impl Autoscale {
    /// Default interval between decisions, as in Kubernetes.
    pub const INTERVAL: Duration = Duration::from_secs(15);
    /// Default tolerance.
    pub const TOLERANCE: f64 = 0.1;

    /// Returns the interval between decisions.
    pub fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms)
    }

    /// Returns how many requests an ingress passes to each replica at once: twice the target of `concurrency`, so that
    /// ordinary fluctuation causes no waiting. Returns `None` without that rule.
    pub fn requests_max(&self) -> Option<u32> {
        let rule = self.rules.iter().find(|rule| rule.metric == ScaleMetric::Concurrency)?;
        Some((Basis::default().aim(rule)? * 2.0).ceil().max(1.0) as u32)
    }

    /// Limits a number of replicas to the allowed range.
    pub fn clamp(&self, replicas: u32) -> u32 {
        replicas.min(self.max).max(self.min.min(self.max))
    }
}

/// A manually chosen number of replicas, from which autoscaling continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualReplicas {
    /// Number of replicas.
    pub replicas: u32,
    /// Increases with each request, so that the same number can be requested again.
    pub number: u32,
}

/// A metric with its target.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ScaleRule {
    /// The metric.
    pub metric: ScaleMetric,
    /// The target value.
    pub target: ScaleTarget,
}

/// A metric.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScaleMetric {
    /// CPU usage per replica.
    Cpu,
    /// Memory usage per replica, in bytes.
    Memory,
    /// New connections per second to the service, from all hosts.
    Connections,
    /// Requests per second to the sites of the service, on all hosts.
    Requests,
    /// Requests in progress at the sites of the service, on all hosts.
    Concurrency,
    /// A metric on a page in the Prometheus text format.
    Prometheus {
        /// URL of the page.
        url: String,
        /// Name of the metric.
        name: String,
        /// Labels that a sample must have.
        #[serde(default)]
        labels: BTreeMap<String, String>,
        /// How to combine several samples.
        #[serde(default)]
        aggregate: Aggregate,
    },
    /// A number in a JSON document.
    Json {
        /// URL of the document.
        url: String,
        /// Path in the document, such as `queue.length` or `queues.0.length`.
        path: String,
    },
    /// The first word of a command's output.
    Exec {
        /// The service in one of whose replicas the command runs.
        service: ServiceName,
        /// The command and its arguments.
        command: Vec<String>,
    },
}

impl ScaleMetric {
    /// Returns a key that identifies the metric within a service.
    pub fn key(&self) -> String {
        let json = serde_json::to_string(self).expect("it holds only strings and maps");
        format!("{:016x}", stable_hash(&[&json]))
    }

    /// Returns true if the metric is available while the service has no replicas.
    pub fn is_from_outside(&self) -> bool {
        match self {
            Self::Cpu | Self::Memory | Self::Connections => false,
            Self::Requests
            | Self::Concurrency
            | Self::Prometheus { .. }
            | Self::Json { .. }
            | Self::Exec { .. } => true,
        }
    }
}

impl fmt::Display for ScaleMetric {
    /// Formats the name for users.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cpu => f.write_str("cpu"),
            Self::Memory => f.write_str("memory"),
            Self::Connections => f.write_str("connections"),
            Self::Requests => f.write_str("requests"),
            Self::Concurrency => f.write_str("concurrency"),
            Self::Prometheus { name, .. } => f.write_str(name),
            Self::Json { path, .. } => f.write_str(path),
            Self::Exec { command, .. } => {
                f.write_str(command.first().map_or("exec", String::as_str))
            }
        }
    }
}

/// How to combine several samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aggregate {
    /// The sum.
    #[default]
    Sum,
    /// The average.
    Avg,
    /// The maximum.
    Max,
    /// The minimum.
    Min,
}

/// Target value of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScaleTarget {
    /// Percentage of each replica's reservation, or else of its limit.
    Utilization(f64),
    /// Value per replica: CPUs, bytes, connections or requests per second, or the unit of the metric.
    PerReplica(f64),
}

/// Limits for changing the number of replicas in one direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleBehavior {
    /// Stabilization window in milliseconds: the smallest change recommended within this time is applied.
    pub window_ms: u64,
    /// Step limits; none means unlimited.
    #[serde(default)]
    pub steps: Vec<ScaleStep>,
    /// Which of several step limits applies.
    #[serde(default)]
    pub select: Select,
}

impl ScaleBehavior {
    /// Default for scaling up: immediately, by 4 replicas or 100 % per 15 s.
    pub fn up() -> Self {
        let per_ms = 15_000;
        let four = ScaleStep { size: StepSize::Replicas(4), per_ms };
        let double = ScaleStep { size: StepSize::Percent(100), per_ms };
        Self { window_ms: 0, steps: vec![four, double], select: Select::Max }
    }

    /// Default for scaling up by `concurrency`: the same steps, but about as fast as replicas start.
    pub fn burst() -> Self {
        let steps = Self::up().steps.into_iter().map(|step| ScaleStep { per_ms: 3_000, ..step });
        Self { steps: steps.collect(), ..Self::up() }
    }

    /// Default for scaling down: to the highest recommendation of the last 5 minutes.
    pub fn down() -> Self {
        Self { window_ms: 300_000, steps: Vec::new(), select: Select::Max }
    }

    /// Returns the stabilization window.
    pub fn window(&self) -> Duration {
        Duration::from_millis(self.window_ms)
    }
}

/// Maximum change within a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleStep {
    /// The maximum change.
    pub size: StepSize,
    /// The period in milliseconds.
    pub per_ms: u64,
}

/// A change of the number of replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepSize {
    /// A number of replicas.
    Replicas(u32),
    /// A percentage of the replicas at the start of the period.
    Percent(u32),
}

/// Which of several step limits applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Select {
    /// The one that allows the largest change.
    #[default]
    Max,
    /// The one that allows the smallest change.
    Min,
    /// Never changes in this direction.
    Disabled,
}

/// Autoscaling state of a deployment. Part of the plan, so that the next coordinator can continue. Ages refer to the
/// time at which the plan was written. Another coordinator counts from then on, so delays can only become longer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Scaling {
    /// Desired number of replicas.
    pub target: u32,
    /// The last processed [`ManualReplicas::number`].
    #[serde(default)]
    pub asked: u32,
    /// Recent recommendations for scaling down, highest first.
    #[serde(default)]
    pub highest: Vec<Advised>,
    /// Recent recommendations for scaling up, lowest first.
    #[serde(default)]
    pub lowest: Vec<Advised>,
    /// Changes of the target within the longest step period.
    #[serde(default)]
    pub changes: Vec<TargetChange>,
    /// Why no decision is possible at the moment, for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
    /// Recent decisions, newest last.
    #[serde(default)]
    pub decisions: Vec<ScaleDecision>,
}

impl Scaling {
    /// Number of decisions to keep.
    pub const DECISIONS_MAX: usize = 8;

    /// Returns true if both are equal except for ages.
    pub fn is_same(&self, other: &Self) -> bool {
        let Self { target, asked, highest, lowest, changes, hold, decisions } = self;
        let advice = |all: &[Advised]| all.iter().map(|one| one.replicas).collect::<Vec<_>>();
        let by = |all: &[TargetChange]| all.iter().map(|change| change.by).collect::<Vec<_>>();
        *target == other.target
            && *asked == other.asked
            && advice(highest) == advice(&other.highest)
            && advice(lowest) == advice(&other.lowest)
            && by(changes) == by(&other.changes)
            && *hold == other.hold
            && *decisions == other.decisions
    }
}

/// A recommended number of replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advised {
    /// Number of replicas.
    pub replicas: u32,
    /// Age in milliseconds.
    pub age_ms: u64,
}

/// A change of the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetChange {
    /// Difference in replicas.
    pub by: i64,
    /// Age in milliseconds.
    pub age_ms: u64,
}

/// A change of the number of replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleDecision {
    /// Time by the coordinator's clock.
    pub at: WallSeconds,
    /// Old number of replicas.
    pub from: u32,
    /// New number of replicas.
    pub to: u32,
    /// The reason, for users.
    pub reason: String,
}

/// The resources that correspond to 100 % of a replica: its reservation, or else its limit.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Basis {
    /// CPUs.
    pub cpus: Option<f64>,
    /// Bytes of memory.
    pub memory: Option<f64>,
}

impl Basis {
    /// Returns the basis for these limits and reservations.
    pub fn of(resources: &crate::Resources) -> Self {
        let some = |amount: u64| Some(amount).filter(|amount| *amount > 0);
        let cpus = some(resources.cpu_reserved_millis).or(resources.cpu_limit_millis);
        let memory = some(resources.memory_reserved).or(resources.memory_limit);
        Self {
            cpus: cpus.map(|millis| millis as f64 / 1000.0),
            memory: memory.map(|bytes| bytes as f64),
        }
    }

    /// Returns a rule's target in the measured unit, or `None` if it is relative to a missing reservation.
    pub fn aim(&self, rule: &ScaleRule) -> Option<f64> {
        let whole = match rule.metric {
            ScaleMetric::Cpu => self.cpus,
            ScaleMetric::Memory => self.memory,
            ScaleMetric::Connections
            | ScaleMetric::Requests
            | ScaleMetric::Concurrency
            | ScaleMetric::Prometheus { .. }
            | ScaleMetric::Json { .. }
            | ScaleMetric::Exec { .. } => None,
        };
        match rule.target {
            ScaleTarget::PerReplica(aim) => Some(aim),
            ScaleTarget::Utilization(percent) => Some(whole? * percent / 100.0),
        }
    }
}
