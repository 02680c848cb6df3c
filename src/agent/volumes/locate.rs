//! Locates the volumes and host paths that an app mounts: inspects this host, and collects the results of all hosts.
//! [`muster_logic::placement::locate`] makes the decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use crate::cluster::Cluster;
use crate::errors::{refusal, refused};
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, live_members};
use muster_api::{Action, Advice, ApiError, Change, PlanPreview, Principal, Refusal};
use muster_docker::VolumeInfo;
use muster_logic::core::Core;
use muster_logic::placement::locate::{LocateError, LocateInput, Located, Note};
use muster_logic::volumes::admission::{self, Admitted, admit};
use muster_logic::volumes::standby;
use muster_model::{
    DataCopies, DataCopy, HostId, Intent, Reach, Revision, Role, SealedRevision, ServiceName,
    VolumeSpec,
};
use muster_storage::inspect;
use muster_swarm::Caller;
use muster_views::preview::unseal;

/// Time limit for reading content to compare. A host has to respond within [`RPC_TIMEOUT`].
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Which host's files a command refers to, and whether hosts may be queried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PathOrigin {
    /// Paths of the host on which the command is run.
    Host {
        host: HostId,
        /// The project folder on that host, if known.
        folder: Option<String>,
    },
    /// Paths of any host: the command is run on another machine, or does not involve files.
    Remote,
    /// Like `Elsewhere`, but the user may not learn what is on the hosts' disks.
    Restricted,
}

