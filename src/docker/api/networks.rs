//! Networks and volumes. Never modifies any without muster's labels, but mounts an existing volume with the requested
//! name.
//!
//! The required options of a network depend on the Docker version, and Docker cannot modify a network. So after an
//! upgrade, or when this host gets another subnet, networks are replaced while their containers stay.

pub(super) mod compose_networks;
pub(super) mod network_names;

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv4Addr;

use bollard::Docker;
use bollard::models::{
    EndpointSettings, Ipam, IpamConfig, NetworkCreateRequest, NetworkDisconnectRequest,
    NetworkInspect, VolumeCreateRequest,
};
use bollard::query_parameters::{ListNetworksOptions, ListVolumesOptions, RemoveVolumeOptions};
use ipnet::Ipv4Net;

use self::network_names::without_suffix;
use super::containers::convert::hash_map;
use super::containers::{self, managed_filter};
use super::error::not_found_as_none;
use super::local_volumes::inspect_volume;
use super::session::{ApiVersion, CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT};
use crate::{CreateNetwork, CreateVolume, EngineError, Labelled, VolumeInfo, label};
use muster_model::{Subnets, ipv6_address, ipv6_subnet};

/// Bridge driver option: name of the Linux bridge.
const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
/// Bridge driver option: whether Docker masquerades packets that leave the bridge. muster does this itself, and only
/// for packets that leave the cluster.
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";

/// Bridge driver option: whether packets from other hosts may be sent directly to a container's address. By default,
/// Docker drops them before our rules apply. This mode accepts them from anywhere, so only our rules keep out machines
/// that are not in the cluster (`network::ruleset::source_filter`).
const GATEWAY_MODE: (&str, &str) =
    ("com.docker.network.bridge.gateway_mode_ipv4", "nat-unprotected");
/// The gateway mode option for IPv6.
const GATEWAY_MODE_IPV6: &str = "com.docker.network.bridge.gateway_mode_ipv6";
/// Engine 28.0, the first version that drops packets from other hosts. Earlier versions do not support `GATEWAY_MODE`.
const DROPS_ROUTED_SINCE: ApiVersion = ApiVersion::minor(48);

/// Returns the body of the create call.
pub(super) fn create_request(network: &CreateNetwork, api: ApiVersion) -> NetworkCreateRequest {
    let options = HashMap::from([
        (BRIDGE_NAME.to_owned(), network.bridge.clone()),
        (MASQUERADE.to_owned(), "false".to_owned()),
    ]);
    let request = NetworkCreateRequest {
        name: network.spec.name.clone(),
        driver: Some("bridge".to_owned()),
        enable_ipv6: network.spec.ipv6.then_some(true),
        ipam: Some(Ipam {
            driver: Some("default".to_owned()),
            config: Some(ipam_configs(network.subnet, network.spec.ipv6)),
            options: None,
        }),
        options: Some(options),
        labels: Some(labels(&network.spec.labels, &network.app, &network.key)),
        ..NetworkCreateRequest::default()
    };
    adapt_request(request, api)
}

/// Sets the options that muster needs from this version of the engine.
fn adapt_request(mut request: NetworkCreateRequest, api: ApiVersion) -> NetworkCreateRequest {
    // Our own rules isolate internal networks. Docker would cut them off from our DNS server too, and from version 25 on
    // also from service addresses and other hosts. Distributions backport that, so the version is no guide.
    request.internal = Some(false);
    if api >= DROPS_ROUTED_SINCE {
        let options = request.options.get_or_insert_default();
        options.insert(GATEWAY_MODE.0.to_owned(), GATEWAY_MODE.1.to_owned());
        if request.enable_ipv6 == Some(true) {
            options.insert(GATEWAY_MODE_IPV6.to_owned(), GATEWAY_MODE.1.to_owned());
        }
    }
    request
}

/// Returns a request that would create the existing network `found` on this version of the engine.
pub(super) fn request_like(found: &NetworkInspect, api: ApiVersion) -> NetworkCreateRequest {
    let request = NetworkCreateRequest {
        name: found.name.clone().unwrap_or_default(),
        driver: found.driver.clone(),
        enable_ipv6: found.enable_ipv6,
        ipam: found.ipam.clone(),
        options: found.options.clone(),
        labels: found.labels.clone(),
        ..NetworkCreateRequest::default()
    };
    adapt_request(request, api)
}

