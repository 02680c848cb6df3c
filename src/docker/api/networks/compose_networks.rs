//! Networks of muster beside those of Docker Compose with the same name, see [`network_names`](super::network_names).

use std::collections::HashMap;

use bollard::Docker;
use bollard::models::NetworkInspect;
use bollard::query_parameters::ListNetworksOptions;

use super::network_names::{PROJECT_LABEL, with_suffix};
use super::{inspect, is_managed, list_actual, unmanaged_error};
use crate::api::session::{Daemon, QUERY_TIMEOUT};
use crate::{CreateContainer, CreateNetwork, EngineError};

/// Returns the name in Docker for a network to create, and the network if it exists.
pub(in crate::api) async fn resolve_name(
    daemon: &Daemon,
    network: &CreateNetwork,
) -> Result<(String, Option<NetworkInspect>), EngineError> {
    let name = &network.spec.name;
    if let Some(found) = inspect(daemon, &with_suffix(name)).await? {
        return Ok((with_suffix(name), Some(found)));
    }
    match inspect(daemon, name).await? {
        Some(found) if is_managed(found.labels.as_ref()) => Ok((name.clone(), Some(found))),
        Some(_) if network.beside => Ok((with_suffix(name), None)),
        Some(_) => Err(unmanaged_error(format!("create network `{name}`"), "network", name)),
        None => Ok((name.clone(), None)),
    }
}

/// Returns a container to create with the names of its networks in Docker.
pub(in crate::api) async fn with_docker_names(
    daemon: &Daemon,
    container: &CreateContainer,
) -> Result<CreateContainer, EngineError> {
    let mut container = container.clone();
    if !container.networks.is_empty() {
        let all = list_actual(daemon).await?;
        for name in &mut container.networks {
            let other = with_suffix(name);
            if all.iter().any(|network| network.name == other) {
                *name = other;
            }
        }
    }
    Ok(container)
}

/// Removes a network of muster by the name in the Compose file. Succeeds if it does not exist.
pub(in crate::api) async fn remove(daemon: &Daemon, name: &str) -> Result<(), EngineError> {
    if inspect(daemon, &with_suffix(name)).await?.is_some() {
        return super::remove(daemon, &with_suffix(name)).await;
    }
    match inspect(daemon, name).await? {
        Some(found) if !is_managed(found.labels.as_ref()) => {
            Err(unmanaged_error(format!("remove network `{name}`"), "network", name))
        }
        Some(_) => super::remove(daemon, name).await,
        None => Ok(()),
    }
}

/// Removes the networks of a project of Docker Compose that muster has beside them.
pub(in crate::api) async fn remove_compose_networks(
    daemon: &Daemon,
    project: &str,
) -> Result<(), EngineError> {
    let label = format!("{PROJECT_LABEL}={project}");
    let filters = HashMap::from([("label".to_owned(), vec![label])]);
    let options = ListNetworksOptions { filters: Some(filters) };
    let list = |docker: Docker| async move { docker.list_networks(Some(options)).await };
    let networks = daemon.call("list networks of Docker Compose", QUERY_TIMEOUT, list).await?;
    for name in networks.into_iter().filter_map(|network| network.name) {
        if inspect(daemon, &with_suffix(&name)).await?.is_none() {
            continue;
        }
        if let Err(error) = super::remove(daemon, &name).await {
            // A service that is no longer in the Compose file may still use it.
            tracing::info!(network = name, %error, "keeping a Docker Compose network");
        }
    }
    Ok(())
}
