//! One remote member: its send queue, its connections, and dialling.
//!
//! A peer only has a task while messages are queued. Multiple connections are normal: both sides may dial at the same
//! time, and a restarted host dials while its old connection still seems alive. Messages use the newest one. After a
//! while, both sides agree on which duplicates to close.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quinn::{Connection, ConnectionError, VarInt};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

use super::connection::{Link, LinkError};
use super::{Shared, TransportError};
use crate::codes::{DUPLICATE, is_rejection};
use muster_model::HostId;

/// Maximum number of queued messages per peer. When exceeded, the oldest is dropped.
pub const QUEUE_MAX: usize = 64;
/// Maximum number of queued bytes per peer. When exceeded, the oldest message is dropped.
pub const QUEUE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Queued messages older than this are dropped: their content is outdated, and newer ones follow.
const MESSAGE_TTL: Duration = Duration::from_secs(10);
/// Timeout for the acknowledgement of a message.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Backoff between connection attempts: starts at the first and doubles up to the second. The maximum limits how long a
/// host stays unreachable after it is back.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// Age at which duplicate connections are closed. Longer than a dead connection can seem alive.
const DUPLICATE_TTL: Duration = Duration::from_secs(12);
/// Maximum number of connections per peer. When exceeded, the oldest is closed.
const LINKS_MAX: usize = 4;

/// A queued message.
#[derive(Debug)]
pub(crate) struct Outgoing {
    bytes: Bytes,
    datagram: bool,
    since: Instant,
    /// It was already sent once, on a connection that broke.
    is_retry: bool,
}

impl Outgoing {
    /// Creates an unreliable message.
    pub(crate) fn datagram(bytes: Bytes) -> Self {
        Self { bytes, datagram: true, since: Instant::now(), is_retry: false }
    }

    /// Creates a message that is resent if the connection breaks.
    pub(crate) fn message(bytes: Bytes) -> Self {
        Self { bytes, datagram: false, since: Instant::now(), is_retry: false }
    }
}

/// A remote member.
pub(crate) struct Peer {
    host: HostId,
    state: Mutex<State>,
    dial_status: watch::Sender<DialStatus>,
}

#[derive(Default)]
struct State {
    address: Option<SocketAddr>,
    queue: VecDeque<Outgoing>,
    bytes: usize,
    /// All connections in the order in which they were created or first used. Some may be closed.
    links: Vec<Arc<Link>>,
    /// A rejection was already logged. Reset when the status changes.
    refusal_logged: bool,
    /// Number of callers that wait in [`Shared::get_or_dial`].
    waiting: usize,
    /// Which tasks are running.
    sending: bool,
    dialling: bool,
    retiring: bool,
}

/// Notified whenever a connection becomes usable or a dial attempt is rejected.
#[derive(Debug, Clone, Default)]
struct DialStatus {
    refusal: Option<ConnectionError>,
}

impl State {
    fn link(&self) -> Option<&Arc<Link>> {
        self.links.iter().rev().find(|link| link.is_active() && link.is_live())
    }

    fn drop_oldest_beyond_limits(&mut self) -> usize {
        let mut n_dropped = 0;
        while self.queue.len() > QUEUE_MAX || self.bytes > QUEUE_BYTES_MAX {
            let Some(oldest) = self.queue.pop_front() else { break };
            self.bytes -= oldest.bytes.len();
            n_dropped += 1;
        }
        n_dropped
    }
}

