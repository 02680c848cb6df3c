//! Alerts, and the channels that they are sent to.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{WallSeconds, sha256_hex};

/// Number of hexadecimal digits in the id of an alert.
const ID_LENGTH: usize = 24;

/// A problem that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alert {
    /// The alert's type.
    pub kind: AlertKind,
    /// What the alert concerns, such as a host name or `app/service`.
    pub subject: String,
    /// Description for users.
    pub message: String,
}

impl Alert {
    /// Returns the alert's id, which does not depend on the message.
    pub fn id(&self) -> String {
        let mut id = sha256_hex(format!("{}/{}", self.kind.as_str(), self.subject).as_bytes());
        id.truncate(ID_LENGTH);
        id
    }
}

/// Type of an alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AlertKind {
    /// A host is considered dead, an app has failed over, or a floating address has no working holder.
    HostDown,
    /// A disk of a host is nearly full, rejects writes, or is missing data.
    DiskFull,
    /// A service has too few ready replicas, or a host is short of CPU or memory.
    ServiceUnhealthy,
    /// An update was paused or rolled back.
    UpdateFailed,
    /// The last scheduled run of a job failed.
    JobFailed,
    /// A certificate cannot be obtained, or is about to expire.
    CertificateFailing,
    /// The last backup failed.
    BackupFailing,
    /// A user is testing a channel.
    Test,
    /// The weekly report lists a newer image. This kind is never stored, as older versions could not read it.
    ImageOutdated,
}

impl AlertKind {
    /// Returns the name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::HostDown => "host_down",
            Self::DiskFull => "disk_full",
            Self::ServiceUnhealthy => "service_unhealthy",
            Self::UpdateFailed => "update_failed",
            Self::JobFailed => "job_failed",
            Self::CertificateFailing => "certificate_failing",
            Self::BackupFailing => "backup_failing",
            Self::Test => "test",
            Self::ImageOutdated => "image_outdated",
        }
    }
}

/// An alert that is still firing in at least one channel. Stored in the cluster by id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenAlert {
    /// The alert as it was first sent.
    #[serde(flatten)]
    pub alert: Alert,
    /// When the problem was first seen.
    pub since: WallSeconds,
    /// Channels that have been notified, by name.
    pub channels: BTreeSet<String>,
}

/// Where alerts are sent, and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Channel {
    /// Who receives the alerts.
    pub receiver: Receiver,
    /// Delay before a problem is reported, in seconds.
    pub after_seconds: u64,
    /// Thresholds that replace the defaults. `null` turns one off.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub thresholds: BTreeMap<HostResource, Option<Threshold>>,
}

impl Channel {
    /// Returns true if the channel gets heartbeats instead of messages.
    pub fn is_heartbeat(&self) -> bool {
        matches!(self.receiver, Receiver::Heartbeat { .. })
    }

    /// Returns true if agents without [`reports_usage`](crate::HostFacts::reports_usage) would ignore some of the
    /// channel's settings.
    pub fn needs_current_agents(&self) -> bool {
        self.is_heartbeat() || !self.thresholds.is_empty()
    }

    /// Returns the thresholds that apply, including defaults.
    pub fn effective_thresholds(&self) -> BTreeMap<HostResource, Threshold> {
        let effective = |(resource, default)| {
            Some((resource, self.thresholds.get(&resource).copied().unwrap_or(Some(default))?))
        };
        Threshold::defaults()
            .into_iter()
            .filter(|_| !self.is_heartbeat())
            .filter_map(effective)
            .collect()
    }
}

/// What a [`Threshold`] applies to: `cpu`, `memory` or each `disk` of a machine.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HostResource {
    /// All cores together.
    Cpu,
    /// Memory, without caches.
    Memory,
    /// Each local file system.
    Disk,
}

/// The usage of a machine that counts as a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Threshold {
    /// Usage must be above this, from 1 to 99.
    pub percent: u8,
    /// How long usage must stay at the threshold, in seconds.
    pub for_seconds: u32,
}

impl Threshold {
    /// Valid values of `percent`.
    pub const PERCENTAGES: std::ops::RangeInclusive<u8> = 1..=99;

    /// Returns the defaults. Their durations let builds, backups and image pulls pass without an alert.
    pub fn defaults() -> BTreeMap<HostResource, Self> {
        BTreeMap::from([
            (HostResource::Cpu, Self { percent: 95, for_seconds: 30 * 60 }),
            (HostResource::Memory, Self { percent: 90, for_seconds: 10 * 60 }),
            (HostResource::Disk, Self { percent: 90, for_seconds: 5 * 60 }),
        ])
    }
}

/// Who receives the alerts of a channel. URLs may contain credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum Receiver {
    /// A server that accepts JSON.
    Webhook {
        /// The receiver's URL.
        url: String,
    },
    /// A topic of an ntfy server.
    Ntfy {
        /// The receiver's URL.
        url: String,
    },
    /// Email.
    Email {
        /// URL of the mail server.
        smtp: String,
        /// Address of the sender.
        from: String,
        /// Addresses of the recipients.
        to: Vec<String>,
    },
    /// A program that gets JSON on its standard input.
    Command {
        /// The program's path on every host.
        program: String,
    },
    /// A monitoring service that gets regular requests instead of alerts, and notices when they stop.
    Heartbeat {
        /// The receiver's URL.
        url: String,
    },
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("Receiver").finish_non_exhaustive()
    }
}
