//! Runs one session after the other for a service of this host: relays its log, makes its commits wait, and releases them.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::relay::{self, End};
use super::server::{Container, ScriptError};
use super::shared::{POLL_INTERVAL, STAGE_INTERVAL, lock, record_asynchronous, report, until};
use crate::cluster::Cluster;
use muster_logic::core::{Core, SyncEvent};
use muster_logic::volumes::standby::sync::{Candidate, candidates};
use muster_model::{ContainerState, Database, HostId, SyncNote, SyncSession, SyncStage};
use muster_postgres::server::{self, Server};

/// Time for the standby host to start a receiver.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a server to apply new settings.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which the settings are checked again.
const REVIEW_INTERVAL: Duration = Duration::from_secs(15);
/// Interval at which an open session looks for its end.
const END_INTERVAL: Duration = Duration::from_millis(250);
/// Longest pause between attempts. Each one may cost a checkpoint and an update of the copy.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Time after which a container without a server counts as a client or tool. Entrypoints do other things first.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs until a service no longer has `sync`.
pub(super) async fn run(cluster: &Cluster, name: &str) {
    if let Some(left) = session(cluster, name).await {
        finish(cluster, name, &left, SyncNote::Interrupted("its agent has restarted".to_owned()))
            .await;
    }
    let (mut tried, mut due, mut backoff) =
        (None::<Candidate>, Some(Instant::now()), POLL_INTERVAL);
    let mut started = Instant::now();
    loop {
        let (key, now) = (name.to_owned(), cluster.core.now().wall);
        let read = move |core: &Core| {
            candidates(&core.view(), &core.machine().seen().containers, now).remove(&key)
        };
        let Ok(Some(candidate)) = cluster.core.query(read).await else { return };
        if tried.as_ref().is_none_or(|tried| tried.run != candidate.run) {
            started = Instant::now();
        }
        if tried.as_ref() != Some(&candidate) {
            (due, backoff) = (Some(Instant::now()), POLL_INTERVAL);
        }
        if due.is_some_and(|due| due <= Instant::now()) && !cluster.sync.stopping.is_cancelled() {
            let began = Instant::now();
            attempt(cluster, name, &candidate, started.elapsed() < START_TIMEOUT).await;
            backoff = if began.elapsed() > BACKOFF_MAX { POLL_INTERVAL } else { backoff };
            due = candidate.run.is_some().then(|| Instant::now() + backoff);
            (tried, backoff) = (Some(candidate), BACKOFF_MAX.min(backoff * 3 / 2));
        }
        cluster.core.pause_or_poll(POLL_INTERVAL, due.is_some()).await;
    }
}

async fn session(cluster: &Cluster, name: &str) -> Option<SyncSession> {
    let name = name.to_owned();
    cluster.core.query(move |core| core.sync()?.ledger.sessions.get(&name).cloned()).await.ok()?
}

/// Runs a session, or reports why there is none. An entrypoint may start a server at any later time.
async fn attempt(cluster: &Cluster, name: &str, candidate: &Candidate, is_new: bool) {
    let Some((id, _)) = candidate.run.clone() else { return };
    let mut container = Container { cluster, id, owner: None };
    let owner = retry(|| container.owner()).await;
    let is_other = matches!(owner, Ok(None));
    let described = match owner {
        Ok(None) => Err(ScriptError::NoServer),
        Ok(owner) => {
            container.owner = owner;
            retry(|| container.describe()).await
        }
        Err(error) => Err(error),
    };
    let examined = match described {
        Ok(server) => examine(&container, server, candidate).await,
        Err(ScriptError::NoServer) if !candidate.expects_server && (is_other || !is_new) => {
            Err(SyncNote::NotPostgres)
        }
        // It is not known yet whether the container runs PostgreSQL.
        Err(ScriptError::NoServer | ScriptError::NotRun(_)) if is_new => return,
        Err(ScriptError::NotRun(_)) if !candidate.expects_server => return,
        Err(error) => Err(error.into()),
    };
    let (event, server) = match examined {
        Ok((standby, database, server)) => {
            (SyncEvent::Begin(name.to_owned(), standby, database), Some(server))
        }
        Err(note) => {
            (SyncEvent::Noted(name.to_owned(), container.unless_stopped(note).await), None)
        }
    };
    if let Err(reason) = report(&cluster.core, event).await {
        tracing::warn!(database = name, reason, "cannot store a session");
    }
    if let Some((server, session)) = server.zip(session(cluster, name).await) {
        replicate(&container, name, &session, &server).await;
    }
}