impl Peer {
    pub(crate) fn new(host: HostId) -> Self {
        Self { host, state: Mutex::default(), dial_status: watch::channel(DialStatus::default()).0 }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code that can panic runs under the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the newest live connection.
    pub(crate) fn link(&self) -> Option<Arc<Link>> {
        self.state().link().cloned()
    }

    /// Records a connection that is not used for sending until [`Shared::adopt`].
    pub(crate) fn add_link(&self, link: &Arc<Link>) {
        let oldest = {
            let mut state = self.state();
            state.links.retain(|link| link.is_live());
            state.links.push(Arc::clone(link));
            (state.links.len() > LINKS_MAX).then(|| state.links.remove(0))
        };
        if let Some(oldest) = oldest {
            oldest.connection.close(DUPLICATE, b"too many connections");
        }
    }

    /// Removes a closed connection.
    pub(crate) fn remove_link(&self, link: &Arc<Link>) {
        self.state().links.retain(|other| !Arc::ptr_eq(other, link));
    }

    #[cfg(test)]
    pub(crate) fn is_disconnected(&self) -> bool {
        self.state().links.is_empty()
    }

    pub(crate) fn connections(&self) -> Vec<Connection> {
        self.state().links.iter().map(|link| link.connection.clone()).collect()
    }

    /// Closes all connections.
    pub(crate) fn close(&self, code: VarInt, reason: &[u8]) {
        for link in &self.state().links {
            link.connection.close(code, reason);
        }
    }

    /// Returns the address to dial while callers wait and there is no connection.
    fn dial_address(&self) -> Option<SocketAddr> {
        let mut state = self.state();
        let wanted = state.waiting > 0 && state.link().is_none();
        let address = state.address.filter(|_| wanted);
        state.dialling = address.is_some();
        address
    }

    /// Drops expired messages. Returns the address, or `None` if the queue is empty, which ends the sending task.
    fn pending(&self) -> Option<SocketAddr> {
        let mut state = self.state();
        while let Some(oldest) = state.queue.front() {
            if oldest.since.elapsed() < MESSAGE_TTL {
                break;
            }
            state.bytes -= oldest.bytes.len();
            state.queue.pop_front();
            tracing::debug!(peer = %self.host, "dropped a message that was queued for too long");
        }
        let address = state.address.filter(|_| !state.queue.is_empty());
        state.sending = address.is_some();
        address
    }

    fn pop(&self) -> Option<Outgoing> {
        let mut state = self.state();
        let next = state.queue.pop_front()?;
        state.bytes -= next.bytes.len();
        Some(next)
    }

    fn drop_all(&self) -> usize {
        let mut state = self.state();
        state.bytes = 0;
        std::mem::take(&mut state.queue).len()
    }

    /// Returns idle duplicate connections to close, or `None` if there is only one connection left. Both sides make the
    /// same choice: of two connections dialled by different sides, the one dialled by the lower host id is kept.
    pub(crate) fn duplicates(&self) -> Option<Vec<Arc<Link>>> {
        let mut state = self.state();
        let live: Vec<_> = state.links.iter().filter(|link| link.is_live()).cloned().collect();
        state.retiring = live.len() > 1;
        if !state.retiring {
            return None;
        }
        // On a tie, the first is chosen, which is the newest.
        let best = live.iter().rev().min_by(|a, b| a.dialled_by.cmp(&b.dialled_by)).cloned();
        let others = live.into_iter().filter(|link| {
            !best.as_ref().is_some_and(|best| Arc::ptr_eq(best, link)) && !link.is_busy()
        });
        Some(others.collect())
    }
}

/// Counts a caller that waits for a connection, until dropped.
struct WaiterGuard<'a>(&'a Peer);

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.state().waiting -= 1;
    }
}

