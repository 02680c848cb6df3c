//! Sends volumes of this host to other hosts.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures_util::future::try_join_all;
use muster_sync::{Pass, Watcher};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::time::sleep;
use tokio_util::io::SyncIoBridge;

use super::legacy;
use crate::cluster::Cluster;
use muster_logic::core::Core;
use muster_logic::volumes::moves::is_sealed;
use muster_model::HostId;
use muster_storage::start_gate::{STOP_TIMEOUT, await_release};
use muster_storage::{aside, blocking, plain_folder};
use muster_swarm::{RecvStream, SendStream};

/// Batches change events. The kernel queues 16,384 of them by default.
const DRAIN_INTERVAL: Duration = Duration::from_millis(25);

/// One watcher for the process, because inotify instances are scarce.
pub(super) static WATCHER: LazyLock<Option<Watcher>> = LazyLock::new(|| Watcher::new().ok());

/// Collects the changes in volumes that other hosts copy, until the agent stops.
#[expect(deprecated, reason = "the replacement is unsafe, and this descriptor is never closed")]
pub(super) async fn watch() {
    let Some(watcher) = &*WATCHER else { return };
    let Ok(events) = AsyncFd::with_interest(watcher.as_fd(), Interest::READABLE) else { return };
    while let Ok(mut ready) = events.readable().await {
        ready.clear_ready();
        tokio::task::spawn_blocking(|| watcher.drain()).await.ok();
        sleep(DRAIN_INTERVAL).await;
    }
}

/// Sends the changes of volumes to a host with a standby copy.
#[tracing::instrument(name = "volume", skip_all, fields(id = ?volumes))]
pub(crate) async fn serve_changes(
    cluster: Arc<Cluster>,
    peer: HostId,
    volumes: BTreeSet<String>,
    (to, from): (SendStream, RecvStream),
) {
    let folders =
        try_join_all(volumes.iter().map(|name| plain_folder(&cluster.storage, name))).await;
    let (from, mut to) = (SyncIoBridge::new(from), SyncIoBridge::new(to));
    let serve = move || {
        let (peer, now) = (peer.to_string(), || cluster.core.now().wall.0);
        let served = match folders {
            Ok(folders) => {
                muster_sync::serve(WATCHER.as_ref(), (&peer, &folders), now, (from, &mut to))
            }
            Err(reason) => muster_sync::refuse(
                &mut to,
                format!("the other host cannot send a volume: {reason}"),
            ),
        };
        // Dropping the stream would discard an error message. The other host may be gone.
        to.shutdown().ok();
        served
    };
    if let Err(error) = blocking(serve).await {
        tracing::info!(%error, "cannot send changes to a standby copy");
    }
}

/// Sends a volume to another host. If `last` is set, no container may be using it.
#[tracing::instrument(name = "volume", skip_all, fields(id = %name))]
pub(crate) async fn serve(
    cluster: &Cluster,
    peer: HostId,
    (name, last): (&str, bool),
    mut to: SendStream,
    from: RecvStream,
) {
    let folder = folder(cluster, name, last.then_some(peer)).await;
    let sent = match folder {
        Ok(folder) => {
            let (from, to) = (SyncIoBridge::new(from), SyncIoBridge::new(to));
            let pass = if last { Pass::Last } else { Pass::Early };
            blocking(move || send(&folder, pass, from, to)).await
        }
        Err(reason) => {
            let mut message = Vec::new();
            muster_sync::refuse(&mut message, reason).expect("writing to a vector cannot fail");
            match to.write_all(&message).await {
                Ok(()) => to.shutdown().await,
                Err(error) => Err(error),
            }
        }
    };
    if let Err(error) = sent {
        tracing::info!(volume = name, %error, "cannot send a volume to another host");
    }
}

fn send(
    folder: &Path,
    pass: Pass,
    from: SyncIoBridge<RecvStream>,
    mut to: SyncIoBridge<SendStream>,
) -> io::Result<()> {
    muster_sync::send(folder, pass, from, &mut to)?;
    to.shutdown()
}

/// Returns a volume's folder. `to` is the host requesting the final sync, if any.
async fn folder(cluster: &Cluster, name: &str, to: Option<HostId>) -> Result<PathBuf, String> {
    let storage = &cluster.storage;
    storage.verify(name).await?;
    let volume = storage.volume(name).await.map_err(|error| error.sentence())?;
    let volume = volume.filter(|volume| volume.folder.is_absolute());
    let volume = volume.ok_or_else(|| "the host has no such volume".to_owned())?;
    // The volume's folder may be empty unless a container uses it. The plan only knows the drivers of muster's own
    // volumes.
    if volume.driver != "local" || volume.options.contains_key("device") {
        let own = storage.volumes().await.map_err(|error| error.sentence())?;
        if !own.iter().any(|volume| volume.name == name) {
            return Err("it has a driver or driver options".to_owned());
        }
    }
    let folder = volume.folder;
    let Some(to) = to else { return Ok(folder) };
    // Data that was set aside is only read.
    if aside::list(storage)
        .await
        .map_err(|failure| failure.reason)?
        .iter()
        .any(|volume| volume.name() == name)
    {
        return await_release(storage, name, STOP_TIMEOUT).await.map(|()| folder);
    }
    let (volume, host) = (name.to_owned(), to.clone());
    let query = move |core: &Core| {
        let view = core.view();
        (
            is_sealed(&view, &volume, &host),
            view.hosts.get(&host).is_some_and(|it| it.facts.commits_moves),
        )
    };
    match cluster.core.query(query).await.map_err(|error| error.message)? {
        (true, _) => await_release(storage, name, Duration::ZERO).await?,
        (false, true) => return Err("the host has cancelled the move".to_owned()),
        (false, false) => legacy::hand_over(cluster, name, to).await?,
    }
    Ok(folder)
}
