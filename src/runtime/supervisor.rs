//! The only place that spawns tasks. Each has a name and a tracing span, and is cancelled when the agent stops.

use std::future::Future;
use std::pin::Pin;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

/// A task whose type is erased, so that the runtime's code is compiled once and not for each task.
type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Spawns named tasks and waits for them on shutdown.
#[derive(Debug, Clone, Default)]
pub struct Supervisor {
    announced: CancellationToken,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Supervisor {
    /// Creates a supervisor without tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a supervisor for a part of the agent that may stop earlier. It stops with its parent at the latest.
    #[must_use]
    pub fn part(&self) -> Self {
        let announced = self.announced.clone();
        let part = Self { announced, stop: self.stop.child_token(), tasks: TaskTracker::new() };
        let ending = part.clone();
        self.spawn("part", async move {
            ending.stop.cancelled().await;
            ending.stop().await;
        });
        part
    }

    /// Announces to tasks that the agent will stop soon. They continue until [`Supervisor::stop`].
    pub fn announce_stop(&self) {
        self.announced.cancel();
    }

    /// Completes when a stop is announced.
    pub fn announced_stop(&self) -> CancellationToken {
        self.announced.clone()
    }

    /// Returns the token that is cancelled when the agent stops. Every long-running task selects on it.
    pub fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Spawns `task` and lets it run to completion. A panic is logged with the task's name and does not stop the agent.
    pub fn spawn<F>(&self, name: &'static str, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let task: Task<F::Output> = Box::pin(task);
        // No parent span: a task can outlive the one that spawned it, and log lines would name both.
        self.tasks.spawn(task.instrument(tracing::info_span!(parent: None, "task", name)))
    }

    /// Spawns `task` and drops it at its next await when the agent stops, so it must tolerate being cancelled there.
    pub fn spawn_until_stop<F>(&self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_erased_until_stop(name, Box::pin(task));
    }

    fn spawn_erased_until_stop(&self, name: &'static str, task: Task<()>) {
        let stop = self.stop.clone();
        self.spawn(name, async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Cancels all tasks and waits for them to end.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}
