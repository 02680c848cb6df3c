//! The running and recent tasks of one agent. Only in memory: a restart has the effect of an interrupted command.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio_util::sync::CancellationToken;

use muster_api::{ApiError, VolumeTask, VolumeTaskState};
use muster_model::AppName;

/// Maximum number of tasks. A new one replaces the oldest that has ended.
const TASKS_MAX: usize = 20;

/// The tasks of an agent. Clones refer to the same list.
#[derive(Debug, Clone, Default)]
pub struct Tasks(Arc<Mutex<Vec<(VolumeTask, CancellationToken)>>>);

/// Reports the state of one task. Dropping it fails a task that is still running.
pub(crate) struct Reporter {
    tasks: Tasks,
    id: u64,
    pub(crate) cancelled: CancellationToken,
}

impl Tasks {
    /// Returns all tasks, newest first.
    pub fn list(&self) -> Vec<VolumeTask> {
        self.lock().iter().rev().map(|(task, _)| task.clone()).collect()
    }

    /// Cancels a move whose services are still running.
    pub fn cancel(&self, id: u64) -> Result<VolumeTask, ApiError> {
        let mut all = self.lock();
        let found = all.iter_mut().find(|(task, _)| task.id == id);
        let (task, token) =
            found.ok_or_else(|| ApiError::user(format!("this host has no task {id}")))?;
        if !matches!(task.state, VolumeTaskState::Running { cancellable: true, .. }) {
            return Err(ApiError::user(format!("it is too late to cancel the {}", task.title)));
        }
        task.state = VolumeTaskState::Cancelled;
        token.cancel();
        Ok(task.clone())
    }

    /// Adds a task, unless the same one is running, or one that changes the data of the same app.
    pub(crate) fn add(
        &self,
        title: String,
        apps: BTreeSet<AppName>,
    ) -> Result<(VolumeTask, Reporter), ApiError> {
        let busy = |message| ApiError::user(message).hint("try again later");
        let mut all = self.lock();
        let mut running = all.iter().map(|(task, _)| task).filter(|task| is_running(task));
        if let Some(other) = running.find(|one| one.title == title || !one.apps.is_disjoint(&apps))
        {
            return Err(busy(format!("the {} is still running", other.title)));
        }
        // Ids are times, so that a restart does not reuse them.
        let millis = jiff::Timestamp::now().as_millisecond().unsigned_abs();
        let id = all.last().map_or(millis, |(last, _)| millis.max(last.id + 1));
        if all.len() >= TASKS_MAX {
            let ended = all.iter().position(|(task, _)| !is_running(task));
            all.remove(ended.ok_or_else(|| busy(format!("{TASKS_MAX} tasks are running")))?);
        }
        let state = VolumeTaskState::Running { step: None, cancellable: false };
        let task = VolumeTask { id, title, apps, started: millis / 1000, state };
        let cancelled = CancellationToken::new();
        all.push((task.clone(), cancelled.clone()));
        Ok((task, Reporter { tasks: self.clone(), id, cancelled }))
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(VolumeTask, CancellationToken)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reporter {
    /// Begins a step. Fails if the task was cancelled before.
    pub(crate) fn step(&self, step: String, cancellable: bool) -> Result<(), ApiError> {
        self.set(VolumeTaskState::Running { step: Some(step), cancellable });
        match self.cancelled.is_cancelled() {
            true => Err(ApiError::user("the task was cancelled")),
            false => Ok(()),
        }
    }

    /// Changes the state, unless the task has ended.
    pub(crate) fn set(&self, state: VolumeTaskState) {
        let mut all = self.tasks.lock();
        if let Some((task, _)) =
            all.iter_mut().find(|(one, _)| one.id == self.id && is_running(one))
        {
            task.state = state;
        }
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let error = ApiError::cluster("the task was interrupted").hint("check the agent's log");
        self.set(VolumeTaskState::Failed { error });
    }
}

fn is_running(task: &VolumeTask) -> bool {
    matches!(task.state, VolumeTaskState::Running { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_the_cancellation_or_the_next_step_succeeds() {
        let tasks = Tasks::default();
        let copying = || {
            let (_, reporter) = tasks.add("move".into(), BTreeSet::new()).unwrap();
            reporter.step("copying".into(), true).unwrap();
            reporter
        };
        let early = copying();
        tasks.cancel(early.id).unwrap();
        assert!(early.step("stopping".into(), false).is_err());
        assert_eq!(tasks.list()[0].state, VolumeTaskState::Cancelled);
        let late = copying();
        late.step("stopping".into(), false).unwrap();
        assert!(tasks.cancel(late.id).is_err());
    }

    #[test]
    fn running_task_blocks_its_app_and_is_never_evicted() {
        let tasks = Tasks::default();
        let add = |title: &str, app: &str| tasks.add(title.into(), [app.into()].into());
        let running = add("move", "shop").unwrap();
        (0..2 * TASKS_MAX).for_each(|_| drop(add("restore", "blog").unwrap()));
        assert_eq!(tasks.list().len(), TASKS_MAX);
        assert_eq!(add("restore", "shop").err().unwrap().message, "the move is still running");
        drop(running);
        assert!(add("restore", "shop").is_ok());
    }
}