/// Returns the labels from the Compose file and muster's own, which take precedence.
fn labels(user_labels: &BTreeMap<String, String>, app: &str, key: &str) -> HashMap<String, String> {
    let mut labels = hash_map(user_labels);
    labels.insert(label::APP.to_owned(), app.to_owned());
    labels.insert(label::KEY.to_owned(), key.to_owned());
    labels
}

/// How a network differs from the requested one.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Difference {
    None,
    /// The network has other options. Docker has to recreate it, but its containers can be reconnected.
    Options,
    /// The network has another subnet or bridge.
    SubnetOrBridge,
}

pub(super) fn difference(found: &NetworkInspect, requested: &NetworkCreateRequest) -> Difference {
    // Podman does not return options.
    let actual = found.options.as_ref().filter(|options| !options.is_empty());
    let has = |key: &str| {
        let expected = requested.options.as_ref().and_then(|options| options.get(key));
        actual.is_none_or(|actual| actual.get(key) == expected)
    };
    if ipv4_subnet(&found.ipam) != ipv4_subnet(&requested.ipam) || !has(BRIDGE_NAME) {
        return Difference::SubnetOrBridge;
    }
    let mut options = requested.options.iter().flatten();
    let is_on = |flag: Option<bool>| flag.unwrap_or_default();
    match is_on(found.internal) == is_on(requested.internal)
        && is_on(found.enable_ipv6) == is_on(requested.enable_ipv6)
        && options.all(|(key, _)| has(key))
    {
        true => Difference::None,
        false => Difference::Options,
    }
}

fn ipv4_subnet(ipam: &Option<Ipam>) -> Option<Ipv4Net> {
    let mut configs = ipam.iter().flat_map(|ipam| &ipam.config).flatten();
    configs.find_map(|config| config.subnet.as_ref()?.parse().ok())
}

pub(super) fn is_managed(labels: Option<&HashMap<String, String>>) -> bool {
    labels.is_some_and(|labels| labels.contains_key(label::APP))
}

/// Rejects the operation, because the object belongs to somebody else.
pub(super) fn unmanaged_error(action: String, kind: &str, name: &str) -> EngineError {
    let detail = format!("a {kind} `{name}` exists but was not created by muster");
    EngineError::Refused { action, status: 409, detail }
}

pub(super) async fn ensure(daemon: &Daemon, network: &CreateNetwork) -> Result<(), EngineError> {
    // One at a time: replicas that start concurrently would all find the network missing, and Docker rejects the second
    // request.
    let _permit = daemon.lock_networks().await;
    let (name, found) = compose_networks::resolve_name(daemon, network).await?;
    let request = create_request(network, daemon.session().await?.api);
    let request = NetworkCreateRequest { name, ..request };
    if let Some(found) = found {
        match difference(&found, &request) {
            Difference::None => return Ok(()),
            Difference::Options => return replace(daemon, request).await,
            Difference::SubnetOrBridge => remove(daemon, &request.name).await?,
        }
    }
    create(daemon, request).await
}

async fn create(daemon: &Daemon, request: NetworkCreateRequest) -> Result<(), EngineError> {
    let action = format!("create network `{}`", request.name);
    let create = |docker: Docker| async move { docker.create_network(request).await };
    daemon.call(&action, CREATE_TIMEOUT, create).await.map(|_| ())
}

/// Returns the request with an address block in the current subnet of this host.
fn renumbered(mut request: NetworkCreateRequest, subnets: &Subnets) -> NetworkCreateRequest {
    let relocated = ipv4_subnet(&request.ipam).map(|block| subnets.place(block));
    let relocated = relocated.filter(|relocated| Some(*relocated) != ipv4_subnet(&request.ipam));
    if let (Some(place), Some(ipam)) = (relocated, &mut request.ipam) {
        ipam.config = Some(ipam_configs(place, request.enable_ipv6 == Some(true)));
    }
    request
}

/// Returns the subnets and gateways of a network with this block.
fn ipam_configs(block: Ipv4Net, has_ipv6: bool) -> Vec<IpamConfig> {
    let config = |subnet: String, gateway| IpamConfig {
        subnet: Some(subnet),
        gateway,
        ..IpamConfig::default()
    };
    let ipv4 = config(block.trunc().to_string(), block.hosts().next().map(|at| at.to_string()));
    let gateway = ipv6_address(block.network()).to_string();
    let ipv6 = has_ipv6.then(|| config(ipv6_subnet(block).to_string(), Some(gateway)));
    std::iter::once(ipv4).chain(ipv6).collect()
}

