//! Desired network configuration and DNS names of a host. Always complete; the drivers determine the differences from
//! the current state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Affinity, AppName, Contact, EgressIntent, Filters, HostId, NetworkName, Protocol, RouteOrigin,
    SiteRoute, Sites,
};

/// The network configuration that a host should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkIntent {
    /// The cluster's address pool for containers and services.
    pub pool: Ipv4Net,
    /// This host's subnet.
    pub subnet: Ipv4Net,
    /// The subnets of the other hosts, with the next hop for each.
    pub routes: BTreeMap<Ipv4Net, NextHop>,
    /// For each network with a block on this host, its blocks on all hosts. Containers can only reach each other within a
    /// network.
    pub networks: BTreeSet<BTreeSet<Ipv4Net>>,
    /// Service addresses with their ready endpoints. An empty set means that no replica is ready.
    pub services: BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>>,
    /// Static service addresses from Compose files, by the block whose containers may use them. Each is equivalent to a
    /// service address.
    pub fixed: BTreeMap<(Ipv4Net, Ipv4Addr), Ipv4Addr>,
    /// Service addresses with session affinity.
    pub by_client: BTreeSet<Ipv4Addr>,
    /// Ports published on this host.
    pub published: BTreeSet<Published>,
    /// Port ranges published on this host.
    pub ranges: BTreeSet<PublishedRange>,
    /// The floating addresses, and whether this host holds each.
    pub floating: BTreeMap<IpAddr, bool>,
    /// The addresses of each container on this host, one per network. Docker sends all packets through a single default
    /// route, so the source address often belongs to a network that the receiver is not on.
    pub containers: BTreeSet<BTreeSet<Ipv4Addr>>,
    /// Addresses from which containers of this host may reach destinations outside the cluster: the blocks of networks
    /// that are not internal, and all addresses of containers on such networks.
    pub ways_out: BTreeSet<Ipv4Net>,
    /// This host's blocks of internal networks, whose containers may still connect to the host. Containers of
    /// rehearsals may not, because the host's ports lead to real services.
    pub internal: BTreeSet<Ipv4Net>,
    /// Which containers only reach the internet; `None` if no app restricts egress.
    pub egress: Option<Box<EgressIntent>>,
    /// Former resolver addresses of this host, which older containers still use.
    pub former_resolvers: BTreeSet<Ipv4Addr>,
    /// Whether the resolver leaves port 53 to other programs, such as a container with the host's network.
    pub yields_dns_port: bool,
    /// The IPv6 addresses of containers, services and this host's blocks, by their IPv4 address. Empty if this host
    /// needs no IPv6 setup.
    pub ipv6: BTreeMap<Ipv4Addr, Ipv6Addr>,
    /// Sites of all apps.
    pub sites: Sites,
    /// Apps whose routes from labels this host must not serve; see [`BehindProxy`](crate::BehindProxy).
    pub withheld: BTreeSet<AppName>,
}

impl NetworkIntent {
    /// Returns the configuration of a host without containers or other hosts.
    pub fn new(pool: Ipv4Net, subnet: Ipv4Net) -> Self {
        Self {
            pool,
            subnet,
            routes: BTreeMap::new(),
            networks: BTreeSet::new(),
            services: BTreeMap::new(),
            fixed: BTreeMap::new(),
            by_client: BTreeSet::new(),
            published: BTreeSet::new(),
            ranges: BTreeSet::new(),
            floating: BTreeMap::new(),
            containers: BTreeSet::new(),
            ways_out: BTreeSet::new(),
            internal: BTreeSet::new(),
            egress: None,
            former_resolvers: BTreeSet::new(),
            yields_dns_port: false,
            ipv6: BTreeMap::new(),
            sites: Sites::default(),
            withheld: BTreeSet::new(),
        }
    }

    /// Returns the sites that the ingress of this host may serve. Protected routes that are withheld stay as closed
    /// routes, so that no other route of their host serves their requests.
    pub fn served_sites(&self) -> Sites {
        let mut sites = self.sites.clone();
        sites.routes.retain_mut(|SiteRoute { app, route, .. }| {
            if route.origin == RouteOrigin::Extension || !self.withheld.contains(app) {
                return true;
            }
            let is_protected = route.is_protected();
            route.filters = Filters::deny_all();
            is_protected
        });
        sites.without_idle_guards()
    }

    /// Returns the single published ports, and the first port of each range.
    pub fn first_ports(&self) -> impl Iterator<Item = &Published> {
        self.published.iter().chain(self.ranges.iter().map(|range| &range.first))
    }

