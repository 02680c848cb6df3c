//! Lists, removes and copies volumes for users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;

use crate::agent::audit::Changed;
use crate::agent::cluster::Cluster;
use crate::agent::handle::Agent;
use crate::agent::rpc::{Answer, Request};
use crate::agent::standby;
use crate::api::{
    ApiError, Asker, ClusterVolumes, CopyVolume, HostVolumes, PromoteVolume, RemoveVolumes,
    RemovedVolume, VolumeCopied, VolumePromoted, VolumeView, Volumes, VolumesRemoved,
};
use crate::docker::{CreateVolume, Engine};
use crate::logic::core::Core;
use crate::logic::plan::load_of_others;
use crate::logic::schedule;
use crate::model::{AppName, HostId, Intent, LocalVolume, ReplicaId, VolumeSpec, WallSeconds};

/// Timeout for requests to other hosts. Docker reads all files to determine the size of a volume.
const ASK: Duration = Duration::from_secs(60);
/// Timeout for copying a volume.
const COPY: Duration = Duration::from_secs(24 * 3600);

/// How apps use a volume.
#[derive(Debug, Clone, Default)]
struct Use {
    /// Apps that need it.
    apps: BTreeSet<AppName>,
    /// The host with the copy that they use.
    host: Option<HostId>,
    /// See [`VolumeView::spare`].
    is_spare: bool,
}

/// By the volume's name.
type Needed = BTreeMap<String, Use>;

#[async_trait]
impl<E: Engine> Volumes for Agent<E> {
    async fn volumes(&self) -> Result<ClusterVolumes, ApiError> {
        let cluster = self.cluster()?;
        let read = |answer| match answer {
            Answer::Volumes(volumes) => Some(volumes),
            _ => None,
        };
        let here = self.volumes_here(&cluster);
        let (all, silent) = self.ask_all(&cluster, here, &Request::Volumes, ASK, read).await?;
        let hosts = all.into_iter().map(|(host, volumes)| HostVolumes { host, volumes });
        Ok(ClusterVolumes { hosts: hosts.collect(), silent })
    }

    async fn remove_volumes(
        &self,
        asker: &Asker,
        request: RemoveVolumes,
    ) -> Result<VolumesRemoved, ApiError> {
        let cluster = self.cluster()?;
        let what = match request.unused {
            true => "volume prune".to_owned(),
            false => format!("volume rm {}", request.names.join(" ")),
        };
        let ask = Request::RemoveVolumes(request.clone());
        let read = |answer| match answer {
            Answer::VolumesRemoved(removed) => Some(removed),
            _ => None,
        };
        let here = self.remove_volumes_here(&cluster, &request);
        let (all, silent) = self.ask_all(&cluster, here, &ask, ASK, read).await?;
        let volumes = all.into_iter().flat_map(|(_, removed)| removed).collect();
        if !request.dry_run {
            self.note(&asker.by(), Changed { what, ..Changed::default() }, &Ok(())).await;
        }
        Ok(VolumesRemoved { volumes, silent })
    }

    async fn promote_volume(
        &self,
        asker: &Asker,
        request: PromoteVolume,
    ) -> Result<VolumePromoted, ApiError> {
        let cluster = self.cluster()?;
        let (what, dry_run) = (format!("volume promote {}", request.volume), request.dry_run);
        let result = self.promote_volume_from_here(&cluster, request).await;
        if !dry_run {
            self.note(&asker.by(), Changed { what, ..Changed::default() }, &result).await;
        }
        result
    }

