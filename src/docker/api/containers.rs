//! Lists, creates, starts and removes containers. Cleans up after failed operations.

mod cgroup;
pub(super) mod convert;
mod create;
pub(super) mod devices;
pub(super) mod freezer;
mod health;
pub(super) mod mounts;
pub(super) mod names;
pub(super) mod observe;
pub(super) mod pause;
mod postgres;
pub(super) mod signals;
pub(super) mod stop_tracker;
pub(super) mod usage;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, PoisonError};

use bollard::Docker;
use bollard::models::{ContainerInspectResponse, EndpointSettings, NetworkConnectRequest};
use bollard::query_parameters::{
    ContainerArchiveInfoOptions, RemoveContainerOptions, UploadToContainerOptions,
};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use self::convert::{MULTI_NETWORK_SINCE, endpoint, update_body};
use self::create::create;
use self::observe::ListedState;
use super::error::not_found_as_none;
use super::hijack::PendingAttaches;
use super::secrets::SecretFolder;
use super::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT, START_TIMEOUT};
use super::{files, interactive, lans};
use crate::{CreateContainer, EngineError, label};
use muster_model::{Container, ContainerSpec, ContainerState, FileSpec, Resize};

/// Maximum number of concurrent inspections: enough to hide the latency of the daemon without delaying other requests.
const INSPECTIONS_MAX: usize = 8;

/// Cache of inspected running containers by id, so that a listing does not inspect them again.
#[derive(Debug, Default)]
pub(super) struct InspectCache(Mutex<CacheState>);

#[derive(Debug, Default)]
struct CacheState {
    running: BTreeMap<String, (ListedState, Container)>,
    /// Containers that were started or resized since the last listing began. A listing does not show new limits, nor a
    /// restart without networks.
    changed: BTreeSet<String>,
}

impl InspectCache {
    fn take(&self) -> BTreeMap<String, (ListedState, Container)> {
        let known = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let mut running = known.running;
        running.retain(|id, _| !known.changed.contains(id));
        running
    }

    fn put(&self, running: BTreeMap<String, (ListedState, Container)>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).running = running;
    }

    fn invalidate(&self, id: &str) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.changed.insert(id.to_owned());
    }
}

/// Returns the filter for objects of muster.
pub(super) fn managed_filter() -> HashMap<String, Vec<String>> {
    HashMap::from([("label".to_owned(), vec![label::APP.to_owned()])])
}

pub(super) async fn list(
    daemon: &Daemon,
    cache: &InspectCache,
) -> Result<Vec<Container>, EngineError> {
    let summaries = daemon.list_containers("list containers", managed_filter()).await?;
    // Taken rather than borrowed: if this fails, the next listing inspects all containers again.
    let mut known = cache.take();
    let mut listed = Vec::new();
    for summary in &summaries {
        let id = summary.id.clone().unwrap_or_default();
        let listed_state = observe::listed_state(summary);
        let cached = known.remove(&id).filter(|(old, _)| Some(old) == listed_state.as_ref());
        listed.push((id, listed_state, cached.map(|(_, container)| container)));
    }
    let inspected: Vec<_> = stream::iter(listed)
        .map(|(id, listed_state, cached)| async move {
            let container = match cached {
                Some(container) => Some(container),
                None => inspect_managed(daemon, &id).await?,
            };
            Ok::<_, EngineError>((listed_state, container))
        })
        .buffered(INSPECTIONS_MAX)
        .try_collect()
        .await?;
    let mut remembered = BTreeMap::new();
    let mut containers = Vec::new();
    for (listed_state, container) in inspected {
        let Some(container) = container else { continue };
        if let Some(listed_state) = listed_state
            && container.state == ContainerState::Running
        {
            remembered.insert(container.id.clone(), (listed_state, container.clone()));
        }
        containers.push(container);
    }
    cache.put(remembered);
    Ok(containers)
}

/// Inspects a container. Returns `None` if it was removed or its labels are not valid.
async fn inspect_managed(daemon: &Daemon, id: &str) -> Result<Option<Container>, EngineError> {
    let Some(info) = inspect(daemon, id).await? else { return Ok(None) };
    let container = observe::container(info).inspect_err(|reason| {
        tracing::warn!(id, reason, "ignoring a container with invalid muster labels");
    });
    Ok(container.ok())
}

pub(super) async fn inspect(
    daemon: &Daemon,
    name: &str,
) -> Result<Option<ContainerInspectResponse>, EngineError> {
    let action = format!("inspect container `{name}`");
    let inspect = |docker: Docker| async move { docker.inspect_container(name, None).await };
    not_found_as_none(daemon.call(&action, QUERY_TIMEOUT, inspect).await)
}

