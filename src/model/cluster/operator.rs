//! Remote operators, who work on a cluster from a machine that is not a member.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::WallSeconds;

/// Role of an operator. Later ones include the permissions of earlier ones.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Only has the [roles in projects](crate::ProjectRole) that were granted to its name.
    Member,
    /// May read everything except for secrets.
    Viewer,
    /// May change everything.
    Operator,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 3] = [Self::Member, Self::Viewer, Self::Operator];

    /// Returns the name for users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Viewer => "viewer",
            Self::Operator => "operator",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A remote operator. The certificate proves the identity; this is the cluster's list entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operator {
    /// Name of the operator. Normally unique.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Who created the invitation, as in the audit log.
    #[serde(default)]
    pub invited_by: String,
    /// When the operator was admitted, for display.
    #[serde(default)]
    pub since: WallSeconds,
}
