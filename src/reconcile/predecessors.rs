//! Keeps a new container from overlapping with the one that it replaces. They would share volumes and ports.

use super::{Desired, DesiredSet, HostMachine, is_desired};
use muster_model::{Container, Generation, ReplicaId, Replicas};

impl HostMachine {
    /// Returns true if the only replica of a service waits for this container to be removed. Until then, the service is
    /// down.
    pub(super) fn is_awaited_by_successor(&self, old: &Container, wanted: &DesiredSet<'_>) -> bool {
        wanted.values().any(|item| {
            item.assignment.replica == old.replica
                && item.deployment.replicas == Replicas::Count(1)
                && !item.undecided
                && self.container(item.assignment).is_none()
        })
    }

    /// Returns true if a container has to be removed before a replica can start: an obsolete generation, or the same
    /// global service under its previous index. This includes containers that only a rival plan still lists.
    pub(super) fn has_predecessor(&self, desired: &Desired<'_>, wanted: &DesiredSet<'_>) -> bool {
        let own = &desired.assignment.replica;
        let stays = |replica: &ReplicaId| {
            wanted.values().any(|item| !item.undecided && item.assignment.replica == *replica)
        };
        let is_renumbered = |other: &ReplicaId| {
            desired.deployment.replicas == Replicas::Global
                && (&other.app, &other.service) == (&own.app, &own.service)
                && !stays(other)
        };
        let has_mounts = desired.deployment.mounts().next().is_some();
        let is_obsolete = |other: &ReplicaId, generation: Generation| {
            other == own && wanted.get(&(other.clone(), generation)).is_none_or(|it| it.undecided)
        };
        let mut existing = self.seen.containers.iter().chain(&self.seen.steps);
        // A predecessor that is still being created has no container yet.
        let mut starting = self.all_starting();
        existing.any(|c| {
            c.replica == *own && !is_desired(wanted, c)
                || is_obsolete(&c.replica, c.generation)
                || is_renumbered(&c.replica)
        }) || starting.any(|(other, generation)| {
            has_mounts && is_obsolete(other, generation) || is_renumbered(other)
        })
    }
}
