//! API for networks.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use axum::response::Response;
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::StoredChanged;
use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use muster_model::{AppName, FloatingAddress, NetworkName, ReplicaId, ServiceName};

/// Adding a floating address waits for the user's program.
const ADD_TIMEOUT: Duration = Duration::from_secs(90);

endpoints! {
    impl Backend {
        /// Returns every network of every running app, with addresses, services and replicas.
        fn networks() -> Vec<NetworkView> {
            GET "/v1/networks", Any, timeout: LOCAL_TIMEOUT, handler: networks;
        }
        /// Returns the floating addresses with their holders.
        fn floating_addresses() -> Vec<FloatingAddressView>, unsupported: "hold floating addresses" {
            GET "/v1/networks/addresses", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Adds a floating address or replaces its settings, and waits until a host holds it. A command requires the
        /// socket.
        fn add_floating_address(principal: &Principal, request: muster_model::FloatingAddress) -> FloatingAddressView,
            unsupported: "hold floating addresses" {
            POST "/v1/networks/addresses/add", Change, timeout: ADD_TIMEOUT;
        }
        /// Removes a floating address, unless an app publishes a port on it.
        fn remove_floating_address(principal: &Principal, request: RemoveFloatingAddress) -> StoredChanged,
            unsupported: "hold floating addresses" {
            POST "/v1/networks/addresses/remove", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// A floating address and its hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FloatingAddressView {
    /// The address and its settings.
    #[serde(flatten)]
    pub settings: FloatingAddress,
    /// Name of the host that holds it.
    pub holder: Option<String>,
    /// Other live hosts that can take it.
    pub standbys: Vec<String>,
    /// Previous holders that still serve connections.
    pub draining: Vec<String>,
    /// Why hosts cannot take it, by host name.
    pub unavailable: BTreeMap<String, String>,
    /// Why clients may not reach it.
    pub problem: Option<String>,
}

/// `muster network address rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveFloatingAddress {
    /// The address.
    pub address: IpAddr,
}

/// A network of an app on all hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkView {
    /// App name.
    pub app: AppName,
    /// Its key in the Compose file.
    pub network: NetworkName,
    /// Its name in Docker, on every host.
    pub name: String,
    /// The cluster-wide network that it is part of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    /// Whether its containers cannot send packets outside the cluster.
    pub internal: bool,
    /// Address block on each host, by host name.
    #[schemars(with = "BTreeMap<String, String>")]
    pub blocks: BTreeMap<String, Ipv4Net>,
    /// Connected services.
    pub services: Vec<NetworkService>,
}

/// A service on a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkService {
    /// Service name.
    pub service: ServiceName,
    /// Its stable address on the network; `None` with `endpoint_mode: dnsrr`, or before one is assigned.
    pub address: Option<Ipv4Addr>,
    /// Its static address from the Compose file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fixed: Option<Ipv4Addr>,
    /// Additional names on the network.
    pub aliases: Vec<String>,
    /// Its replicas that have an address on the network.
    pub replicas: Vec<NetworkReplica>,
}

/// A replica on a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkReplica {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Name of its host.
    pub host: String,
    /// Its address on the network.
    pub address: Ipv4Addr,
    /// Whether it receives traffic.
    pub ready: bool,
}

async fn networks(cx: RequestContext) -> Response {
    json(cx.backend.networks().await.map(|mut networks| {
        networks.retain(|network| cx.permissions.sees(&network.app));
        networks
    }))
}
