//! Puts data that was set aside back into its volume, on whichever host has the volume now. The replaced data is set
//! aside in turn. While a takeover is blocked, the originals of all its volumes are put back together.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use muster_sync::Pass;

use super::missing::check_disk;
use super::{COPY_TIMEOUT, CopyGuard};
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, ClusterVolumes, PromoteVolume, VolumePromoted, VolumeView, Volumes};
use muster_data_steps::takeover;
use muster_logic::core::{Core, Freeze};
use muster_logic::host::operation::Failure;
use muster_logic::volumes::aside::{APP, split};
use muster_logic::volumes::moves::is_changing_hosts;
use muster_logic::volumes::standby::damage::PendingSet;
use muster_logic::volumes::uses::local_uses;
use muster_model::{HostId, WallSeconds};
use muster_storage::aside::{self, Reason};
use muster_storage::folders::Folders;
use muster_storage::start_gate::await_release;
use muster_storage::{content, find, rename};

/// Maximum wait for the services to start again.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum wait for another operation on the volume.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The lock and the folder of a volume whose content is replaced.
type Target<'c> = (CopyGuard<'c>, PathBuf);

impl Agent {
    /// Recovers data that was set aside, or only returns what would happen. Returns `None` for any other volume.
    pub(super) async fn handle_recover(
        &self,
        cluster: &Cluster,
        request: &PromoteVolume,
    ) -> Result<Option<VolumePromoted>, ApiError> {
        let Some((original, _)) = split(&request.volume) else { return Ok(None) };
        let original = original.to_owned();
        let pending = cluster.core.query(move |core| {
            let set = PendingSet::of(&core.view(), &original)?;
            Some((core.view().host_name(&set.to), set))
        });
        let (pending, now) = (pending.await?, cluster.core.now().wall);
        let found = prepare(&self.volumes().await?, request, pending.as_ref(), now)?;
        let Some(found) = found.as_ref().filter(|_| !request.dry_run) else { return Ok(found) };
        let names = [found.from.clone(), found.host.clone()];
        let ids = move |core: &Core| {
            names.map(|name| {
                let mut hosts = core.state().hosts();
                hosts.find(|(_, facts)| facts.name == name).map(|(id, _)| id.clone())
            })
        };
        let [Some(from), Some(to)] = cluster.core.query(ids).await? else {
            return Err(ApiError::cluster("a host has left in the meantime"));
        };
        let name = request.volume.clone();
        if to == cluster.host {
            cluster.recover(&name, from).await?;
            return Ok(Some(found.clone()));
        }
        cluster.call(&to, &calls::RecoverVolume { name, from }, COPY_TIMEOUT).await?;
        Ok(Some(found.clone()))
    }
}

/// Returns the local copies to recover together with `name`, keyed by volume.
fn parts(name: &str, original: &str, pending: Option<&PendingSet>) -> BTreeMap<String, String> {
    let set = pending.filter(|set| set.originals.values().any(|copy| copy == name));
    set.map_or_else(|| [(original.to_owned(), name.to_owned())].into(), |set| set.originals.clone())
}

