//! Stops, pauses, restarts and signals containers on request, and starts them again later.

use std::collections::BTreeSet;
use std::time::Duration;

use super::operation::{Observation, Operation, OperationId};
use super::{Desired, HostMachine, Instance, Target, key};
use muster_model::{
    Container, ContainerAction, ContainerState, Held, Moment, Phase, ReplicaId, Replicas,
};

/// Minimum drain time before a restart, so that other hosts learn that the replica is no longer ready, and requests in
/// flight still succeed.
const DRAIN_PERIOD_MIN: Duration = Duration::from_secs(1);

impl Observation {
    /// Returns the running containers of these replicas whose generation is no longer assigned to this host.
    pub fn terminating_containers(
        &self,
        replicas: &BTreeSet<ReplicaId>,
        desired: &[Desired<'_>],
    ) -> impl Iterator<Item = &Container> {
        self.containers.iter().filter(move |container| {
            replicas.contains(&container.replica)
                && matches!(container.state, ContainerState::Running | ContainerState::Paused)
                && !desired.iter().any(|item| {
                    item.assignment.replica == container.replica
                        && item.assignment.generation == container.generation
                })
        })
    }
}

impl HostMachine {
    /// Stops, removes or pauses a container as requested. Returns true if no other action is allowed on it.
    pub(super) fn hold(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: Option<&Container>,
        out: &mut Vec<(OperationId, Operation)>,
    ) -> bool {
        let Some(hold) = desired.hold else { return false };
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        if instance.held != Some(hold.state) {
            // A restart backoff must not delay this.
            instance.reset_backoff(now);
            instance.held = Some(hold.state);
        }
        let Some(container) = container else { return hold.state.is_stopped() };
        let id = || container.id.clone();
        let operation = match (hold.state, &container.state) {
            (_, ContainerState::Changing | ContainerState::Lost) => None,
            (Held::Paused, ContainerState::Running) => {
                Some(Operation::Pause { container: id(), paused: true })
            }
            (Held::Paused, ContainerState::Paused) => None,
            // Start it first.
            (
                Held::Paused,
                ContainerState::Created | ContainerState::Exited { .. } | ContainerState::Dead,
            ) => return false,
            (Held::Killed, ContainerState::Running | ContainerState::Paused) => {
                Some(Operation::Signal { container: id(), signal: "SIGKILL".to_owned() })
            }
            (Held::Stopped | Held::Removed, ContainerState::Running) => Some(Operation::Stop {
                container: id(),
                farewell: container.farewell.clone(),
                timeout: hold.timeout,
            }),
            // Hooks cannot run in a paused container.
            (Held::Stopped | Held::Removed, ContainerState::Paused) => {
                Some(Operation::Stop { container: id(), farewell: None, timeout: hold.timeout })
            }
            (
                Held::Removed,
                ContainerState::Created | ContainerState::Exited { .. } | ContainerState::Dead,
            ) => Some(Operation::Remove { container: id(), farewell: None }),
            (
                Held::Stopped | Held::Killed,
                ContainerState::Created | ContainerState::Exited { .. } | ContainerState::Dead,
            ) => None,
        };
        if let Some(operation) = operation {
            self.try_begin(now, desired, operation, false, out);
        }
        true
    }

    /// Starts a container that was stopped or paused on request, whatever its restart policy. Returns true if no other
    /// action is allowed on it.
    pub(super) fn release(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) -> bool {
        // It may be unable to start, which must not keep it from being replaced.
        let is_replaced = self.must_recreate(desired) && container.state != ContainerState::Paused;
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        if desired.hold.is_some() || instance.held.is_none() || is_replaced {
            return false;
        }
        match container.state {
            ContainerState::Paused => {
                let operation = Operation::Pause { container: container.id.clone(), paused: false };
                self.try_begin(now, desired, operation, true, out);
                true
            }
            ContainerState::Exited { .. } if !desired.assignment.is_over() => {
                if self.network_exists(desired) && self.start(now, desired, container, 0, out) {
                    self.mark_release();
                    self.record_start(desired);
                }
                true
            }
            ContainerState::Running
            | ContainerState::Exited { .. }
            | ContainerState::Created
            | ContainerState::Dead => {
                instance.held = None;
                false
            }
            ContainerState::Changing | ContainerState::Lost => true,
        }
    }

    /// The start of a stopped container also carries out a request to restart it.
    fn record_start(&mut self, desired: &Desired<'_>) {
        let Some(due) = desired.request else { return };
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        if matches!(due.request.action, ContainerAction::Restart { .. }) {
            instance.request = instance.request.max(due.request.number);
        }
    }

    /// Kills a container that is still stopping, if a user has requested this in the meantime.
    pub(super) fn escalate_to_kill(
        &mut self,
        desired: &Desired<'_>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let is_killed = desired.hold.is_some_and(|hold| hold.state == Held::Killed);
        let container = self.container(desired.assignment).map(|own| own.id.clone());
        let Some(container) = container.filter(|_| is_killed) else { return };
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        let stops = instance.progress == Some(Phase::Stopping);
        if stops && instance.held.replace(Held::Killed) != Some(Held::Killed) {
            let target = Target::Signal(container.clone());
            let signal = "SIGKILL".to_owned();
            self.begin(target, false, Operation::Signal { container, signal }, out);
        }
    }

