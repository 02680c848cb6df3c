//! Interface to the task that owns the core, [`super::driver`].

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};

use super::clock::Clock;
use muster_api::ApiError;
use muster_api::admission::Ticket;
use muster_logic::core::{Core, Event, Now};
use muster_runtime::timers::{next_tick, tick};

/// Capacity of the core's queue. When it is full, senders wait.
const QUEUE_SIZE: usize = 1024;
/// Maximum number of concurrent snapshots. Each takes a thread and the memory for a plan.
const SNAPSHOTS_MAX: usize = 4;

/// Time after a change of the cluster for which tasks keep polling, because Docker and other hosts are still reacting.
pub(crate) const BUSY_PERIOD: Duration = Duration::from_secs(30);
/// Interval at which tasks run after the busy period, to retry what has failed and to notice what has become due.
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// A function that reads the core.
pub(crate) type Query = Box<dyn FnOnce(&Core) + Send>;

/// A request to the task that owns the core.
pub(crate) enum Command {
    Event(Event),
    /// Read the core's state.
    Query(Query),
    /// Process an event, and respond once its records are on disk.
    Commit(Event, oneshot::Sender<Result<(), String>>),
}

/// Sends requests to the task that owns the core.
#[derive(Clone)]
pub(crate) struct CoreHandle {
    commands: mpsc::Sender<Command>,
    clock: Clock,
    snapshots: Arc<Semaphore>,
    /// Notified after each event.
    pub(crate) changed: watch::Sender<()>,
    /// When the state or the membership last changed.
    pub(crate) changed_at: watch::Sender<Instant>,
}

impl std::fmt::Debug for CoreHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CoreHandle")
    }
}

impl CoreHandle {
    /// Returns a handle, and the receiver for the task.
    pub(crate) fn new(clock: Clock) -> (Self, mpsc::Receiver<Command>) {
        let (commands, inbox) = mpsc::channel(QUEUE_SIZE);
        let snapshots = Arc::new(Semaphore::new(SNAPSHOTS_MAX));
        (
            Self {
                commands,
                clock,
                snapshots,
                changed: watch::Sender::new(()),
                changed_at: watch::Sender::new(Instant::now()),
            },
            inbox,
        )
    }

    /// Waits between two rounds of a task that follows the state: for `interval`, and in an idle cluster until it changes.
    pub(crate) async fn pause(&self, interval: Duration) {
        self.pause_up_to(interval, IDLE_INTERVAL).await;
    }

    /// Like [`Self::pause`], but keeps to `interval` while the task also follows a clock or something outside the state.
    pub(crate) async fn pause_or_poll(&self, interval: Duration, must_poll: bool) {
        self.pause_up_to(interval, if must_poll { interval } else { IDLE_INTERVAL }).await;
    }

    /// Like [`Self::pause`], with another interval for an idle cluster.
    pub(crate) async fn pause_up_to(&self, interval: Duration, idle_interval: Duration) {
        let mut changes = self.changed_at.subscribe();
        if changes.borrow().elapsed() < BUSY_PERIOD {
            return tick(interval).await;
        }
        _ = timeout_at(next_tick(idle_interval), changes.changed()).await;
    }

    /// Sends an event. Waits while the queue is full.
    pub(crate) async fn event(&self, event: Event) {
        // The core only stops with the agent, when the event no longer matters.
        let _ = self.commands.send(Command::Event(event)).await;
    }

    /// Sends an event that has to come before all others, while the agent starts.
    pub(crate) fn first_event(&self, event: Event) {
        // The queue is still empty.
        let _ = self.commands.try_send(Command::Event(event));
    }

    /// Reads the core's state between two events.
    ///
    /// # Errors
    ///
    /// If the agent is stopping, or `query` panics.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Core) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (reply, answer) = oneshot::channel();
        let query: Query = Box::new(move |core| {
            // The requester may be gone.
            let _ = reply.send(query(core));
        });
        self.commands.send(Command::Query(query)).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| match self.commands.is_closed() {
            true => stopping(),
            false => panicked(),
        })
    }

    /// Repeats a check until it passes.
    ///
    /// # Errors
    ///
    /// The last error of the check once `timeout` has expired, or if the agent is stopping.
    pub(crate) async fn poll(
        &self,
        timeout: Duration,
        check: impl Fn(&Core) -> Result<(), ApiError> + Clone + Send + 'static,
    ) -> Result<(), ApiError> {
        const INTERVAL: Duration = Duration::from_millis(100);
        let deadline = Instant::now() + timeout;
        loop {
            let result = self.query(check.clone()).await?;
            if result.is_ok() || Instant::now() > deadline {
                return result;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Like [`Self::query`], but reads a copy of the core on another thread. For work whose duration depends on a
    /// request, such as a preview: the core keeps processing events in the meantime.
    ///
    /// # Errors
    ///
    /// If the agent is stopping, or `work` panics.
    pub(crate) async fn on_snapshot<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Core) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = Arc::clone(&self.snapshots).acquire_owned().await.map_err(|_| stopping())?;
        let snapshot = self.query(Core::clone).await?;
        // The work continues if the client disconnects, so it holds the permit and the request's ticket.
        let guard = (permit, Ticket::current());
        let work = move || {
            let _guard = guard;
            work(&snapshot)
        };
        tokio::task::spawn_blocking(work).await.map_err(|_| panicked())
    }

    /// Sends an event, and returns once its records are on disk.
    ///
    /// # Errors
    ///
    /// If the records cannot be stored.
    pub(crate) async fn commit(&self, event: Event) -> Result<(), ApiError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::Commit(event, reply);
        self.commands.send(command).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| stopping())?.map_err(ApiError::cluster)
    }

    /// Returns a handle to a core that accepts requests but never responds.
    #[cfg(test)]
    pub(crate) fn stalled() -> Self {
        let (handle, inbox) = Self::new(Clock::new());
        // Dropping it would reject the request.
        std::mem::forget(inbox);
        handle
    }

    /// Returns the current time on this host's clocks.
    pub(crate) fn now(&self) -> Now {
        self.clock.now()
    }
}

/// Returns the error for requests during shutdown.
pub(crate) fn stopping() -> ApiError {
    ApiError::cluster("the agent is stopping")
}

fn panicked() -> ApiError {
    ApiError::cluster("the agent panicked while processing the request")
        .hint("see the agent log for details")
}
