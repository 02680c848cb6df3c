//! State shared by the tasks of a server: zone, limits and counters, and the decision how to process a query. Performs
//! no I/O, and holds no lock across an await.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use hickory_proto::op::ResponseCode;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::answer::{Answer, Refusal, answer};
use crate::forwarders::Forwarders;
use crate::limit::{ConcurrencyLimiter, Limiter, Verdict};
use crate::network::Network;
use crate::wire::{Reply, Request};
use crate::zone::Zone;

/// Limits for clients. The defaults keep memory use at a few megabytes even during an attack.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Average number of queries per second from one source: 1000. A container that resolves names for each request
    /// stays far below, and one in a loop cannot overload the machine.
    pub rate: u32,
    /// Maximum burst of queries from one source: 2000, as programs often start with many lookups.
    pub burst: u32,
    /// TCP connections per source: 16.
    pub connections_each: usize,
    /// TCP connections in total: 256, of which unknown sources can use at most half.
    pub connections: usize,
    /// Pending forwarded queries per source: 64.
    pub forwards_each: usize,
    /// Pending forwarded queries in total: 1024, of which unknown sources can use at most half.
    pub forwards: usize,
    /// Timeout for receiving a complete query or sending a response over TCP: 10 s.
    pub tcp_idle: Duration,
    /// How long a query for one of our names waits until the zone contains the client, which may be newer than the
    /// zone. By default, it does not wait. Waiting queries count as forwarded ones.
    pub newcomer: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            rate: 1000,
            burst: 2000,
            connections_each: 16,
            connections: 256,
            forwards_each: 64,
            forwards: 1024,
            tcp_idle: Duration::from_secs(10),
            newcomer: Duration::ZERO,
        }
    }
}

/// Counters since the server started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Valid queries within the limits.
    pub questions: u64,
    /// Queries answered with records of the zone.
    pub records: u64,
    /// Queries with a negative answer from the zone.
    pub negative: u64,
    /// Forwarded queries.
    pub forwarded: u64,
    /// Queries answered with SERVFAIL: no resolver responded in time, or too many queries were pending.
    pub failed: u64,
    /// Refused queries: from disallowed networks, or of unsupported types.
    pub refused: u64,
    /// Queries or connections dropped because of rate limits.
    pub limited: u64,
    /// Invalid messages.
    pub malformed: u64,
    /// Truncated responses (with the TC bit).
    pub truncated: u64,
}

/// The atomic version of [`Counts`].
#[derive(Debug, Default)]
pub(crate) struct AtomicCounts {
    pub(crate) queries: AtomicU64,
    pub(crate) records: AtomicU64,
    pub(crate) negative: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) limited: AtomicU64,
    pub(crate) malformed: AtomicU64,
    pub(crate) truncated: AtomicU64,
}

impl AtomicCounts {
    pub(crate) fn read(&self) -> Counts {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        Counts {
            questions: read(&self.queries),
            records: read(&self.records),
            negative: read(&self.negative),
            forwarded: read(&self.forwarded),
            failed: read(&self.failed),
            refused: read(&self.refused),
            limited: read(&self.limited),
            malformed: read(&self.malformed),
            truncated: read(&self.truncated),
        }
    }
}

pub(crate) fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// State shared by all tasks of a server. No lock is held across an await.
#[derive(Debug)]
pub(crate) struct Shared {
    zone: RwLock<Arc<Zone>>,
    /// Notified when the zone is replaced.
    zone_changed: watch::Sender<()>,
    allowed: Vec<Network>,
    pub(crate) limits: Limits,
    pub(crate) forwarders: Forwarders,
    limiter: Mutex<Limiter>,
    connections: Mutex<ConcurrencyLimiter>,
    forwards: Mutex<ConcurrencyLimiter>,
    rotation: AtomicU64,
    pub(crate) counters: AtomicCounts,
}

/// A reserved slot, which is released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    shared: Arc<Shared>,
    kind: PermitKind,
    source: IpAddr,
}

#[derive(Clone, Copy, Debug)]
enum PermitKind {
    Connection,
    Forward,
}

/// How to continue with a query.
pub(crate) enum Step {
    Reply(Reply),
    /// Forward it; holds the slot for that.
    Forward(Permit),
    /// Wait until the zone contains the client; holds the slot for that.
    Wait(Permit),
}

impl Shared {
    pub(crate) fn new(
        zone: Zone,
        allowed: Vec<Network>,
        limits: Limits,
        forwarders: Forwarders,
    ) -> Self {
        forwarders.prepare(&zone);
        Self {
            zone: RwLock::new(Arc::new(zone)),
            zone_changed: watch::Sender::new(()),
            allowed,
            forwarders,
            limiter: Mutex::new(Limiter::new(limits.rate, limits.burst)),
            connections: Mutex::new(ConcurrencyLimiter::new(
                limits.connections_each,
                limits.connections,
            )),
            forwards: Mutex::new(ConcurrencyLimiter::new(limits.forwards_each, limits.forwards)),
            rotation: AtomicU64::new(0),
            counters: AtomicCounts::default(),
            limits,
        }
    }

    pub(crate) fn swap(&self, zone: Zone) {
        self.forwarders.prepare(&zone);
        let zone = Arc::new(zone);
        *self.zone.write().unwrap_or_else(PoisonError::into_inner) = zone;
        self.zone_changed.send_replace(());
    }

