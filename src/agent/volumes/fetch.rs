//! The first step of a move to this host: checks that the services can run here, and copies their volume.

use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_sync::{Pass, Progress};

use super::LOCK_TIMEOUT;
use super::local_host::LocalHost;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{ApiError, CopyVolume, VolumeCopied};
use muster_data_steps::{Host, incoming};
use muster_docker::CreateVolume;
use muster_logic::core::Core;
use muster_logic::placement::schedule;
use muster_logic::plan::load_of_others;
use muster_logic::view::ClusterView;
use muster_logic::volumes::conflicts::Conflict;
use muster_logic::volumes::handover::has_unfinished_move;
use muster_logic::volumes::moves::outdated_host;
use muster_logic::volumes::protection::{Proposal, Survey};
use muster_logic::volumes::uses::is_current_here;
use muster_model::{
    AppName, Deployment, Failure, HostId, ReplicaId, ServiceName, VolumeSpec, WallSeconds,
    is_path_name,
};
use muster_storage::aside::{Reason, set_aside};
use muster_storage::folders::{ALREADY_EXISTS, Folders};
use muster_storage::size::disk_usage;
use muster_storage::{blocking, find, space_of, write_failure};

/// Maximum wait for the end of an earlier move of the same volume.
const EARLIER_MOVE_TIMEOUT: Duration = Duration::from_secs(5);

impl Agent {
    /// Copies a volume to this host.
    pub(crate) async fn fetch_volume(
        &self,
        cluster: &Cluster,
        request: &CopyVolume,
    ) -> Result<VolumeCopied, ApiError> {
        let CopyVolume { app, key, name, from, replace, .. } = request.clone();
        let query = move |core: &Core| {
            // The host that was asked may be too old to check the versions.
            check_versions(&core.view(), name.as_ref().unwrap_or(&key))?;
            let declared =
                core.state().winner(&app).and_then(|revision| revision.volumes.get(&key));
            let moving = name.as_deref().or(declared.map(|spec| spec.name.as_str()));
            let survey = Survey::of(&core.view(), Proposal { moving, ..Proposal::default() });
            let set = moving.and_then(|name| survey.with_data(name)).filter(|set| set.is_active);
            check_destination(core, &app, |_, deployment| {
                deployment.volumes().contains(key.as_str())
            })?;
            for share in set.iter().flat_map(|set| &set.members) {
                check_destination(core, &share.app, |service, _| share.services.contains(service))?;
            }
            let managed = core
                .state()
                .winner(&app)
                .and_then(|winner| survey.annotated(winner).data.managed.remove(moving?));
            let declared = declared.zip(moving.filter(|name| !is_path_name(name)));
            let declared = declared
                .map(|(spec, name)| (key, VolumeSpec { name: name.to_owned(), ..spec.clone() }));
            let found = managed.map(|data| (data.key, data.spec)).or(declared);
            let volume =
                found.map(|(key, spec)| muster_data_steps::request(app.as_str(), &key, spec));
            let from = core.membership().address(&from).map(|address| (from, address));
            let paths = set.iter().flat_map(|set| set.data.keys());
            let paths = paths
                .filter(|name| is_path_name(name) && !is_current_here(&core.view(), name, false));
            Ok::<_, ApiError>((volume, from, paths.cloned().collect::<Vec<_>>()))
        };
        cluster.update_folders().await;
        let (volume, from, paths) = cluster.core.on_snapshot(query).await??;
        // Checks all paths first, so that a move fails before it has copied anything.
        for path in paths {
            let conflict = self.storage.on_folder(&path, Folders::conflict).await;
            if let Some(reason) = conflict.map_err(|error| ApiError::cluster(error.sentence()))? {
                return Err(ApiError::user(format!(
                    "`{path}` {reason} on host `{}`",
                    cluster.settings.name
                ))
                .hint(match reason == ALREADY_EXISTS {
                    true => "rename or remove what is there: muster never overwrites it",
                    false => "repair that path there, or choose another host",
                }));
            }
        }
        let volume = volume.ok_or_else(|| {
            ApiError::user(format!("app `{}` has no volume `{}`", request.app, request.key))
        })?;
        let from = from.ok_or_else(|| {
            ApiError::cluster(format!("host `{}` is not a known member", request.from))
        })?;
        // An update of the volume's standby copy or an earlier move may be running, and that move may complete
        // meanwhile.
        let _guard =
            cluster.mover.lock(&volume.spec.name, LOCK_TIMEOUT).await.map_err(|failure| {
                ApiError::cluster(failure.reason)
                    .hint("try again later; `muster doctor` lists unfinished moves")
            })?;
        await_earlier_move(cluster, &volume.spec.name).await?;
        if self.has_current_copy(cluster, &volume.spec.name, &from.0).await? {
            return Ok(VolumeCopied { size: 0, sent: 0 });
        }
        let replace = replace.then(|| cluster.core.now().wall);
        let copied = precopy(cluster.local_host(), &volume, &from, replace).await;
        // Report the temporary volume.
        cluster.observer.observe().await;
        let copied = copied.map_err(|failure| {
            ApiError::cluster(format!(
                "cannot copy to host `{}`: {}",
                cluster.settings.name, failure.reason
            ))
        })?;
        let [size, sent] =
            [&copied.total, &copied.received].map(|bytes| bytes.load(Ordering::Relaxed));
        Ok(VolumeCopied { size, sent })
    }

