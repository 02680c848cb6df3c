//! Hooks of a deployment: init containers (`pre_start`), and commands after each start (`post_start`). Commands before
//! a stop (`pre_stop`) are stored with the container.
//!
//! The progress of init containers is read from the engine, so a restarted agent continues where the previous one
//! stopped. A successful init container stays until the replica's main container exists, and a failed one until it is
//! retried.

use std::collections::BTreeMap;

use super::{
    Desired, DesiredSet, HostMachine, Instance, KnownApp, OTHER_OPERATIONS_MAX, Operation,
    OperationId, Target, backoff, is_desired, key, remove,
};
use muster_model::{
    AppName, Assignment, Container, ContainerState, Held, Moment, Phase, RestartPolicy, Step,
};

/// Exit code reported for a container that was stopped because its `post_start` hook failed.
pub(super) const POST_START_EXIT_CODE: i64 = 1;

/// The next action before a replica's main container is created.
pub(super) enum InitAction<'a> {
    /// None: an init container is running or waits for a retry.
    Wait,
    /// Run this init container.
    Step(u32, &'a Step),
    /// Create the main container.
    Container,
}

/// State of the init containers of a replica that has no main container yet.
pub(super) enum InitState {
    /// An init container is running, with a description.
    Running(String),
    /// One has failed and is not retried.
    Failed {
        /// Name of the init container.
        container: String,
        /// The container's exit code.
        exit_code: Option<i64>,
    },
}

/// Returns true if the `post_start` hooks have not run since this start of the container.
pub(super) fn needs_post_start(desired: &Desired<'_>, instance: &Instance) -> bool {
    !desired.deployment.container.hooks.post_start.is_empty() && !instance.post_start_done
}