    /// Returns the affinity of a service address.
    pub fn affinity(&self, service: Ipv4Addr) -> Affinity {
        if self.by_client.contains(&service) { Affinity::Client } else { Affinity::None }
    }
}

/// The next hop to another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextHop {
    /// Id of the host.
    pub host: HostId,
    /// Address of the next host's agent.
    pub address: SocketAddr,
    /// See [`HostFacts::own_addresses`](crate::HostFacts::own_addresses).
    pub own_addresses: Option<BTreeSet<Ipv4Addr>>,
    /// How to find a path to the host.
    pub contact: Option<Contact>,
}

/// How packets between containers on different hosts are transported. The same for the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Overlay {
    /// Encrypted, in tunnels between the agents. Works over any network.
    Quic,
    /// Unencrypted, with kernel routes. Only works within a single layer-2 network.
    // The only overlay that existed before the setting was introduced.
    #[default]
    Direct,
}

impl Overlay {
    /// Returns true for the default of settings without this field, so that it can be omitted.
    pub fn is_direct(&self) -> bool {
        *self == Self::Direct
    }
}

/// A port published on this host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Published {
    /// The address; `None` means all, `0.0.0.0` all IPv4 and `::` all IPv6 addresses.
    pub host_ip: Option<IpAddr>,
    /// The port.
    pub port: u16,
    /// The transport protocol.
    pub protocol: Protocol,
    /// Ready endpoints: container address and port.
    pub endpoints: BTreeSet<(Ipv4Addr, u16)>,
    /// How connections are distributed among the endpoints.
    pub affinity: Affinity,
}

/// Consecutive ports that are published on this host, and lead to consecutive ports of the endpoints.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublishedRange {
    /// The first port. All its endpoints have the same port.
    pub first: Published,
    /// The last port.
    pub last: u16,
}

impl PublishedRange {
    /// Returns the published ports.
    pub fn ports(&self) -> std::ops::RangeInclusive<u16> {
        self.first.port..=self.last
    }

    /// Returns one port of the range, or `None` if `port` is outside the range.
    pub fn get(&self, port: u16) -> Option<Published> {
        let offset = self.ports().contains(&port).then(|| port - self.first.port)?;
        let endpoints = self.first.endpoints.iter();
        let endpoints =
            endpoints.filter_map(|(at, target)| Some((*at, target.checked_add(offset)?)));
        Some(Published { port, endpoints: endpoints.collect(), ..self.first })
    }
}

/// The names that this host's resolver serves, by client.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NameTable {
    /// The container addresses of this host, with the scope of each.
    pub askers: BTreeMap<Ipv4Addr, Scope>,
    /// DNS servers for external names, for clients with servers of their own.
    pub servers: BTreeMap<Ipv4Addr, Vec<IpAddr>>,
    /// This host's address blocks of internal networks. Clients in them cannot resolve external names.
    #[serde(default)]
    pub isolated: BTreeSet<Ipv4Net>,
    /// Clients in `isolated` that can still resolve external names: they also have another network, or their own DNS
    /// server.
    #[serde(default)]
    pub exempt: BTreeSet<Ipv4Addr>,
    /// The names by scope.
    #[serde(with = "pairs")]
    pub views: BTreeMap<Scope, BTreeMap<String, BTreeSet<Ipv4Addr>>>,
    /// SRV records (RFC 2782) by scope and name, such as `_80._tcp.web`: a replica's name and the port in its
    /// container.
    #[serde(with = "pairs")]
    pub listening: BTreeMap<Scope, BTreeMap<String, BTreeSet<(String, u16)>>>,
    /// Names of addresses, for reverse lookups.
    pub reverse: BTreeMap<Ipv4Addr, String>,
    /// See [`NetworkIntent::ipv6`].
    pub ipv6: BTreeMap<Ipv4Addr, Ipv6Addr>,
    /// Suffixes for which the resolver is authoritative: `internal` and the names of apps.
    pub suffixes: BTreeSet<String>,
}

/// The names visible to a client, determined by its app and networks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Scope {
    /// The app.
    pub app: AppName,
    /// The client's networks.
    pub networks: BTreeSet<NetworkName>,
}

/// Serializes a map as a list of pairs, because JSON keys can only be strings.
mod pairs {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Scope;

    pub(super) fn serialize<T: Serialize, S: Serializer>(
        map: &BTreeMap<Scope, T>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(map)
    }

    pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<Scope, T>, D::Error> {
        Vec::<(Scope, T)>::deserialize(deserializer).map(BTreeMap::from_iter)
    }
}
