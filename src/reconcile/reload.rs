//! Updates the files of existing containers to the current spec (`x-reload`), without stopping them.

use super::backoff::backoff;
use super::operation::{Failure, Operation, OperationId};
use super::{Desired, HostMachine, Target};
use muster_model::{Container, ContainerState, Moment, NewFiles};

/// A container whose files could not be updated.
#[derive(Debug, Clone, Default)]
pub(super) struct ReloadFailure {
    failures: u32,
    /// Earliest time of the next attempt.
    retry_at: Moment,
    /// Error message; `None` during the first attempt.
    reason: Option<String>,
}

/// Files of another spec than the current one.
#[derive(Debug)]
pub(super) struct StaleFiles {
    /// Hash of that spec; empty while the files are being written.
    pub(super) spec_hash: String,
    /// Number of failed attempts to replace them.
    pub(super) failures: u32,
    /// Error message of the last attempt.
    pub(super) reason: Option<String>,
}

/// Start with a pause of several seconds, as each attempt may send a signal to the program.
const BACKOFF_STEPS_SKIPPED: u32 = 5;

impl HostMachine {
    /// Starts to update a container's files if they belong to another spec. Returns true if the container must not be
    /// started before that.
    pub(super) fn reload(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) -> bool {
        let spec_hash = &desired.assignment.spec_hash;
        if container.files_of() == spec_hash {
            self.not_reloaded.remove(&container.id);
            return false;
        }
        let runs = match container.state {
            ContainerState::Running => true,
            ContainerState::Created | ContainerState::Exited { .. } => false,
            ContainerState::Paused
            | ContainerState::Changing
            | ContainerState::Dead
            | ContainerState::Lost => return false,
        };
        let target = Target::Files(container.id.clone());
        let Some(reload) = desired.assignment.reload.as_ref().filter(|_| !self.is_busy(&target))
        else {
            return !runs;
        };
        let before = self.not_reloaded.get(&container.id).cloned().unwrap_or_default();
        if before.retry_at > now {
            self.wake_at(before.retry_at);
            return !runs;
        }
        // The operation only counts as complete once this is observed, so that the program does not receive repeated
        // signals.
        let pauses = before.failures.saturating_add(1 + BACKOFF_STEPS_SKIPPED);
        let known = ReloadFailure { retry_at: now + backoff(pauses, &mut self.rng), ..before };
        self.not_reloaded.insert(container.id.clone(), known);
        let files = NewFiles {
            spec: desired.deployment.container.clone(),
            spec_hash: spec_hash.clone(),
            signal: runs.then(|| reload.signal.clone()),
        };
        let operation =
            Operation::Reload { container: container.id.clone(), files: Box::new(files) };
        self.begin(target, false, operation, out);
        !runs
    }

    /// Processes the result of an update.
    pub(super) fn handle_reloaded(&mut self, container: &str, result: Result<(), Failure>) {
        let Some(known) = self.not_reloaded.get_mut(container) else { return };
        let kept = || "it still has its old files".to_owned();
        known.failures = known.failures.saturating_add(1);
        known.reason = Some(result.err().map_or_else(kept, |failure| failure.reason));
    }

    /// Returns the old files of a container if they do not match its spec.
    pub(super) fn stale_files(
        &self,
        desired: &Desired<'_>,
        container: &Container,
    ) -> Option<StaleFiles> {
        if container.files_of() == desired.assignment.spec_hash {
            return None;
        }
        let ReloadFailure { failures, reason, .. } =
            self.not_reloaded.get(&container.id).cloned().unwrap_or_default();
        let reason = reason.map(|reason| format!("cannot update its files: {reason}"));
        Some(StaleFiles { spec_hash: container.files_of().to_owned(), failures, reason })
    }
}
