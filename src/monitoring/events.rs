//! Events of this host, kept in memory for a while, and merged with those of other hosts. Lost when the agent stops.

mod watcher;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{broadcast, mpsc};
use tokio::time::Instant;

use self::watcher::Watcher;
use super::spans;
use muster_api::{ApiError, ClusterEvent, ClusterEventKind, EventsQuery, FollowItem, HostNote};
use muster_logic::core::Core;
use muster_model::WallSeconds;

/// Number of events to keep: a busy day of a small cluster, in about 300 KB.
const HISTORY_SIZE: usize = 1_000;
/// Events buffered for a follower. One that falls further behind reads from the kept events.
const LAG_MAX: usize = 512;
/// Capacity of the channel to a reader.
pub const QUEUE_SIZE: usize = 256;
/// Timeout for a host's past events, after which the others are shown without them.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(3);

/// Events of this host. Clones share the same list.
#[derive(Debug, Clone)]
pub struct Events {
    buffer: Arc<Mutex<EventBuffer>>,
    live: broadcast::Sender<(u64, ClusterEvent)>,
}

/// The latest events, oldest first, numbered from 0.
#[derive(Debug, Default)]
struct EventBuffer {
    events: VecDeque<ClusterEvent>,
    /// Number of the next event.
    next: u64,
}

/// Past events, and a receiver for new ones, without a gap in between.
struct Subscription {
    /// Each with its number.
    history: Vec<(u64, ClusterEvent)>,
    live: broadcast::Receiver<(u64, ClusterEvent)>,
}

/// An item from one of several hosts.
pub enum Item {
    /// An event.
    Event(ClusterEvent),
    /// All past events were sent.
    CaughtUp,
    /// A host is missing or back.
    Host(HostNote),
}

impl From<HostNote> for Item {
    fn from(note: HostNote) -> Self {
        Self::Host(note)
    }
}

/// Records events of the core.
#[derive(Debug)]
pub struct Reporter {
    watcher: Watcher,
    events: Events,
}

impl Default for Events {
    fn default() -> Self {
        let (live, _) = broadcast::channel(LAG_MAX);
        Self { buffer: Arc::default(), live }
    }
}

impl Events {
    /// Returns the recorder for the core.
    pub fn reporter(&self) -> Reporter {
        Reporter { watcher: Watcher::default(), events: self.clone() }
    }

    /// Adds an event that does not follow from the core's state.
    pub fn report(&self, event: ClusterEvent) {
        self.add(vec![event]);
    }

    fn add(&self, events: Vec<ClusterEvent>) {
        if events.is_empty() {
            return;
        }
        let mut buffer = self.buffer.lock().unwrap_or_else(PoisonError::into_inner);
        for event in events {
            if buffer.events.len() == HISTORY_SIZE {
                buffer.events.pop_front();
            }
            buffer.events.push_back(event.clone());
            // There may be no followers. Sent under the lock, so that each follower receives it exactly once.
            let _ = self.live.send((buffer.next, event));
            buffer.next += 1;
        }
    }

    /// Returns the kept events from `number` on, and a receiver for new ones.
    fn since(&self, number: u64) -> Subscription {
        let buffer = self.buffer.lock().unwrap_or_else(PoisonError::into_inner);
        let first = buffer.next - buffer.events.len() as u64;
        let history = (first..).zip(buffer.events.iter().cloned());
        let history = history.filter(|(one, _)| *one >= number).collect();
        Subscription { history, live: self.live.subscribe() }
    }
}

impl Reporter {
    /// Records the changes after the core has processed an event.
    pub fn record(&mut self, core: &Core, wall: WallSeconds) {
        let events = self.watcher.diff(core, wall);
        events.iter().for_each(|event| log_rollout_step(core, event));
        self.events.add(events);
    }
}

/// Logs the main steps of a rollout under the app's current revision. Omits the message, which may quote a container.
fn log_rollout_step(core: &Core, event: &ClusterEvent) {
    use ClusterEventKind as Kind;
    let is_step = matches!(
        event.kind,
        Kind::RolloutBegan
            | Kind::RolloutWaits
            | Kind::RolloutPaused
            | Kind::RolloutDone
            | Kind::RollbackBegan
            | Kind::RolledBack
            | Kind::ReplicaReady
            | Kind::ReplicaFailed
            | Kind::ReplicaGone
    );
    if is_step && let Some(revision) = event.app.as_ref().and_then(|app| core.state().winner(app)) {
        let _span = spans::rollout(&revision.app, revision.id()).entered();
        tracing::info!(event = ?event.kind, subject = event.subject);
    }
}

fn matches_query(query: &EventsQuery, event: &ClusterEvent) -> bool {
    query.since.is_none_or(|since| event.at >= since)
        && query.app.as_ref().is_none_or(|app| event.app.as_ref() == Some(app))
}

