//! `macvlan` and `ipvlan` networks, which put a container on the LAN of its host. The container also joins a cluster
//! network with the same key, which carries names, probes and published ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

use crate::HostId;

/// Network drivers that connect containers to the LAN.
pub const LAN_DRIVERS: [&str; 2] = ["macvlan", "ipvlan"];

/// The definition of a `macvlan` or `ipvlan` network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LanNetwork {
    /// One of [`LAN_DRIVERS`].
    pub driver: String,
    /// Options of the driver, including `parent`.
    pub options: BTreeMap<String, String>,
    /// Its subnets.
    pub pools: Vec<LanPool>,
}

/// An entry of `ipam.config`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LanPool {
    /// The subnet of the LAN.
    pub subnet: IpNet,
    /// The router.
    pub gateway: Option<String>,
    /// The range from which Docker assigns addresses.
    pub ip_range: Option<String>,
    /// Addresses that it must not assign.
    pub aux_addresses: BTreeMap<String, String>,
}

impl LanNetwork {
    /// Returns the host's interface, such as `eth0` or `eth0.20`.
    pub fn parent(&self) -> &str {
        self.options.get("parent").map_or("", String::as_str)
    }

    /// Returns its IPv4 subnets.
    pub fn subnets(&self) -> impl Iterator<Item = Ipv4Net> {
        self.pools.iter().filter_map(|pool| match pool.subnet {
            IpNet::V4(subnet) => Some(subnet),
            IpNet::V6(_) => None,
        })
    }

    /// Returns true if both have a subnet in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.pools.iter().any(|pool| other.pools.iter().any(|theirs| theirs.subnet == pool.subnet))
    }
}

/// A container's interface on the LAN.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LanAttachment {
    /// The network, which hosts create if they do not have it.
    pub network: LanNetwork,
    /// Docker name of an external network. A host that has one uses its own definition.
    pub external: Option<String>,
    /// Its static IPv4 address.
    pub ipv4: Option<Ipv4Addr>,
    /// Its static IPv6 address.
    pub ipv6: Option<Ipv6Addr>,
    /// Its static MAC address.
    pub mac: Option<String>,
}

impl LanAttachment {
    /// Returns true if only one container at a time may have it.
    pub fn is_static(&self) -> bool {
        self.ipv4.is_some() || self.ipv6.is_some() || self.mac.is_some()
    }
}

/// Where a service on the LAN may run, besides needing the parent interface.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LanPlacement {
    /// Subnets in which the host needs an address: a host at another site may also have an `eth0`.
    pub subnets: BTreeSet<Ipv4Net>,
    /// The only host, if Docker assigns its address. Two engines would assign the same addresses.
    pub host: Option<HostId>,
}

/// What is needed to set the routes of a running container on the LAN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LanRoutes {
    /// Its main process.
    pub pid: u32,
    /// The gateways of all its networks, in the order of their names.
    pub gateways: Vec<Ipv4Addr>,
}
