//! Receives the log of another host's session with `pg_receivewal` from the service's image.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::UnixListener;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::shared::{POLL_INTERVAL, lock, report, until};
use super::{relay, scrub};
use crate::cluster::Cluster;
use crate::containers::tool::{Tool, ToolContainer};
use crate::rpc::{StreamHeader, encode};
use muster_docker::ExecOutput;
use muster_logic::core::{Core, SyncEvent};
use muster_logic::volumes::standby::sync::{Incoming, failure, incoming};
use muster_model::{
    ContainerSpec, HealthSpec, HostId, Liveness, LogEnd, Mount, MountSource, PullPolicy, Resources,
    SyncSession, SyncStage,
};
use muster_postgres::{Folder, stream};
use muster_storage::copies::{CopyLocation, blocking};
use muster_storage::logs::RECEIVER_ID;

pub(super) const TOOL: Tool = Tool { app: "muster.sync", name: "wal" };

/// Where the container has the folder of the log.
const FOLDER: &str = "/muster-wal";
/// Size of a log at which its copy is updated early. This limit bounds the disk space, and the time for a replay.
const LONG_LOG: u64 = 512 << 20;
/// Least time between early updates.
const UPDATE_INTERVAL_MIN: Duration = Duration::from_secs(20);
/// How often to record the confirmed position. Every change causes gossip traffic.
const RECORD_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of bytes of an error message.
const MESSAGE_MAX: usize = 300;
const FULL: &str = "its disk is almost full";

/// Runs until a session is over, or its host has failed.
pub(super) async fn run(cluster: &Cluster, from: &HostId, id: u64) {
    let host = from.clone();
    let find = move |core: &Core| {
        let view = core.view();
        let found = incoming(&view).into_iter().find(|it| it.from == host && it.session.id == id);
        let has_failed = failure(&view, view.me, (&host, id)).is_some();
        found.map(|it| (it, has_failed))
    };
    let Ok(Some((order, false))) = cluster.core.query(find.clone()).await else { return };
    let is_over = move |core: &Core| find(core).is_none();
    let mut log = None;
    let received = receive(cluster, &order, &mut log, until(&cluster.core, POLL_INTERVAL, is_over));
    if let Err(reason) = received.await {
        give_up(cluster, &order, reason).await;
    }
    let Some(folder) = log else { return };
    lock(&cluster.sync.active).remove(&folder);
    // The next update deletes the log, but needs room for that. While the database's host is down, the log may be all
    // there is.
    let host = from.clone();
    let is_alive = cluster.core.query(move |core| core.view().liveness(&host) == Liveness::Alive);
    if is_alive.await == Ok(true) {
        let free = move || match stream::survey(&folder)?.is_full {
            true => std::fs::remove_dir_all(folder),
            false => Ok(()),
        };
        _ = blocking(free).await;
    }
}

/// Stores how far a log has been confirmed. Ignores failures, because a state disk that is full must not cost the database
/// its standby.
async fn record_end(cluster: &Cluster, order: &Incoming, confirmed: &AtomicU64, is_final: bool) {
    let (from, session, position) =
        (order.from.clone(), order.session.id, confirmed.load(Ordering::SeqCst));
    let end = LogEnd { from, session, position, is_final };
    _ = report(&cluster.core, SyncEvent::Received(end)).await;
}

/// Asks the other host to end its session.
async fn give_up(cluster: &Cluster, order: &Incoming, reason: String) {
    let (from, id) = (order.from.clone(), order.session.id);
    tracing::info!(%from, session = id, reason, "cannot receive the log of PostgreSQL any longer");
    // Without the record, the other host notices the silence.
    _ = report(&cluster.core, SyncEvent::Failed(from, id, reason)).await;
}

