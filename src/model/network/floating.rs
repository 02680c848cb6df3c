//! Floating addresses: their settings, what each host reports about them, and what its driver sees and does.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An address that one live host holds for the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FloatingAddress {
    /// The address.
    pub address: IpAddr,
    /// Names of the hosts that may hold it; empty means all.
    #[serde(default)]
    pub hosts: BTreeSet<String>,
    /// Path of a program that routes it to a host, in networks that ignore ARP and neighbour discovery.
    #[serde(default)]
    pub command: Option<String>,
}

/// A host's status for each floating address.
pub type FloatingStatuses = BTreeMap<IpAddr, FloatingStatus>;

/// What a host reports about a floating address.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FloatingStatus {
    /// What it does with the address.
    pub role: FloatingRole,
    /// Rises with each takeover. Of two holders, the one with the higher term wins, then the one with the higher id.
    pub term: u64,
    /// How suitable the host is.
    pub priority: FloatingPriority,
    /// The host's own address in the same subnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_hop: Option<IpAddr>,
    /// The last program that has routed the address to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Why it cannot take the address, or what is wrong while it holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A host's role for a floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingRole {
    /// Preparing to take over the address.
    Taking,
    /// Receiving traffic for the address.
    Holding,
    /// A former holder that is draining its connections.
    Draining,
    /// It does not have the address.
    #[default]
    #[serde(other)]
    Standby,
}

/// How suitable a host is as the holder, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingPriority {
    /// The host answers for all published ports and sites.
    Normal,
    /// The host is drained, or its ingress has a problem.
    LastResort,
    /// The host takes no address, but keeps one until there is a successor. For example, its agent is stopping.
    Yielding,
    /// The host cannot have the address.
    #[default]
    #[serde(other)]
    Ineligible,
}

impl FloatingPriority {
    /// Returns true if the host may take the address.
    pub fn is_candidate(self) -> bool {
        self <= Self::LastResort
    }
}

/// How a host is connected to the subnet of an address.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingLink {
    /// It has this address in the subnet.
    OnLink(IpAddr),
    /// It has no working Ethernet interface in the subnet.
    #[default]
    OffLink,
    /// The address has another use, which this describes.
    Reserved(String),
}

/// The packet filter rules of a host while the address changes its holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DrainRules {
    /// The previous holder, which gets the packets of TCP connections that this host does not know.
    pub forward_to: Option<IpAddr>,
    /// Whether the host hides the address from its neighbours.
    pub is_hidden: bool,
}

/// The observed state of a floating address.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FloatingObservation {
    /// The connection to its subnet.
    pub link: FloatingLink,
    /// Why this host cannot probe or assign it.
    pub failure: Option<String>,
    /// Whether an interface has it.
    pub is_assigned: bool,
    /// MAC address of another machine that has claimed it since the last observation.
    pub claimed_by: Option<String>,
    /// The rules in the kernel.
    pub rules: DrainRules,
    /// Whether it is hidden, and its last TCP connection has ended.
    pub is_drained: bool,
    /// The result of the user's program, if it has exited since the last observation.
    pub command_result: Option<Result<(), String>>,
}

/// What the driver has to do with a floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FloatingActions {
    /// How long the kernel keeps it without a renewal; `None` removes it.
    pub lease: Option<Duration>,
    /// The desired rules.
    pub rules: DrainRules,
    /// Whether to ask if another machine has it.
    pub probe: bool,
    /// Whether to tell the neighbours that it is here.
    pub announce: bool,
    /// Whether to start the user's program.
    pub run_command: bool,
}
