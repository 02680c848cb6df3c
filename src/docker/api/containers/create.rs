//! Creates a container, with log rotation unless the Compose file or the daemon limits its log.

use std::sync::atomic::Ordering;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, HostConfigLogConfig};
use bollard::query_parameters::{CreateContainerOptions, RemoveContainerOptions};

use super::convert::create_body;
use super::postgres::fence;
use crate::api::error::or_no_image;
use crate::api::images;
use crate::api::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT};
use crate::{CreateContainer, EngineError};
use muster_model::ImageVersion;

/// The defaults of Docker's `local` driver.
const ROTATION: [(&str, &str); 2] = [("max-size", "20m"), ("max-file", "5")];

/// Returns the id of the new container.
pub(super) async fn create(
    daemon: &Daemon,
    container: &CreateContainer,
) -> Result<String, EngineError> {
    let session = daemon.session().await?;
    let mut body = create_body(container, session.api)?;
    let image = &container.spec.image;
    // An image that is referenced by digest or version may have another name on this host.
    if (image.contains('@') || ImageVersion::split(image).is_some())
        && let Some((name, _)) = images::find(daemon, image).await?
    {
        body.image = Some(name);
    }
    let id = create_with_rotation(daemon, container, body.clone()).await?;
    // Only Docker knows the container's variables and host paths, so the fence needs a second attempt.
    let Some(paths) = fence::read_only_paths(daemon, container, &id).await.transpose() else {
        return Ok(id);
    };
    discard(daemon, "protect the files of a PostgreSQL server", id).await?;
    body.host_config.get_or_insert_default().readonly_paths = Some(paths?);
    create_with_rotation(daemon, container, body).await
}

async fn create_with_rotation(
    daemon: &Daemon,
    container: &CreateContainer,
    mut body: ContainerCreateBody,
) -> Result<String, EngineError> {
    let session = daemon.session().await?;
    let defaults = container.spec.logging.is_none().then_some(&session.has_unlimited_logs);
    if !defaults.is_some_and(|known| known.load(Ordering::Relaxed)) {
        // Docker does not report its default log options, but merges them into each container's options.
        let id = send(daemon, container, body.clone()).await?;
        if !has_unlimited_log(daemon, &id).await {
            return Ok(id);
        }
        if let Some(known) = defaults {
            known.store(true, Ordering::Relaxed);
        }
        discard(daemon, "set up log rotation", id).await?;
    }
    let log = body.host_config.get_or_insert_default().log_config.get_or_insert_default();
    log.typ = Some("json-file".to_owned());
    for (key, value) in ROTATION {
        log.config.get_or_insert_default().entry(key.to_owned()).or_insert(value.to_owned());
    }
    send(daemon, container, body).await
}

/// Removes a container that has never started.
async fn discard(daemon: &Daemon, action: &str, id: String) -> Result<(), EngineError> {
    let options = Some(RemoveContainerOptions { v: true, force: false, link: false });
    let remove = |docker: Docker| async move { docker.remove_container(&id, options).await };
    daemon.call(action, CREATE_TIMEOUT, remove).await
}

async fn has_unlimited_log(daemon: &Daemon, id: &str) -> bool {
    let inspect = |docker: Docker| async move { docker.inspect_container(id, None).await };
    let found = daemon.call("inspect the log settings", QUERY_TIMEOUT, inspect).await;
    let found = found.inspect_err(|error| tracing::warn!(id, %error, "its log may not be rotated"));
    found.ok().and_then(|found| found.host_config?.log_config).is_some_and(
        |HostConfigLogConfig { typ, config }| {
            typ.as_deref() == Some("json-file")
                && config.is_none_or(|options| !options.contains_key("max-size"))
        },
    )
}

async fn send(
    daemon: &Daemon,
    container: &CreateContainer,
    body: ContainerCreateBody,
) -> Result<String, EngineError> {
    let options =
        CreateContainerOptions { name: Some(container.name.clone()), ..Default::default() };
    let action = format!("create container `{}`", container.name);
    let create = |docker: Docker| async move { docker.create_container(Some(options), body).await };
    let result = daemon.call(&action, CREATE_TIMEOUT, create).await;
    result.map(|created| created.id).map_err(|error| or_no_image(error, &container.spec.image))
}