/// Receives a log until `end`, and sets `log` to its folder. Fails if that cannot begin.
async fn receive(
    cluster: &Cluster,
    order: &Incoming,
    log: &mut Option<PathBuf>,
    end: impl Future<Output = ()>,
) -> Result<(), String> {
    let SyncSession { id, stage, database, .. } = &order.session;
    if *stage != SyncStage::Connecting {
        // The connection is gone, so the database's host ends the session. If that host has failed as well, the log is
        // complete.
        end.await;
        return Ok(());
    }
    let copy = order.copy.as_deref().ok_or("it has no copy")?;
    let location = CopyLocation::find(&cluster.storage, copy).await?.ok_or("it has no copy")?;
    let (from, id) = (order.from.clone(), *id);
    lock(&cluster.sync.active).insert(log.insert(location.log(&from, id)).clone());
    let at = location.clone();
    let (folder, listener) = blocking(move || listen(at.create_log(&from, id)?)).await?;
    let listener = UnixListener::from_std(listener).map_err(|error| error.to_string())?;
    cluster.fetch_image(&database.image, PullPolicy::Missing).await?;
    let image = cluster.engine.image(&database.image).await.map_err(|error| error.sentence())?;
    let spec = spec(&order.session, &folder, image.map(|it| it.volumes).unwrap_or_default());
    let started = TOOL.start(cluster, spec, BTreeMap::new()).await;
    let mut container = started.map_err(|error| error.sentence())?;
    let confirmed = Arc::new(AtomicU64::new(0));
    let disconnected = CancellationToken::new();
    let relay = async {
        let mut connection =
            std::pin::pin!(connect(cluster, order, &listener, Arc::clone(&confirmed)));
        let result = loop {
            match timeout(RECORD_INTERVAL, &mut connection).await {
                Ok(result) => break result,
                Err(_) => record_end(cluster, order, &confirmed, false).await,
            }
        };
        disconnected.cancel();
        if let Err(reason) = result {
            tracing::debug!(reason, "the log of PostgreSQL has ended");
        }
        // Record this now: if the database's disk has failed, a takeover can start before the session ends.
        record_end(cluster, order, &confirmed, true).await;
    };
    let problem = async {
        // Once the connection has ended, a takeover may change the copy, and checks the log itself.
        let damage = scrub::run(cluster, (copy, &location), order, &confirmed);
        let damage = disconnected.run_until_cancelled(damage);
        // Commits go on until the other host has released them.
        tokio::select! {
            Some(reason) = damage => give_up(cluster, order, reason).await,
            Err(reason) = watch(cluster, copy, &folder) => give_up(cluster, order, reason).await,
            () = cluster.sync.stopping.cancelled() => {
                _ = report(&cluster.core, SyncEvent::Leaving(order.from.clone(), id)).await;
            }
        }
    };
    let exit = async {
        // A lost connection says nothing against the log: its host may just have failed.
        if let Some(reason) = refusal(&mut container).await {
            give_up(cluster, order, reason).await;
        }
    };
    let work = async {
        tokio::join!(relay, problem, exit);
        std::future::pending::<()>().await;
    };
    tokio::select! { () = work => {}, () = end => {} }
    record_end(cluster, order, &confirmed, true).await;
    tracing::info!(from = %order.from, session = id, "recorded the end of a log");
    if let Err(error) = container.remove().await {
        tracing::warn!(%error, "cannot remove the container of a receiver");
    }
    Ok(())
}

/// Creates the socket to which the receiver connects.
fn listen(folder: PathBuf) -> std::io::Result<(PathBuf, std::os::unix::net::UnixListener)> {
    if stream::survey(&folder)?.is_full {
        return Err(std::io::Error::other(FULL));
    }
    // The folder's own path is too long for a socket.
    let open = Folder::open(&folder)?;
    let path = open.path().join(stream::SOCKET);
    let listener = std::os::unix::net::UnixListener::bind(&path)?;
    std::os::unix::fs::lchown(path, Some(RECEIVER_ID), Some(RECEIVER_ID))?;
    listener.set_nonblocking(true).map(|()| (folder, listener))
}

