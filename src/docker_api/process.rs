//! The main loop of the process. It ends when no container needs it, or a newer process has taken over.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

use crate::listeners::{Listeners, SUCCESSION_SOCKET};
use crate::paths::{Paths, VARIABLE, binary_id};
use crate::peers::accept;
use crate::store::Store;
use muster_model::catalog::Catalog;

/// Interval between attempts to fetch missing details, and checks of whether the process is still needed.
const RESYNC_INTERVAL: Duration = Duration::from_secs(5);
/// Time for open requests after a successor has the sockets.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

type Update = (Catalog, oneshot::Sender<io::Result<()>>);

enum Trigger {
    Update(Update),
    Successor(UnixStream),
    Resync,
}

/// Runs the process. Its standard input is the control socket.
///
/// # Errors
///
/// If no agent has started it, or it cannot open its own sockets.
pub fn run() -> io::Result<()> {
    let paths = std::env::var(VARIABLE)
        .map_err(|_| io::Error::other("only the agent runs this command"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(serde_json::from_str(&paths)?))
}

async fn serve(paths: Paths) -> io::Result<()> {
    let control = UnixListener::from_std(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    let (updates, mut inbox) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            tokio::spawn(read_catalogs(accept(&control).await, updates.clone()));
        }
    });
    let store = Arc::new(Store::new(paths.clone()));
    // The old process serves until this one can.
    let Some((mut catalog, reply)) = inbox.recv().await else { return Ok(()) };
    store.update(&catalog).await;
    let mut listeners = Listeners::take_over(Arc::clone(&store));
    let successors = UnixListener::from_std(paths.bind(SUCCESSION_SOCKET)?)?;
    // The agent may have stopped.
    _ = reply.send(listeners.open(&catalog.sockets).await);
    let mut resync = tokio::time::interval(RESYNC_INTERVAL);
    resync.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let trigger = tokio::select! {
            Some(update) = inbox.recv() => Trigger::Update(update),
            successor = accept(&successors) => Trigger::Successor(successor),
            _ = resync.tick() => Trigger::Resync,
        };
        match trigger {
            Trigger::Update((next, reply)) => {
                catalog = next;
                store.update(&catalog).await;
                _ = reply.send(listeners.open(&catalog.sockets).await);
            }
            Trigger::Successor(successor) => {
                listeners.pass_sockets(successor)?;
                tokio::time::sleep(GRACE_PERIOD).await;
                return Ok(());
            }
            Trigger::Resync if catalog.sockets.is_empty() && listeners.are_unused().await => {
                return Ok(());
            }
            Trigger::Resync => store.update(&catalog).await,
        }
    }
}

async fn read_catalogs(mut agent: UnixStream, updates: mpsc::Sender<Update>) -> io::Result<()> {
    let (reader, mut writer) = agent.split();
    writer.write_all(format!("{}\n", binary_id()?).as_bytes()).await?;
    let mut lines = BufReader::new(reader).lines();
    while let Some(line) = lines.next_line().await? {
        let (reply, result) = oneshot::channel();
        updates.send((serde_json::from_str(&line)?, reply)).await.map_err(io::Error::other)?;
        let error = result.await.map_err(io::Error::other)?.err().map(|error| error.to_string());
        writer.write_all(format!("{}\n", error.unwrap_or_default()).as_bytes()).await?;
    }
    Ok(())
}