/// Sends the requested events to `to`, until the reader disconnects or there are no more.
pub async fn send_to(events: Events, query: EventsQuery, to: mpsc::Sender<Result<Item, ApiError>>) {
    let mut next = 0;
    let mut is_first = true;
    loop {
        let Subscription { history, mut live } = events.since(next);
        let missed = history.first().map_or(0, |(number, _)| number - next);
        if missed > 0 && !is_first {
            let message = format!("{missed} events were lost because there were too many at once");
            // The reader may have disconnected.
            let _ = to.send(Err(ApiError::cluster(message))).await;
            return;
        }
        for (number, event) in history {
            next = number + 1;
            let is_wanted = matches_query(&query, &event);
            if is_wanted && to.send(Ok(Item::Event(event))).await.is_err() {
                return;
            }
        }
        if std::mem::take(&mut is_first)
            && (to.send(Ok(Item::CaughtUp)).await.is_err() || !query.follow)
        {
            return;
        }
        loop {
            // Both branches are cancel-safe.
            let received = tokio::select! {
                () = to.closed() => return,
                received = live.recv() => received,
            };
            let event = match received {
                Ok((number, event)) => {
                    next = number + 1;
                    event
                }
                // The reader was too slow. It continues with the kept events.
                Err(broadcast::error::RecvError::Lagged(_)) => break,
                Err(broadcast::error::RecvError::Closed) => return,
            };
            let is_wanted = matches_query(&query, &event);
            if is_wanted && to.send(Ok(Item::Event(event))).await.is_err() {
                return;
            }
        }
    }
}

/// Sends events to another host as JSON lines, with `null` after the past ones. Omits events that every host observes,
/// as the requesting host reports them itself.
pub async fn serve(
    mut items: mpsc::Receiver<Result<Item, ApiError>>,
    mut to: impl AsyncWrite + Unpin,
) {
    while let Some(item) = items.recv().await {
        let line = match item {
            Ok(Item::Event(event)) if event.kind.is_seen_by_all() => continue,
            Ok(Item::Event(event)) => Some(event),
            Ok(Item::CaughtUp) => None,
            // The asking host detects missing hosts itself.
            Ok(Item::Host(_)) => continue,
            // The stream ends early, which the other side detects.
            Err(_) => return,
        };
        let json = serde_json::to_string(&line).expect("events are plain data") + "\n";
        if to.write_all(json.as_bytes()).await.is_err() {
            return;
        }
    }
    // The reader may have disconnected.
    let _ = to.shutdown().await;
}

/// Parses a line from another host. Returns `None` for an event type that this version does not know.
pub fn parse_line(line: &str) -> Option<Item> {
    match serde_json::from_str::<Option<ClusterEvent>>(line) {
        Ok(Some(event)) => Some(Item::Event(event)),
        Ok(None) => Some(Item::CaughtUp),
        Err(error) => {
            tracing::debug!(%error, "cannot parse an event from another host");
            None
        }
    }
}

/// Merges the events of `n` hosts from `from`: first past events sorted by time, then new ones as they arrive. Slow or
/// missing hosts do not delay the others.
pub async fn merge(
    n: usize,
    mut from: mpsc::Receiver<Result<Item, ApiError>>,
    to: mpsc::Sender<Result<FollowItem<ClusterEvent>, ApiError>>,
    query: &EventsQuery,
) {
    let deadline = Instant::now() + HISTORY_TIMEOUT;
    let (mut history, mut notes) = (Vec::new(), Vec::new());
    let mut n_ready = 0;
    let mut error = None;
    while n_ready < n && error.is_none() {
        match tokio::time::timeout_at(deadline, from.recv()).await {
            Ok(Some(Ok(Item::Event(event)))) => history.push(event),
            Ok(Some(Ok(Item::CaughtUp))) => n_ready += 1,
            Ok(Some(Ok(Item::Host(note)))) => {
                n_ready += usize::from(note.missing.is_some());
                notes.push(note);
            }
            Ok(Some(Err(seen))) => error = Some(seen),
            Ok(None) | Err(_) => break,
        }
    }
    // A stable sort keeps the order of events from the same host.
    history.sort_by_key(|event| event.at);
    let notes = notes.into_iter().filter(|_| query.notes).map(FollowItem::Host);
    for follow_item in notes.chain(history.into_iter().map(FollowItem::Line)) {
        if to.send(Ok(follow_item)).await.is_err() {
            return;
        }
    }
    if let Some(error) = error {
        // The reader may have disconnected.
        let _ = to.send(Err(error)).await;
        return;
    }
    if !query.follow {
        return;
    }
    loop {
        // Both branches are cancel-safe.
        let item = tokio::select! {
            () = to.closed() => return,
            item = from.recv() => item,
        };
        let follow_item = match item {
            Some(Ok(Item::Event(event))) => Ok(FollowItem::Line(event)),
            Some(Ok(Item::Host(note))) if query.notes => Ok(FollowItem::Host(note)),
            Some(Ok(Item::CaughtUp | Item::Host(_))) => continue,
            Some(Err(error)) => Err(error),
            None => return,
        };
        if to.send(follow_item).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