/// Finds the data and the volume that it belongs to. In the result, `from` has the data and `host` has the volume.
fn prepare(
    all: &ClusterVolumes,
    request: &PromoteVolume,
    pending: Option<&(String, PendingSet)>,
    now: WallSeconds,
) -> Result<Option<VolumePromoted>, ApiError> {
    let name = &request.volume;
    let Some((original, at)) = split(name) else { return Ok(None) };
    let named = |name: &str| -> Vec<(&String, &VolumeView)> {
        let all = all
            .hosts
            .iter()
            .flat_map(|volumes| volumes.volumes.iter().map(|view| (&volumes.host, view)));
        all.filter(|(_, view)| view.volume.name == name).collect()
    };
    let mut sources = named(name);
    if sources
        .iter()
        .any(|(_, view)| view.volume.app.as_ref().is_none_or(|app| app.as_str() != APP))
    {
        return Ok(None);
    }
    sources.retain(|(host, _)| request.host.as_ref().is_none_or(|only| only == *host));
    let (from, source) = match sources[..] {
        [one] => one,
        [] => {
            return Err(ApiError::user(format!("no reachable host has volume `{name}`"))
                .hint("run `muster volume ls` to see all volumes"));
        }
        [..] => {
            return Err(ApiError::user(format!("several hosts have a volume `{name}`"))
                .hint(format!("specify one of them: `muster volume recover {name} HOST`")));
        }
    };
    let mut targets = named(original);
    targets.retain(|(_, view)| view.used_on.is_none() && view.needed().is_some());
    if targets.len() > 1 {
        // Each host has its own volume with this name.
        targets.retain(|(host, _)| *host == from);
    }
    let target = targets
        .first()
        .and_then(|(host, view)| Some((*host, view.apps.first().or(view.volume.app.as_ref())?)));
    let target = pending.map(|(host, set)| (host, &set.app)).or(target);
    let (host, app) = target.ok_or_else(|| {
        ApiError::user(format!("no app uses volume `{original}` on a reachable host"))
            .hint("start its app with `muster up` first")
    })?;
    Ok(Some(VolumePromoted {
        app: app.clone(),
        volume: name.clone(),
        volumes: parts(name, original, pending.map(|(_, set)| set)).into_keys().collect(),
        host: host.clone(),
        from: from.clone(),
        copied: at.0,
        age_seconds: now.0.saturating_sub(at.0),
        size: source.volume.size.unwrap_or_default(),
        in_sync: [].into(),
        other_apps: [].into(),
    }))
}

impl Cluster {
    /// Puts the data in the volume `name` of host `from` back into its original on this host.
    #[tracing::instrument(name = "volume", skip_all, fields(id = %name))]
    pub(crate) async fn recover(&self, name: &str, from: HostId) -> Result<(), ApiError> {
        tracing::info!(%from, "recovering data that was set aside");
        let (original, _) =
            split(name).ok_or_else(|| ApiError::user(format!("`{name}` is not a local copy")))?;
        let _permit = self.await_backup_lock().await?;
        // The volume may have moved during the wait.
        let users = self.core.query(|core| local_uses(&core.view())).await?.remove(original);
        if users.and_then(|users| users.host).is_some_and(|host| host != self.host) {
            return Err(ApiError::user(format!("volume `{original}` has moved to another host"))
                .hint("run the command again"));
        }
        let host = from.clone();
        let address = self.core.query(move |core| core.membership().address(&host)).await?;
        let users = self.storage.volume_users(original).await;
        let users = users.map_err(|error| ApiError::cluster(error.sentence()))?;
        let remote = match address.filter(|_| from != self.host) {
            Some(address) => Some((from, address)),
            None if from == self.host => None,
            None => return Err(ApiError::cluster(format!("host `{from}` is not a known member"))),
        };
        let volume = original.to_owned();
        let pending = self.core.query(move |core| PendingSet::of(&core.view(), &volume)).await?;
        let all = parts(name, original, pending.as_ref());
        let result = self.put_back(&all, pending.is_some(), remote).await;
        self.observer.observe().await;
        result.map_err(|failure| ApiError::cluster(failure.reason))?;
        if !users.is_empty() {
            self.await_users(original).await;
        }
        Ok(())
    }

    /// Recovers local copies, keyed by volume. `is_pending` means that their takeover is not complete yet.
    async fn put_back(
        &self,
        parts: &BTreeMap<String, String>,
        is_pending: bool,
        remote: Option<(HostId, SocketAddr)>,
    ) -> Result<(), Failure> {
        let (storage, now) = (&self.storage, self.core.now().wall);
        let (mut guards, mut targets) = (Vec::new(), BTreeMap::new());
        for (volume, name) in parts {
            // The task that created this local copy may still hold its lock.
            guards.push(self.mover.lock(name, LOCK_TIMEOUT).await?);
            if !is_pending {
                targets.insert(volume.as_str(), self.lock_target(volume).await?);
            }
        }
        let mut folders = BTreeMap::new();
        let Some(host) = remote else {
            for (volume, name) in parts {
                await_release(storage, name, Duration::ZERO).await?;
                folders.insert(volume.as_str(), find(storage, name).await?.folder);
            }
            self.swap(folders, targets).await?;
            return self.remove_volumes(parts.values()).await;
        };
        let mut staged = Vec::new();
        let result = async {
            for (volume, name) in parts {
                let (copy, folder) =
                    aside::create(storage, volume, Reason::Incomplete, now).await?;
                staged.push(copy);
                self.mover.copy((name, folder.clone()), &host, Pass::Last, &Arc::default()).await?;
                folders.insert(volume.as_str(), folder);
            }
            self.swap(folders, targets).await
        };
        let result = result.await;
        self.remove_volumes(staged.iter()).await.and(result)
    }

