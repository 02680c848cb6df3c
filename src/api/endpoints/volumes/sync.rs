//! The state of PostgreSQL services whose commits wait for a standby copy.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use muster_model::{AppName, ServiceName, database_name};

/// A PostgreSQL service whose data has `sync`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseSync {
    /// The database's app.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// Name of the database's host.
    pub host: String,
    /// Name of the host that receives the database's log, if one does.
    pub standby: Option<String>,
    /// How well the database is protected.
    pub state: DatabaseState,
    /// Why the database is behind or declined.
    pub reason: Option<String>,
}

/// How well a database is protected. Unless it is in sync, a failover loses the commits since the last copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseState {
    /// The standby has every confirmed commit.
    InSync,
    /// The standby is about to have all commits.
    CatchingUp,
    /// The standby does not get the commits for now. muster keeps trying.
    Behind,
    /// The setup of the database or of the cluster rules it out.
    Declined,
}

impl DatabaseSync {
    /// Longest time in seconds for which commits wait for a standby that has failed.
    pub const STALL_SECONDS_MAX: u64 = 6;

    /// Returns a name such as `shop/db`.
    pub fn name(&self) -> String {
        database_name(&self.app, &self.service)
    }

    /// Returns true if a failover would lose no commit.
    pub fn is_in_sync(&self) -> bool {
        self.state == DatabaseState::InSync
    }

    /// Returns what to do while the database is not in sync.
    pub fn remedy(&self) -> String {
        match self.state {
            DatabaseState::Declined => "change that, or turn `sync` off".to_owned(),
            DatabaseState::InSync | DatabaseState::CatchingUp | DatabaseState::Behind => {
                format!("if this lasts, check host `{}` and its agent's log", self.host)
            }
        }
    }
}

impl fmt::Display for DatabaseSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, state) = (self.name(), self.state);
        match &self.standby {
            _ if state == DatabaseState::Declined => write!(f, "`sync` is declined for `{name}`"),
            Some(standby) => write!(f, "the copy of `{name}` on `{standby}` is {state}"),
            None => write!(f, "the copy of `{name}` is {state}"),
        }?;
        self.reason.iter().try_for_each(|reason| write!(f, ": {reason}"))
    }
}

impl fmt::Display for DatabaseState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::InSync => "in sync",
            Self::CatchingUp => "catching up",
            Self::Behind => "behind",
            Self::Declined => "declined",
        })
    }
}
