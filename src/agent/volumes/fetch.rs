//! The first step of a move to this host: checks that the services can run here, and copies their volume.

use std::sync::atomic::Ordering;

use super::LOCK_TIMEOUT;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{ApiError, CopyVolume, VolumeCopied};
use muster_logic::core::Core;
use muster_logic::placement::schedule;
use muster_logic::plan::load_of_others;
use muster_logic::volumes::protection::{Proposal, Survey};
use muster_logic::volumes::uses::is_current_here;
use muster_model::{AppName, Deployment, HostId, ReplicaId, ServiceName, VolumeSpec, is_path_name};
use muster_storage::folders::{ALREADY_EXISTS, Folders};

impl Agent {
    /// Copies a volume to this host.
    pub(crate) async fn fetch_volume(
        &self,
        cluster: &Cluster,
        request: &CopyVolume,
    ) -> Result<VolumeCopied, ApiError> {
        let CopyVolume { app, key, name, from, replace, .. } = request.clone();
        let query = move |core: &Core| {
            let declared =
                core.state().winner(&app).and_then(|revision| revision.volumes.get(&key));
            let moving = name.as_deref().or(declared.map(|spec| spec.name.as_str()));
            let survey = Survey::of(&core.view(), Proposal { moving, ..Proposal::default() });
            let set = moving.and_then(|name| survey.with_data(name)).filter(|set| set.is_active);
            check_destination(core, &app, |_, deployment| {
                deployment.volumes().contains(key.as_str())
            })?;
            for member in set.iter().flat_map(|set| &set.members) {
                check_destination(core, &member.app, |service, _| {
                    member.services.contains(service)
                })?;
            }
            let managed = core
                .state()
                .winner(&app)
                .and_then(|winner| survey.annotated(winner).data.managed.remove(moving?));
            let declared = declared.zip(moving.filter(|name| !is_path_name(name)));
            let declared = declared
                .map(|(spec, name)| (key, VolumeSpec { name: name.to_owned(), ..spec.clone() }));
            let found = managed.map(|data| (data.key, data.spec)).or(declared);
            let volume = found.map(|(key, spec)| muster_storage::request(app.as_str(), &key, spec));
            let from = core.membership().address(&from).map(|address| (from, address));
            let paths = set.iter().flat_map(|set| set.data.keys());
            let paths = paths
                .filter(|name| is_path_name(name) && !is_current_here(&core.view(), name, false));
            Ok::<_, ApiError>((volume, from, paths.cloned().collect::<Vec<_>>()))
        };
        cluster.update_folders().await;
        let (volume, from, paths) = cluster.core.on_snapshot(query).await??;
        // All of them, so that a move fails before it has copied anything.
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
        // An update of its standby copy or an earlier move may be running, and that move may complete meanwhile.
        let _guard =
            cluster.mover.lock(&volume.spec.name, LOCK_TIMEOUT).await.map_err(|failure| {
                ApiError::cluster(failure.reason)
                    .hint("try again later; `muster doctor` lists unfinished moves")
            })?;
        if self.has_current_copy(cluster, &volume.spec.name, &from.0).await? {
            return Ok(VolumeCopied { size: 0, sent: 0 });
        }
        let replace = replace.then(|| cluster.core.now().wall);
        let copied = cluster.mover.prepare(&volume, &from, replace).await;
        // Report the temporary volume, from which other hosts detect the move.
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