    pub(crate) fn zone(&self) -> Arc<Zone> {
        self.zone.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns true if queries of `source` can be forwarded.
    pub(crate) fn can_forward(&self, source: IpAddr) -> bool {
        self.forwarders.has_default() || self.forwarders.for_source(&self.zone(), source).is_some()
    }

    pub(crate) fn allows(&self, source: IpAddr) -> bool {
        self.allowed.iter().any(|network| network.contains(source))
    }

    /// Returns true if `source` is within its rate limit. Disallowed clients share the bucket of the unspecified
    /// address, so that they cannot fill the table or use up the shared bucket.
    pub(crate) fn within_rate(&self, source: IpAddr, is_allowed: bool) -> bool {
        let key = if is_allowed { source } else { IpAddr::from([0, 0, 0, 0]) };
        let mut limiter = self.limiter.lock().unwrap_or_else(PoisonError::into_inner);
        let verdict =
            limiter.take(key, Instant::now(), || !is_allowed || self.zone().knows(source));
        drop(limiter);
        match verdict {
            Verdict::Allowed => return true,
            Verdict::NewlyLimited => tracing::warn!(
                %source, rate = self.limits.rate,
                "client exceeds the query rate limit"
            ),
            Verdict::Limited => {}
        }
        increment(&self.counters.limited);
        false
    }

    pub(crate) fn connect(self: &Arc<Self>, source: IpAddr) -> Option<Permit> {
        self.try_acquire(PermitKind::Connection, source)
    }

    /// Decides how to process a query: answer it, forward it, or wait.
    pub(crate) fn step(self: &Arc<Self>, request: &Request, source: IpAddr) -> Step {
        increment(&self.counters.queries);
        self.decide(request, source, !self.limits.newcomer.is_zero())
    }

    /// Waits until the zone contains the client or the time is up, then returns the response.
    pub(crate) async fn reply_when_known(
        self: &Arc<Self>,
        request: &Request,
        source: IpAddr,
    ) -> Reply {
        let mut swapped = self.zone_changed.subscribe();
        let known = async {
            while !self.zone().knows(source) {
                // This cannot fail, because we hold the sender.
                let _ = swapped.changed().await;
            }
        };
        let _ = timeout(self.limits.newcomer, known).await;
        match self.decide(request, source, false) {
            Step::Reply(reply) => reply,
            Step::Forward(_) | Step::Wait(_) => self.forward(request, source).await,
        }
    }

    fn decide(self: &Arc<Self>, request: &Request, source: IpAddr, may_wait: bool) -> Step {
        let rotation = self.rotation.fetch_add(1, Ordering::Relaxed);
        let answer = answer(&self.zone(), source, &request.query, rotation);
        if may_wait
            && matches!(answer, Answer::Refused(Refusal::NoView))
            && let Some(permit) = self.try_acquire(PermitKind::Forward, source)
        {
            return Step::Wait(permit);
        }
        match &answer {
            Answer::Records { .. } => increment(&self.counters.records),
            Answer::NoData { .. } | Answer::NxDomain { .. } => increment(&self.counters.negative),
            Answer::Refused(reason) => {
                tracing::debug!(%source, name = %request.query.name, %reason, "refused");
                increment(&self.counters.refused);
            }
            Answer::Forward if self.can_forward(source) && request.wants_recursion() => {
                if let Some(permit) = self.try_acquire(PermitKind::Forward, source) {
                    increment(&self.counters.forwarded);
                    return Step::Forward(permit);
                }
                increment(&self.counters.failed);
                return Step::Reply(Reply::Code(ResponseCode::ServFail));
            }
            Answer::Forward => increment(&self.counters.refused),
        }
        Step::Reply(Reply::Authoritative(answer))
    }

    /// Forwards a query. Takes at most [`ForwardOptions::total`](crate::ForwardOptions::total), or twice as long if the
    /// resolvers are replaced in the meantime.
    pub(crate) async fn forward(&self, request: &Request, source: IpAddr) -> Reply {
        let current = || self.forwarders.for_source(&self.zone(), source);
        let Some(forwarder) = current() else {
            return Reply::Code(ResponseCode::Refused);
        };
        let failed = |reply: &Reply| matches!(reply, Reply::Code(ResponseCode::ServFail));
        let mut reply = forwarder.resolve(&request.query).await;
        if failed(&reply)
            && let Some(other) = current().filter(|other| !Arc::ptr_eq(other, &forwarder))
        {
            reply = other.resolve(&request.query).await;
        }
        if failed(&reply) {
            increment(&self.counters.failed);
        }
        reply
    }

    pub(crate) fn n_sources(&self) -> usize {
        self.limiter.lock().unwrap_or_else(PoisonError::into_inner).n_sources()
    }

    fn try_acquire(self: &Arc<Self>, kind: PermitKind, source: IpAddr) -> Option<Permit> {
        let is_known = self.zone().knows(source);
        let mut limiter = self.limiter_for(kind).lock().unwrap_or_else(PoisonError::into_inner);
        limiter.acquire(source, is_known).then(|| Permit { shared: self.clone(), kind, source })
    }

    fn limiter_for(&self, kind: PermitKind) -> &Mutex<ConcurrencyLimiter> {
        match kind {
            PermitKind::Connection => &self.connections,
            PermitKind::Forward => &self.forwards,
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let limiter = self.shared.limiter_for(self.kind);
        limiter.lock().unwrap_or_else(PoisonError::into_inner).release(self.source);
    }
}
