//! Why a coordinator cannot place or replace a replica.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ServiceName;

/// Why a replica has no host yet or is not replaced yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Waiting {
    /// Filters rejected every live host.
    NoHostFits {
        /// Number of hosts rejected by each filter.
        rejected: BTreeMap<Filter, u32>,
        /// Names of these hosts, if there are few.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        hosts: BTreeMap<Filter, Vec<String>>,
    },
    /// Its data is on an unreachable host, so it is not started elsewhere.
    DataOnDeadHost {
        /// The volume, or the path of a bind mount.
        data: String,
        /// The host's name, or its id if the name is unknown.
        host: String,
    },
    /// A dependency is not ready, or the project is at a limit. The latter has no variant of its own, because older
    /// agents could not read a plan that contains one.
    Dependency {
        /// The dependency.
        service: ServiceName,
        /// Describes the condition.
        until: String,
        /// True if a project limit blocks the replica. If so, `service` names the replica's own service.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        over_limit: bool,
    },
    /// It should move to another host, but failed to start there.
    DidNotComeUp {
        /// The other host's name, or its id if the name is unknown.
        host: String,
        /// The reason.
        reason: String,
    },
    /// Other replicas of the deployment are replaced first.
    RollingUpdate,
    /// Another run of the job is in progress.
    Run {
        /// Number of the other run.
        run: u32,
    },
    /// There are not enough resources for all workers of the gang at the same time.
    Gang {
        /// Number of workers that would fit.
        fit: u32,
        /// Total number of workers.
        of: u32,
        /// Number of hosts that each filter rejected for the next worker.
        rejected: BTreeMap<Filter, u32>,
    },
    /// There were not enough resources for all workers of the gang within the timeout.
    GangTimedOut {
        /// The timeout in seconds.
        seconds: u64,
    },
    /// The gang restarts once all of its old workers have stopped.
    GangLeaves,
    /// Workers of the gang failed more often than allowed.
    GangFailed {
        /// The last failed worker and the reason.
        reason: String,
    },
    /// More than half of all hosts died at once, and the others take over their replicas gradually.
    MassFailure {
        /// Number of dead hosts.
        dead: u32,
        /// Total number of hosts.
        known: u32,
    },
}

impl Waiting {
    /// Returns true if this requires action by a user, such as adding a host or reducing the requirements.
    pub fn needs_somebody(&self) -> bool {
        match self {
            Self::NoHostFits { .. }
            | Self::DataOnDeadHost { .. }
            | Self::Gang { .. }
            | Self::GangTimedOut { .. }
            | Self::GangFailed { .. } => true,
            Self::Dependency { over_limit, .. } => *over_limit,
            Self::DidNotComeUp { .. }
            | Self::RollingUpdate
            | Self::Run { .. }
            | Self::GangLeaves
            | Self::MassFailure { .. } => false,
        }
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHostFits { rejected, .. } if rejected.is_empty() => {
                f.write_str("no live host in the cluster")
            }
            Self::NoHostFits { rejected, hosts } => {
                f.write_str("no suitable host: ")?;
                write_rejected(f, rejected, hosts)
            }
            Self::Gang { fit, of, rejected } => {
                write!(f, "only {fit} of {of} members fit, but they have to run together")?;
                f.write_str(if rejected.is_empty() { "" } else { ": " })?;
                write_rejected(f, rejected, &BTreeMap::new())
            }
            Self::GangTimedOut { seconds } => {
                write!(
                    f,
                    "there were not enough resources for all members within {seconds} s; run \
                     `muster up` to try again"
                )
            }
            Self::GangLeaves => {
                f.write_str("waiting for the other members to stop before all are restarted")
            }
            Self::GangFailed { reason } => {
                write!(f, "{reason}; all members were stopped, run `muster up` to try again")
            }
            Self::DataOnDeadHost { data, host } => {
                write!(f, "`{data}` is on `{host}`, which is not responding")
            }
            Self::Dependency { service, until, over_limit: _ } => {
                write!(f, "waiting until `{service}` {until}")
            }
            Self::DidNotComeUp { host, reason } => {
                write!(f, "not moved yet: on `{host}`, it {reason}")
            }
            Self::RollingUpdate => f.write_str("waiting for its turn in the rolling update"),
            Self::Run { run } => write!(f, "waiting for run {run} to finish"),
            Self::MassFailure { dead, known } => {
                write!(f, "{dead} of {known} hosts are dead; the others take over gradually")
            }
        }
    }
}

fn write_rejected(
    f: &mut fmt::Formatter<'_>,
    rejected: &BTreeMap<Filter, u32>,
    hosts: &BTreeMap<Filter, Vec<String>>,
) -> fmt::Result {
    for (index, (filter, count)) in rejected.iter().enumerate() {
        let comma = if index == 0 { "" } else { ", " };
        let plural = if *count == 1 { "host" } else { "hosts" };
        match hosts.get(filter) {
            Some(names) => {
                let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
                write!(f, "{comma}{filter} ({})", names.join(", "))?;
            }
            None => write!(f, "{comma}{filter} ({count} {plural})")?,
        }
    }
    Ok(())
}

/// A requirement that a host must meet to run a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Filter {
    /// The host is active and not drained.
    Availability,
    /// Its agent has reported its properties, and Docker responds.
    Engine,
    /// It has the requested platform, and the image supports it.
    Platform,
    /// Its kernel can limit the number of processes, if there is such a limit.
    Pids,
    /// All constraints are satisfied.
    Constraints,
    /// There are enough free CPUs and memory for the reservation.
    Resources,
    /// There are enough free generic resources.
    GenericResources,
    /// There are enough free devices.
    Devices,
    /// The host ports are free.
    Ports,
    /// The data is on this host.
    Data,
    /// The maximum number of replicas per host is not reached.
    MaxReplicasPerHost,
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Availability => "drained",
            Self::Engine => "Docker does not respond",
            Self::Platform => "other platform",
            Self::Pids => "its kernel cannot limit processes",
            Self::Constraints => "placement constraints not satisfied",
            Self::Resources => "not enough free CPU or memory",
            Self::GenericResources => "not enough free generic resources",
            Self::Devices => "no matching device is free",
            Self::Ports => "port taken",
            Self::Data => "its data is on another host",
            Self::MaxReplicasPerHost => "max_replicas_per_node reached",
        })
    }
}
