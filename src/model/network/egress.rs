//! Restricted egress: the setting of a project, the ranges that are not the internet, and what a host enforces.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::cluster::project::stored_name;
use crate::{AppName, Egress, ProjectAmounts, StoredName};

/// Addresses that are never part of the internet. 168.63.129.16 serves the credentials of Azure's machines.
const PRIVATE_RANGES: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16/32 169.254.0.0/16 \
                              172.16.0.0/12 192.0.0.0/24 192.168.0.0/16 224.0.0.0/3 \
                              ::/64 fc00::/7 fe80::/9 ff00::/8";

/// The [`Egress`] of a project, in a stored object of its own.
///
/// It also parses as a [`ProjectEntry::Limits`](crate::ProjectEntry::Limits) without amounts, so that older agents read
/// it without warnings and include it in backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectEgress {
    limits: EgressLimit,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct EgressLimit {
    app: AppName,
    limits: ProjectAmounts,
    egress: Egress,
}

impl ProjectEgress {
    /// Creates the setting of a project.
    pub fn new(app: AppName, egress: Egress) -> Self {
        Self { limits: EgressLimit { app, limits: ProjectAmounts::default(), egress } }
    }

    /// Returns the name under which the setting of a project is stored.
    pub fn stored_name(app: &AppName) -> StoredName {
        stored_name("egress", app.as_str())
    }

    /// Returns the value.
    pub fn egress(&self) -> Egress {
        self.limits.egress
    }
}

/// Which containers of a host may reach more than the internet. Listing the exceptions keeps new containers restricted
/// until they are known. Senders are identified by their bridge, since they can forge their address.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EgressIntent {
    /// Bridges whose containers are all unrestricted.
    pub open_bridges: BTreeSet<String>,
    /// Unrestricted containers on other bridges: each such bridge with each of their addresses.
    pub exempt: BTreeSet<(String, Ipv4Addr)>,
    /// Addresses of the containers that are known to be restricted.
    pub restricted: BTreeSet<Ipv4Addr>,
    /// Addresses of all hosts outside the pool, and the floating addresses.
    pub hosts: BTreeSet<IpAddr>,
}

impl EgressIntent {
    /// Returns the destinations that restricted containers may not reach, except for the subnets of their host.
    pub fn closed_ranges(&self) -> impl Iterator<Item = IpNet> {
        let private = PRIVATE_RANGES.split_whitespace();
        let private = private.map(|range| range.parse().expect("the ranges are valid"));
        private.chain(self.hosts.iter().map(|address| IpNet::from(*address)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ProjectEntry;

    #[test]
    fn older_agents_read_the_setting_as_empty_limits_under_another_name() {
        let app = AppName::new("shop");
        let json = serde_json::to_string(&ProjectEgress::new(app.clone(), Egress::Internet));
        let entry: ProjectEntry = serde_json::from_str(&json.unwrap()).unwrap();
        assert_ne!(entry.name(), ProjectEgress::stored_name(&app));
        assert_eq!(entry, ProjectEntry::Limits { app, limits: ProjectAmounts::default() });
    }
}
