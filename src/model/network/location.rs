//! Where a host is in the network, and how others reach it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::HostId;

/// Round-trip time below which two hosts share a zone, unless labels override it.
pub const NEARBY: Duration = Duration::from_millis(10);
/// The host label that sets its zone.
pub const ZONE_LABEL: &str = "zone";
/// The placement attribute for a host's zone, whether it is labelled or measured.
pub const ZONE_ATTRIBUTE: &str = "node.zone";

/// What a host has found out about its place in the network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Location {
    /// `None` with the direct overlay and for older agents, which are only reached at one address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contact: Option<Contact>,
    /// The [nearby](NEARBY) host with the lowest id, possibly itself. `None` until round trips are measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor: Option<HostId>,
    /// Live hosts whose containers it has been unable to reach for some time.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unreachable: BTreeSet<HostId>,
}

impl Location {
    /// Returns true if nothing is known.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What other hosts need to find a path to a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Contact {
    /// Its public X25519 key for path probes, in hexadecimal.
    pub key: String,
    /// All addresses at which it may be reachable: advertised ones, those of its router, and its own.
    #[serde(default)]
    pub addresses: Vec<SocketAddr>,
    /// Advertised DNS names, each with a port. Used to find the host when all known addresses are outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}