/// Returns the standby for a server, and what a session has to know about it.
async fn examine(
    container: &Container<'_>,
    server: Server,
    candidate: &Candidate,
) -> Result<(HostId, Database, Server), SyncNote> {
    if let Some(stale) = server.session {
        retry(|| container.run(server::release(stale))).await?;
    }
    if let Some(reason) = server.obstacle {
        return Err(SyncNote::Declined(reason));
    }
    let (volume, path) = container.locate(&server, &candidate.mounts).await?;
    let database = Database {
        container: container.id.clone(),
        image: candidate.image.clone(),
        role: server.role.clone(),
        owner: container.owner.clone().unwrap_or_default(),
        volume,
        path,
    };
    Ok((candidate.standbys.clone()?.remove(0), database, server))
}

/// Runs a session to its end.
async fn replicate(container: &Container<'_>, name: &str, session: &SyncSession, server: &Server) {
    let (cluster, id) = (container.cluster, session.id);
    let (expected, link) = oneshot::channel();
    lock(&cluster.sync.awaited).insert((session.standby.clone(), id), expected);
    let (connected, is_connected) = oneshot::channel();
    let relay = async {
        let standby = session.standby.clone();
        let host = cluster.core.query(move |core| core.view().host_name(&standby)).await;
        let behind = |what| SyncNote::Behind(format!("`{}` {what}", host.unwrap_or_default()));
        let Ok(Ok(link)) = timeout(CONNECT_TIMEOUT, link).await else {
            return behind("has not connected");
        };
        let socket = match container.connect(server).await {
            Ok(socket) => socket,
            Err(note) => return container.unless_stopped(note).await,
        };
        _ = connected.send(());
        if relay::for_server(cluster, socket, link).await == End::Closed {
            return SyncNote::Interrupted("the server has stopped sending its log".to_owned());
        }
        // Nobody listens unless services are paused.
        _ = cluster.sync.silent.send(session.standby.clone());
        behind("has stopped receiving its log")
    };
    let mut relay = pin!(relay.fuse());
    // Held while the settings are written, so that they are not written after their removal.
    let writing = Mutex::new(());
    let mut hold = Box::pin(async {
        if is_connected.await.is_err() {
            std::future::pending::<()>().await;
        }
        let Err(note) = hold(container, (name, id), server, &writing).await;
        container.unless_stopped(note).await
    });
    let key = name.to_owned();
    let has_ended = move |core: &Core| !stage(core, &key, id).is_some_and(SyncStage::is_open);
    let note = tokio::select! {
        note = &mut relay => note,
        note = &mut hold => note,
        () = cluster.sync.stopping.cancelled() => SyncNote::Interrupted("its agent has restarted".to_owned()),
        // The core has its own reason.
        () = until(&cluster.core, END_INTERVAL, has_ended) => SyncNote::Interrupted(String::new()),
    };
    lock(&cluster.sync.awaited).remove(&(session.standby.clone(), id));
    let end = async {
        if writing.try_lock().is_err() {
            tokio::select! { _ = &mut hold => {}, _ = writing.lock() => {} }
        }
        drop(hold);
        finish(cluster, name, session, note).await;
    };
    // Commits go on through a standby that still works.
    let keep_relaying = async {
        if !futures_util::future::FusedFuture::is_terminated(&relay) {
            relay.await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! { () = end => {}, () = keep_relaying => {} }
}

fn stage(core: &Core, name: &str, id: u64) -> Option<SyncStage> {
    core.sync()?.ledger.stage(name, id)
}

/// Makes commits wait for the standby, and reports that they do. Returns once they may no longer wait.
async fn hold(
    container: &Container<'_>,
    (name, id): (&str, u64),
    server: &Server,
    writing: &Mutex<()>,
) -> Result<Infallible, SyncNote> {
    let write = async || {
        let _guard = writing.lock().await;
        container.run(server::hold(server, id)).await
    };
    retry(write).await?;
    let deadline = Instant::now() + RELOAD_TIMEOUT;
    while let Err(note) = review(retry(|| container.describe()).await?, id) {
        if Instant::now() > deadline {
            return Err(note);
        }
        sleep(END_INTERVAL).await;
    }
    retry(|| container.run(server::settle())).await?;
    let waiting = SyncEvent::Waiting(name.to_owned(), id);
    report(&container.cluster.core, waiting).await.map_err(SyncNote::Behind)?;
    tracing::info!(database = name, session = id, "commits wait for the standby");
    loop {
        sleep(REVIEW_INTERVAL).await;
        // A server that has no connection to spare is no reason to give up its protection.
        if let Ok(server) = container.describe().await {
            review(server, id)?;
        }
    }
}

/// Repeats a script while Docker does not run it. Each copy and backup pauses the container.
async fn retry<T, F>(script: impl Fn() -> F) -> Result<T, ScriptError>
where
    F: Future<Output = Result<T, ScriptError>>,
{
    let deadline = Instant::now() + RELOAD_TIMEOUT;
    loop {
        match script().await {
            Err(ScriptError::NotRun(_)) if Instant::now() < deadline => sleep(END_INTERVAL).await,
            result => return result,
        }
    }
}

/// Checks that the commits of a server wait for the standby of a session.
fn review(server: Server, id: u64) -> Result<(), SyncNote> {
    let ignored = "it ignores `synchronous_standby_names` in its `postgresql.conf`; include that file in \
                   its `config_file`, and remove the option from `command` and `ALTER SYSTEM`";
    match server.obstacle.or((server.session != Some(id)).then(|| ignored.to_owned())) {
        Some(reason) => Err(SyncNote::Declined(reason)),
        None if server.is_streaming => Ok(()),
        None => Err(SyncNote::Behind("the standby does not stream its log".to_owned())),
    }
}

/// Ends a session, and releases the commits once other hosts have recorded the end.
async fn finish(cluster: &Cluster, name: &str, session: &SyncSession, note: SyncNote) {
    let (core, id, key) = (&cluster.core, session.id, name.to_owned());
    while report(core, SyncEvent::End(key.clone(), id, note.clone())).await.is_err() {
        sleep(END_INTERVAL).await;
    }
    cluster.sync.ending.notify_one();
    // The core may have ended the session first, for a reason of its own.
    let database = key.clone();
    let stored = core.query(move |core| core.sync()?.notes.get(&database).cloned()).await;
    let note = stored.ok().flatten().unwrap_or(note);
    tracing::info!(database = name, session = id, ?note, "ending synchronous replication");
    let ending = key.clone();
    let has_ended =
        move |core: &Core| stage(core, &ending, id).is_none_or(|it| it == SyncStage::Ended);
    until(core, STAGE_INTERVAL, has_ended).await;
    let Database { container, owner, volume, .. } = session.database.clone();
    let container = Container { cluster, id: container, owner: Some(owner) };
    let may_release = move |core: &Core| core.may_release(&key);
    // The settings do not outlive a run of the container.
    let is_gone = |all: Vec<muster_model::Container>| {
        let mut own = all.iter().filter(|it| it.id == container.id);
        !own.any(|it| matches!(it.state, ContainerState::Running | ContainerState::Paused))
    };
    // Do not release commits on a server that is stopping: the standby's log would no longer be complete.
    let is_stopping = async || {
        cluster.has_lost(&volume).await
            || matches!(note, SyncNote::Interrupted(_)) && container.probe().await.is_err()
    };
    while !(core.query(may_release.clone()).await == Ok(true)
        && !is_stopping().await
        && record_asynchronous(core, name.to_owned()).await.is_ok()
        && container.run(server::release(id)).await.is_ok()
        || cluster.engine.containers().await.is_ok_and(is_gone))
    {
        sleep(END_INTERVAL).await;
    }
    tracing::info!(database = name, session = id, "commits no longer wait for the standby");
    _ = report(core, SyncEvent::Released(name.to_owned(), id)).await;
}
