//! API for checks of all hosts, used by `muster doctor`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Principal;
use crate::client::CLUSTER_TIMEOUT;

endpoints! {
    /// Checks of the machines in a cluster.
    pub trait Checks {
        /// Lets every live host check itself.
        fn check_hosts() -> Vec<Finding> {
            GET "/v1/doctor", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Lets every live host repair what is safe to repair. Returns the result of each repair.
        fn fix_hosts(principal: &Principal) -> Vec<Finding> {
            POST "/v1/doctor/fix", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// Result of a check.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// As it should be.
    Ok,
    /// It works, and may fail or surprise.
    Warning,
    /// It does not work.
    Problem,
}

/// What a check found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// Name of the check.
    pub check: String,
    /// Its result.
    pub verdict: Verdict,
    /// What was found.
    pub found: String,
    /// What to do about it.
    pub remedy: Option<String>,
    /// Name of the host that has checked itself; `None` for findings about the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Whether `muster doctor --fix` repairs it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fixable: bool,
}

impl Finding {
    /// Returns a passed check.
    pub fn ok(check: &str, found: impl Into<String>) -> Self {
        let (check, found) = (check.to_owned(), found.into());
        Self { check, verdict: Verdict::Ok, found, remedy: None, host: None, fixable: false }
    }

    /// Returns a warning with its remedy.
    pub fn warning(check: &str, found: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { verdict: Verdict::Warning, remedy: Some(remedy.into()), ..Self::ok(check, found) }
    }

    /// Returns a problem with its remedy.
    pub fn problem(check: &str, found: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { verdict: Verdict::Problem, ..Self::warning(check, found, remedy) }
    }

    /// Attributes it to a host.
    pub fn on(self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self }
    }
}
