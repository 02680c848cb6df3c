//! Finds the file server behind a path of this host, and guards starts and removals that depend on one.
//! [`muster_logic::volumes::shares`] makes the decisions.

use std::fs;
use std::time::Duration;

use super::missing;
use super::standby::sync::shared as sync;
use crate::event_loop::core_handle::CoreHandle;
use muster_api::ApiError;
use muster_docker::dynamic::Engine;
use muster_logic::core::Core;
use muster_logic::host::operation::Failure;
use muster_logic::view::ClusterView;
use muster_logic::volumes::folders;
use muster_logic::volumes::shares::{running_writer, writers_on};
use muster_model::{AppName, Generation, HostId, ReplicaId, SealedRevision, database_name};
use muster_storage::Storage;
use muster_storage::folders::remove_marker;
use muster_storage::mounts::{MOUNT_TABLE, share};

/// Time limit for an automounter. The next attempt finds a share that took longer.
const AUTOMOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that a replica may start now. Docker would use the local disk in place of a share that is not mounted.
pub(crate) async fn check_start(
    core: &CoreHandle,
    storage: &Storage,
    replica: &ReplicaId,
    generation: Generation,
) -> Result<(), Failure> {
    remove_markers(core, storage, replica.app.clone()).await?;
    sync::check_start(core, replica).await?;
    let replica = replica.clone();
    let paths = core.query(move |core| core.shares_of(&replica, generation)).await;
    for path in paths.map_err(|error| Failure::from(error.message))?? {
        let reason =
            format!("waiting for the file server with `{path}` to be mounted on this host");
        let inspect = move || {
            fs::read_to_string(MOUNT_TABLE).is_ok_and(|mounts| share(&path, &mounts).is_some())
        };
        let is_mounted =
            tokio::time::timeout(AUTOMOUNT_TIMEOUT, tokio::task::spawn_blocking(inspect)).await;
        if !matches!(is_mounted, Ok(Ok(true))) {
            return Err(Failure::waiting(reason));
        }
    }
    Ok(())
}

/// Removes stale moved-to links, which keep Docker from recreating a folder after its host was removed.
async fn remove_markers(core: &CoreHandle, storage: &Storage, app: AppName) -> Result<(), Failure> {
    let query = move |core: &Core| {
        let manages_data = core.state().winner(&app).is_some_and(SealedRevision::manages_data);
        if manages_data { folders::held_by(&core.view(), &app) } else { Vec::new() }
    };
    for path in core.query(query).await.map_err(|error| Failure::from(error.message))? {
        storage.on_folder(&path, |_, path| remove_marker(path)).await?;
    }
    Ok(())
}

/// Like [`check_start`] and [`missing::check_start`], for an existing container. Returns the data that it needs.
pub(crate) async fn check_restart(
    core: &CoreHandle,
    storage: &Storage,
    engine: &dyn Engine,
    id: &str,
) -> Result<missing::Needs, Failure> {
    let id = id.to_owned();
    let find = move |core: &Core| core.machine().seen().container(&id).cloned();
    match core.query(find).await.map_err(|error| Failure::from(error.message))? {
        Some(container) => {
            check_start(core, storage, &container.replica, container.generation).await?;
            let needs = missing::needs_of_container(core, engine, &container).await?;
            missing::check_start(core, storage, &needs).await?;
            let ReplicaId { app, service, .. } = &container.replica;
            sync::record_asynchronous(core, database_name(app, service)).await?;
            Ok(needs)
        }
        None => Err(Failure::from("its container no longer exists".to_owned())),
    }
}

/// Refuses to remove a silent host on which a single writer may still run.
pub(crate) fn check_removal(view: &ClusterView<'_>, host: &HostId) -> Result<(), ApiError> {
    let Some((replica, data)) = writers_on(view, host).into_iter().next() else { return Ok(()) };
    let name = view.host_name(host);
    Err(ApiError::user(format!("`{replica}` may still be writing to `{data}` on `{name}`"))
        .hint("power off the host so that there are never two writers, then add `--force`"))
}

/// Refuses to remove a live host with a single writer, even with force: the replacement would start too early.
pub(crate) fn check_forced_removal(view: &ClusterView<'_>, host: &HostId) -> Result<(), ApiError> {
    let Some(replica) = running_writer(view, host) else { return Ok(()) };
    let name = view.host_name(host);
    Err(ApiError::user(format!("`{replica}` is still writing to a file server on `{name}`")).hint(
        format!("run `muster host drain {name}` first, stop the service, or power off the host"),
    ))
}
