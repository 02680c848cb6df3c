//! Stores the settings of `volume protect`, measures data for its plan, and applies the settings to running apps.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use super::locate::PathOrigin;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, Principal, Protect, ProtectSync, ProtectionPlan, SubmitRequest};
use muster_backups::definition::lost_data;
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_logic::volumes::protection::{self, Proposal, Survey};
use muster_model::{PROTECT_COMMAND, SealedRevision, is_path_name};
use muster_storage::copies::{CopyLocation, part_of};
use muster_storage::folders::{Folders, exists};
use muster_storage::mounts::{MOUNT_TABLE, is_mount_point, mount_points};
use muster_storage::size::disk_usage_while;
use muster_storage::space_of;
use muster_views::protection::{Measurement, plan, to_measure, updated};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a revision was refused.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Time limit for adding up sizes. A media library can take hours.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(20);

/// Gives the apps that this host coordinates a new revision when their data or its rules have changed.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    let mut checked = None;
    loop {
        cluster.core.pause(POLL_INTERVAL).await;
        let Ok(current) = cluster.core.query(fingerprint).await else { return };
        if current.is_none() || std::mem::replace(&mut checked, current) == current {
            continue;
        }
        let Ok(due) = cluster.core.on_snapshot(outdated).await else { return };
        for revision in due {
            if let Err(error) = agent.apply_protection(&cluster, &revision).await {
                tracing::warn!(app = %revision.app, %error, "cannot apply `volume protect`");
                checked = None;
            }
        }
        if checked.is_none() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Hashes what a survey depends on. Returns `None` if the cluster needs none.
fn fingerprint(core: &Core) -> Option<u64> {
    let state = core.state();
    let settings = state.stored_text(&protection::stored_name());
    let manages_data =
        state.apps().filter_map(|app| state.winner(app)).any(SealedRevision::manages_data);
    let mut hasher = (settings.is_some()
        || manages_data
        || state.standbys().any(|(_, report)| !report.copies.is_empty()))
    .then(DefaultHasher::new)?;
    settings.hash(&mut hasher);
    state.plans().for_each(|plan| (plan.revision.as_str(), plan.number).hash(&mut hasher));
    let view = core.view();
    view.statuses().count().hash(&mut hasher);
    for host in view.hosts.values() {
        let anonymous = Vec::from_iter(host.facts.anonymous_volumes.keys());
        (host.liveness as u8, host.facts.manages_folders, anonymous).hash(&mut hasher);
        (&host.facts.volumes, &host.facts.blocked_paths).hash(&mut hasher);
    }
    Some(hasher.finish())
}

fn outdated(core: &Core) -> Vec<SealedRevision> {
    let view = core.view();
    // A new revision would let services start without the data of a removed host, which only a user may decide.
    let all = protection::outdated(&view)
        .into_iter()
        .filter(|revision| lost_data(&view, revision).is_none());
    all.filter(|revision| core.coordinator(&revision.app) == core.me()).cloned().collect()
}

impl Agent {
    async fn apply_protection(
        &self,
        cluster: &Cluster,
        revision: &SealedRevision,
    ) -> Result<(), ApiError> {
        let found = self.find_data(cluster, revision, PathOrigin::Remote).await?;
        let request = SubmitRequest::new(
            found.into_revision()?,
            Some(revision.id().clone()),
            PROTECT_COMMAND,
        );
        self.submit_local(cluster, &Principal::Local.by(), request).await.map(drop)
    }

    pub(super) async fn handle_protect(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        request: ProtectSync,
    ) -> Result<ProtectionPlan, ApiError> {
        let Protect { dry_run, sizes, .. } = request.change;
        let prepare = move |core: &Core| {
            let view = core.view();
            let settings = updated(&view, &request)?;
            let survey =
                Survey::of(&view, Proposal { settings: Some(&settings), ..Proposal::default() });
            Ok::<_, ApiError>((protection::settings(view.state), settings, survey))
        };
        let (before, settings, survey) = cluster.core.on_snapshot(prepare).await??;
        let call = calls::MeasureData { names: to_measure(&survey), sizes };
        let (measured, _) =
            cluster.call_all(cluster.measure_data(&call), &call, 3 * MEASURE_TIMEOUT).await?;
        let (now, new) = (cluster.core.now().wall, settings.clone());
        let describe = move |core: &Core| {
            plan(&core.view(), (&new, &survey), &measured.into_iter().collect(), now)
        };
        let plan = cluster.core.on_snapshot(describe).await?;
        if dry_run || !plan.changed {
            return Ok(plan);
        }
        let is_current = move |state: &State| protection::settings(state) == before;
        let stored =
            cluster.write_stored(protection::stored_name(), Some(&settings), is_current).await;
        let raced = || {
            ApiError::user("the settings have changed in the meantime")
                .hint("run the command again")
        };
        let result = stored.and_then(|stored| stored.changed.then_some(plan).ok_or_else(raced));
        self.audited(principal, PROTECT_COMMAND.to_owned(), result).await
    }
}

impl Cluster {
    /// Measures the data that this host uses, and its standby copies of the rest.
    pub(crate) async fn measure_data(
        &self,
        call: &calls::MeasureData,
    ) -> Result<BTreeMap<String, Measurement>, ApiError> {
        self.update_folders().await;
        let info = self.engine.info().await.map_err(|error| ApiError::cluster(error.sentence()))?;
        let (volumes, deadline) =
            (&info.folder.join("volumes"), call.sizes.then(|| Instant::now() + MEASURE_TIMEOUT));
        let copies = &self.copy_folders(call.names.keys().collect()).await;
        let all = call.names.iter().map(|(name, hosts)| async move {
            let is_here = hosts.contains(&self.host);
            let (mut folder, mut obstacle) =
                (if is_here { Some(name.into()) } else { copies.get(name).cloned() }, None);
            if is_here && !is_path_name(name) {
                let found = self.storage.volume(name).await?;
                let is_plain = found
                    .as_ref()
                    .is_none_or(|found| found.driver == "local" && found.options.is_empty());
                obstacle = (!is_plain).then(|| "has a driver or driver options".to_owned());
                folder = found.map(|found| found.folder);
            }
            let mut target = volumes.join(name);
            self.storage
                .on_folder(name, move |folders: &Folders, name| {
                    if is_path_name(name) {
                        obstacle =
                            if is_here { folders.obstacle(name) } else { folders.conflict(name) }?;
                        target = folders.location(name)?.into();
                    }
                    Ok(Measurement { obstacle, ..measure(folder, &target, deadline)? })
                })
                .await
        });
        let all = tokio::time::timeout(2 * MEASURE_TIMEOUT, join_all(all))
            .await
            .map_err(|_| ApiError::cluster("this host's disk is not responding"))?;
        let failed = |error| Measurement {
            obstacle: Some(format!("cannot be read ({error})")),
            ..Measurement::default()
        };
        Ok(call
            .names
            .keys()
            .cloned()
            .zip(all.into_iter().map(|result| result.unwrap_or_else(failed)))
            .collect())
    }

    /// Returns the folders with standby copies of this data, including incomplete copies.
    async fn copy_folders(&self, names: BTreeSet<&String>) -> BTreeMap<String, PathBuf> {
        let mut found = BTreeMap::new();
        for volume in self.storage.volumes().await.unwrap_or_default() {
            if let Some((_, path)) = part_of(&volume) {
                found.insert(path.to_owned(), volume.name.clone().into());
            } else if let Some(name) = super::standby::name_of(&volume.name)
                && let Ok(Some(copy)) = CopyLocation::find(&self.storage, name).await
            {
                let parts = names
                    .iter()
                    .filter(|name| !is_path_name(name))
                    .map(|name| ((*name).clone(), copy.part(name)));
                found.extend(parts.filter(|(_, part)| part.exists()));
            }
        }
        found
    }
}

/// Measures a folder until the deadline, if there is one, and the file system that has or would have `target`.
fn measure(
    folder: Option<PathBuf>,
    target: &Path,
    deadline: Option<Instant>,
) -> io::Result<Measurement> {
    let exists = folder.as_ref().map_or(Ok(false), |folder| exists(&folder.to_string_lossy()))?;
    let size = folder
        .zip(deadline)
        .map(|(folder, deadline)| disk_usage_while(&folder, || Instant::now() < deadline).bytes);
    let parent = target.ancestors().skip(1).find_map(|parent| parent.canonicalize().ok());
    // A mount point needs room for the data, and its parent for the copy.
    let own = is_mount_point(target)?.then(|| target.canonicalize()).transpose()?;
    let free = |path: &PathBuf| space_of(path).map_or(0, |space| space.free);
    let tightest = parent.into_iter().chain(own).min_by_key(free).unwrap_or_default();
    let mounts = std::fs::read_to_string(MOUNT_TABLE)?;
    Ok(Measurement {
        exists,
        size,
        partial: deadline.is_some_and(|deadline| Instant::now() >= deadline),
        obstacle: None,
        mount: mount_points(&mounts)
            .filter(|at| tightest.starts_with(at))
            .max()
            .unwrap_or_default(),
        free: free(&tightest),
    })
}
