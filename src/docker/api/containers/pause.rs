//! Pauses and unpauses containers.
//!
//! A pause can freeze a command that is just being started in the container, such as a health check. Docker 20.10 then
//! waits for the command with a lock that it also needs to inspect and to unpause the container, so the container
//! would never continue. In that case it is thawed without Docker until the command has started, and frozen again.

use std::time::Duration;

use bollard::Docker;
use bollard::models::ContainerState;
use bollard::query_parameters::ListContainersOptions;
use tokio::time::timeout;

use super::freezer::Freezer;
use super::inspect;
use crate::EngineError;
use crate::api::error::not_found_as_none;
use crate::api::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT};

/// Docker counts as blocked if inspecting takes longer than this. A false alarm is harmless: the container runs
/// briefly, either before the pause is confirmed or while it is being unpaused anyway.
const INSPECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Pauses or unpauses a container, given by name or id.
pub(in crate::api) async fn set(
    daemon: &Daemon,
    id: &str,
    paused: bool,
) -> Result<(), EngineError> {
    let state = inspect_and_repair(daemon, id).await?;
    if state.running != Some(true) || state.paused == Some(paused) {
        return Ok(());
    }
    let action = if paused { "pause" } else { "unpause" };
    let answer = daemon
        .call(&format!("{action} container `{id}`"), CREATE_TIMEOUT, |docker| async move {
            match paused {
                true => docker.pause_container(id).await,
                false => docker.unpause_container(id).await,
            }
        })
        .await;
    if not_found_as_none(answer)?.is_some() && paused {
        inspect_and_repair(daemon, id).await?;
    }
    Ok(())
}

/// Inspects a container, unblocking Docker if needed. If it is paused, ensures that its cgroup is frozen.
async fn inspect_and_repair(daemon: &Daemon, id: &str) -> Result<ContainerState, EngineError> {
    let info = match timeout(INSPECT_TIMEOUT, inspect(daemon, id)).await {
        Ok(info) => info,
        Err(_) => {
            if let Some(freezer) =
                paused_id(daemon, id).await?.and_then(|id| Freezer::find(&id, None))
            {
                tracing::info!(container = id, "thawing a paused container that blocks Docker");
                if let Err(error) = freezer.thaw() {
                    tracing::warn!(container = id, %error, "cannot thaw the container");
                }
            }
            inspect(daemon, id).await
        }
    };
    let info = info?.unwrap_or_default();
    let state = info.state.unwrap_or_default();
    // Also after an earlier attempt that ended halfway: Docker cannot unpause a container that is not frozen.
    if state.paused == Some(true)
        && let Some(freezer) = info.id.and_then(|id| Freezer::find(&id, state.pid))
    {
        freezer.freeze().await.map_err(|error| EngineError::Refused {
            action: format!("freeze container `{id}`"),
            status: 500,
            detail: error.to_string(),
        })?;
    }
    Ok(state)
}

/// Returns the full id of a container if it is paused. Listings do not need its lock.
async fn paused_id(daemon: &Daemon, id: &str) -> Result<Option<String>, EngineError> {
    let filters = [("status".to_owned(), vec!["paused".to_owned()])].into();
    let options = ListContainersOptions { filters: Some(filters), ..Default::default() };
    let list = |docker: Docker| async move { docker.list_containers(Some(options)).await };
    let paused = daemon.call("list paused containers", QUERY_TIMEOUT, list).await?;
    let name = format!("/{id}");
    Ok(paused.into_iter().find_map(|container| {
        let is_named = container.names.is_some_and(|names| names.contains(&name));
        container.id.filter(|full| is_named || full == id)
    }))
}
