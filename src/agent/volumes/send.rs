//! Sends volumes of this host to other hosts.

use std::io;
use std::path::{Path, PathBuf};

use muster_sync::Pass;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep};
use tokio_util::io::SyncIoBridge;

use super::{POLL_INTERVAL, commit};
use crate::cluster::Cluster;
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::volumes::handover::other_recipient;
use muster_model::HostId;
use muster_storage::start_gate::{STOP_TIMEOUT, await_release};
use muster_storage::{aside, blocking};
use muster_swarm::{RecvStream, SendStream};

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
    let volume = storage.volume(name).await.map_err(|error| error.sentence())?;
    let folder = volume.map(|volume| volume.folder).filter(|folder| folder.is_absolute());
    let folder = folder.ok_or_else(|| "the host has no such volume".to_owned())?;
    let Some(to) = to else { return Ok(folder) };
    await_release(storage, name, STOP_TIMEOUT).await?;
    // Data that was set aside is only read.
    if aside::list(storage)
        .await
        .map_err(|failure| failure.reason)?
        .iter()
        .any(|volume| volume.name() == name)
    {
        return Ok(folder);
    }
    // A restore must not swap the content in the middle of a handover.
    let _guard = cluster.mover.lock(name, STOP_TIMEOUT).await.map_err(|failure| failure.reason)?;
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