    /// Returns true if a part of a move to this host is already here, because an earlier move was interrupted.
    ///
    /// # Errors
    ///
    /// If this host may have the only copy, although no app uses it.
    async fn has_current_copy(
        &self,
        cluster: &Cluster,
        name: &str,
        source: &HostId,
    ) -> Result<bool, ApiError> {
        if !matches!(self.storage.volume(name).await, Ok(Some(_))) {
            return Ok(false);
        }
        cluster.observer.observe().await;
        let found = self.query_data(cluster, [name.to_owned()].into()).await?;
        let is_on_source =
            found.get(source).map(|all| all.get(name).is_some_and(|copy| !copy.missing));
        let volume = name.to_owned();
        let query =
            move |core: &Core| is_current_here(&core.view(), &volume, is_on_source == Some(true));
        let is_current = cluster.core.query(query).await?;
        if !is_current && is_on_source == Some(false) {
            return Err(ApiError::user(format!(
                "cannot replace `{name}` on host `{}`, because the source has no such volume",
                cluster.settings.name
            ))
            .hint("run `muster volume ls` to see where it is"));
        }
        Ok(is_current)
    }
}

/// Waits briefly for an earlier move of a volume to finish, since gossip may lag behind it.
async fn await_earlier_move(cluster: &Cluster, volume: &str) -> Result<(), ApiError> {
    let name = volume.to_owned();
    let check = move |core: &Core| {
        if !has_unfinished_move(&core.view(), &name) {
            return Ok(());
        }
        let message = format!("an earlier move of `{name}` is not over yet");
        Err(ApiError::user(message).hint("try again in a moment"))
    };
    cluster.core.poll(EARLIER_MOVE_TIMEOUT, check).await
}

/// Refuses a move before anything is copied if its order would be refused.
pub(super) fn check_versions(view: &ClusterView<'_>, volume: &str) -> Result<(), ApiError> {
    let Some(host) = outdated_host(view) else { return Ok(()) };
    let refusal = Conflict::Unsupported { volume: volume.to_owned(), host: host.to_owned() };
    Err(ApiError::user(refusal.to_string()).hint(refusal.hint()))
}

/// Copies a volume that containers on another host may still be using. If `replace` has the current time, an existing
/// copy is set aside. The caller holds the lock of the volume. After a failure, the next attempt continues the copy.
#[tracing::instrument(name = "volume", skip_all, fields(id = %volume.spec.name))]
async fn precopy(
    host: LocalHost<'_>,
    volume: &CreateVolume,
    from: &(HostId, SocketAddr),
    replace: Option<WallSeconds>,
) -> Result<Arc<Progress>, Failure> {
    tracing::info!(host = %from.0, "copying a volume to this host");
    let name = &volume.spec.name;
    if let Some(now) = replace.filter(|_| !is_path_name(name)) {
        replace_old_copy(host, volume, now).await?;
    }
    let (copy, copied) = (incoming::reserve(&host, volume).await?, Arc::default());
    let folder = find(host.storage(), &copy).await?.folder;
    host.mover.copy((name, folder), from, Pass::Early, &copied).await?;
    host.check_room(name, &copy).await?;
    Ok(copied)
}

/// Sets the old copy of a volume aside, and starts the new one with its files, so that only the differences are
/// transferred.
async fn replace_old_copy(
    host: LocalHost<'_>,
    volume: &CreateVolume,
    now: WallSeconds,
) -> Result<(), Failure> {
    let (storage, name) = (host.storage(), &volume.spec.name);
    let all = storage.local_volumes(false).await?;
    let Some(old) = all.into_iter().find(|volume| volume.name == *name) else { return Ok(()) };
    if let Some(user) = old.containers.first() {
        return Err(format!(
            "container `{user}` uses volume `{name}` on this host; remove it first"
        )
        .into());
    }
    let folder = find(storage, name).await?.folder;
    let is_short =
        move || Ok(space_of(&folder).is_some_and(|space| space.free < disk_usage(&folder).bytes));
    if blocking(is_short).await.map_err(|error| write_failure(&error))? {
        return Err(format!(
            "this host has no space to keep its outdated copy of `{name}`; remove that with `muster \
             volume rm --host HOST {name}`"
        )
        .into());
    }
    incoming::remove(&host, volume).await?;
    let new = find(storage, &incoming::create(&host, volume).await?).await?.folder;
    let Some(old) = set_aside(storage, name, Reason::Replaced, now).await? else { return Ok(()) };
    let copy = move || {
        muster_sync::copy(&old, &new, Pass::Early, &Progress::default(), UnixStream::pair()?)
    };
    blocking(copy).await.map_err(|error| write_failure(&error))
}

/// Checks that this host can run the services that use a volume. Otherwise, they would not start after the move.
fn check_destination(
    core: &Core,
    app: &AppName,
    is_user: impl Fn(&ServiceName, &Deployment) -> bool,
) -> Result<(), ApiError> {
    let view = core.view();
    let Some((revision, here)) = core.state().winner(app).zip(view.hosts.get(core.me())) else {
        return Ok(());
    };
    let load = load_of_others(&view, None);
    let users =
        revision.all_deployments().filter(|(service, deployment)| is_user(service, deployment));
    for (service, deployment) in users {
        let replica = ReplicaId { app: app.clone(), service: service.clone(), index: 1 };
        let request =
            schedule::Request { replica: &replica, deployment, pinned: None, current: None };
        if let Some(reason) = schedule::rejection(request, core.me(), here, &load) {
            let name = &here.facts.name;
            let message = format!("service `{service}` cannot run on host `{name}`: {reason}");
            return Err(ApiError::user(message).hint("choose another host"));
        }
    }
    Ok(())
}
