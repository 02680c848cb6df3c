//! Jobs, which run on request or on a schedule, and the state of their runs.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Attended, Deployment, HostId, Mount, PublishedPort, ServiceName, WallSeconds};

/// A job in a Compose file (`jobs`). Each run is a container that runs to completion.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Job {
    /// The spec of a run.
    pub deployment: Deployment,
    /// Whether users may start the job (`triggers.manual`).
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub manual: bool,
    /// When the job runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedule: Vec<Schedule>,
}

/// Label of the job that `muster run` adds for a service whose file differs from what is deployed. Its value is the
/// service.
pub const ONE_OFF_LABEL: &str = "muster.one-off";

impl Job {
    /// Returns the service, if `muster run` has added this job.
    pub fn one_off_of(&self) -> Option<&str> {
        self.deployment.container.labels.get(ONE_OFF_LABEL).map(String::as_str)
    }
}

fn yes() -> bool {
    true
}

fn is_yes(yes: &bool) -> bool {
    *yes
}

/// A schedule of a job (`triggers.schedule`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Schedule {
    /// A cron expression with five fields, or with six and seconds first.
    pub cron: String,
    /// IANA name of the time zone; `None` means UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// What happens if a run is due while another is in progress.
    #[serde(default, skip_serializing_if = "Concurrency::is_forbid")]
    pub concurrency: Concurrency,
    /// What happens if a scheduled run was missed.
    #[serde(default, skip_serializing_if = "MissedFires::is_one")]
    pub missed_fires: MissedFires,
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cron)?;
        match &self.timezone {
            Some(zone) => write!(f, " {zone}"),
            None => Ok(()),
        }
    }
}

/// `triggers.schedule.concurrency` in Compose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Concurrency {
    /// No new run starts.
    #[default]
    Forbid,
    /// One new run waits for the other runs to end.
    Queue,
}

impl Concurrency {
    /// Returns true for the default.
    pub fn is_forbid(&self) -> bool {
        *self == Self::Forbid
    }
}

/// `triggers.schedule.missed_fires` in Compose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissedFires {
    /// A single run replaces all missed runs.
    #[default]
    One,
    /// Missed runs are skipped.
    Skip,
}

impl MissedFires {
    /// Returns true for the default.
    pub fn is_one(&self) -> bool {
        *self == Self::One
    }
}

/// A request for a run: written by the host that received it, and processed by the app's coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRequest {
    /// Increases with each request of this host. The plan contains the last processed number.
    pub number: u64,
    /// The request.
    pub wish: RunAction,
    /// The remote operator; `None` for a local user of that host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunAction {
    /// Start a run of a job, or a one-off container of a service.
    Run {
        /// The job or the service.
        of: ServiceName,
        /// The differences from the job or service.
        #[serde(default, skip_serializing_if = "Variant::is_empty")]
        variant: Variant,
    },
    /// Stop a run if necessary, and delete it with its logs.
    Forget {
        /// Name of the job or of the one-off runs.
        name: ServiceName,
        /// Number of the run.
        run: u32,
    },
}

/// Differences between a run and its job or service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Variant {
    /// Overrides the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// Overrides the entrypoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
    /// Additional environment variables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
    /// Overrides the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Overrides the working directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// Whether a user will attach to the run, and how.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attended: Option<Attended>,
    /// Further changes.
    #[serde(default, skip_serializing_if = "Extras::is_empty")]
    pub extras: Box<Extras>,
}