    async fn remove_volumes(&self, names: impl Iterator<Item = &String>) -> Result<(), Failure> {
        for name in names {
            self.storage.remove_volume(name).await?;
        }
        Ok(())
    }

    /// Locks a volume whose content can be replaced.
    async fn lock_target(&self, volume: &str) -> Result<Target<'_>, Failure> {
        let guard = self.mover.lock(volume, LOCK_TIMEOUT).await?;
        check_disk(&self.storage, volume).await?;
        let current = find(&self.storage, volume).await?;
        if current.driver != "local" || !current.options.is_empty() {
            return Err(format!("volume `{volume}` has a driver or driver options").into());
        }
        Ok((guard, current.folder))
    }

    /// Stops the services and swaps each folder into its volume. If `targets` is empty, first completes the pending
    /// takeover of the volumes.
    async fn swap<'c>(
        &'c self,
        folders: BTreeMap<&'c str, PathBuf>,
        mut targets: BTreeMap<&'c str, Target<'c>>,
    ) -> Result<(), Failure> {
        let volumes = Vec::from_iter(folders.keys().copied());
        let names = BTreeSet::from_iter(volumes.iter().map(|name| (*name).to_owned()));
        let frozen = names.iter().map(|name| (name.clone(), Freeze::Everyone)).collect();
        let swap = async {
            let _blocked = self.mover.starts.block_when_released(&self.storage, &volumes).await?;
            if targets.is_empty() {
                takeover::complete_for_recovery(&self.local_host(), &names).await?;
                for volume in &volumes {
                    targets.insert(volume, self.lock_target(volume).await?);
                }
            }
            for (volume, (_, current)) in &targets {
                self.replace(volume, folders[volume].clone(), current.clone()).await?;
            }
            Ok(())
        };
        let swap = async { swap.await.map_err(|failure: Failure| failure.reason) };
        self.while_frozen(frozen, swap).await.map_err(Failure::from)
    }

    /// Replaces the content of a stopped volume. After a crash, the volume has either its old or its new content, and
    /// the other content is set aside.
    async fn replace(&self, volume: &str, new: PathBuf, current: PathBuf) -> Result<(), Failure> {
        let (storage, now, name) = (&self.storage, self.core.now().wall, volume.to_owned());
        let is_moving = self.core.query(move |core| is_changing_hosts(&core.view(), &name)).await;
        if is_moving.map_err(|error| error.message)? {
            return Err(format!("volume `{volume}` is moving between hosts").into());
        }
        let (_, spare) = aside::create(storage, volume, Reason::Replaced, now).await?;
        rename(content(volume, new).await?, spare.clone()).await?;
        let exchange = move |folders: &Folders, _: &str| folders.exchange(&spare, &current);
        let exchanged = storage.on_folder(volume, exchange).await;
        exchanged.map_err(|error| format!("cannot replace {}", error.sentence()))?;
        Ok(storage.adopt(volume).await.map_err(|error| error.sentence())?)
    }

    /// Waits until a container uses a volume again. Until then, other hosts may still see the old containers as
    /// running.
    async fn await_users(&self, volume: &str) {
        let started = async {
            while self.storage.volume_users(volume).await.is_ok_and(|users| users.is_empty()) {
                tokio::time::sleep(super::POLL_INTERVAL).await;
            }
        };
        // The client goes on to wait for the services, and reports why they do not start.
        let _ = tokio::time::timeout(START_TIMEOUT, started).await;
    }
}