impl PathOrigin {
    /// Returns the meaning for a command received by `host`. Existing services keep their data where it is.
    pub(crate) fn new(
        host: &HostId,
        principal: &Principal,
        revision: &Revision,
        folder: Option<String>,
    ) -> Self {
        match principal {
            Principal::Local if revision.origin.host.as_str().is_empty() => {
                Self::Host { host: host.clone(), folder }
            }
            Principal::Operator(Caller { role: Role::Viewer, .. }) => Self::Restricted,
            Principal::Local | Principal::Operator(_) => Self::Remote,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct LocatedData(pub(crate) Admitted);

impl LocatedData {
    /// Returns why the app cannot run.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = Refusal> {
        let unplaced =
            self.0.located.unplaced.iter().map(|error| (error.to_string(), error.hint()));
        let copies = standby::refusals(&self.0.revision).into_iter();
        let copies = copies.map(|copies| (copies.to_string(), copies.hint));
        let conflicts =
            self.0.conflicts.iter().map(|conflict| (conflict.to_string(), conflict.hint()));
        conflicts.chain(unplaced).chain(copies).map(|(message, hint)| refusal(message, hint))
    }

    /// Returns the revision with the locations of its data, or the first refusal.
    pub(crate) fn into_revision(self) -> Result<SealedRevision, ApiError> {
        let first = self.refusals().next();
        first.map_or(Ok(self.0.revision), |refusal| Err(refused(refusal)))
    }

    /// Adds the reasons for the placement of services, and notes about their data, to a preview.
    pub(crate) fn explain(&self, mut preview: PlanPreview) -> PlanPreview {
        let Located { bound, notes, unplaced, arriving, .. } = &self.0.located;
        let service = |change: &Change| change.subject.split('/').next().map(ServiceName::new);
        // Without a query, there are no locations to explain.
        let undecided: BTreeSet<&ServiceName> =
            unplaced.iter().flat_map(LocateError::services).collect();
        preview
            .changes
            .retain(|change| service(change).is_none_or(|name| !undecided.contains(&name)));
        for change in &mut preview.changes {
            let begins = matches!(change.action, Action::Create | Action::Replace | Action::Move)
                && !change.reload;
            let service = service(change);
            if begins && service.as_ref().is_some_and(|service| arriving.contains_key(service)) {
                change.reason = "its volumes move there".to_owned();
                continue;
            }
            let data = service.and_then(|service| bound.get(&service));
            if let Some(data) = data.filter(|_| begins && !change.host.is_empty()) {
                let revision = &self.0.revision;
                let folder =
                    revision.data_spec(data).and_then(|(key, _)| revision.folder_of_volume(key));
                let data = folder.as_ref().unwrap_or(data);
                change.reason += &format!("; its data `{data}` is on `{}`", change.host);
            }
        }
        let advice = |note: &Note| Advice { message: note.to_string(), hint: note.hint() };
        self.explain_removal(PlanPreview { notes: notes.iter().map(advice).collect(), ..preview })
    }

    /// Makes a preview list every volume that `down -v` deletes, and none that stays.
    fn explain_removal(&self, mut preview: PlanPreview) -> PlanPreview {
        let subject = |name: &String| format!("volume {name}");
        for name in &self.0.removal.shared {
            preview.changes.retain(|change| change.subject != subject(name));
            preview.notes.push(Advice {
                message: format!("volume `{name}` is kept because another app uses it"),
                hint: Some(format!("once no app needs it, run `muster volume rm {name}`")),
            });
        }
        let app = &self.0.revision.app;
        for folder in self.0.removal.folders.values() {
            preview.notes.push(Advice {
                message: format!("`{folder}` is kept, as with Docker Compose"),
                hint: Some(format!("to delete its data, run `muster volume rm -p {app} {folder}`")),
            });
        }
        for subject in self.0.removal.deleted.iter().map(subject) {
            if preview.changes.iter().all(|change| change.subject != subject) {
                let (host, reason) = (String::new(), "no longer needed".to_owned());
                let action = Action::Remove;
                preview.changes.push(Change { action, subject, host, reason, reload: false });
            }
        }
        preview
    }
}

impl Agent {
    /// Determines which hosts have the data that a revision mounts.
    pub(crate) async fn find_data(
        &self,
        cluster: &Cluster,
        revision: &SealedRevision,
        origin: PathOrigin,
    ) -> Result<LocatedData, ApiError> {
        let requested = revision.clone();
        let folder = match &origin {
            PathOrigin::Host { folder, .. } => folder.clone(),
            PathOrigin::Remote | PathOrigin::Restricted => None,
        };
        let names =
            move |core: &Core| admission::names(&core.view(), &requested, folder.as_deref());
        let names = cluster.core.on_snapshot(names).await?;
        if names.is_empty()
            && revision.volumes.is_empty()
            && revision.data.is_empty()
            && revision.intent != Intent::RemoveWithVolumes
        {
            return Ok(LocatedData(Admitted::unchanged(revision.clone())));
        }
        let found = match origin {
            _ if names.is_empty() => BTreeMap::new(),
            PathOrigin::Host { .. } | PathOrigin::Remote => self.query_data(cluster, names).await?,
            PathOrigin::Restricted => BTreeMap::new(),
        };
        let requested = revision.clone();
        let opened = unseal(revision)?;
        let query = move |core: &Core| {
            let (here, folder) = match &origin {
                PathOrigin::Host { host, folder } => (Some(host), folder.as_deref()),
                PathOrigin::Remote | PathOrigin::Restricted => (None, None),
            };
            let view = core.view();
            let input =
                LocateInput { view: &view, revision: &requested, here, folder, found: &found };
            LocatedData(admit(input, opened))
        };
        cluster.core.on_snapshot(query).await
    }

    /// Queries all live hosts for volumes and paths. Omits hosts that do not respond in time or are too old.
    pub(crate) async fn query_data(
        &self,
        cluster: &Cluster,
        names: BTreeSet<String>,
    ) -> Result<BTreeMap<HostId, DataCopies>, ApiError> {
        let peers = cluster.core.query(live_members).await?;
        let request = calls::FindData(names.clone());
        let calls = peers.into_iter().map(|peer| async {
            let copies = if peer == cluster.host {
                self.local_data(&names).await
            } else {
                cluster.call(&peer, &request, RPC_TIMEOUT).await.map_err(ApiError::from)
            };
            match copies {
                Ok(copies) => Some((peer, copies)),
                Err(error) => {
                    tracing::warn!(host = %peer, %error, "cannot query a host for data");
                    None
                }
            }
        });
        Ok(join_all(calls).await.into_iter().flatten().collect())
    }

    /// Returns the requested volumes and paths on this host.
    pub(crate) async fn local_data(
        &self,
        names: &BTreeSet<String>,
    ) -> Result<DataCopies, ApiError> {
        let (paths, volumes): (BTreeSet<_>, BTreeSet<_>) =
            names.iter().cloned().partition(|name| name.starts_with('/'));
        let mut found = Vec::new();
        for name in volumes {
            let volume = self.engine.volume(&name).await.map_err(|error| {
                ApiError::cluster(format!("cannot inspect volumes: {}", error.sentence()))
            })?;
            found.extend(volume.map(|volume| (name, volume)));
        }
        let inspection = async {
            // The semaphore is never closed. An inspection holds its permit until the disk responds.
            let permit = Arc::clone(&self.inspect_permits).acquire_owned().await;
            let inspect = move || {
                let copies = inspect_disk(paths, found);
                (copies, permit)
            };
            let (mut copies, _permit) = tokio::task::spawn_blocking(inspect).await?;
            // Missing data must not pass for new data, or another host would start over.
            for name in names.iter().filter(|name| self.storage.id_of(name).is_some()) {
                if self.storage.absence(name).await.is_ok_and(|absence| absence.is_some()) {
                    copies.insert(name.clone(), DataCopy { missing: true, ..DataCopy::default() });
                }
            }
            Ok::<_, tokio::task::JoinError>(copies)
        };
        match tokio::time::timeout(RPC_TIMEOUT, inspection).await {
            Ok(Ok(copies)) => Ok(copies),
            Ok(Err(error)) => Err(ApiError::cluster(format!("bug: a task failed: {error}"))),
            Err(_) => Err(ApiError::cluster("this host's disk is not responding")),
        }
    }
}

/// Inspects the disk. Blocks.
fn inspect_disk(paths: BTreeSet<String>, volumes: Vec<(String, VolumeInfo)>) -> DataCopies {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let until = Instant::now() + READ_TIMEOUT;
    let at_path = |path: &str| inspect::inspect_path(path, &mounts, until);
    let paths = paths.into_iter().map(|path| (at_path(&path), path));
    let volumes = volumes.into_iter().map(|(name, volume)| {
        let VolumeInfo { driver, options, folder } = volume;
        let spec =
            VolumeSpec { driver: Some(driver), driver_opts: options, ..VolumeSpec::default() };
        let copy = match (spec.reach(), spec.bound_path()) {
            (Reach::Everywhere, _) => Ok(Some(DataCopy {
                // The same options refer to the same files.
                fingerprint: Some(format!("{:?} {:?}", spec.driver, spec.driver_opts)),
                ..DataCopy::default()
            })),
            (Reach::Host | Reach::Memory, Some(path)) => at_path(&path),
            (Reach::Host | Reach::Memory, None) => inspect::inspect_volume(&folder, until),
        };
        // The volume exists, whatever it contains.
        (copy.map(|copy| Some(copy.unwrap_or_default())), name)
    });
    let all = paths.chain(volumes).filter_map(|(copy, name)| {
        let copy = copy.unwrap_or_else(|error| {
            tracing::warn!(name, %error, "cannot compare data");
            Some(DataCopy::default())
        });
        Some((name, copy?))
    });
    all.collect()
}
