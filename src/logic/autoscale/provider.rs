//! Requests to and responses from a provider, and their effects. Plain data.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_model::{Availability, HostId, HostNeed};

/// A request to the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderRequest {
    /// The operation.
    pub verb: Verb,
    /// Number of the machine; `None` for a host that the provider did not add, and for requests without a machine.
    pub machine: Option<u64>,
    /// Id and name of the host to remove.
    pub host: Option<(HostId, String)>,
    /// The missing resources.
    pub need: Option<HostNeed>,
    /// The reason, for users.
    pub reason: String,
    /// The program to run.
    pub command: String,
    /// Timeout of the program.
    pub limit: Duration,
    /// Maximum time for a machine to join.
    pub join_within: Duration,
}

/// Operation of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// Create a machine that joins the cluster.
    Add,
    /// Delete a machine.
    Remove,
    /// List all machines.
    List,
}

/// A response of the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Success, with the list of machines if requested.
    Accepted(BTreeSet<u64>),
    /// Rejected; nothing was done.
    Refused {
        /// The provider's reason.
        reason: String,
        /// When to try again, if specified.
        retry_after: Option<Duration>,
    },
    /// Invalid response or timeout; something may have been done.
    Unclear(String),
}

/// An action to execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FleetAction {
    /// Run the provider's program.
    Ask(Box<ProviderRequest>),
    /// Change the desired state of a host.
    Want(HostId, Availability),
    /// Remove a host from the cluster.
    Remove(HostId),
}
