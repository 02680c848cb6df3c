//! What the ingress of a host serves: routes with the replicas that answer, and certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use serde::{Deserialize, Serialize};

use crate::{AppName, HostId, Route, ServiceName};

/// The TCP ports of the ingress, for HTTP and HTTPS.
pub const WEB_PORTS: [u16; 2] = [80, 443];

/// The hosts whose ingress must not serve the labels of an app, because it has run behind a reverse proxy of the user.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BehindProxy {
    /// All hosts, including future hosts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub everywhere: bool,
    /// The affected hosts, unless `everywhere` is set.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub hosts: BTreeSet<HostId>,
}

impl BehindProxy {
    /// Returns true if the setting includes no host.
    pub fn is_empty(&self) -> bool {
        !self.everywhere && self.hosts.is_empty()
    }

    /// Returns true if the setting includes this host.
    pub fn includes(&self, host: &HostId) -> bool {
        self.everywhere || self.hosts.contains(host)
    }
}

/// Everything that the ingress of a host serves.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Sites {
    /// The routes of all apps.
    pub routes: Vec<SiteRoute>,
}

impl Sites {
    /// Returns the ports of the replicas and login servers at an address.
    pub fn ports_at(&self, address: Ipv4Addr) -> BTreeSet<u16> {
        let all = self.routes.iter().flat_map(|site| {
            let guards = site.route.filters.guards.iter().flat_map(|guard| &guard.servers);
            site.replicas.values().chain(site.others.values().chain(guards).flatten())
        });
        all.filter(|at| *at.ip() == address).map(SocketAddrV4::port).collect()
    }

    /// Removes the closed routes that share no host name with an open route. They need neither ports nor certificates.
    /// Routes with a problem stay, since they open again once it is solved.
    pub fn without_idle_guards(mut self) -> Self {
        let routes = || self.routes.iter().map(|site| &site.route);
        let open = routes().filter(|route| !route.is_closed()).flat_map(|route| &route.hosts);
        // The same as `Route::shares_host_with`, without comparing all pairs.
        let open: BTreeSet<&str> = open.map(String::as_str).collect();
        let parents: BTreeSet<&str> = open.iter().filter_map(|host| parent(host)).collect();
        let wildcards: BTreeSet<&str> = open.iter().filter_map(|it| it.strip_prefix('*')).collect();
        let is_shared = |host: &String| {
            open.contains(host.as_str())
                || open.contains("*")
                || host == "*" && !open.is_empty()
                || parent(host).is_some_and(|parent| wildcards.contains(parent))
                || host.strip_prefix('*').is_some_and(|parent| parents.contains(parent))
        };
        let is_needed = |route: &Route| {
            !route.is_closed()
                || route.filters.problem.is_some()
                || route.hosts.iter().any(is_shared)
        };
        let mut needed = routes().map(is_needed).collect::<Vec<_>>().into_iter();
        self.routes.retain(|_| needed.next() == Some(true));
        self
    }
}

/// Returns a host name from its first dot on.
fn parent(host: &str) -> Option<&str> {
    host.find('.').map(|at| &host[at..])
}

/// A route with the replicas that answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRoute {
    /// The app.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// The requests that the service gets.
    pub route: Route,
    /// Ready replicas by number, with the address in the cluster. An empty list means that none is ready.
    pub replicas: BTreeMap<u32, SocketAddrV4>,
    /// Whether the service has no replicas while nobody needs it, and starts with the next request.
    #[serde(default)]
    pub sleeps: bool,
    /// See [`Autoscale::requests_max`](crate::Autoscale::requests_max).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_max: Option<u32>,
    /// Addresses of other services that the route's filters name, by host and port.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub others: BTreeMap<String, Vec<SocketAddrV4>>,
}

/// A certificate with its key, both in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPair {
    /// The certificate, followed by those of the CAs up to the root.
    pub chain: String,
    /// The private key.
    pub key: String,
}

impl std::fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Keep keys out of logs.
        f.debug_struct("KeyPair").finish_non_exhaustive()
    }
}

/// The proof that this cluster controls a name, which a CA asks for (RFC 8555, RFC 8737).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// The name.
    pub host: String,
    /// Last part of the path `/.well-known/acme-challenge/…`.
    pub token: String,
    /// The expected answer.
    pub answer: String,
}
