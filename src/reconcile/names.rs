//! Names of containers in Docker. The current container of a replica has the name that Docker Compose would give it, so
//! that scripts find it. Other generations have unique names: the successor until it is ready, and the predecessor from
//! then on.

use std::cmp::Ordering;

use super::hooks::needs_post_start;
use super::operation::{Operation, OperationId};
use super::{Desired, DesiredSet, HostMachine, OTHER_OPERATIONS_MAX, Target, is_desired, key};
use muster_model::{Container, ContainerState, Deployment, Health, Moment, ReplicaId, Replicas};

/// Returns the usual name of a replica's container: that in the Compose file, or else that of Docker Compose.
pub fn usual_name(deployment: &Deployment, replica: &ReplicaId, is_one_off: bool) -> String {
    let is_single = deployment.replicas == Replicas::Count(1) && (is_one_off || replica.index == 1);
    match deployment.container_name.as_ref().filter(|_| is_single) {
        Some(name) => name.clone(),
        None if is_one_off => replica.one_off_name(),
        None => replica.container_name(),
    }
}

impl HostMachine {
    /// Starts to rename a container that should have its usual name, or the previous one that still has it.
    pub(super) fn rename(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        own: &Container,
        wanted: &DesiredSet<'_>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        if own.name == desired.name {
            return;
        }
        let Some((container, name)) = self.next_name(desired, own, wanted) else { return };
        let target = Target::Name(container.clone());
        let is_busy = self.is_busy(&target) || self.busy.len() >= OTHER_OPERATIONS_MAX;
        // Fails if a container that is not ours has the name. It is retried, as that one may be removed.
        if !is_busy && !self.in_removal_backoff(now, &target) {
            self.begin(target, false, Operation::Rename { container, name }, out);
        }
    }

    /// Returns the container to rename next, and its new name.
    fn next_name(
        &self,
        desired: &Desired<'_>,
        own: &Container,
        wanted: &DesiredSet<'_>,
    ) -> Option<(String, String)> {
        let siblings =
            self.seen.containers.iter().filter(|container| container.replica == own.replica);
        let mut siblings = siblings.filter(|container| is_desired(wanted, container));
        let has_precedence = |other: &Container| match other.generation.cmp(&own.generation) {
            Ordering::Less => !(self.is_on_first_run(own) && self.is_healthy(desired, own)),
            Ordering::Equal => false,
            Ordering::Greater => self.is_on_first_run(other),
        };
        if siblings.any(has_precedence) {
            return None;
        }
        let unique = |one: &Container| one.replica.unique_name(one.generation);
        let mut all = self.seen.containers.iter().chain(&self.seen.steps);
        let (container, name) = match all.find(|container| container.name == desired.name) {
            None => (own, desired.name.clone()),
            Some(occupant) if occupant.replica == own.replica => (occupant, unique(occupant)),
            // Another replica has the name. It may be waiting for the current name of this one.
            Some(_) if own.name != unique(own) => (own, unique(own)),
            Some(_) => return None,
        };
        (can_be_renamed(container) && !self.is_joined_by_name(container))
            .then(|| (container.id.clone(), name))
    }

    /// Returns true if a container runs and has never been restarted. One in a crash loop would take the name and lose
    /// it again on every attempt.
    fn is_on_first_run(&self, container: &Container) -> bool {
        let instance = self.instances.get(&(container.replica.clone(), container.generation));
        container.state == ContainerState::Running
            && instance.is_none_or(|instance| instance.restarts == 0)
    }

    fn is_healthy(&self, desired: &Desired<'_>, own: &Container) -> bool {
        self.instances.get(&key(desired.assignment)).is_some_and(|instance| {
            !needs_post_start(desired, instance)
                && matches!(self.health_of(desired, own, instance), Health::None | Health::Healthy)
        })
    }

    /// Returns the name for a new container, unless another one has it or is the current one.
    pub(super) fn free_name(&self, desired: &Desired<'_>) -> Option<String> {
        let replica = &desired.assignment.replica;
        let mut all = self.seen.containers.iter().chain(&self.seen.steps);
        let is_taken =
            all.any(|container| container.name == desired.name || container.replica == *replica);
        (!is_taken).then(|| desired.name.clone())
    }

    /// Returns true if another container refers to the network of this one by its name, so that it could not start
    /// again after a change. Older versions created such containers.
    fn is_joined_by_name(&self, container: &Container) -> bool {
        let mut all = self.seen.containers.iter().chain(&self.seen.steps);
        all.any(|one| one.joins.as_ref() == Some(&container.name))
    }
}

fn can_be_renamed(container: &Container) -> bool {
    match container.state {
        ContainerState::Created
        | ContainerState::Running
        | ContainerState::Paused
        | ContainerState::Exited { .. } => true,
        ContainerState::Changing | ContainerState::Dead | ContainerState::Lost => false,
    }
}
