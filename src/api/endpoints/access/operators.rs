//! API types for remote operators.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use muster_model::{HostId, Role};
use muster_swarm::Grant;

/// `muster operator create`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperatorRequest {
    /// Name of the operator.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Lifetime of the invitation in seconds.
    pub ttl_seconds: u64,
}

/// An invitation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperatorToken {
    /// The text to pass to `muster context add`.
    pub token: String,
    /// Name of the operator.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
}

/// An operator in `muster operator ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperatorView {
    /// Id of the operator's key.
    pub id: HostId,
    /// Name.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Who created the invitation, as in the audit log.
    pub invited_by: String,
    /// Name of the host that issued the certificate.
    pub host: String,
    /// Time at which the operator was admitted, in seconds since 1970.
    pub since: u64,
}

/// `muster operator rm`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RemoveOperatorRequest {
    /// The operator's name, or the id of the key.
    pub operator: String,
}

/// Response to a [`RemoveOperatorRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperatorRemoved {
    /// Id of the removed key.
    pub id: HostId,
    /// The name.
    pub name: String,
    /// Number of hosts that have stored the removal on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// Periodic request of an operator's command line.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RenewRequest {
    /// Whether it needs a new certificate.
    pub certificate: bool,
}

/// Response to a [`RenewRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Renewal {
    /// The certificate, if requested.
    #[serde(default)]
    pub grant: Option<Grant>,
    /// All members with the addresses of their agents.
    pub members: Vec<(HostId, SocketAddr)>,
}

/// Data for a new operator, besides the certificate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Greeting {
    /// All members with the addresses of their agents.
    pub members: Vec<(HostId, SocketAddr)>,
}
