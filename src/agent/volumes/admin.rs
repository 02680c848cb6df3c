//! Lists, removes and copies volumes for users.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;

use super::backups::{original_of, run_detached};
use super::fetch::check_versions;
use super::{COPY_TIMEOUT, standby};
use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{
    ApiError, BrowseVolume, CancelVolumeTask, ClusterVolumes, CopyVolume, DataForgotten,
    ForgetData, HostVolumes, MovePlan, MovePreview, MoveVolume, PlanMove, Principal, PromoteVolume,
    Protect, ProtectSync, ProtectionPlan, RemoveVolumes, RemovedVolume, StartVolumeTask,
    VolumeContent, VolumeCopied, VolumeDownload, VolumePath, VolumePromoted, VolumeTask,
    VolumeView, Volumes, VolumesRemoved,
};
use muster_logic::core::Core;
use muster_logic::volumes::aside::SetAsideVolume;
use muster_logic::volumes::handover::owner_after_takeover;
use muster_logic::volumes::protection::EXTERNAL_OWNER;
use muster_logic::volumes::uses::{VolumeUsers, local_uses};
use muster_logic::volumes::{folder_of_volume, moves};
use muster_model::{HostId, Liveness, LocalVolume, WallSeconds, is_path_name};
use muster_storage::aside;
use muster_storage::copies::part_of;
use muster_views::protection::move_plan;
use muster_views::{arrivals, standbys, sync};
use muster_volume_tasks::Api;

/// Timeout for requests to other hosts. Docker reads all files to determine the size of a volume.
const RPC_TIMEOUT: Duration = Duration::from_secs(60);

#[async_trait]
impl Volumes for Agent {
    async fn volumes(&self) -> Result<ClusterVolumes, ApiError> {
        let cluster = self.cluster()?;
        // Read moves before volumes, so that any move missing from the list is already reflected in the volumes.
        let read = |core: &Core| {
            let view = core.view();
            (arrivals::statuses(&view), standbys::stranded(&view), standbys::failing_over(&view))
        };
        let (moves, stranded, failing_over) = cluster.core.query(read).await?;
        let local = self.local_volumes(&cluster);
        let (all, silent) = cluster.call_all(local, &calls::Volumes, RPC_TIMEOUT).await?;
        let hosts = all.into_iter().map(|(host, volumes)| HostVolumes { host, volumes });
        // Queried last, because a host may have failed while other hosts were measuring.
        let databases = cluster.core.query(|core| sync::databases(&core.view())).await?;
        let (hosts, moves) = (hosts.collect(), Some(moves));
        Ok(ClusterVolumes { hosts, silent, moves, databases, stranded, failing_over })
    }

    async fn remove_volumes(
        &self,
        principal: &Principal,
        request: RemoveVolumes,
    ) -> Result<VolumesRemoved, ApiError> {
        let cluster = self.cluster()?;
        let what = match request.unused {
            true => "volume prune".to_owned(),
            false => format!("volume rm {}", request.names.join(" ")),
        };
        let call = calls::RemoveVolumes(request.clone());
        let local = self.remove_local_volumes(&cluster, &request);
        let (all, silent) = cluster.call_all(local, &call, RPC_TIMEOUT).await?;
        let volumes = all.into_iter().flat_map(|(_, removed)| removed).collect();
        if !request.dry_run {
            self.audit_change(&principal.by(), AuditChange::of(what), &Ok(())).await;
        }
        Ok(VolumesRemoved { volumes, silent })
    }

    async fn forget_data(
        &self,
        principal: &Principal,
        request: ForgetData,
    ) -> Result<DataForgotten, ApiError> {
        let (cluster, call) = (self.cluster()?, calls::ForgetData(request.clone()));
        let local = cluster.forget_data(&request);
        let (all, silent) = cluster.call_all(local, &call, RPC_TIMEOUT).await?;
        if !request.dry_run {
            let what = format!("volume forget {}", request.names.join(" "));
            self.audit_change(&principal.by(), AuditChange::of(what), &Ok(())).await;
        }
        Ok(DataForgotten { data: all.into_iter().flat_map(|(_, data)| data).collect(), silent })
    }