pub(super) async fn adapt(daemon: &Daemon, subnets: &Subnets) -> Result<(), EngineError> {
    // The session may have survived an upgrade of the daemon.
    daemon.reset();
    let api = daemon.session().await?.api;
    let _permit = daemon.lock_networks().await;
    for Labelled { name, .. } in list_actual(daemon).await? {
        let Some(found) = inspect(daemon, &name).await? else { continue };
        let request = renumbered(request_like(&found, api), subnets);
        if difference(&found, &request) != Difference::None {
            replace(daemon, request).await?;
        }
    }
    Ok(())
}

/// Replaces a network by one with other options. Its containers are kept, but running containers are disconnected for a
/// moment.
async fn replace(daemon: &Daemon, request: NetworkCreateRequest) -> Result<(), EngineError> {
    let name = request.name.clone();
    let attachments = attachments(daemon, &name).await?;
    tracing::info!(
        network = name,
        containers = attachments.len(),
        "replacing a network; its containers are disconnected for a moment"
    );
    let replaced = async {
        for (id, _) in &attachments {
            disconnect(daemon, id, &name).await?;
        }
        remove(daemon, &name).await?;
        create(daemon, request).await
    };
    let mut result = replaced.await;
    // If that failed, the old network may still exist.
    for (id, endpoint) in attachments {
        let connected = containers::connect(daemon, &id, &name, Some(endpoint)).await;
        result = result.and(connected);
    }
    result
}

/// Returns the containers on a network, running or not, with their endpoint settings. They are sorted by address:
/// Docker assigns the lowest free address, so most of them keep theirs. A static address would prevent a container from
/// starting once another one uses it.
async fn attachments(
    daemon: &Daemon,
    network: &str,
) -> Result<Vec<(String, EndpointSettings)>, EngineError> {
    let filters = HashMap::from([("network".to_owned(), vec![network.to_owned()])]);
    let action = format!("list containers on network `{network}`");
    let listed = daemon.list_containers(&action, filters).await?;
    let mut attachments = Vec::new();
    for id in listed.into_iter().filter_map(|container| container.id) {
        let found = containers::inspect(daemon, &id).await?;
        let networks = found.and_then(|found| found.network_settings?.networks);
        let Some(endpoint) = networks.and_then(|mut all| all.remove(network)) else { continue };
        let address = endpoint.ip_address.as_ref().and_then(|text| text.parse::<Ipv4Addr>().ok());
        let settings = EndpointSettings {
            ipam_config: endpoint.ipam_config,
            links: endpoint.links,
            aliases: endpoint.aliases,
            driver_opts: endpoint.driver_opts,
            gw_priority: endpoint.gw_priority,
            ..EndpointSettings::default()
        };
        attachments.push((address, id, settings));
    }
    attachments.sort_by_key(|(address, ..)| *address);
    Ok(attachments.into_iter().map(|(_, id, settings)| (id, settings)).collect())
}

async fn disconnect(daemon: &Daemon, id: &str, network: &str) -> Result<(), EngineError> {
    let request = NetworkDisconnectRequest { container: id.to_owned(), force: None };
    let disconnect =
        |docker: Docker| async move { docker.disconnect_network(network, request).await };
    daemon.call(&format!("disconnect from network `{network}`"), CREATE_TIMEOUT, disconnect).await
}

/// Returns the network with exactly this name. Docker also matches prefixes of ids.
pub(super) async fn inspect(
    daemon: &Daemon,
    name: &str,
) -> Result<Option<NetworkInspect>, EngineError> {
    let inspect = |docker: Docker| async move { docker.inspect_network(name, None).await };
    let answer = daemon.call(&format!("inspect network `{name}`"), QUERY_TIMEOUT, inspect).await;
    Ok(not_found_as_none(answer)?.filter(|found| found.name.as_deref() == Some(name)))
}

