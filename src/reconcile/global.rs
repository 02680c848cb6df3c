//! Runs one replica of a global service at a time, as all of them on a host use the same volumes and ports. The index
//! of this host's replica can change after a partition.

use super::{Desired, HostMachine};
use muster_model::{ReplicaId, Replicas};

impl HostMachine {
    /// Returns true if a new replica of a global service has to wait until one with another index is gone.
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
