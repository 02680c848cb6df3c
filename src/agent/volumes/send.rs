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
use tokio::time::{Instant, sleep};
use tokio_util::io::SyncIoBridge;

use super::{POLL_INTERVAL, commit};
use crate::cluster::Cluster;
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::volumes::handover::{may_hand_over, other_recipient};
use muster_model::HostId;
use muster_storage::start_gate::{STOP_TIMEOUT, await_release};
use muster_storage::{aside, blocking, plain_folder};
use muster_swarm::{RecvStream, SendStream};

/// Batches change events. The kernel queues 16,384 of them by default.
const DRAIN_INTERVAL: Duration = Duration::from_millis(25);

/// Maximum wait for the plan of a move, and for the recipient's list of volumes. The recipient retries.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(3);

/// One for the process, because inotify instances are scarce.
static WATCHER: LazyLock<Option<Watcher>> = LazyLock::new(|| Watcher::new().ok());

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

/// Sends a volume to another host. If `last` is set, first hands it over.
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

/// Returns the folder of a volume, after handing it over if it moves to a host.
async fn folder(cluster: &Cluster, name: &str, to: Option<HostId>) -> Result<PathBuf, String> {
    let storage = &cluster.storage;
    storage.verify(name).await?;
    let volume = storage.volume(name).await.map_err(|error| error.sentence())?;
    let volume = volume.filter(|volume| volume.folder.is_absolute());
    let volume = volume.ok_or_else(|| "the host has no such volume".to_owned())?;
    // Its folder may be empty unless a container uses it. The plan only knows the drivers of muster's own volumes.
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
    // The move may be cancelled while containers are still using the volume.
    let deadline = Instant::now() + STOP_TIMEOUT;
    loop {
        let released = await_release(storage, name, GOSSIP_TIMEOUT).await;
        await_recipient(cluster, name, &to).await?;
        if released.is_ok() || Instant::now() > deadline {
            break released?;
        }
        sleep(POLL_INTERVAL).await;
    }
    // A restore must not swap the content in the middle of a handover.
    let _guard = cluster.mover.lock(name, STOP_TIMEOUT).await.map_err(|failure| failure.reason)?;
    storage.verify(name).await?;
    let (volume, host) = (name.to_owned(), to.clone());
    let other = move |core: &Core| {
        let view = core.view();
        other_recipient(&view, &volume, &host).map(|other| view.host_name(other))
    };
    if let Some(other) = cluster.core.query(other).await.map_err(|error| error.message)? {
        return Err(format!("the host has handed it over to `{other}`"));
    }
    tracing::info!(%to, "handing a volume over");
    commit(&cluster.core, StandbyEvent::HandedOver(name.to_owned(), to)).await?;
    let deadline = Instant::now() + STOP_TIMEOUT;
    loop {
        let volume = name.to_owned();
        let is_starting = cluster.core.query(move |core| core.is_starting_on(&volume)).await;
        match is_starting.map_err(|error| error.message)? {
            false => break,
            true if Instant::now() > deadline => {
                return Err("a container is starting on it".to_owned());
            }
            true => sleep(POLL_INTERVAL).await,
        }
    }
    await_release(storage, name, STOP_TIMEOUT).await?;
    Ok(folder)
}

/// Waits until gossip has delivered the move and the recipient's partial copy.
async fn await_recipient(cluster: &Cluster, name: &str, to: &HostId) -> Result<(), String> {
    let deadline = Instant::now() + GOSSIP_TIMEOUT;
    loop {
        let (name, to) = (name.to_owned(), to.clone());
        let is_known =
            cluster.core.query(move |core| may_hand_over(&core.view(), &name, &to)).await;
        match is_known.map_err(|error| error.message)? {
            true => return Ok(()),
            false if Instant::now() > deadline => {
                return Err("the host knows of no such move".to_owned());
            }
            false => sleep(POLL_INTERVAL).await,
        }
    }
}