    async fn plan_move(&self, request: PlanMove) -> Result<Option<MovePlan>, ApiError> {
        self.cluster()?.core.on_snapshot(move |core| move_plan(&core.view(), &request.name)).await
    }

    async fn browse_volume(
        &self,
        principal: &Principal,
        request: BrowseVolume,
    ) -> Result<VolumeContent, ApiError> {
        self.handle_browse(principal, request).await
    }

    async fn download_file(
        &self,
        principal: &Principal,
        request: VolumePath,
    ) -> Result<VolumeDownload, ApiError> {
        self.handle_download(principal, request).await
    }

    async fn preview_move(
        &self,
        principal: &Principal,
        request: MoveVolume,
    ) -> Result<MovePreview, ApiError> {
        muster_volume_tasks::preview_move(Api::Backend(self, principal), &request).await
    }

    async fn volume_tasks(&self) -> Result<Vec<VolumeTask>, ApiError> {
        Ok(self.volume_tasks.list())
    }

    async fn start_volume_task(
        &self,
        principal: &Principal,
        request: StartVolumeTask,
    ) -> Result<VolumeTask, ApiError> {
        let (cluster, agent) = (self.cluster()?, Box::new(self.clone()));
        let (task, work) =
            muster_volume_tasks::start(&self.volume_tasks, agent, principal.clone(), request)?;
        cluster.supervisor.spawn_until_stop("volume task", work);
        self.audited(principal, format!("start {}", task.title), Ok(task)).await
    }

    async fn cancel_volume_task(
        &self,
        principal: &Principal,
        task: CancelVolumeTask,
    ) -> Result<VolumeTask, ApiError> {
        let task = self.volume_tasks.cancel(task.id)?;
        self.audited(principal, format!("cancel {}", task.title), Ok(task)).await
    }

    async fn protect(
        &self,
        principal: &Principal,
        request: Protect,
    ) -> Result<ProtectionPlan, ApiError> {
        self.protect_sync(principal, request.into()).await
    }

    async fn protect_sync(
        &self,
        principal: &Principal,
        request: ProtectSync,
    ) -> Result<ProtectionPlan, ApiError> {
        self.handle_protect(&*self.cluster()?, principal, request).await
    }

    async fn promote_volume(
        &self,
        principal: &Principal,
        request: PromoteVolume,
    ) -> Result<VolumePromoted, ApiError> {
        let cluster = self.cluster()?;
        let (what, dry_run) = (format!("volume promote {}", request.volume), request.dry_run);
        let result = match self.handle_recover(&cluster, &request).await.transpose() {
            Some(result) => result,
            None => cluster.handle_promote(request).await,
        };
        if !dry_run {
            self.audit_change(&principal.by(), AuditChange::of(what), &result).await;
        }
        result
    }

    async fn copy_volume(
        &self,
        principal: &Principal,
        request: CopyVolume,
    ) -> Result<VolumeCopied, ApiError> {
        let cluster = self.cluster()?;
        let (from, to) = (request.from.clone(), request.to.clone());
        let volume = request.name.clone().unwrap_or_else(|| request.key.clone());
        if from == to {
            return Err(ApiError::user("`from` and `to` are the same host"));
        }
        let check = move |core: &Core| {
            let view = core.view();
            check_versions(&view, &volume)?;
            [from, to].iter().try_for_each(|id| match view.hosts.get(id) {
                None => Err(ApiError::user(format!("no host has the id `{id}`"))
                    .hint("use the ids that `muster host ls --json` shows")),
                Some(host) if host.liveness == Liveness::Dead => {
                    Err(ApiError::user(format!("host `{}` does not respond", host.facts.name))
                        .hint("run `muster host ls` to see which hosts are alive"))
                }
                Some(_) => Ok(()),
            })
        };
        cluster.core.query(check).await??;
        let what = format!("copy volume {} of {}", request.key, request.app);
        let result = if request.to == cluster.host {
            // The copy's thread outlasts a cancelled request, so the volume's lock has to as well.
            let agent = self.clone();
            run_detached(&cluster, async move |cluster| {
                agent.fetch_volume(&cluster, &request).await
            })
            .await
        } else {
            let to = request.to.clone();
            let call = calls::CopyVolume(Box::new(request));
            cluster.call(&to, &call, COPY_TIMEOUT).await.map_err(ApiError::from)
        };
        self.audited(principal, what, result).await
    }
}