impl Variant {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Changes to the container of a run that the first release does not support.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Extras {
    /// Overrides the image with one that was just built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Additional mounts. Each replaces any mount with the same target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<Mount>,
    /// Additional capabilities.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cap_add: Vec<String>,
    /// Capabilities to drop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cap_drop: Vec<String>,
    /// Name of the container in Docker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Additional labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Ports to publish.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PublishedPort>,
    /// Whether to also publish the ports of the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_ports: bool,
    /// Whether the container also receives requests for the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub use_aliases: bool,
}

impl Extras {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true if all hosts need [`HostFacts::runs_extras`](crate::HostFacts::runs_extras).
    pub fn is_recent(&self) -> bool {
        let Self { image: _, mounts: _, cap_add: _, cap_drop: _, name, labels, ports, .. } = self;
        name.is_some()
            || !labels.is_empty()
            || !ports.is_empty()
            || self.service_ports
            || self.use_aliases
    }
}

/// All known runs with the same name. Part of the plan.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Runs {
    /// Number of the latest run.
    pub latest: u32,
    /// Progress of each schedule, by its text.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub clock: BTreeMap<String, Fired>,
    /// Unfinished runs and the latest completed ones, by number.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub runs: BTreeMap<u32, Run>,
    /// The last scheduled time without a run, with the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<SkippedRun>,
}

/// Suffix of the name of one-off containers.
const ONE_OFF_SUFFIX: &str = "-run";

/// Returns the name for replicas of `muster run SERVICE`, so that they do not receive requests for the service.
pub fn run_name(service: &ServiceName) -> ServiceName {
    ServiceName::new(format!("{service}{ONE_OFF_SUFFIX}"))
}

/// Returns true if the replicas with this name are runs of a job, or one-off containers.
pub fn is_run_name(revision: &crate::Revision, name: &ServiceName) -> bool {
    revision.jobs.contains_key(name)
        || (name.as_str().ends_with(ONE_OFF_SUFFIX) && !revision.deployments.contains_key(name))
}

impl Runs {
    /// Returns the unfinished runs.
    pub fn open(&self) -> impl Iterator<Item = (u32, &Run)> {
        self.runs.iter().filter(|(_, run)| !run.state.is_over()).map(|(number, run)| (*number, run))
    }
}

/// Progress of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fired {
    /// All times up to this one were processed.
    pub until: WallSeconds,
    /// The next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<WallSeconds>,
}

/// A scheduled time without a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedRun {
    /// The scheduled time.
    pub at: WallSeconds,
    /// The reason.
    pub why: SkipReason,
}

/// Why there was no run at a scheduled time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    /// Another run was in progress, and `concurrency` is `forbid`.
    Busy {
        /// Number of the run in progress.
        run: u32,
    },
    /// Another run was already queued.
    Queued {
        /// Number of the queued run.
        run: u32,
    },
    /// The scheduled time was missed, and `missed_fires` is `skip`.
    Missed,
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy { run } => write!(f, "run {run} was still in progress"),
            Self::Queued { run } => write!(f, "run {run} was already queued"),
            Self::Missed => f.write_str("no host was running at that time"),
        }
    }
}

/// A run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Name of the job or service.
    pub of: ServiceName,
    /// Why the run was started.
    pub cause: Cause,
    /// The run's state.
    pub state: RunState,
    /// The differences from the job or service.
    #[serde(default, skip_serializing_if = "Variant::is_empty")]
    pub variant: Variant,
    /// When the run was created, by the coordinator's clock.
    pub at: WallSeconds,
    /// When the run started, by its host's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<WallSeconds>,
    /// When the run ended, by its host's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<WallSeconds>,
    /// The run's last host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostId>,
    /// Exit code of the run's process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Why the run failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Why a run was started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A schedule.
    Clock {
        /// The scheduled time.
        due: WallSeconds,
    },
    /// A request by a user.
    Asked {
        /// The host that received the request.
        host: HostId,
        /// Number of the request on that host.
        number: u64,
        /// The remote operator, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by: Option<String>,
    },
}

/// State of a run.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    /// Announced to the other hosts before it starts.
    Announced,
    /// Waiting for another run to end.
    Queued,
    /// Running, or about to start.
    Open,
    /// Exited with code 0.
    Succeeded,
    /// The run ended without success.
    Failed,
}

impl RunState {
    /// Returns true if the run has ended.
    pub fn is_over(self) -> bool {
        match self {
            Self::Announced | Self::Queued | Self::Open => false,
            Self::Succeeded | Self::Failed => true,
        }
    }
}

impl fmt::Display for RunState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Announced => "announced",
            Self::Queued => "queued",
            Self::Open => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        })
    }
}
