//! Synchronous replication of PostgreSQL services to the host of a standby copy (`x-standby: {sync: true}`).

use std::collections::{BTreeMap, BTreeSet};

pub use muster_data::SyncStage;
use serde::{Deserialize, Serialize};

use crate::{AppName, HostId, ServiceName, WallSeconds};

/// The replication of one run of a server.
pub type SyncSession = muster_data::SyncSession<HostId, Database>;

/// What a host reports about synchronous replication. Databases are named by [`database_name`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostSync {
    /// The host's sessions, and what it has recorded of the sessions of other hosts.
    pub ledger: muster_data::SyncLedger<HostId, Database>,
    /// Why the commits of the host's services do not wait for a standby.
    pub notes: BTreeMap<String, SyncNote>,
    /// The sessions of other hosts whose log the host cannot receive: host, id and reason.
    pub failures: Vec<(HostId, u64, String)>,
    /// The confirmed position of each log that the host receives. Gossiped, so it survives a rollback of the log's disk.
    pub log_ends: Vec<LogEnd>,
    /// The entries in `failures` that were caused by a planned agent restart.
    pub restarts: BTreeSet<(HostId, u64)>,
    /// Id of the session whose log has every confirmed commit, by database. Removed when the server commits alone.
    pub complete_logs: BTreeMap<String, u64>,
    /// The server of the last session of each database. Its data directory stays known after a rename, a move or `down`.
    pub last_servers: BTreeMap<String, Database>,
    /// When each service that is between sessions stopped. A later copy has all its commits.
    pub stopped: BTreeMap<String, WallSeconds>,
    /// What became of the log of each database at its last takeover by this host.
    pub replays: BTreeMap<String, Replay>,
}

/// A running PostgreSQL server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    /// Id of the database's container.
    pub container: String,
    /// Reference of the database's image on any host.
    pub image: String,
    /// The role that may stream the database's log.
    pub role: String,
    /// The `uid:gid` of the database's processes.
    pub owner: String,
    /// The volume or folder with the database's data directory.
    pub volume: String,
    /// Path of the data directory in that volume.
    pub path: String,
}

/// Why the commits of a service do not wait for a standby.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncNote {
    /// The service does not run a server from an image that is based on the official PostgreSQL image.
    NotPostgres,
    /// The setup of the service or the cluster rules out synchronous replication, for this reason.
    Declined(String),
    /// The standby or the connection to it has failed, for this reason. An ordinary copy may take over by itself.
    Behind(String),
    /// The server is between sessions, with the reason. Failover to a copy that lacks commits is manual.
    Interrupted(String),
}

/// A log that continues a standby copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyLog {
    /// Id of the session during which the copy was taken.
    pub session: u64,
    /// The volume or folder with the data directory.
    pub volume: String,
    /// Path of the data directory in that volume.
    pub path: String,
}

/// The position up to which a standby has confirmed the log of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    /// The host of the database.
    pub from: HostId,
    /// Id of the session.
    pub session: u64,
    /// The position in the log.
    pub position: u64,
    /// Whether the connection had ended by then, so that no later commit was confirmed.
    pub is_final: bool,
}

/// The result of adding a log to a copy that takes over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// Number of the takeover.
    pub number: u64,
    /// Time of the takeover. Numbers start over with another volume.
    pub at: WallSeconds,
    /// Why commits may be missing.
    pub problem: Option<String>,
    /// Whether the log was checked against its [final](LogEnd::is_final) position.
    #[serde(default)]
    pub is_verified: bool,
}

impl HostSync {
    /// Returns true if there is nothing to report.
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns how far the log of another host's session is known to have come.
    pub fn log_end(&self, from: &HostId, session: u64) -> Option<&LogEnd> {
        self.log_ends.iter().find(|end| (&end.from, end.session) == (from, session))
    }
}

/// Returns the name of a service's database.
pub fn database_name(app: &AppName, service: &ServiceName) -> String {
    format!("{app}/{service}")
}
