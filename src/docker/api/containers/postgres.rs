//! Keeps a second PostgreSQL server off a data directory. PostgreSQL's lock file relies on process ids and shared
//! memory, which containers do not share, so both servers would start and corrupt the files. Databases that use file
//! locks need no guard.

mod detect;
pub(super) mod fence;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use bollard::models::{ContainerInspectResponse, ContainerSummaryStateEnum as State, MountPoint};
use tokio::sync::SemaphorePermit;

use self::detect::{data_dir, find_data_dir, is_same_folder, is_server, server_process};
use super::inspect;
use crate::api::local_volumes::inspect_volume;
use crate::api::session::Daemon;
use crate::{EngineError, label};
use muster_model::{VolumeSpec, relative_to};

/// Checks that no other server has the data directory of a container. Hold the permit until it has started.
pub(super) async fn claim<'d>(
    daemon: &'d Daemon,
    id: &str,
) -> Result<Option<SemaphorePermit<'d>>, EngineError> {
    let Some(own) = inspect(daemon, id).await? else { return Ok(None) };
    let is_running = own.state.as_ref().is_some_and(|state| state.running == Some(true));
    // With `PGDATA`, any command may start a server.
    let data_dir = declared_dir(&own).or_else(|| pgdata(&own).map(str::to_owned));
    if is_running
        || writable(&own.mounts).next().is_none()
        || data_dir.is_none() && conflicts(daemon, &own).await?.is_empty()
    {
        return Ok(None);
    }
    let permit = daemon.lock_database_starts().await;
    if let Some(conflict) = conflicts(daemon, &own).await?.into_iter().find(|it| it.has_priority) {
        return Err(refusal(&conflict.folder, &format!("container `{}`", conflict.name)));
    }
    // Finds a server that runs outside Docker, or was started by a script.
    if let Some(path) = data_dir
        && let Some(folder) = host_path(daemon, &own, &path).await?
        && let Some(pid) = server_process(&folder).await?
        && (declared_dir(&own).is_some() || !is_sidecar(daemon, &own).await?)
    {
        return Err(refusal(&folder, &format!("process {pid}")));
    }
    Ok(Some(permit))
}