/// Creates a container, and starts it unless `starts` is false.
pub(super) async fn run(
    daemon: &Daemon,
    (cache, attaches, secrets): (&InspectCache, &PendingAttaches, &SecretFolder),
    container: &CreateContainer,
    starts: bool,
) -> Result<String, EngineError> {
    secrets.write(container)?;
    let result = provision(daemon, (cache, attaches, secrets), container, starts).await;
    // If the container exists anyway, its files are written again before it starts.
    result.inspect_err(|_| secrets.discard(container))
}

async fn provision(
    daemon: &Daemon,
    (cache, attaches, secrets): (&InspectCache, &PendingAttaches, &SecretFolder),
    container: &CreateContainer,
    starts: bool,
) -> Result<String, EngineError> {
    let id = match get_or_create(daemon, secrets, container).await? {
        ExistingContainer::Created(id) => id,
        ExistingContainer::Running(id) => return Ok(id),
        ExistingContainer::Exited(id) if starts => {
            return start(daemon, cache, &id).await.map(|()| id);
        }
        ExistingContainer::Exited(id) => return Ok(id),
        ExistingContainer::Removed => {
            secrets.write(container)?;
            create(daemon, container).await.map_err(names::explain_conflict)?
        }
    };
    match finish_setup(daemon, attaches, container, &id, starts).await {
        Ok(()) => Ok(id),
        Err(error) => {
            // A container that cannot start must not occupy the name. Report the first error.
            if let Err(second) = remove(daemon, secrets, &id).await {
                tracing::warn!(
                    name = container.name, error = %second,
                    "cannot remove a container that failed to start"
                );
            }
            Err(error)
        }
    }
}

/// Creates a container, unless it exists.
async fn get_or_create(
    daemon: &Daemon,
    secrets: &SecretFolder,
    container: &CreateContainer,
) -> Result<ExistingContainer, EngineError> {
    if container.usual_name.is_some()
        && let Some(found) = names::find_existing(daemon, container).await?
    {
        return reuse(daemon, secrets, found).await;
    }
    match create(daemon, container).await {
        Err(refusal @ EngineError::Refused { status: 409, .. }) => {
            take_over(daemon, secrets, container, refusal).await
        }
        created => created.map(ExistingContainer::Created),
    }
}

/// What was there before a container was created.
enum ExistingContainer {
    /// Nothing.
    Created(String),
    /// The container is ours and running.
    Running(String),
    /// The container is ours and has exited.
    Exited(String),
    /// The container was ours but never started, so it may lack files or networks, and was removed.
    Removed,
}

/// Inspects the container with the same name. Returns `refusal` if it is not ours or has another generation.
async fn take_over(
    daemon: &Daemon,
    secrets: &SecretFolder,
    container: &CreateContainer,
    refusal: EngineError,
) -> Result<ExistingContainer, EngineError> {
    let Some(info) = inspect(daemon, &container.name).await? else {
        return Ok(ExistingContainer::Removed);
    };
    let Ok(found) = observe::container(info) else { return Err(refusal) };
    if found.replica != container.replica || found.generation != container.generation {
        return Err(refusal);
    }
    reuse(daemon, secrets, found).await
}

async fn reuse(
    daemon: &Daemon,
    secrets: &SecretFolder,
    found: Container,
) -> Result<ExistingContainer, EngineError> {
    match found.state {
        ContainerState::Running | ContainerState::Paused | ContainerState::Changing => {
            Ok(ExistingContainer::Running(found.id))
        }
        ContainerState::Exited { .. } => Ok(ExistingContainer::Exited(found.id)),
        ContainerState::Created | ContainerState::Dead | ContainerState::Lost => {
            remove(daemon, secrets, &found.id).await.map(|()| ExistingContainer::Removed)
        }
    }
}

/// Connects networks, copies files, attaches the user, and starts the container.
async fn finish_setup(
    daemon: &Daemon,
    attaches: &PendingAttaches,
    container: &CreateContainer,
    id: &str,
    starts: bool,
) -> Result<(), EngineError> {
    if daemon.session().await?.api < MULTI_NETWORK_SINCE {
        for network in container.networks.iter().skip(1) {
            connect(daemon, id, network, Some(endpoint(container))).await?;
        }
    }
    for lan in container.spec.lans.values() {
        let _permit = daemon.lock_networks().await;
        connect(daemon, id, &lans::ensure(daemon, lan).await?, Some(lans::endpoint(lan))).await?;
    }
    if files::to_copy(&container.spec).next().is_some() {
        upload_files(daemon, (&container.name, &container.spec), id).await?;
    }
    names::claim_default_name(daemon, container, id).await?;
    if !starts {
        return Ok(());
    }
    if !container.spec.stdin_once {
        return start_named(daemon, id, &container.name).await;
    }
    // Attach before the start, so that no output is lost.
    let connection = interactive::attach_before_start(daemon, id).await?;
    start_named(daemon, id, &container.name).await?;
    attaches.put(id, connection, container.spec.tty);
    Ok(())
}