/// Removes the network with this name in Docker.
pub(super) async fn remove(daemon: &Daemon, name: &str) -> Result<(), EngineError> {
    let answer = daemon
        .call(&format!("remove network `{name}`"), CREATE_TIMEOUT, |docker| async move {
            docker.remove_network(name).await
        })
        .await;
    not_found_as_none(answer).map(|_| ())
}

pub(super) async fn list(daemon: &Daemon) -> Result<Vec<Labelled>, EngineError> {
    let all = list_actual(daemon).await?.into_iter();
    Ok(all.map(|one| Labelled { name: without_suffix(&one.name).to_owned(), ..one }).collect())
}

/// Returns muster's networks with their names in Docker.
pub(super) async fn list_actual(daemon: &Daemon) -> Result<Vec<Labelled>, EngineError> {
    let options = ListNetworksOptions { filters: Some(managed_filter()) };
    let list = |docker: Docker| async move { docker.list_networks(Some(options)).await };
    let networks = daemon.call("list networks", QUERY_TIMEOUT, list).await?;
    let named = networks.into_iter().map(|network| (network.name, network.labels));
    Ok(named.map(|(name, labels)| labelled(name.unwrap_or_default(), labels)).collect())
}

fn labelled(name: String, labels: Option<HashMap<String, String>>) -> Labelled {
    let mut labels = labels.unwrap_or_default();
    Labelled {
        name,
        app: labels.remove(label::APP).unwrap_or_default(),
        key: labels.remove(label::KEY).unwrap_or_default(),
    }
}

pub(super) async fn volume(daemon: &Daemon, name: &str) -> Result<Option<VolumeInfo>, EngineError> {
    let found = inspect_volume(daemon, name).await?;
    Ok(found.map(|found| VolumeInfo {
        driver: found.driver,
        options: found.options.into_iter().collect(),
        folder: found.mountpoint.into(),
    }))
}

pub(super) async fn ensure_volume(
    daemon: &Daemon,
    volume: &CreateVolume,
) -> Result<(), EngineError> {
    let name = volume.spec.name.as_str();
    let action = format!("create volume `{name}`");
    match inspect_volume(daemon, name).await? {
        Some(_) if volume.spec.external => Ok(()),
        // Like Compose, use an existing volume with this name.
        Some(found) => {
            if !is_managed(Some(&found.labels)) {
                tracing::warn!(volume = name, "using a volume that was not created by muster");
            }
            Ok(())
        }
        None if volume.spec.external => {
            let detail = "the volume is external and does not exist on this host".to_owned();
            Err(EngineError::Refused { action, status: 404, detail })
        }
        None => {
            let request = VolumeCreateRequest {
                name: Some(volume.spec.name.clone()),
                driver: volume.spec.driver.clone(),
                driver_opts: Some(hash_map(&volume.spec.driver_opts)),
                labels: Some(labels(&volume.spec.labels, &volume.app, &volume.key)),
                cluster_volume_spec: None,
            };
            let create = |docker: Docker| async move { docker.create_volume(request).await };
            daemon.call(&action, CREATE_TIMEOUT, create).await.map(|_| ())
        }
    }
}

pub(super) async fn remove_volume(daemon: &Daemon, name: &str) -> Result<(), EngineError> {
    let Some(found) = inspect_volume(daemon, name).await? else { return Ok(()) };
    if !is_managed(Some(&found.labels)) {
        return Err(unmanaged_error(format!("remove volume `{name}`"), "volume", name));
    }
    discard_volume(daemon, name).await
}

pub(super) async fn discard_volume(daemon: &Daemon, name: &str) -> Result<(), EngineError> {
    let action = format!("remove volume `{name}`");
    let answer = daemon
        .call(&action, CREATE_TIMEOUT, |docker| async move {
            docker.remove_volume(name, None::<RemoveVolumeOptions>).await
        })
        .await;
    not_found_as_none(answer).map(|_| ())
}

pub(super) async fn list_volumes(daemon: &Daemon) -> Result<Vec<Labelled>, EngineError> {
    let options = ListVolumesOptions { filters: Some(managed_filter()) };
    let list = |docker: Docker| async move { docker.list_volumes(Some(options)).await };
    let listed = daemon.call("list volumes", QUERY_TIMEOUT, list).await?;
    let volumes = listed.volumes.unwrap_or_default();
    Ok(volumes.into_iter().map(|volume| labelled(volume.name, Some(volume.labels))).collect())
}
