//! Destinations for container logs.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{AppName, WallSeconds};

/// A destination for container logs. Each host forwards its own.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSink {
    /// Its URL, which may contain credentials.
    pub url: String,
    /// Only output of these apps; empty means all.
    #[serde(default)]
    pub apps: BTreeSet<AppName>,
    /// When it was added. Earlier output is not forwarded.
    pub since: WallSeconds,
}

impl fmt::Debug for LogSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("LogSink").field("apps", &self.apps).finish_non_exhaustive()
    }
}
