//! Applies the limits in the plan to existing containers, without stopping them. Failures are reported and retried with
//! backoff; they do not affect the replica otherwise.

use super::backoff::backoff;
use super::operation::{Failure, Operation, OperationId};
use super::{Desired, HostMachine, Target};
use crate::limits;
use muster_model::{Container, ContainerState, Moment, Resize};

/// A container whose limits could not be changed.
#[derive(Debug, Clone)]
pub(super) struct ResizeFailure {
    /// The desired limits.
    desired: Resize,
    failures: u32,
    /// Earliest time of the next attempt.
    retry_at: Moment,
    /// Error message; `None` during the first attempt.
    reason: Option<String>,
}

impl HostMachine {
    /// Starts to change the limits of a container if they differ from the plan.
    pub(super) fn resize(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let target = Target::Limits(container.id.clone());
        let is_there = match container.state {
            ContainerState::Running | ContainerState::Exited { .. } => true,
            ContainerState::Created
            | ContainerState::Paused
            | ContainerState::Changing
            | ContainerState::Dead
            | ContainerState::Lost => false,
        };
        if !is_there || self.is_busy(&target) || desired.assignment.is_over() {
            return;
        }
        let Desired { deployment, size, capacity, .. } = desired;
        let spec = &deployment.container;
        let Some(to) = limits::resize(spec, *size, *capacity, container.limits) else {
            self.not_resized.remove(&container.id);
            return;
        };
        if let Some(known) = self.not_resized.get(&container.id).filter(|known| known.desired == to)
            && known.retry_at > now
        {
            let retry_at = known.retry_at;
            self.wake_at(retry_at);
            return;
        }
        // The operation only counts as complete once this is observed. An engine that reports success without an effect
        // is not called again immediately.
        let before = self.not_resized.remove(&container.id).filter(|known| known.desired == to);
        let (failures, reason) = before.map_or((1, None), |b| (b.failures + 1, b.reason));
        let retry_at = now + backoff(failures.saturating_add(BACKOFF_STEPS_SKIPPED), &mut self.rng);
        let known = ResizeFailure { desired: to, failures, retry_at, reason };
        self.not_resized.insert(container.id.clone(), known);
        self.begin(target, false, Operation::Resize { container: container.id.clone(), to }, out);
    }

    /// Processes the result of a change.
    pub(super) fn handle_resized(&mut self, container: &str, result: Result<(), Failure>) {
        let Some(known) = self.not_resized.get_mut(container) else { return };
        // If the limits are correct, the next observation will show it.
        let kept = || "the engine did not apply the new limits".to_owned();
        known.reason = Some(result.err().map_or_else(kept, |failure| failure.reason));
    }

    /// Returns why the limits of a container differ from the plan, once a change was attempted.
    pub(super) fn resize_error(&self, container: &Container) -> Option<String> {
        self.not_resized.get(&container.id)?.reason.clone()
    }
}

/// Start with a pause of several seconds, as nothing depends on it.
const BACKOFF_STEPS_SKIPPED: u32 = 5;
