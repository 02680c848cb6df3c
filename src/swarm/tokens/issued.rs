//! What the issuer knows about a token besides its secret. The agent decides what follows from it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Purpose;
use muster_model::{HostId, WallSeconds};

/// Id in the audit log of all dashboard sessions, which have no key.
pub const DASHBOARD_ID: &str = "browser";

/// A token without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedToken {
    /// See [`Token::id`](crate::Token::id).
    pub id: String,
    /// Its purpose.
    pub purpose: Purpose,
    /// When it expires.
    pub expires: WallSeconds,
    /// How many more times it can be used.
    pub uses_left: u32,
    /// Who created it, as in the audit log.
    pub created_by: String,
    /// What it ends with.
    pub dependencies: Dependencies,
    /// Whether it was issued since the agent started; `None` if an older version issued it.
    pub is_since_start: Option<bool>,
}

/// What a token ends with, besides the host that issued it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependencies {
    /// Keys of the people whose removal ends it.
    pub operators: Vec<HostId>,
    /// Hash of the dashboard session that created it.
    pub session: Option<String>,
    /// Keys of people with the invited name who had been removed before. Removing any other such person ends it.
    pub former_namesakes: BTreeSet<HostId>,
}

impl Dependencies {
    /// Infers them for a token of an older version. The audit log names people as `NAME (ID)`.
    pub(super) fn from_creator(creator: &str) -> Self {
        match creator.strip_suffix(')').and_then(|creator| creator.rsplit_once(" (")) {
            None => Self::default(),
            // The session is unknown, so it counts as ended.
            Some((_, DASHBOARD_ID)) => Self { session: Some(String::new()), ..Self::default() },
            Some((_, id)) => Self { operators: vec![id.into()], ..Self::default() },
        }
    }
}