pub(super) async fn connect(
    daemon: &Daemon,
    id: &str,
    network: &str,
    endpoint_config: Option<EndpointSettings>,
) -> Result<(), EngineError> {
    let request = NetworkConnectRequest { container: id.to_owned(), endpoint_config };
    let connect = |docker: Docker| async move { docker.connect_network(network, request).await };
    daemon.call(&format!("connect to network `{network}`"), CREATE_TIMEOUT, connect).await
}

pub(super) async fn upload_files(
    daemon: &Daemon,
    (name, spec): (&str, &ContainerSpec),
    id: &str,
) -> Result<(), EngineError> {
    let action = format!("copy files into container `{name}`");
    let refused =
        |detail: String| EngineError::Refused { action: action.clone(), status: 400, detail };
    for upload in files::uploads(spec).map_err(refused)? {
        let mut missing = BTreeSet::new();
        for folder in upload.folders() {
            let options = ContainerArchiveInfoOptions { path: folder.clone() };
            let answer = daemon
                .call(&action, QUERY_TIMEOUT, |docker| async move {
                    docker.get_container_archive_info(id, Some(options)).await
                })
                .await;
            if not_found_as_none(answer)?.is_none() {
                missing.insert(folder);
            }
        }
        let tar = upload.archive(&missing).map_err(|error| refused(error.to_string()))?;
        let options =
            UploadToContainerOptions { path: upload.target.clone(), ..Default::default() };
        daemon
            .call(&action, CREATE_TIMEOUT, |docker| async move {
                let body = bollard::body_full(Bytes::from(tar));
                docker.upload_to_container(id, Some(options), body).await
            })
            .await?;
    }
    Ok(())
}

pub(super) async fn write_secrets(
    daemon: &Daemon,
    folder: &SecretFolder,
    id: &str,
    secrets: &[FileSpec],
) -> Result<(), EngineError> {
    if secrets.is_empty() {
        return Ok(());
    }
    let Some(info) = inspect(daemon, id).await? else { return Ok(()) };
    // Docker prefixes the name with a slash.
    let name = info.name.as_deref().unwrap_or(id).trim_start_matches('/');
    folder.rewrite(name, info.mounts.as_deref().unwrap_or_default(), secrets)
}

pub(super) async fn start(
    daemon: &Daemon,
    cache: &InspectCache,
    id: &str,
) -> Result<(), EngineError> {
    let answer = start_named(daemon, id, id).await;
    cache.invalidate(id);
    answer
}

async fn start_named(daemon: &Daemon, id: &str, name: &str) -> Result<(), EngineError> {
    let _permit = postgres::claim(daemon, id).await?;
    let start = |docker: Docker| async move { docker.start_container(id, None).await.map(drop) };
    daemon.call(&format!("start container `{name}`"), START_TIMEOUT, start).await
}

/// Fields that are not set stay unchanged.
pub(super) async fn resize(
    daemon: &Daemon,
    cache: &InspectCache,
    id: &str,
    to: &Resize,
) -> Result<(), EngineError> {
    let body = update_body(to);
    // Shown to users by `muster autoscale`.
    let short: String = id.chars().take(12).collect();
    let action = format!("change the limits of container `{short}`");
    let update = |docker: Docker| async move { docker.update_container(id, body).await };
    let answer = daemon.call(&action, CREATE_TIMEOUT, update).await;
    cache.invalidate(id);
    not_found_as_none(answer).map(|_| ())
}

pub(super) async fn remove(
    daemon: &Daemon,
    secrets: &SecretFolder,
    id: &str,
) -> Result<(), EngineError> {
    let Some(info) = inspect(daemon, id).await? else { return Ok(()) };
    // Delete the files before the name becomes available for another container of the same generation.
    secrets.remove(info.mounts.as_deref().unwrap_or_default());
    if let Ok(container) = observe::container(info) {
        secrets.remove_spec(&container);
    }
    let options = RemoveContainerOptions { v: true, force: true, link: false };
    let answer = daemon
        .call(&format!("remove container `{id}`"), CREATE_TIMEOUT, |docker| async move {
            docker.remove_container(id, Some(options)).await
        })
        .await;
    match answer {
        // Another removal is in progress.
        Err(EngineError::Refused { status: 409, detail, .. })
            if detail.contains("already in progress") =>
        {
            Ok(())
        }
        answer => not_found_as_none(answer).map(|_| ()),
    }
}
