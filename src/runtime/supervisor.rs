//! The only place that spawns tasks. Each has a name and a tracing span, and is cancelled when the agent stops.
//! Background tasks, which must run until then, are restarted.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

/// A task whose type is erased, so that the runtime's code is compiled once and not for each task.
type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Bounds of the backoff between restarts. A task that has run for longer than the maximum starts over at the minimum.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The state of a background task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskState {
    /// How often it has ended or panicked.
    pub failures: u32,
    /// False while it waits for its restart.
    pub is_running: bool,
}

/// Spawns named tasks and waits for them on shutdown.
#[derive(Debug, Clone, Default)]
pub struct Supervisor {
    announced: CancellationToken,
    stop: CancellationToken,
    failed: CancellationToken,
    tasks: TaskTracker,
    states: Arc<Mutex<BTreeMap<&'static str, TaskState>>>,
}

impl Supervisor {
    /// Creates a supervisor without tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a supervisor for a part of the agent that may stop earlier. It stops with its parent at the latest.
    #[must_use]
    pub fn part(&self) -> Self {
        let (announced, failed) = (self.announced.clone(), self.failed.clone());
        let part = Self { announced, failed, stop: self.stop.child_token(), ..Self::default() };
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

    /// Runs a background task until the agent stops. If it ends or panics, starts it again with backoff.
    pub fn keep_running<F>(&self, name: &'static str, mut start: impl FnMut() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.keep_running_boxed(name, Box::new(move || Box::pin(start())));
    }

    /// Like [`Supervisor::keep_running`], but passes a clone of `state` to each run.
    pub fn keep_running_with<S, F>(&self, name: &'static str, state: &S, task: fn(S) -> F)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let state = state.clone();
        self.keep_running(name, move || task(state.clone()));
    }

    fn keep_running_boxed(
        &self,
        name: &'static str,
        mut start: Box<dyn FnMut() -> Task<()> + Send>,
    ) {
        let supervisor = self.clone();
        self.spawn_until_stop(name, async move {
            let mut backoff = BACKOFF_MIN;
            loop {
                let started = Instant::now();
                supervisor.run_until_failure(name, start()).await;
                if started.elapsed() > BACKOFF_MAX {
                    backoff = BACKOFF_MIN;
                }
                sleep(backoff).await;
                tracing::error!("a background task has failed; restarting it");
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        });
    }

    /// Runs a background task that cannot be restarted alone, because it owns a queue or other tasks. If it ends or
    /// panics, [`Supervisor::essential_task_failed`] completes.
    pub fn spawn_essential<F>(&self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (supervisor, task): (_, Task<()>) = (self.clone(), Box::pin(task));
        self.spawn_until_stop(name, async move {
            supervisor.run_until_failure(name, task).await;
            // Most tasks end when the core panics, which reports a better reason.
            sleep(BACKOFF_MIN).await;
            tracing::error!("an essential task has failed");
            supervisor.failed.cancel();
        });
    }

    /// Completes when the whole agent has to restart.
    pub async fn essential_task_failed(&self) {
        self.failed.cancelled().await;
    }

    /// Returns the state of each background task.
    pub fn task_states(&self) -> BTreeMap<&'static str, TaskState> {
        self.states().clone()
    }

    fn states(&self) -> MutexGuard<'_, BTreeMap<&'static str, TaskState>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run_until_failure(&self, name: &'static str, task: Task<()>) {
        self.states().entry(name).or_default().is_running = true;
        // A panic has been logged already.
        _ = self.spawn(name, self.stop.clone().run_until_cancelled_owned(task)).await;
        self.states().entry(name).and_modify(|state| {
            *state = TaskState { failures: state.failures + 1, is_running: false };
        });
    }

    /// Cancels all tasks and waits for them to end.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panicked_or_exited_task_restarts_with_backoff() {
        let supervisor = Supervisor::new();
        let mut starts = 0;
        supervisor.keep_running("alerts", move || {
            starts += 1;
            async move {
                assert_ne!(starts, 1, "the first start panics");
                if starts > 2 {
                    pending::<()>().await;
                }
            }
        });
        for (seconds, failures, is_running) in [(0.5, 1, false), (2.0, 2, false), (1.0, 2, true)] {
            sleep(Duration::from_secs_f32(seconds)).await;
            assert_eq!(supervisor.task_states()["alerts"], TaskState { failures, is_running });
        }
        supervisor.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn essential_task_exit_fails_the_agent_unless_stopping() {
        let agent = Supervisor::new();
        let has_failed = async || timeout(BACKOFF_MAX, agent.essential_task_failed()).await.is_ok();
        let stopped = agent.part();
        stopped.spawn_essential("observer", pending());
        stopped.stop().await;
        assert!(!has_failed().await);
        agent.part().spawn_essential("observer", async { panic!("a bug") });
        assert!(has_failed().await);
    }
}
