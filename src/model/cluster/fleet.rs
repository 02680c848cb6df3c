//! The provider, a program that adds and removes machines, and the state of its operations. Both are registers like the
//! desired state of a host: the highest number applies, then the highest writer.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Capacity, HostId, RevisionId, WallSeconds};

/// Label with which the provider's hosts join. Its value is the number of the machine.
pub const PROVIDER_LABEL: &str = "muster.provider";

/// Number of decisions to keep for users.
pub const FLEET_DECISIONS: usize = 10;

/// Settings of the provider. Any member may write them in a record of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    /// One more than the number of the previous settings.
    pub number: u64,
    /// Path of the program on the hosts; `None` disables the provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Minimum number of live hosts.
    pub hosts_min: u32,
    /// Maximum number of known hosts, including dead ones and machines that have not joined yet.
    pub hosts_max: u32,
    /// Whether hosts that the provider did not add may be removed too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub any_host: bool,
    /// How long replicas must be unschedulable or hosts missing before a host is added, in milliseconds.
    pub pending_ms: u64,
    /// How long a host must be empty before it is removed, in milliseconds.
    pub empty_ms: u64,
    /// Cooldown after an operation, in milliseconds.
    pub pause_ms: u64,
    /// Maximum time for a machine to join, in milliseconds.
    pub join_ms: u64,
    /// Timeout of the program, in milliseconds.
    pub answer_ms: u64,
}

impl Default for Provider {
    fn default() -> Self {
        Self {
            number: 0,
            command: None,
            hosts_min: 1,
            hosts_max: 10,
            any_host: false,
            // A replica that is being replaced or whose host returns is placed again within seconds.
            pending_ms: 60_000,
            empty_ms: 600_000,
            // Waiting replicas are placed within a second, but measuring them takes longer.
            pause_ms: 60_000,
            // Clouds start a machine within minutes; installing Docker takes longer.
            join_ms: 600_000,
            answer_ms: 120_000,
        }
    }
}

impl Provider {
    /// Upper limit that detects typing mistakes.
    pub const HOSTS_MOST: u32 = 10_000;
    /// Maximum duration.
    pub const TIME_MOST: Duration = Duration::from_secs(24 * 3600);

    /// Returns an error message and a hint if the settings are invalid.
    ///
    /// # Errors
    ///
    /// If a path is not absolute, numbers contradict each other, or a duration is out of range.
    pub fn check(&self) -> Result<(), (String, &'static str)> {
        let path = self.command.as_deref().unwrap_or("/");
        if !path.starts_with('/') || path.chars().any(char::is_control) {
            return Err((
                format!("`{path}` is not an absolute path"),
                "use the program's path on the hosts, such as `/etc/muster/provider`",
            ));
        }
        let (min, max) = (self.hosts_min, self.hosts_max);
        if min == 0 || max > Self::HOSTS_MOST {
            let message = format!(
                "invalid number of hosts: {min} to {max} is not between 1 and {}",
                Self::HOSTS_MOST
            );
            return Err((message, "change `--min` or `--max`"));
        }
        if min > max {
            return Err((
                format!("the minimum of {min} hosts exceeds the maximum of {max}"),
                "lower `--min`, or raise `--max`",
            ));
        }
        let times = [self.pending_ms, self.empty_ms, self.pause_ms, self.join_ms, self.answer_ms];
        for time in times.map(Duration::from_millis) {
            if time < Duration::from_secs(1) || time > Self::TIME_MOST {
                return Err((
                    format!("invalid duration: {} s", time.as_secs_f64()),
                    "use a duration between one second and one day",
                ));
            }
        }
        Ok(())
    }
}

/// Progress of adding and removing hosts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Fleet {
    /// Increases with each write by any host.
    pub number: u64,
    /// The host that makes the decisions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<HostId>,
    /// The number of the [`Provider`] settings on which it is based.
    pub setting: u64,
    /// The highest number of a requested machine.
    pub machines: u64,
    /// The operation in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<FleetStep>,
    /// Machines that may exist but have not joined.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub open: BTreeSet<u64>,
    /// Number of consecutive failures.
    pub failures: u32,
    /// Cooldown in milliseconds, starting when this was written.
    pub pause_ms: u64,
    /// Why a necessary operation is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Machines that have joined but not run any replica yet, with the services (`app/service`) for which they were
    /// added.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unused: BTreeMap<u64, BTreeMap<String, RevisionId>>,
    /// Services for which a new machine did not help, with their revision. No further machine is requested for the same
    /// revision.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub futile: BTreeMap<String, RevisionId>,
    /// Recent decisions, newest last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<FleetDecision>,
}

/// An operation in progress. There is one at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetStep {
    /// Its stage.
    pub stage: FleetStage,
    /// Number of the machine; `None` for a host that the provider did not add.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<u64>,
    /// Id of the host, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostId>,
    /// The missing resources, if a machine is requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<HostNeed>,
    /// The reason, for users.
    pub reason: String,
}

/// Stage of a [`FleetStep`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FleetStage {
    /// Requesting a machine from the provider.
    Add,
    /// Waiting for the machine to join.
    Join,
    /// Draining a host.
    Drain,
    /// Requesting the removal of a machine.
    Remove,
    /// Requesting the list of machines.
    List,
}

impl fmt::Display for FleetStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Add => "requesting machine",
            Self::Join => "waiting for machine",
            Self::Drain => "draining host",
            Self::Remove => "removing machine",
            Self::List => "listing machines",
        })
    }
}

/// Missing resources of waiting replicas. A useful machine has these labels, and at least the largest reservation.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostNeed {
    /// Number of waiting replicas.
    pub replicas: u32,
    /// The largest reservation of CPU and of memory.
    pub largest: Capacity,
    /// The total reservation.
    pub total: Capacity,
    /// Labels required by the placement constraints of all replicas.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Their services (`app/service`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, ServiceNeed>,
}

/// Requirements of a service's replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceNeed {
    /// Its reservation.
    pub reserves: Capacity,
    /// The revision that requires it.
    pub revision: RevisionId,
}

/// A decision, for users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetDecision {
    /// Time of the decision.
    pub at: WallSeconds,
    /// Description with the reason.
    pub what: String,
}