    async fn copy_volume(
        &self,
        asker: &Asker,
        request: CopyVolume,
    ) -> Result<VolumeCopied, ApiError> {
        let cluster = self.cluster()?;
        let (from, to) = (request.from.clone(), request.to.clone());
        if from == to {
            return Err(ApiError::user("`from` and `to` are the same host"));
        }
        let find = move |core: &Core| {
            let hosts = core.view().hosts;
            [from, to].into_iter().find(|id| !hosts.contains_key(id))
        };
        if let Some(unknown) = cluster.core.look(find).await? {
            return Err(ApiError::user(format!("no host has the id `{unknown}`"))
                .hint("use the ids that `muster nodes --json` shows"));
        }
        let what = format!("copy volume {} of {}", request.key, request.app);
        let result = if request.to == cluster.host {
            self.copy_volume_here(&cluster, &request).await
        } else {
            let to = request.to.clone();
            let ask = Request::CopyVolume(Box::new(request));
            match self.ask(&cluster, &to, &ask, COPY).await {
                Ok(Answer::VolumeCopied(copied)) => Ok(copied),
                Ok(_) => Err(ApiError::cluster("unexpected type of response")),
                Err(error) => Err(error.into()),
            }
        };
        self.note(&asker.by(), Changed { what, ..Changed::default() }, &result).await;
        result
    }
}

impl<E: Engine> Agent<E> {
    /// Returns the volumes on this host.
    pub(in crate::agent) async fn volumes_here(
        &self,
        cluster: &Cluster<E>,
    ) -> Result<Vec<VolumeView>, ApiError> {
        let volumes = self.engine.local_volumes(true).await;
        let volumes = volumes.map_err(|error| ApiError::cluster(error.sentence()))?;
        let now = cluster.core.now().wall;
        let look = move |core: &Core| (needed(core), names(core), copies(core, now));
        let (needed, names, copies) = cluster.core.look(look).await?;
        let view = |volume: LocalVolume| {
            let Use { apps, host, is_spare } =
                needed.get(&volume.name).cloned().unwrap_or_default();
            let elsewhere = host.filter(|host| *host != cluster.host);
            let used_on = elsewhere.map(|host| names.get(&host).cloned().unwrap_or_default());
            let spare = is_spare && apps.is_empty() && used_on.is_none();
            let is_former = volume.app.as_ref().is_some_and(|app| app.as_str() == standby::FORMER);
            let former = || "old data, replaced by a standby copy".to_owned();
            let copy = standby::name_of(&volume.name).and_then(|name| copies.get(name).cloned());
            let about = copy.or_else(|| is_former.then(former));
            VolumeView { volume, apps, used_on, spare, about }
        };
        Ok(volumes.into_iter().map(view).collect())
    }

    /// Removes volumes from this host.
    pub(in crate::agent) async fn remove_volumes_here(
        &self,
        cluster: &Cluster<E>,
        request: &RemoveVolumes,
    ) -> Result<Vec<RemovedVolume>, ApiError> {
        let host = cluster.settings.name.clone();
        if request.host.as_ref().is_some_and(|only| *only != host) {
            return Ok(Vec::new());
        }
        let mut removed = Vec::new();
        for view in self.volumes_here(cluster).await? {
            let mut kept = view.needed();
            // Volumes that muster did not create may belong to Docker Compose or the user.
            let is_ours = view.volume.app.is_some() && !view.spare && view.about.is_none();
            let is_unused = request.unused && kept.is_none() && is_ours;
            // Docker Compose may have created it, before muster took over the app.
            let is_old_copy = view.used_on.is_some();
            let LocalVolume { name: volume, size, .. } = view.volume;
            if cluster.mover.is_copying(&volume) {
                kept = Some("it is being copied".to_owned());
            }
            if !is_unused && !request.names.contains(&volume) {
                continue;
            }
            if kept.is_none() && !request.dry_run {
                let result = match is_old_copy {
                    true => self.engine.discard_volume(&volume).await,
                    false => self.engine.remove_volume(&volume).await,
                };
                kept = result.err().map(|error| error.sentence());
            }
            removed.push(RemovedVolume { host: host.clone(), volume, size, kept });
        }
        if !request.dry_run {
            cluster.observer.refresh().await;
        }
        Ok(removed)
    }

