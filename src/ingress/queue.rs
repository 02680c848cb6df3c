//! Holds the requests that exceed the capacity of a service, so that new replicas can take them. Inside a replica's own
//! queue, they would be stuck behind its backlog.

use std::collections::btree_map::{BTreeMap, Entry};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The requests to one service, on all workers. First come, first served.
#[derive(Debug)]
pub(crate) struct Queue {
    free: Semaphore,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Maximum number of requests per replica.
    requests_max: usize,
    /// In-flight requests per replica. Idle replicas have no entry.
    by_replica: BTreeMap<SocketAddr, usize>,
    capacity: usize,
    /// Slots that are in use, but no longer exist.
    excess: usize,
    /// Requests that wait or are being served.
    n_requests: u32,
    /// Their total time so far, up to `counted_at`.
    busy: Duration,
    counted_at: Instant,
}

impl State {
    fn release(&mut self, replica: Option<SocketAddr>) {
        if let Some(Entry::Occupied(mut n)) = replica.map(|at| self.by_replica.entry(at)) {
            *n.get_mut() -= 1;
            if *n.get() == 0 {
                n.remove();
            }
        }
    }
}

impl Default for Queue {
    fn default() -> Self {
        let state = State {
            requests_max: 0,
            by_replica: BTreeMap::new(),
            capacity: 0,
            excess: 0,
            n_requests: 0,
            busy: Duration::ZERO,
            counted_at: Instant::now(),
        };
        Self { free: Semaphore::new(0), state: Mutex::new(state) }
    }
}

impl Queue {
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let added = (now - state.counted_at) * state.n_requests;
        (state.busy, state.counted_at) = (state.busy + added, now);
        state
    }

    pub(crate) fn set_capacity(&self, n_replicas: usize, requests_max: usize) {
        let capacity = n_replicas.max(1).saturating_mul(requests_max).min(Semaphore::MAX_PERMITS);
        let mut state = self.state();
        state.requests_max = requests_max;
        let existing = state.capacity + state.excess;
        self.free.add_permits(capacity.saturating_sub(existing));
        let excess = existing.saturating_sub(capacity);
        (state.capacity, state.excess) = (capacity, excess - self.free.forget_permits(excess));
    }

    /// Counts a request until the ticket is dropped.
    pub(crate) fn enter(self: &Arc<Self>) -> Ticket {
        self.state().n_requests += 1;
        Ticket { queue: Arc::clone(self), has_slot: false, replica: None }
    }

    /// Returns the total time of all requests. Its growth per second is the average concurrency.
    pub(crate) fn busy(&self) -> Duration {
        self.state().busy
    }
}

/// A request in a queue.
#[derive(Debug)]
pub(crate) struct Ticket {
    queue: Arc<Queue>,
    has_slot: bool,
    replica: Option<SocketAddr>,
}

impl Ticket {
    /// Waits until the request may go to a replica.
    pub(crate) async fn wait(&mut self) {
        self.queue.free.acquire().await.expect("the semaphore is never closed").forget();
        self.has_slot = true;
    }

    /// Assigns the request to a replica. Returns false if the replica is at its concurrency limit.
    pub(crate) fn try_assign(&mut self, replica: SocketAddr) -> bool {
        if !self.has_slot {
            return true;
        }
        let mut state = self.queue.state();
        state.release(self.replica.take());
        if state.by_replica.get(&replica).is_some_and(|n| *n >= state.requests_max) {
            return false;
        }
        *state.by_replica.entry(replica).or_default() += 1;
        self.replica = Some(replica);
        true
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.queue.state();
        state.n_requests -= 1;
        state.release(self.replica);
        match (self.has_slot, state.excess) {
            (false, _) => {}
            (true, 0) => self.queue.free.add_permits(1),
            (true, _) => state.excess -= 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn fill(queue: &Arc<Queue>) -> Vec<Ticket> {
        let admit = || {
            let mut ticket = queue.enter();
            ticket.wait().now_or_never().map(|()| ticket)
        };
        std::iter::from_fn(admit).collect()
    }

    #[test]
    fn capacity_grows_at_once_and_shrinks_as_requests_end() {
        let queue = Arc::<Queue>::default();
        queue.set_capacity(4, 1);
        let mut served = fill(&queue);
        assert_eq!(served.len(), 4);
        queue.set_capacity(1, 1);
        served.truncate(2);
        assert_eq!(fill(&queue).len(), 0);
        queue.set_capacity(3, 1);
        assert_eq!(fill(&queue).len(), 1);
        served.clear();
        assert_eq!(fill(&queue).len(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_count_while_they_are_still_in_progress() {
        let queue = Arc::<Queue>::default();
        let (_long, short) = (queue.enter(), queue.enter());
        tokio::time::advance(Duration::from_secs(1)).await;
        drop(short);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(queue.busy(), Duration::from_secs(7));
    }
}
