//! Renames containers, and finds those of a replica whatever their name.

use std::collections::HashMap;

use bollard::Docker;
use bollard::query_parameters::RenameContainerOptions;

use super::{inspect, observe};
use crate::api::error::not_found_as_none;
use crate::api::session::{Daemon, QUERY_TIMEOUT};
use crate::{CreateContainer, EngineError, label};
use muster_model::Container;

pub(in crate::api) async fn rename(
    daemon: &Daemon,
    id: &str,
    name: &str,
) -> Result<(), EngineError> {
    let options = RenameContainerOptions { name: name.to_owned() };
    let action = format!("rename a container to `{name}`");
    let rename = |docker: Docker| async move { docker.rename_container(id, options).await };
    not_found_as_none(daemon.call(&action, QUERY_TIMEOUT, rename).await).map(|_| ())
}

/// Gives a new container its usual name. If another one has that name, it keeps its own.
pub(in crate::api) async fn claim_default_name(
    daemon: &Daemon,
    container: &CreateContainer,
    id: &str,
) -> Result<(), EngineError> {
    let Some(name) = &container.usual_name else { return Ok(()) };
    match rename(daemon, id, name).await {
        Err(EngineError::Refused { detail, .. }) => {
            tracing::info!(name = container.name, detail, "the container keeps its unique name");
            Ok(())
        }
        answer => answer,
    }
}

/// Returns the existing container of a replica with the same generation. It may have been renamed, so that its name
/// does not prevent another one.
pub(in crate::api) async fn find_existing(
    daemon: &Daemon,
    request: &CreateContainer,
) -> Result<Option<Container>, EngineError> {
    let own = [
        (label::APP, request.replica.app.to_string()),
        (label::SERVICE, request.replica.service.to_string()),
        (label::REPLICA, request.replica.index.to_string()),
        (label::GENERATION, request.generation.to_string()),
    ];
    let labels = own.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let filters = HashMap::from([("label".to_owned(), labels)]);
    let found = daemon.list_containers("list containers", filters).await?;
    for id in found.into_iter().filter_map(|container| container.id) {
        let info = inspect(daemon, &id).await?;
        let container = info.and_then(|info| observe::container(info).ok());
        if let Some(container) = container.filter(|container| container.step == request.step) {
            return Ok(Some(container));
        }
    }
    Ok(None)
}

/// Rewrites the error for a leaked container name. If Docker fails to create a container's folder, it keeps the name
/// reserved and tells the user to remove a container that does not exist.
pub(in crate::api) fn explain_conflict(error: EngineError) -> EngineError {
    let EngineError::Refused { action, status: 409, .. } = error else { return error };
    let detail = "Docker reserves the name for a container that it has not finished creating; \
                  if this persists, check Docker's disk and restart Docker";
    EngineError::Refused { action, status: 409, detail: detail.to_owned() }
}
