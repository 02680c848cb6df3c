//! Containers that a person stops with `docker stop`. They stay stopped until a person starts them, as with the restart
//! policies of Docker.

use super::operation::Operation;
use super::{Desired, HostMachine, Target, key};
use muster_model::{Container, ContainerState, RestartPolicy};

/// Signals after which most programs exit. After an update of its files, such a program has to start again.
const TERMINATING_SIGNALS: [&str; 4] = ["SIGINT", "SIGKILL", "SIGQUIT", "SIGTERM"];

impl HostMachine {
    /// Returns true if a person has stopped a container, so that it must not be restarted.
    ///
    /// The engine only remembers requests to stop until it restarts. Then, all containers start again.
    pub(super) fn was_stopped_manually(
        &mut self,
        desired: &Desired<'_>,
        container: &Container,
    ) -> bool {
        let restarts = desired.deployment.restart != RestartPolicy::Never;
        let has_ended = matches!(container.state, ContainerState::Exited { .. });
        let is_ours = self.stopped_by_us.get(&container.id) == Some(&container.started);
        let mut others = self.seen.containers.iter();
        // After a restart of this agent, the engine may have forgotten the request. If another container has been
        // running since before the exit, the engine has not restarted either.
        let is_same_engine = others.any(|other| {
            let runs = matches!(other.state, ContainerState::Running | ContainerState::Paused);
            runs && other.started < container.ended
        });
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        let was_by_hand = instance.stopped_by_hand == Some(container.started);
        let is_by_hand = restarts
            && has_ended
            && !is_ours
            && (container.was_stopped || was_by_hand && is_same_engine);
        instance.stopped_by_hand = is_by_hand.then_some(container.started);
        is_by_hand
    }

    /// Notes that muster stops a container, so that it starts again even if this operation is interrupted.
    pub(super) fn record_agent_stop(&mut self, target: &Target, operation: &Operation) {
        let container = match operation {
            Operation::Restart { container, .. }
            | Operation::Stop { container, .. }
            | Operation::Greet { container, .. }
            | Operation::Remove { container, .. } => container,
            // Otherwise, a person asked for the signal, and knows its effect.
            Operation::Signal { container, .. } if matches!(target, Target::Replica(..)) => {
                container
            }
            Operation::Reload { container, files }
                if files
                    .signal
                    .as_deref()
                    .is_some_and(|signal| TERMINATING_SIGNALS.contains(&signal)) =>
            {
                container
            }
            Operation::Signal { .. }
            | Operation::Reload { .. }
            | Operation::Run(_)
            | Operation::Pull { .. }
            | Operation::Start { .. }
            | Operation::Pause { .. }
            | Operation::Rename { .. }
            | Operation::Resize { .. }
            | Operation::RemoveNetwork { .. }
            | Operation::RemoveVolume { .. }
            | Operation::SetVolumeAside { .. } => return,
        };
        let found = self.seen.containers.iter().find(|one| one.id == *container);
        if let Some(found) = found {
            self.stopped_by_us.insert(found.id.clone(), found.started);
        }
    }
}
