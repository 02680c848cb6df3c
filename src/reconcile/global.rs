//! Prevents overlap when a global service's replica is renumbered, for example after a partition. The old and new
//! containers would share volumes and ports.

use super::{Desired, HostMachine};
use muster_model::{ReplicaId, Replicas};

impl HostMachine {
    /// Returns true if a new replica of a global service must wait for its renumbered predecessor to be removed.
    pub(super) fn awaits_other_index(&self, item: &Desired<'_>, desired: &[Desired<'_>]) -> bool {
        if item.deployment.replicas != Replicas::Global || self.container(item.assignment).is_some()
        {
            return false;
        }
        let own = &item.assignment.replica;
        let stays = |replica: &ReplicaId| {
            desired.iter().any(|other| !other.undecided && other.assignment.replica == *replica)
        };
        let existing = self.seen.containers.iter().chain(&self.seen.steps).map(|c| &c.replica);
        let mut all = existing.chain(self.all_starting().map(|(replica, _)| replica));
        all.any(|other| other.app == own.app && other.service == own.service && !stays(other))
    }
}
