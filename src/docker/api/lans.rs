//! `macvlan` and `ipvlan` networks. Docker allows one per subnet, so apps share them, whoever has created them.

use std::collections::{BTreeMap, HashMap};

use bollard::Docker;
use bollard::models::{
    EndpointIpamConfig, EndpointSettings, Ipam, IpamConfig, Network, NetworkCreateRequest,
};
use bollard::query_parameters::ListNetworksOptions;

use super::containers::convert::hash_map;
use super::error::not_found_as_none;
use super::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT};
use crate::{EngineError, label};
use muster_model::{LAN_DRIVERS, LanAttachment, LanNetwork, LanPool, sha256_hex};

struct Existing {
    name: String,
    is_managed: bool,
    network: LanNetwork,
}

async fn list(daemon: &Daemon) -> Result<Vec<Existing>, EngineError> {
    let filters =
        Some(HashMap::from([("driver".to_owned(), LAN_DRIVERS.map(str::to_owned).to_vec())]));
    let list = |docker: Docker| async move {
        docker.list_networks(Some(ListNetworksOptions { filters })).await
    };
    Ok(daemon
        .call("list networks", QUERY_TIMEOUT, list)
        .await?
        .into_iter()
        .filter_map(convert)
        .collect())
}

/// Returns `None` without a parent interface: such a network does not reach the LAN.
fn convert(found: Network) -> Option<Existing> {
    let pools = found.ipam?.config?.into_iter().filter_map(|config| {
        Some(LanPool {
            subnet: config.subnet?.parse().ok()?,
            gateway: config.gateway.filter(|text| !text.is_empty()),
            ip_range: config.ip_range.filter(|text| !text.is_empty()),
            aux_addresses: config.auxiliary_addresses.into_iter().flatten().collect(),
        })
    });
    let network = LanNetwork {
        driver: found.driver?,
        options: found.options?.into_iter().collect(),
        pools: pools.collect(),
    };
    let is_managed = found.labels.is_some_and(|labels| labels.contains_key(label::LAN));
    (!network.parent().is_empty()).then_some(Existing { name: found.name?, is_managed, network })
}

pub(super) async fn list_unmanaged(
    daemon: &Daemon,
) -> Result<BTreeMap<String, LanNetwork>, EngineError> {
    let unmanaged = list(daemon).await?.into_iter().filter(|found| !found.is_managed);
    Ok(unmanaged.map(|found| (found.name, found.network)).collect())
}

/// Returns the name of the network, which is created if necessary. The caller holds the lock for networks.
pub(super) async fn ensure(daemon: &Daemon, lan: &LanAttachment) -> Result<String, EngineError> {
    // Its definition may have changed.
    remove_unused(daemon).await?;
    let (all, wanted) = (list(daemon).await?, &lan.network);
    let named = all.iter().find(|found| Some(&found.name) == lan.external.as_ref());
    let alike = all.iter().find(|Existing { network, .. }| {
        network.driver == wanted.driver
            && network.parent() == wanted.parent()
            && network.overlaps(wanted)
    });
    if let Some(found) = named.or(alike) {
        return Ok(found.name.clone());
    }
    let request = create_request(wanted);
    let (name, action) = (
        request.name.clone(),
        format!("create a {} network on `{}`", wanted.driver, wanted.parent()),
    );
    let create = |docker: Docker| async move { docker.create_network(request).await };
    daemon.call(&action, CREATE_TIMEOUT, create).await.map(|_| name)
}

fn create_request(network: &LanNetwork) -> NetworkCreateRequest {
    let pools = network.pools.iter().map(|pool| IpamConfig {
        subnet: Some(pool.subnet.to_string()),
        gateway: pool.gateway.clone(),
        ip_range: pool.ip_range.clone(),
        auxiliary_addresses: Some(hash_map(&pool.aux_addresses)),
    });
    NetworkCreateRequest {
        name: format!("muster-lan-{:.8}", sha256_hex(format!("{network:?}").as_bytes())),
        driver: Some(network.driver.clone()),
        enable_ipv6: Some(network.subnets().count() < network.pools.len()),
        ipam: Some(Ipam {
            driver: Some("default".to_owned()),
            config: Some(pools.collect()),
            options: None,
        }),
        options: Some(hash_map(&network.options)),
        labels: Some(HashMap::from([(label::LAN.to_owned(), "true".to_owned())])),
        ..NetworkCreateRequest::default()
    }
}

/// Returns the settings of a container's interface.
pub(super) fn endpoint(lan: &LanAttachment) -> EndpointSettings {
    let addresses = EndpointIpamConfig {
        ipv4_address: lan.ipv4.map(|address| address.to_string()),
        ipv6_address: lan.ipv6.map(|address| address.to_string()),
        ..EndpointIpamConfig::default()
    };
    EndpointSettings {
        ipam_config: Some(addresses),
        mac_address: lan.mac.clone(),
        ..EndpointSettings::default()
    }
}

/// Removes muster's networks that have no containers.
pub(super) async fn prune(daemon: &Daemon) -> Result<(), EngineError> {
    let _permit = daemon.lock_networks().await;
    remove_unused(daemon).await
}

async fn remove_unused(daemon: &Daemon) -> Result<(), EngineError> {
    for Existing { name, .. } in list(daemon).await?.into_iter().filter(|found| found.is_managed) {
        let action = format!("remove network `{name}`");
        // Docker would remove one with stopped containers, which could then never start.
        let filters = HashMap::from([("network".to_owned(), vec![name.clone()])]);
        if daemon.list_containers(&action, filters).await?.is_empty() {
            let remove = |docker: Docker| async move { docker.remove_network(&name).await };
            not_found_as_none(daemon.call(&action, CREATE_TIMEOUT, remove).await)?;
        }
    }
    Ok(())
}
