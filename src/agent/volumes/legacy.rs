//! Source side of a legacy move: an older target requests each volume once its plan pins the data to that target.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, commit};
use crate::cluster::Cluster;
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::volumes::handover::{may_hand_over, other_recipient};
use muster_model::HostId;
use muster_storage::start_gate::{STOP_TIMEOUT, await_release};

/// Maximum wait for the plan of a move, and for the recipient's list of volumes. The recipient retries.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(3);

/// Records the handover of a volume, and returns once no container uses it.
pub(super) async fn hand_over(cluster: &Cluster, name: &str, to: HostId) -> Result<(), String> {
    let storage = &cluster.storage;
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
    await_release(storage, name, STOP_TIMEOUT).await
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