impl Agent {
    pub(crate) async fn local_volumes(
        &self,
        cluster: &Cluster,
    ) -> Result<Vec<VolumeView>, ApiError> {
        cluster.update_folders().await;
        let folders = self.storage.folders().all();
        let volumes = self.storage.local_volumes(true).await;
        let mut volumes = volumes.map_err(|error| ApiError::cluster(error.sentence()))?;
        let blocked = cluster.core.query(|core| standbys::awaiting_recovery(&core.view())).await?;
        let missing = self.add_missing(&mut volumes, blocked).await;
        let now = cluster.core.now().wall;
        let owned = volumes.iter().filter_map(|it| Some((it.name.clone(), it.app.clone()?)));
        let owned: Vec<_> = owned.collect();
        let query = move |core: &Core| {
            let view = core.view();
            let folder = |(name, app): (String, _)| {
                folder_of_volume(&view, &app, &name).map(|folder| (name, folder))
            };
            let stand_ins: BTreeMap<String, String> =
                owned.into_iter().filter_map(folder).collect();
            (local_uses(&view), host_names(core), copies(core, now), stand_ins)
        };
        let (needed, names, copies, stand_ins) = cluster.core.query(query).await?;
        let asides = aside::list(&self.storage).await;
        let asides = asides.map_err(|failure| ApiError::cluster(failure.reason))?;
        let view = |volume: LocalVolume| {
            let VolumeUsers { apps, host, is_orphaned, has_diverged: diverged, .. } =
                needed.get(&volume.name).cloned().unwrap_or_default();
            let remote_host = host.filter(|host| *host != cluster.host);
            let used_on = remote_host.map(|host| names.get(&host).cloned().unwrap_or_default());
            let spare = is_orphaned && apps.is_empty() && used_on.is_none();
            let aside = asides.iter().find(|aside| aside.name() == volume.name);
            let part = folders.iter().find(|folder| folder.name == volume.name).and_then(part_of);
            let copy = part
                .map(|(copy, _)| copy)
                .or(standby::name_of(&volume.name))
                .and_then(|name| copies.get(name).cloned());
            let damaged = copy.as_ref().is_some_and(|(_, is_damaged)| *is_damaged);
            let copy = copy.map(|(text, _)| text);
            let copy = copy.or(part.map(|_| "incomplete standby copy".to_owned()));
            let about = copy.or_else(|| aside.map(|aside| describe(aside, now)));
            let about = missing.get(&volume.name).cloned().or(about);
            let folder = stand_ins.get(&volume.name).cloned();
            VolumeView { volume, apps, used_on, diverged, spare, about, folder, damaged }
        };
        Ok(volumes.into_iter().map(view).collect())
    }

    /// Adds the data that this host cannot find to a listing. Returns why each is missing, including those already in
    /// `missing`.
    async fn add_missing(
        &self,
        volumes: &mut Vec<LocalVolume>,
        mut missing: BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        missing.extend(self.storage.missing().into_iter().map(|(name, loss)| (name, loss.reason)));
        let owned = self.storage.owned_volumes().await.into_iter().flatten();
        let owners: BTreeMap<String, String> = owned.map(|one| (one.name, one.app)).collect();
        let is_listed = |name: &String| volumes.iter().any(|volume| volume.name == *name);
        for name in owners.keys() {
            let absence = self.storage.absence(name).await.ok().flatten();
            // Other files may yet be accepted.
            let absence = absence.filter(|absence| !absence.is_replacement());
            missing.extend(absence.map(|absence| (name.clone(), absence.to_string())));
        }
        let unlisted = missing.keys().filter(|name| !is_listed(name)).map(|name| LocalVolume {
            name: name.clone(),
            driver: "local".to_owned(),
            app: owners.get(name).map(|app| app.as_str().into()),
            ..LocalVolume::default()
        });
        let unlisted: Vec<LocalVolume> = unlisted.collect();
        volumes.extend(unlisted);
        missing
    }

