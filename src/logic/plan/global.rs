//! Keeps a global service at one replica per host. A host can end up with more if both sides of a partition numbered
//! their replicas independently, or if the service was replicated before.

use std::collections::BTreeSet;

use super::Planner;
use muster_model::{Assignment, Replicas};

impl Planner<'_> {
    /// Removes all but one replica of each global service from each host. Prefers one that is up, then one with the
    /// current spec, then the oldest.
    pub(super) fn drop_global_duplicates(&mut self) {
        for (service, target) in self.targets {
            if target.deployment.replicas != Replicas::Global {
                continue;
            }
            let mut ranked: Vec<Assignment> = self.of_service(service).cloned().collect();
            ranked.sort_by_cached_key(|a| {
                (!self.view.is_up(a), a.spec_hash != target.spec_hash, a.generation)
            });
            let mut covered = BTreeSet::new();
            for duplicate in ranked.iter().filter(|a| !covered.insert(&a.host)) {
                let Assignment { host, replica, devices, .. } = duplicate;
                self.assignments.remove(replica);
                self.stale.remove(replica);
                self.load.remove(host, replica, &target.deployment, devices);
            }
            // Without a successor, an old copy would stay forever.
            self.outgoing.retain(|old| {
                old.replica.service != **service || self.assignments.contains_key(&old.replica)
            });
        }
    }

    /// Returns true if a copy of a global service has the same index as a replica that is up on another host. Each host
    /// needs its own, so the copy cannot take the place of that replica.
    pub(super) fn is_index_taken(&self, copy: &Assignment) -> bool {
        let target = self.targets.get(&copy.replica.service);
        let mut planned = self.previous.into_iter().flat_map(|plan| plan.of_replica(&copy.replica));
        target.is_some_and(|target| target.deployment.replicas == Replicas::Global)
            && planned.any(|ours| ours.host != copy.host && self.view.is_up(ours))
    }
}

#[cfg(test)]
mod tests;