/// Connects the receiver to the agent of the server's host.
async fn connect(
    cluster: &Cluster,
    order: &Incoming,
    listener: &UnixListener,
    confirmed: Arc<AtomicU64>,
) -> Result<(), String> {
    let socket = listener.accept().await.and_then(|(socket, _)| socket.into_std());
    let socket = socket.map_err(|error| error.to_string())?;
    let from = order.from.clone();
    let address = cluster.core.query(move |core| core.membership().address(&from)).await;
    let address = address.ok().flatten().ok_or("the host is not a member")?;
    let header = encode(&StreamHeader::Wal { session: order.session.id });
    let opened = cluster.transport.open(&order.from, address, header).await;
    let link = opened.map_err(|error| error.to_string())?;
    relay::for_receiver(cluster, socket, link, confirmed).await.map_err(|error| error.to_string())
}

/// Watches the size of a log. Returns why it must not grow.
async fn watch(cluster: &Cluster, copy: &str, folder: &Path) -> Result<Infallible, String> {
    let mut asked = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let path = folder.to_owned();
        let survey = blocking(move || stream::survey(&path)).await;
        let survey = survey.map_err(|error| format!("cannot read the log: {error}"))?;
        if survey.is_full {
            return Err(FULL.to_owned());
        }
        if survey.size > LONG_LOG && asked.elapsed() > UPDATE_INTERVAL_MIN {
            lock(&cluster.sync.long).insert(copy.to_owned());
            asked = Instant::now();
        }
    }
}

/// Waits for the receiver to exit. Returns its error if it could not connect.
async fn refusal(container: &mut ToolContainer<'_>) -> Option<String> {
    let mut errors = Vec::new();
    while let Some(Ok(output)) = container.read().await {
        if let ExecOutput::Errors(bytes) = output {
            errors.extend(bytes.iter().take(MESSAGE_MAX.saturating_sub(errors.len())));
        }
    }
    let errors = String::from_utf8_lossy(&errors);
    let first = errors.lines().next()?;
    first.contains("FATAL").then(|| first.to_owned())
}

/// Returns a container that can do nothing but write to one folder. The image may be a member's, and declares
/// `volumes`, which Docker would create.
fn spec(session: &SyncSession, folder: &Path, volumes: BTreeSet<String>) -> ContainerSpec {
    let strings = |word: &str| vec![word.to_owned()];
    let source = MountSource::Bind {
        path: folder.to_string_lossy().into_owned(),
        create: false,
        propagation: None,
        recursive: None,
        selinux: None,
    };
    let tmpfs = MountSource::Tmpfs { size: None, mode: None, options: Vec::new() };
    let empty = |target| Mount { target, read_only: true, source: tmpfs.clone() };
    let log = Mount { target: FOLDER.to_owned(), read_only: false, source };
    ContainerSpec {
        image: session.database.image.clone(),
        entrypoint: Some(stream::command(FOLDER, &session.database.role, session.id)),
        command: Some(Vec::new()),
        environment: [("LC_ALL".to_owned(), "C".to_owned())].into(),
        user: Some(format!("{RECEIVER_ID}:{RECEIVER_ID}")),
        mounts: volumes.into_iter().map(empty).chain([log]).collect(),
        health: Some(HealthSpec { test: Some(strings("NONE")), ..HealthSpec::default() }),
        resources: Resources {
            memory_limit: Some(256 << 20),
            pids_limit: Some(16),
            ..Resources::default()
        },
        read_only: true,
        cap_drop: strings("ALL"),
        security_opt: [strings("no-new-privileges"), strings("label=disable")].concat(),
        stdin_open: true,
        stdin_once: true,
        network_mode: Some("none".to_owned()),
        userns: Some("host".to_owned()),
        logging: Some(("none".to_owned(), BTreeMap::new())),
        ..ContainerSpec::default()
    }
}
