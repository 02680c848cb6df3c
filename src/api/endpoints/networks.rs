//! API for networks.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use axum::response::Response;
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use muster_model::{AppName, NetworkName, ReplicaId, ServiceName};

endpoints! {
    impl Backend {
        /// Returns every network of every running app, with addresses, services and replicas.
        fn networks() -> Vec<NetworkView> {
            GET "/v1/networks", Any, timeout: LOCAL_TIMEOUT, handler: networks;
        }
    }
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