    pub(crate) async fn remove_local_volumes(
        &self,
        cluster: &Cluster,
        request: &RemoveVolumes,
    ) -> Result<Vec<RemovedVolume>, ApiError> {
        let host = cluster.settings.name.clone();
        if request.host.as_ref().is_some_and(|only| *only != host) {
            return Ok(Vec::new());
        }
        let mut removed = Vec::new();
        let uses = cluster.core.query(|core| local_uses(&core.view())).await?;
        for view in self.local_volumes(cluster).await? {
            let is_folder = self.storage.folders().is_original(&view.volume.name)
                || is_path_name(&view.volume.name) && view.volume.app.is_none();
            let mut kept = view
                .needed()
                .or(is_folder.then(|| "muster does not delete mounted folders".to_owned()));
            // Volumes that muster did not create may belong to Docker Compose or the user.
            let is_ours =
                view.volume.app.as_ref().is_some_and(|app| app.as_str() != EXTERNAL_OWNER)
                    && !view.spare
                    && view.about.is_none()
                    && (view.folder.is_none() || view.used_on.is_some() && !view.diverged);
            let is_at_risk = uses.get(&view.volume.name).is_some_and(|users| users.is_at_risk);
            // Docker Compose may have created the volume, before muster took over the app.
            let is_old_copy = view.used_on.is_some();
            let LocalVolume { name: volume, size, .. } = view.volume;
            let original = moves::destination(&volume).or_else(|| original_of(&volume));
            if original.is_some_and(|name| cluster.mover.is_copying(name)) {
                kept = Some("it is being copied".to_owned());
            }
            let is_unused = request.unused && kept.is_none() && is_ours && !is_at_risk;
            if !is_unused && !request.names.contains(&volume) {
                continue;
            }
            if kept.is_none() && !request.dry_run {
                let result = match is_old_copy {
                    true => self.storage.discard_volume(&volume).await,
                    false => self.storage.remove_volume(&volume).await,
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
}

/// Describes data that was set aside.
fn describe(aside: &SetAsideVolume, now: WallSeconds) -> String {
    let reason = aside.reason.describe();
    match aside.expires() {
        Some(at) => {
            format!("{reason}; deleted in {}", muster_views::format_age(at.0.saturating_sub(now.0)))
        }
        None => reason.to_owned(),
    }
}

/// Describes the standby copies of this host, by name, and says whether each is damaged.
fn copies(core: &Core, now: WallSeconds) -> BTreeMap<String, (String, bool)> {
    let (view, own) = (core.view(), core.state().standbys_of(core.me()));
    let copies = own.into_iter().flat_map(|own| &own.copies);
    let descriptions = copies.map(|(name, copy)| {
        let age = muster_views::format_age(now.0.saturating_sub(copy.at.0));
        let mut text = format!("standby copy from `{}`, {age} old", view.host_name(&copy.from));
        // A copy is named after only one of its volumes.
        if copy.volumes.len() > 1 {
            let volumes = Vec::from_iter(copy.volumes.iter().map(String::as_str));
            text = format!("{text}, with `{}`", volumes.join("`, `"));
        }
        let host = copy.volumes.first().and_then(|volume| {
            let pinned = view.plans.values().find_map(|plan| plan.pins.get(volume));
            let owner = owner_after_takeover(&view, volume).or(pinned);
            owner.filter(|host| view.has_volume(host, volume))
        });
        if let Some(host) = host.filter(|host| **host != copy.from && *host != view.me) {
            text = format!("{text}; unusable until it is updated from `{}`", view.host_name(host));
        }
        (name.clone(), (text, copy.is_damaged()))
    });
    descriptions.collect()
}

fn host_names(core: &Core) -> BTreeMap<HostId, String> {
    let view = core.view();
    view.hosts.keys().map(|host| ((*host).clone(), view.host_name(host))).collect()
}