impl Shared {
    /// Queues a message for a peer and starts its sending task if necessary.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        address: SocketAddr,
        message: Outgoing,
    ) {
        let (n_dropped, begin) = {
            let mut state = peer.state();
            state.address = Some(address);
            state.bytes += message.bytes.len();
            state.queue.push_back(message);
            let n_dropped = state.drop_oldest_beyond_limits();
            (n_dropped, !std::mem::replace(&mut state.sending, true))
        };
        if n_dropped > 0 {
            tracing::debug!(peer = %peer.host, n_dropped, "dropped messages: the queue is full");
        }
        if begin {
            let task = Arc::clone(self).send_all(Arc::clone(peer));
            self.supervisor.spawn_until_stop("send", task);
        }
    }

    /// Starts to use a connection for sending.
    pub(crate) fn adopt(self: &Arc<Self>, peer: &Arc<Peer>, link: &Arc<Link>) {
        let retire = {
            let mut state = peer.state();
            // It may already have been closed because there were too many.
            if !state.links.iter().any(|other| Arc::ptr_eq(other, link)) {
                return;
            }
            state.links.retain(|other| other.is_live() && !Arc::ptr_eq(other, link));
            state.links.push(Arc::clone(link));
            link.activate();
            state.refusal_logged = false;
            let several = state.links.len() > 1;
            several && !std::mem::replace(&mut state.retiring, several)
        };
        peer.dial_status.send_replace(DialStatus::default());
        if retire {
            let peer = Arc::clone(peer);
            self.supervisor.spawn_until_stop("retire", async move {
                tokio::time::sleep(DUPLICATE_TTL).await;
                while let Some(duplicates) = peer.duplicates() {
                    for link in duplicates {
                        link.connection.close(DUPLICATE, b"there is a better connection");
                    }
                    tokio::time::sleep(DUPLICATE_TTL).await;
                }
            });
        }
    }

    /// Returns a live connection to a host, or dials it.
    pub(crate) async fn get_or_dial(
        self: &Arc<Self>,
        to: &HostId,
        address: SocketAddr,
        deadline: Instant,
    ) -> Result<Arc<Link>, TransportError> {
        let peer = self.peer(to);
        let mut status = peer.dial_status.subscribe();
        peer.state().waiting += 1;
        let _waiting = WaiterGuard(&peer);
        loop {
            let begin = {
                let mut state = peer.state();
                if let Some(link) = state.link() {
                    return Ok(Arc::clone(link));
                }
                state.address = Some(address);
                !std::mem::replace(&mut state.dialling, true)
            };
            if begin {
                let task = Arc::clone(self).dial(Arc::clone(&peer));
                self.supervisor.spawn_until_stop("dial", task);
            }
            match tokio::time::timeout_at(deadline, status.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => return Err(TransportError::Unreachable { address }),
            }
            let refusal = status.borrow_and_update().refusal.clone();
            if let Some(cause) = refusal {
                return Err(TransportError::Refused { address, cause: cause.into() });
            }
        }
    }

    async fn dial(self: Arc<Self>, peer: Arc<Peer>) {
        let mut status = peer.dial_status.subscribe();
        let mut attempts = FuturesUnordered::new();
        let mut pause = BACKOFF_MIN;
        while let Some(address) = peer.dial_address() {
            attempts.push(self.connect(&peer.host, address, |at| self.member_config(at)).boxed());
            match dial_round(&mut attempts, &mut status, Instant::now() + pause).await {
                DialOutcome::Connected(connection) => {
                    let link = Link::new(connection, peer.host.clone(), self.local_id.clone());
                    self.register(&link);
                }
                DialOutcome::Refused(error) => {
                    let was_reported = {
                        let mut state = peer.state();
                        state.dialling = false;
                        std::mem::replace(&mut state.refusal_logged, true)
                    };
                    if !was_reported {
                        tracing::warn!(peer = %peer.host, %address, %error, "host refused");
                    }
                    peer.dial_status.send_replace(DialStatus { refusal: Some(error) });
                    return;
                }
                DialOutcome::Retry => pause = (pause * 2).min(BACKOFF_MAX),
            }
        }
    }

    /// Sends the queued messages of a peer until the queue is empty.
    async fn send_all(self: Arc<Self>, peer: Arc<Peer>) {
        let mut status = peer.dial_status.subscribe();
        while let Some(address) = peer.pending() {
            let link =
                match self.get_or_dial(&peer.host, address, Instant::now() + MESSAGE_TTL).await {
                    Ok(link) => link,
                    Err(error) => {
                        let n_dropped = peer.drop_all();
                        tracing::debug!(peer = %peer.host, %error, n_dropped, "messages dropped");
                        continue;
                    }
                };
            status.mark_unchanged();
            // Both branches are cancel-safe. A hanging connection must not delay a newer one.
            let permit = tokio::select! {
                permit = Arc::clone(&link.messages).acquire_owned() => permit,
                _ = status.changed() => continue,
            };
            let permit = permit.expect("the semaphore is never closed");
            let Some(mut message) = peer.pop() else { continue };
            if message.datagram {
                match link.send_datagram(message.bytes) {
                    Ok(()) => continue,
                    Err(bytes) => message.bytes = bytes,
                }
            }
            let task = Arc::clone(&self).deliver(Arc::clone(&peer), link, message, permit);
            self.supervisor.spawn_until_stop("deliver", task);
        }
    }

    async fn deliver(
        self: Arc<Self>,
        peer: Arc<Peer>,
        link: Arc<Link>,
        message: Outgoing,
        _permit: OwnedSemaphorePermit,
    ) {
        match tokio::time::timeout(DELIVERY_TIMEOUT, link.send_message(message.bytes.clone())).await
        {
            Ok(Ok(())) => {}
            Ok(Err(LinkError::Lost(_))) if !message.is_retry => {
                // Messages may be delivered twice. Receivers handle duplicates.
                let address = peer.state().address;
                if let Some(address) = address {
                    self.enqueue(&peer, address, Outgoing { is_retry: true, ..message });
                }
            }
            Ok(Err(error)) => tracing::debug!(peer = %peer.host, ?error, "message lost"),
            Err(_) => tracing::debug!(
                peer = %peer.host,
                "lost a message: it was not acknowledged in time"
            ),
        }
    }
}

enum DialOutcome {
    Connected(Connection),
    Refused(ConnectionError),
    Retry,
}

/// Waits until an attempt succeeds or is rejected, the peer connects by itself, or the timeout expires.
async fn dial_round(
    attempts: &mut FuturesUnordered<BoxFuture<'_, Result<Connection, ConnectionError>>>,
    status: &mut watch::Receiver<DialStatus>,
    until: Instant,
) -> DialOutcome {
    loop {
        // All branches are cancel-safe: attempts stay in the set until they complete.
        tokio::select! {
            Some(attempt) = attempts.next() => match attempt {
                Ok(connection) => return DialOutcome::Connected(connection),
                Err(error) if is_rejection(&error) => return DialOutcome::Refused(error),
                Err(error) => tracing::trace!(%error, "attempt failed"),
            },
            _ = status.changed() => return DialOutcome::Retry,
            () = tokio::time::sleep_until(until) => return DialOutcome::Retry,
        }
    }
}
