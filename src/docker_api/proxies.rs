//! Adapts replicas to caddy-docker-proxy and nginx-proxy, which route to every address that they find. Pure.
//!
//! Only the replicas that these two would route to change, so it does not matter who reads the socket.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::render::{is_running, items, text};
use muster_model::catalog::{Catalog, EngineLocation, Entry};
use muster_model::{DOCKER_API_LABEL, Health};

const HOST_NETWORK: &str = "host";
/// Stands for the network of a remote host if all readers have the host's network too.
const REMOTE_NETWORK: &str = "remote-host";

/// Gateways by the container's address.
pub(crate) type Gateways = BTreeMap<String, Value>;

/// Returns the cluster networks of the containers on this host that mount a socket.
pub(crate) fn reader_networks(catalog: &Catalog) -> BTreeSet<&str> {
    let readers = catalog.replicas.values().filter(|entry| {
        entry.engine == EngineLocation::Local && entry.labels.contains_key(DOCKER_API_LABEL)
    });
    let all = readers.flat_map(|entry| entry.networks.keys()).map(String::as_str);
    let all: BTreeSet<_> = all.filter(|name| *name != HOST_NETWORK).collect();
    if all.is_empty() { [REMOTE_NETWORK].into() } else { all }
}

/// Returns a replica with the networks that sockets show. `details` is what its engine said.
pub(crate) fn shown<'e>(
    entry: &'e Entry,
    details: Option<&Value>,
    reader_networks: &BTreeSet<&str>,
) -> Cow<'e, Entry> {
    let config = &details.unwrap_or(&Value::Null)["Config"];
    let for_nginx = items(&config["Env"]).any(|line| text(line).starts_with("VIRTUAL_HOST"));
    let of_image = config["Labels"].as_object().into_iter().flat_map(|all| all.values()).map(text);
    let mut labels = entry.labels.values().map(String::as_str).chain(of_image);
    // The prefix of Caddy's labels is a setting, but this template is not.
    let for_caddy = labels.any(|value| value.contains("{{") && value.contains("upstreams"));
    let is_ready = is_running(entry) && matches!(entry.health, Health::None | Health::Healthy);
    let networks = match entry.networks.get(HOST_NETWORK) {
        // Both proxies ignore the health. The replica stays listed, because its labels may protect paths of other
        // services.
        _ if !is_ready && (for_nginx || for_caddy) => {
            let names = entry.networks.keys().filter(|name| *name != HOST_NETWORK);
            names.map(|name| (name.clone(), None)).collect()
        }
        // nginx-proxy would connect to its own host.
        Some(address) if for_nginx && entry.engine != EngineLocation::Local => {
            reader_networks.iter().map(|name| ((*name).to_owned(), *address)).collect()
        }
        Some(_) | None => return Cow::Borrowed(entry),
    };
    Cow::Owned(Entry { networks, ..entry.clone() })
}

/// Returns the gateways in an engine's description of a container. nginx-proxy reaches its host at its own gateway.
pub(crate) fn gateways(details: &Value) -> Gateways {
    let endpoints = details["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    let pairs = endpoints.map(|(_, it)| (text(&it["IPAddress"]).to_owned(), it["Gateway"].clone()));
    pairs.filter(|(address, gateway)| !address.is_empty() && gateway.is_string()).collect()
}

/// Adds gateways to an inspected replica.
pub(crate) fn add_gateways(all: &mut Value, gateways: &Gateways) {
    let networks = all["NetworkSettings"]["Networks"].as_object_mut();
    for endpoint in networks.into_iter().flat_map(|all| all.values_mut()) {
        if let Some(gateway) = gateways.get(text(&endpoint["IPAddress"])) {
            endpoint["Gateway"] = gateway.clone();
        }
    }
}