impl HostMachine {
    /// Restores the state of containers from before this agent started. Their status was only `running` if the hooks
    /// had completed.
    pub(super) fn adopt_existing(&mut self, desired: &[Desired<'_>]) {
        if self.recalled.is_empty() {
            return;
        }
        for item in desired {
            let Some(container) = self.container(item.assignment) else { continue };
            let (place, id, started) =
                (key(item.assignment), container.id.clone(), container.started);
            let Some(recalled) = self.recalled.remove(&place) else { continue };
            // The container's name may have changed in the meantime.
            let ran = recalled.container.is_some() && recalled.phase == Phase::Running;
            let by_hand = recalled.past.stopped_by_hand;
            if !ran && !by_hand {
                self.stopped_by_us.insert(id, started);
            }
            let instance = self.instances.entry(place).or_default();
            instance.last_exit = recalled.past.last_exit;
            instance.stopped_by_hand = by_hand.then_some(started);
            instance.post_start_done |= ran;
            // The agent may have died while it stopped the container for a moment.
            let was_stopping = recalled.phase == Phase::Stopping;
            let held = recalled.held.or(was_stopping.then_some(Held::Stopped));
            instance.held = held.filter(|_| !by_hand);
            instance.request = recalled.request;
            instance.was_ready |= ran && recalled.ready;
            instance.has_passed |= instance.was_ready;
            instance.was_stable |= !recalled.past.never_ready;
            instance.has_served |= instance.was_stable;
        }
    }

    pub(super) fn run_post_start(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        // The hook failed, and so did stopping the container.
        if self.in_backoff(now, desired) {
            return;
        }
        let hooks = desired.deployment.container.hooks.post_start.clone();
        let operation = Operation::Greet { container: container.id.clone(), hooks };
        self.begin(Target::of(desired), false, operation, out);
    }

    /// Returns the next init container of a replica.
    pub(super) fn next_step<'a>(
        &mut self,
        now: Moment,
        desired: &'a Desired<'_>,
        out: &mut Vec<(OperationId, Operation)>,
    ) -> InitAction<'a> {
        let assignment = desired.assignment;
        for (number, step) in desired.deployment.container.hooks.steps(assignment.leads) {
            let Some(container) = self.step(assignment, number).cloned() else {
                return InitAction::Step(number, step);
            };
            match container.state {
                ContainerState::Exited { code: 0, .. } => {}
                // The container was created but never started. Running the step again creates and starts it.
                ContainerState::Created => return InitAction::Step(number, step),
                ContainerState::Running
                | ContainerState::Paused
                | ContainerState::Changing
                | ContainerState::Lost => return InitAction::Wait,
                ContainerState::Exited { .. } | ContainerState::Dead => {
                    self.retry_step(now, desired, &container, out);
                    return InitAction::Wait;
                }
            }
        }
        InitAction::Container
    }

    /// Retries a failed init container after a pause, unless the replica is a one-shot.
    fn retry_step(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        if instance.step_counted.as_ref() != Some(&container.id) {
            instance.step_counted = Some(container.id.clone());
            instance.failures += 1;
            instance.next_try = now + backoff(instance.failures, &mut self.rng);
            instance.reason = Some(failure(container));
        }
        if desired.deployment.restart == RestartPolicy::Never || self.in_backoff(now, desired) {
            return;
        }
        self.begin(Target::of(desired), false, remove(container), out);
    }

    /// Removes init containers that are no longer needed, because their replica has its main container or should not
    /// run here.
    pub(super) fn remove_steps(
        &mut self,
        now: Moment,
        wanted: &DesiredSet<'_>,
        known: &BTreeMap<AppName, KnownApp>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        for step in self.seen.steps.clone() {
            let Some(app) = known.get(&step.replica.app) else { continue };
            let has_container = self.seen.containers.iter().any(|container| {
                container.replica == step.replica
                    && container.generation == step.generation
                    && container.spec_hash == step.spec_hash
            });
            if is_desired(wanted, &step) && !has_container {
                continue;
            }
            let planned = app.generations.get(&step.replica);
            if planned.is_some_and(|planned| *planned < step.generation) {
                continue;
            }
            let target = Target::Container(step.id.clone());
            let own = Target::Replica(step.replica.clone(), step.generation);
            let busy = self.is_busy(&target)
                || self.is_busy(&own)
                || self.busy.len() >= OTHER_OPERATIONS_MAX;
            if !busy && !self.in_removal_backoff(now, &target) {
                self.begin(target, false, remove(&step), out);
            }
        }
    }

    /// Returns the state of a replica's init containers if it is waiting for them.
    pub(super) fn init_state(&self, desired: &Desired<'_>) -> Option<InitState> {
        let assignment = desired.assignment;
        let hooks = &desired.deployment.container.hooks;
        let total = hooks.steps(assignment.leads).count();
        let steps = hooks.steps(assignment.leads).enumerate();
        let found = steps
            .filter_map(|(index, (number, _))| Some((index + 1, self.step(assignment, number)?)));
        // The latest existing init container.
        let (index, container) = found.last()?;
        match container.state {
            ContainerState::Exited { code: 0, .. } | ContainerState::Created => None,
            ContainerState::Running
            | ContainerState::Paused
            | ContainerState::Changing
            | ContainerState::Lost => {
                let which = if total > 1 { format!(" {index} of {total}") } else { String::new() };
                Some(InitState::Running(format!("is running its pre_start step{which}")))
            }
            ContainerState::Exited { .. } | ContainerState::Dead => {
                let is_over = desired.deployment.restart == RestartPolicy::Never;
                is_over.then(|| InitState::Failed {
                    container: container.name.clone(),
                    exit_code: container.state.exit_code(),
                })
            }
        }
    }

    fn step(&self, assignment: &Assignment, number: u32) -> Option<&Container> {
        self.seen.steps.iter().find(|step| {
            step.step == Some(number)
                && step.replica == assignment.replica
                && step.generation == assignment.generation
                && step.spec_hash == assignment.spec_hash
        })
    }
}

/// Returns why an init container failed, and how to get details.
fn failure(step: &Container) -> String {
    let number = step.step.map_or(0, |number| number + 1);
    let how = match step.state {
        ContainerState::Exited { oom_killed: true, .. } => "ran out of memory".to_owned(),
        ContainerState::Exited { code, .. } => format!("exited with code {code}"),
        ContainerState::Created
        | ContainerState::Running
        | ContainerState::Paused
        | ContainerState::Changing
        | ContainerState::Dead
        | ContainerState::Lost => "cannot be run".to_owned(),
    };
    format!("pre_start step {number} {how}; run `muster logs {}` for details", step.replica.service)
}