    /// Kills the terminating containers of these replicas, without waiting for their grace period.
    pub fn kill_terminating(
        &mut self,
        replicas: &BTreeSet<ReplicaId>,
        desired: &[Desired<'_>],
    ) -> Vec<(OperationId, Operation)> {
        let overdue = self.seen.terminating_containers(replicas, desired);
        let ids: Vec<String> = overdue.map(|container| container.id.clone()).collect();
        self.killed.retain(|id| ids.contains(id));
        let mut out = Vec::new();
        for container in ids {
            if self.killed.insert(container.clone()) {
                let (target, signal) = (Target::Signal(container.clone()), "SIGKILL".to_owned());
                self.begin(target, false, Operation::Signal { container, signal }, &mut out);
            }
        }
        out
    }

    /// Carries out a request when it is the replica's turn. Returns true if an operation on the container begins.
    pub(super) fn execute_request(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) -> bool {
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        let due = desired.request.filter(|due| due.is_due && due.request.number > instance.request);
        let Some(due) = due else {
            // The request may have been withdrawn, or carried out before this agent started.
            instance.draining_since = None;
            return false;
        };
        let runs = match container.state {
            ContainerState::Running | ContainerState::Paused => true,
            ContainerState::Created | ContainerState::Exited { .. } => false,
            ContainerState::Changing | ContainerState::Dead | ContainerState::Lost => return false,
        };
        let only_stopped = due.request.action.only_starts();
        if only_stopped && runs {
            instance.request = due.request.number;
            return false;
        }
        if due.request.action.restarts() && runs && self.is_draining(now, desired) {
            return true;
        }
        let id = container.id.clone();
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        match &due.request.action {
            // The request is complete when the new container exists.
            ContainerAction::Recreate => {
                self.try_begin(now, desired, super::remove(container), false, out);
                true
            }
            ContainerAction::Restart { timeout, only_stopped: _ } => {
                instance.request = due.request.number;
                instance.reset_backoff(now);
                // If the start fails, the container is started again as after `stop`.
                instance.held = Some(Held::Stopped);
                let farewell = container.farewell.clone();
                let farewell = farewell.filter(|_| container.state == ContainerState::Running);
                let timeout = *timeout;
                let operation = Operation::Restart { container: id, farewell, timeout };
                self.try_begin(now, desired, operation, true, out);
                true
            }
            ContainerAction::Signal(signal) => {
                instance.request = due.request.number;
                if !runs {
                    return false;
                }
                let operation = Operation::Signal { container: id, signal: signal.clone() };
                let target = Target::Signal(container.id.clone());
                self.begin(target, false, operation, out);
                false
            }
        }
    }

    /// Returns true while a replica drains before a restart. A single replica does not drain, because no other one
    /// could take over.
    fn is_draining(&mut self, now: Moment, desired: &Desired<'_>) -> bool {
        if desired.deployment.replicas == Replicas::Count(1) {
            return false;
        }
        let drain = desired.deployment.update.drain_ms.map(Duration::from_millis);
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        let until = *instance.draining_since.get_or_insert(now)
            + drain.unwrap_or_default().max(DRAIN_PERIOD_MIN);
        if until > now {
            self.wake_at(until);
            return true;
        }
        instance.draining_since = None;
        false
    }

    /// Returns true if a replica must be recreated on request, even if it only runs once.
    pub(super) fn must_recreate(&self, desired: &Desired<'_>) -> bool {
        let number =
            self.instances.get(&key(desired.assignment)).map_or(0, |instance| instance.request);
        desired.request.is_some_and(|due| {
            let recreates = due.request.action == ContainerAction::Recreate;
            recreates && due.is_due && due.request.number > number
        })
    }

    /// Begins an operation unless the last one failed recently.
    fn try_begin(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        operation: Operation,
        releases: bool,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        if self.in_backoff(now, desired) {
            return;
        }
        self.begin(Target::of(desired), false, operation, out);
        if releases {
            self.mark_release();
        }
    }

    /// Marks the operation that has just begun as one that ends the hold.
    fn mark_release(&mut self) {
        let id = OperationId(self.next_operation);
        if let Some(busy) = self.busy.get_mut(&id) {
            busy.releases = true;
        }
    }

    /// Returns the requested state, such as stopped or paused, once the replica has reached it.
    pub(super) fn current_hold(
        &self,
        desired: &Desired<'_>,
        container: Option<&Container>,
    ) -> Option<Held> {
        let hold = desired.hold.filter(|_| !desired.assignment.is_over())?;
        let state = container.map(|container| &container.state);
        let is_reached = match (hold.state, state) {
            (Held::Paused, state) => state == Some(&ContainerState::Paused),
            (Held::Removed, state) => state.is_none(),
            (Held::Stopped | Held::Killed, state) => match state {
                None
                | Some(
                    ContainerState::Created | ContainerState::Exited { .. } | ContainerState::Dead,
                ) => true,
                Some(
                    ContainerState::Running
                    | ContainerState::Paused
                    | ContainerState::Changing
                    | ContainerState::Lost,
                ) => false,
            },
        };
        let is_busy = self.is_busy(&Target::of(desired));
        (is_reached && !is_busy).then_some(hold.state)
    }
}

impl Instance {
    /// Clears earlier failures, so that a new request is not delayed by a backoff.
    fn reset_backoff(&mut self, now: Moment) {
        self.record_stable();
        (self.restarts, self.next_try, self.reason) = (0, now, None);
        self.running_since = None;
    }
}
