//! Streams the output of this host's containers line by line, across restarts of containers and Docker. The [`Archive`]
//! keeps the output of removed containers.

mod mask;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};

pub(crate) use self::mask::{Masks, mask_message, mask_output};
use crate::cluster::Cluster;
use crate::containers::observer::ObserverHandle;
use crate::event_loop::core_handle::CoreHandle;
use crate::rpc::write_line;
use muster_api::{ApiError, Grep, LogLine, LogsQuery, LogsReader, Previous};
use muster_docker::dynamic::Engine;
use muster_logic::core::Core;
use muster_model::{AppName, Container, ReplicaId};
use muster_monitoring::logs::archive::Archive;
pub(crate) use muster_monitoring::logs::container::QUEUE_SIZE;
use muster_monitoring::logs::container::{POLL_INTERVAL, Reader, short_id};
use muster_monitoring::logs::{access, previous};
use muster_runtime::supervisor::Supervisor;

/// Streams the requested lines of this host's containers, or of its access logs.
///
/// # Errors
///
/// If the pattern is invalid.
pub(crate) fn local(
    cluster: &Cluster,
    query: LogsQuery,
) -> Result<mpsc::Receiver<LogLine>, ApiError> {
    let grep = Grep::of(&query).map_err(ApiError::user)?;
    let all = match query.access {
        None => stream_apps(cluster, [query.app.clone()].into(), query),
        Some(form) => {
            let (lines, inbox) = mpsc::channel(QUEUE_SIZE);
            let (files, host) = (cluster.ingress.logs(), cluster.settings.name.clone());
            let read = access::read(files, (query, form), host, lines);
            cluster.supervisor.spawn_until_stop("access log", read);
            inbox
        }
    };
    let Some(grep) = grep else { return Ok(all) };
    Ok(filter(cluster, "grep", all, move |line| grep.matches(line)))
}

/// Streams the logs of `apps`, or of all apps if it is empty. Ignores `query.app`.
pub(crate) fn stream_apps(
    cluster: &Cluster,
    apps: BTreeSet<AppName>,
    query: LogsQuery,
) -> mpsc::Receiver<LogLine> {
    let ((lines, unmasked), (masks, current)) =
        (mpsc::channel(QUEUE_SIZE), watch::channel(Masks::default()));
    let follower = Follower {
        masks,
        engine: Arc::clone(&cluster.engine),
        core: cluster.core.clone(),
        observer: cluster.observer.clone(),
        archive: cluster.archive.clone(),
        host: cluster.settings.name.clone(),
        apps,
        query,
        lines,
        supervisor: cluster.supervisor.clone(),
    };
    cluster.supervisor.spawn_until_stop("logs", follower.run());
    filter(cluster, "log masks", unmasked, move |line| {
        current.borrow().apply(line);
        true
    })
}

/// Passes on the lines for which `keep` returns true. `keep` may change them.
fn filter(
    cluster: &Cluster,
    name: &'static str,
    mut all: mpsc::Receiver<LogLine>,
    keep: impl Fn(&mut LogLine) -> bool + Send + 'static,
) -> mpsc::Receiver<LogLine> {
    let (kept, inbox) = mpsc::channel(QUEUE_SIZE);
    cluster.supervisor.spawn_until_stop(name, async move {
        // Both branches are cancel-safe.
        while let Some(mut line) = tokio::select! {
            line = all.recv() => line,
            () = kept.closed() => None,
        } {
            if keep(&mut line) && kept.send(line).await.is_err() {
                return;
            }
        }
    });
    inbox
}

/// Returns the short ids of all containers whose output this host has.
///
/// # Errors
///
/// If the agent is stopping, or does not know its containers.
pub(crate) async fn containers(cluster: &Cluster) -> Result<BTreeSet<String>, ApiError> {
    if !cluster.observer.await_containers(&cluster.core).await {
        return Err(ApiError::cluster("Docker does not respond"));
    }
    let existing = cluster.core.query(existing).await?;
    let existing = existing.iter().map(|container| short_id(&container.id).to_owned());
    let removed = cluster.archive.parts().await.into_iter().map(|part| part.container);
    Ok(existing.chain(removed).collect())
}

fn existing(core: &Core) -> Vec<Container> {
    let seen = core.machine().seen();
    seen.containers.iter().chain(&seen.steps).cloned().collect()
}