    /// Copies a volume to this host.
    pub(in crate::agent) async fn copy_volume_here(
        &self,
        cluster: &Cluster<E>,
        request: &CopyVolume,
    ) -> Result<VolumeCopied, ApiError> {
        let CopyVolume { app, key, name, from, replace, .. } = request.clone();
        let look = move |core: &Core| {
            accept(core, &app, &key)?;
            let winner = core.state().winner(&app);
            let spec = winner.and_then(|revision| revision.volumes.get(&key).cloned());
            let spec = spec.map(|spec| VolumeSpec { name: name.unwrap_or(spec.name), ..spec });
            let volume = spec.map(|spec| CreateVolume { app: app.to_string(), key, spec });
            let from = core.membership().address(&from).map(|address| (from, address));
            Ok::<_, ApiError>((volume, from))
        };
        let (volume, from) = cluster.core.look(look).await??;
        let volume = volume.ok_or_else(|| {
            ApiError::user(format!("app `{}` has no volume `{}`", request.app, request.key))
        })?;
        let from = from.ok_or_else(|| {
            ApiError::cluster(format!("host `{}` is not a known member", request.from))
        })?;
        let copied = cluster.mover.prepare(&volume, &from, replace).await;
        let copied = copied.map_err(|failure| ApiError::cluster(failure.reason))?;
        let [size, sent] =
            [&copied.total, &copied.received].map(|bytes| bytes.load(Ordering::Relaxed));
        Ok(VolumeCopied { size, sent })
    }
}

/// Checks that this host can run the services that use a volume. Otherwise, they would not start after the move.
fn accept(core: &Core, app: &AppName, key: &str) -> Result<(), ApiError> {
    let view = core.view();
    let Some((revision, here)) = core.state().winner(app).zip(view.hosts.get(core.me())) else {
        return Ok(());
    };
    let load = load_of_others(&view, None);
    let users = revision.all_deployments().filter(|(_, one)| one.volumes().contains(key));
    for (service, deployment) in users {
        let replica = ReplicaId { app: app.clone(), service: service.clone(), index: 1 };
        let one = schedule::Request { replica: &replica, deployment, pinned: None, current: None };
        if let Some(reason) = schedule::rejection(one, core.me(), here, &load) {
            let name = &here.facts.name;
            let words = format!("service `{service}` cannot run on host `{name}`: {reason}");
            return Err(ApiError::user(words).hint("choose another host"));
        }
    }
    Ok(())
}

/// Returns how running apps use volumes on this host.
fn needed(core: &Core) -> Needed {
    let (state, view) = (core.state(), core.view());
    // During a move, the previous host still has the only complete copy.
    let has = |host: &&HostId, name: &str| {
        view.hosts.get(*host).is_some_and(|host| host.facts.volumes.contains(name))
    };
    let here = view.hosts.get(core.me()).map(|host| (core.me(), host.facts));
    let mut needed = Needed::new();
    for app in state.apps() {
        let pins = state.plan(app).map(|plan| &plan.pins);
        let winner = state.winner(app).filter(|winner| winner.intent == Intent::Run);
        let Some(winner) = winner else { continue };
        for key in winner.volumes.keys() {
            let current = winner.volume_names(key, 0, here);
            // Each replica with a volume of its own has an entry there, so none had a higher number.
            let most = pins.map_or(0, |pins| u32::try_from(pins.len()).unwrap_or(u32::MAX));
            for name in winner.volume_names(key, most, here) {
                let pinned = pins.and_then(|pins| pins.get(&name));
                let (is_current, is_known) = (current.contains(&name), pinned.is_some());
                if !is_current && !is_known {
                    continue;
                }
                let pinned = pinned.filter(|host| has(host, &name)).cloned();
                let Use { apps, host, is_spare } = needed.entry(name).or_default();
                apps.extend(is_current.then(|| app.clone()));
                *is_spare |= !is_current;
                *host = host.take().or(pinned);
            }
        }
    }
    needed
}

/// Describes the standby copies of this host, by name.
fn copies(core: &Core, now: WallSeconds) -> BTreeMap<String, String> {
    let (view, own) = (core.view(), core.state().standbys_of(core.me()));
    let copies = own.into_iter().flat_map(|own| &own.copies);
    let words = copies.map(|(name, copy)| {
        let age = standby::age(now.0.saturating_sub(copy.at.0));
        (name.clone(), format!("standby copy from `{}`, {age} old", view.host_name(&copy.from)))
    });
    words.collect()
}

/// Returns the names of all hosts.
fn names(core: &Core) -> BTreeMap<HostId, String> {
    let view = core.view();
    view.hosts.keys().map(|host| ((*host).clone(), view.host_name(host))).collect()
}
