//! Puts data that was set aside back into its volume, on whichever host has the volume now. The replaced data is set
//! aside in turn. While a takeover is blocked, the originals of all its volumes are put back together.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use muster_sync::Pass;

use super::missing::check_disk;
use super::{COPY_TIMEOUT, lease};
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, ClusterVolumes, PromoteVolume, VolumePromoted, VolumeView, Volumes};
use muster_data_steps::recovery;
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

/// A pending takeover, with the names of its old and its new host.
type Pending = (PendingSet, [String; 2]);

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
            let hosts = [&set.from, &set.to].map(|host| core.view().host_name(host));
            Some((set, hosts))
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

/// Accepts only the originals while a takeover is pending, so that services never start on mixed data.
fn check_original(name: &str, is_on_old_host: bool, set: &PendingSet) -> Result<(), ApiError> {
    if is_on_old_host && set.originals.values().any(|copy| copy == name) {
        return Ok(());
    }
    let app = &set.app;
    Err(ApiError::user(format!("cannot recover `{name}`: app `{app}` is still failing over"))
        .hint(format!("`muster ps -p {app}` names the command that completes the failover")))
}

/// Finds the data and the volume that it belongs to. In the result, `from` has the data and `host` has the volume.
fn prepare(
    all: &ClusterVolumes,
    request: &PromoteVolume,
    pending: Option<&Pending>,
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
    let old_host = pending.map(|(_, [from, _])| from);
    let only =
        request.host.as_ref().or(old_host.filter(|old| sources.iter().any(|it| it.0 == *old)));
    sources.retain(|(host, _)| only.is_none_or(|only| only == *host));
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
    let mut volumes = vec![original.to_owned()];
    if let Some((set, [_, to])) = pending {
        if all.hosts.iter().all(|one| one.host != *to) {
            let message = format!("`{original}` is failing over to `{to}`, which does not respond");
            return Err(ApiError::cluster(message).hint(format!(
                "bring it back, or run `muster host forget --force {to}` and `muster up` first"
            )));
        }
        check_original(name, old_host == Some(from), set)?;
        volumes = set.originals.keys().cloned().collect();
    }
    let mut targets = named(original);
    targets.retain(|(_, view)| view.used_on.is_none() && view.needed().is_some());
    if targets.len() > 1 {
        // Each host has its own volume with this name.
        targets.retain(|(host, _)| *host == from);
    }
    let target = targets
        .first()
        .and_then(|(host, view)| Some((*host, view.apps.first().or(view.volume.app.as_ref())?)));
    let target = pending.map(|(set, [_, host])| (host, &set.app)).or(target);
    let (host, app) = target.ok_or_else(|| {
        ApiError::user(format!("no app uses volume `{original}` on a reachable host"))
            .hint("start its app with `muster up` first")
    })?;
    Ok(Some(VolumePromoted {
        app: app.clone(),
        volume: name.clone(),
        volumes: volumes.into_iter().collect(),
        host: host.clone(),
        from: from.clone(),
        copied: at.0,
        age_seconds: now.0.saturating_sub(at.0),
        size: source.volume.size.unwrap_or_default(),
        in_sync: [].into(),
        other_apps: [].into(),
        damaged: false,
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
        let has_users = !users.is_empty() || pending.is_some();
        let result = match (pending, remote) {
            (Some(set), remote) => {
                let old_host = remote.filter(|(host, _)| *host == set.from);
                check_original(name, old_host.is_some(), &set)?;
                let complete =
                    |staged| async move { recovery::complete(&self.local_host(), &staged).await };
                self.with_staged(&set.originals, old_host, complete).await
            }
            (None, remote) => {
                lease::require(&self.core, vec![original.to_owned()]).await?;
                self.put_back(original, name, remote).await
            }
        };
        self.observer.observe().await;
        result.map_err(|failure| ApiError::cluster(failure.reason))?;
        if has_users {
            self.await_users(original).await;
        }
        Ok(())
    }

    /// Swaps the local copy `name` into a volume, with its services stopped.
    async fn put_back(
        &self,
        volume: &str,
        name: &str,
        remote: Option<(HostId, SocketAddr)>,
    ) -> Result<(), Failure> {
        let storage = &self.storage;
        let _guard = self.mover.lock(volume, LOCK_TIMEOUT).await?;
        check_disk(storage, volume).await?;
        let current = find(storage, volume).await?;
        if current.driver != "local" || !current.options.is_empty() {
            return Err(format!("volume `{volume}` has a driver or driver options").into());
        }
        let swap = |staged: BTreeMap<String, String>| async move {
            let swap = async {
                let new = find(storage, &staged[volume]).await?.folder;
                let _blocked = self.mover.starts.block_when_released(storage, &[volume]).await?;
                self.replace(volume, new, current.folder).await
            };
            let swap = async { swap.await.map_err(|failure| failure.reason) };
            let frozen = [(volume.to_owned(), Freeze::Everyone)].into();
            self.while_frozen(frozen, swap).await.map_err(Failure::from)
        };
        self.with_staged(&[(volume.to_owned(), name.to_owned())].into(), remote, swap).await
    }

    /// Fetches local copies unless they are on this host, and passes their names here to `install`. Both are keyed by
    /// volume.
    async fn with_staged<F: Future<Output = Result<(), Failure>>>(
        &self,
        copies: &BTreeMap<String, String>,
        remote: Option<(HostId, SocketAddr)>,
        install: impl FnOnce(BTreeMap<String, String>) -> F,
    ) -> Result<(), Failure> {
        let (storage, now, mut guards) = (&self.storage, self.core.now().wall, Vec::new());
        for name in copies.values() {
            // The task that created this local copy may still hold its lock.
            guards.push(self.mover.lock(name, LOCK_TIMEOUT).await?);
        }
        let Some(host) = remote else {
            for name in copies.values() {
                await_release(storage, name, Duration::ZERO).await?;
            }
            install(copies.clone()).await?;
            return self.remove_volumes(copies).await;
        };
        let mut staged = BTreeMap::new();
        let result = async {
            for (volume, name) in copies {
                let (copy, folder) =
                    aside::create(storage, volume, Reason::Incomplete, now).await?;
                staged.insert(volume.clone(), copy);
                self.mover.copy((name, folder), &host, Pass::Last, &Arc::default()).await?;
            }
            install(staged.clone()).await
        };
        let result = result.await;
        result.and(self.remove_volumes(&staged).await)
    }

    async fn remove_volumes(&self, staged: &BTreeMap<String, String>) -> Result<(), Failure> {
        for name in staged.values() {
            self.storage.remove_volume(name).await?;
        }
        Ok(())
    }

    /// Replaces the content of a stopped volume. After a crash, the volume has either its old or its new content, and
    /// the other content is set aside.
    async fn replace(&self, volume: &str, new: PathBuf, current: PathBuf) -> Result<(), Failure> {
        let (storage, now, name) = (&self.storage, self.core.now().wall, volume.to_owned());
        let is_moving = self.core.query(move |core| is_changing_hosts(&core.view(), &name)).await;
        if is_moving.map_err(|error| error.message)? {
            return Err(format!("volume `{volume}` is moving between hosts").into());
        }
        // The lease may have ended during the copy.
        lease::require(&self.core, vec![volume.to_owned()]).await.map_err(|error| error.message)?;
        let (_, spare) = aside::create(storage, volume, Reason::Replaced, now).await?;
        rename(content(volume, new).await?, spare.clone()).await?;
        let exchange = move |folders: &Folders, _: &str| folders.exchange(&spare, &current);
        let exchanged = storage.on_folder(volume, exchange).await;
        exchanged.map_err(|error| format!("cannot replace {}", error.sentence()))?;
        Ok(storage.adopt(volume).await.map_err(|error| error.sentence())?)
    }

    /// Waits until a container uses a volume again. Until then, other hosts may still see the old containers as
    /// running, or the reason why a takeover was blocked.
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