struct Follower {
    engine: Arc<dyn Engine>,
    core: CoreHandle,
    observer: ObserverHandle,
    archive: Archive,
    host: String,
    apps: BTreeSet<AppName>,
    query: LogsQuery,
    lines: mpsc::Sender<LogLine>,
    masks: watch::Sender<Masks>,
    supervisor: Supervisor,
}

impl Follower {
    /// Reads existing lines and, with `follow`, new lines, including lines of containers created later.
    async fn run(self) {
        let mut reading = BTreeSet::new();
        let seen = watch::Sender::new(Vec::new());
        let mut first = true;
        // Ignore the result: the archive can be read without the engine.
        self.observer.await_containers(&self.core).await;
        loop {
            let Ok(mut containers) = self.core.query(existing).await else { return };
            containers.retain(|container| self.matches_query(&container.replica));
            let new = containers.iter().filter(|container| !reading.contains(&container.id));
            if !self.learn_masks(new.map(|container| container.replica.app.clone()).collect()).await
            {
                return;
            }
            if first && !self.read_previous(&containers).await {
                return;
            }
            reading.retain(|id| containers.iter().any(|container| container.id == *id));
            seen.send_replace(containers.clone());
            for container in containers {
                if reading.insert(container.id.clone()) {
                    self.read(container, seen.subscribe(), first);
                }
            }
            first = false;
            if !self.query.follow {
                return;
            }
            tokio::select! {
                () = self.lines.closed() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Sends the lines of removed containers if they are requested. Returns whether to continue with the `existing`.
    async fn read_previous(&self, existing: &[Container]) -> bool {
        if self.query.previous == Previous::No {
            return true;
        }
        let mut parts = self.archive.parts().await;
        // Output is saved shortly before its container is removed.
        let exists = |id: &str| existing.iter().any(|container| short_id(&container.id) == id);
        let is_also = self.query.previous == Previous::Also;
        parts.retain(|part| {
            self.matches_query(&part.replica) && !(is_also && exists(&part.container))
        });
        self.learn_masks(parts.iter().map(|part| part.replica.app.clone()).collect()).await
            && previous::read(parts, &self.query, &self.host, &self.lines).await.is_ok()
            && is_also
    }

    /// Looks up the secrets of apps before their output is read. Returns false if the agent is stopping.
    async fn learn_masks(&self, apps: BTreeSet<AppName>) -> bool {
        if apps.is_empty() {
            return true;
        }
        let found = self.core.query(move |core| Masks::of(core, apps)).await;
        found.map(|found| self.masks.send_modify(|masks| masks.update(found))).is_ok()
    }

    fn matches_query(&self, replica: &ReplicaId) -> bool {
        let LogsQuery { services, index, .. } = &self.query;
        (self.apps.is_empty() || self.apps.contains(&replica.app))
            && (services.is_empty() || services.contains(&replica.service))
            && index.is_none_or(|index| replica.index == index)
    }

    fn read(&self, container: Container, seen: watch::Receiver<Vec<Container>>, first: bool) {
        // Containers that appear while following are read from the start.
        let tail = self.query.tail.filter(|_| first);
        let resume = self.query.resume.get_key_value(short_id(&container.id));
        let resume = resume.into_iter().map(|(id, from)| (id.clone(), *from)).collect();
        let query = LogsQuery { tail, resume, ..self.query.clone() };
        let reader = Reader {
            engine: Arc::clone(&self.engine),
            container,
            host: self.host.clone(),
            reader: LogsReader::new(query, self.core.now().wall.0),
            lines: self.lines.clone(),
        };
        let now =
            move |id: &str| seen.borrow().iter().find(|container| container.id == id).cloned();
        self.supervisor.spawn_until_stop("log", reader.run(now));
    }
}

/// Sends this host's lines to another host as JSON lines.
pub(crate) async fn serve(mut lines: mpsc::Receiver<LogLine>, mut to: impl AsyncWrite + Unpin) {
    while let Some(line) = lines.recv().await {
        if write_line(&mut to, &line).await.is_err() {
            return;
        }
    }
    // The reader may have disconnected.
    let _ = to.shutdown().await;
}

/// Masks the secrets in the output of failed health checks.
pub(crate) async fn mask_checks(core: &CoreHandle, containers: &mut [Container]) {
    for Container { check, replica, .. } in containers {
        if let Some(failure) = check.as_mut().and_then(|check| check.failure.as_mut()) {
            let output = std::mem::take(&mut failure.output);
            failure.output = mask_message(core, replica.app.clone(), output).await;
        }
    }
}