/// Returns true if another running container of the same app can write to the `PGDATA` folder of this container. `up`
/// asks before it deploys such a setup.
async fn is_sidecar(daemon: &Daemon, own: &ContainerInspectResponse) -> Result<bool, EngineError> {
    let app = own.config.as_ref().and_then(|it| it.labels.as_ref()?.get(label::APP));
    let Some((app, ours)) = app.zip(pgdata(own)) else { return Ok(false) };
    let filters = HashMap::from([
        ("label".to_owned(), vec![format!("{}={app}", label::APP)]),
        ("status".to_owned(), vec!["running".to_owned(), "paused".to_owned()]),
    ]);
    let listed = daemon.list_containers("list containers", filters).await?;
    for id in listed.into_iter().filter_map(|it| it.id) {
        let Some(other) = inspect(daemon, &id).await? else { continue };
        let theirs = pgdata(&other).unwrap_or(ours);
        if shared_folder(daemon, (own, ours), (&other, theirs)).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn refusal(folder: &Path, user: &str) -> EngineError {
    EngineError::Refused {
        action: format!("start a second PostgreSQL server on `{}`", folder.display()),
        status: 409,
        detail: format!(
            "it belongs to {user}; give each server its own folder or volume, or mount it read-only"
        ),
    }
}

/// Another server with the same data directory.
struct Conflict {
    name: String,
    folder: PathBuf,
    has_priority: bool,
}

async fn conflicts(
    daemon: &Daemon,
    own: &ContainerInspectResponse,
) -> Result<Vec<Conflict>, EngineError> {
    let all = daemon.list_containers("list containers", HashMap::new()).await?;
    let Some(listed) = all.iter().find(|it| it.id == own.id) else { return Ok(Vec::new()) };
    let (is_known, mut found) = (declared_dir(own).is_some(), Vec::new());
    for other in all.iter().filter(|it| it.id != own.id) {
        // Inspecting a container can block, so skip as many as possible.
        let may_serve = other.command == listed.command
            || is_known && other.command.as_deref().is_some_and(is_server);
        if !may_serve || writable(&other.mounts).next().is_none() {
            continue;
        }
        let id = other.id.as_deref().unwrap_or_default();
        let Some(details) = inspect(daemon, id).await? else { continue };
        let Some(folder) = contested_dir(daemon, own, &details).await? else { continue };
        let [app, other_app] = [listed, other].map(|it| it.labels.as_ref()?.get(label::APP));
        // Without this check, a refused replica would take the data as soon as its server restarts, as after a reboot.
        let came_first = listed.state == Some(State::CREATED) && other_app.is_some();
        let has_priority = match other.state {
            Some(State::CREATED) => came_first && details.created < own.created,
            Some(State::EXITED | State::DEAD) => came_first && other_app != app,
            _ => true,
        };
        let name = details.name.as_deref().unwrap_or(id).trim_start_matches('/').to_owned();
        found.push(Conflict { name, folder, has_priority });
    }
    Ok(found)
}

/// Returns the host path of a data directory that both containers would serve.
async fn contested_dir(
    daemon: &Daemon,
    own: &ContainerInspectResponse,
    other: &ContainerInspectResponse,
) -> Result<Option<PathBuf>, EngineError> {
    if let Some((ours, theirs)) = declared_dir(own).zip(declared_dir(other)) {
        return shared_folder(daemon, (own, &ours), (other, &theirs)).await;
    }
    // Some images start the server from a script. Skip `muster run`, whose shells also share a command.
    let is_interactive = own.config.as_ref().is_some_and(|it| it.stdin_once == Some(true));
    if is_interactive || command(own) != command(other) {
        return Ok(None);
    }
    for target in writable(&own.mounts).filter_map(|mount| mount.destination.as_deref()) {
        if let Some(folder) = shared_folder(daemon, (own, target), (other, target)).await?
            && let Some(found) = find_data_dir(&folder, target, pgdata(own)).await?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Returns the host path behind two container paths, if both lead to the same host path and are writable.
async fn shared_folder(
    daemon: &Daemon,
    (own, ours): (&ContainerInspectResponse, &str),
    (other, theirs): (&ContainerInspectResponse, &str),
) -> Result<Option<PathBuf>, EngineError> {
    let ours = host_path(daemon, own, ours).await?;
    let Some((ours, theirs)) = ours.zip(host_path(daemon, other, theirs).await?) else {
        return Ok(None);
    };
    Ok(is_same_folder(&ours, &theirs).await?.then_some(theirs))
}

/// Resolves a container path, unless it is read-only or private to the container.
async fn host_path(
    daemon: &Daemon,
    container: &ContainerInspectResponse,
    path: &str,
) -> Result<Option<PathBuf>, EngineError> {
    let mounts = container.mounts.iter().flatten();
    let covering = mounts.filter_map(|it| Some((it, relative_to(path, it.destination.as_ref()?)?)));
    let innermost = covering.min_by_key(|(_, rest)| rest.len());
    let Some((mount, rest)) = innermost.filter(|(it, _)| it.rw != Some(false)) else {
        return Ok(None);
    };
    let mut root = mount.source.clone().filter(|source| !source.is_empty());
    if let Some(name) = &mount.name
        && let Some(volume) = inspect_volume(daemon, name).await?
    {
        let spec = VolumeSpec {
            driver_opts: volume.options.into_iter().collect(),
            ..VolumeSpec::default()
        };
        // A plugin's volume has no path until it is mounted.
        let is_local = volume.driver == "local";
        root = if is_local { spec.bound_path().or(root) } else { Some(name.clone()) };
    }
    let mut requests = container.host_config.iter().flat_map(|it| it.mounts.iter().flatten());
    let request = requests.find(|it| it.target == mount.destination);
    let subpath = request.and_then(|it| it.volume_options.as_ref()?.subpath.as_deref());
    let path = root.map(|root| Path::new(&root).join(subpath.unwrap_or_default()).join(rest));
    Ok(path.map(|path| path.components().collect()))
}

fn writable(mounts: &Option<Vec<MountPoint>>) -> impl Iterator<Item = &MountPoint> {
    mounts.iter().flatten().filter(|mount| mount.rw != Some(false))
}

fn command(container: &ContainerInspectResponse) -> String {
    let words = container.path.iter().chain(container.args.iter().flatten());
    Vec::from_iter(words.map(String::as_str)).join(" ")
}

fn pgdata(container: &ContainerInspectResponse) -> Option<&str> {
    container.config.as_ref()?.env.iter().flatten().find_map(|it| it.strip_prefix("PGDATA="))
}

/// Returns the data directory of a container whose command is the server.
fn declared_dir(container: &ContainerInspectResponse) -> Option<String> {
    data_dir(&command(container), pgdata(container))
}
