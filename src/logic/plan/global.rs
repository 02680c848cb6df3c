//! Enforces one replica per host for global services. Duplicates appear when both sides of a partition assign indices
//! independently, or when a replicated service becomes global.

use std::collections::BTreeSet;

use super::Planner;
use super::targets::Target;
use muster_model::{Assignment, Replicas};

impl Planner<'_> {
    /// Removes duplicate replicas of global services from each host, along with their outgoing copies. Prefers to keep
    /// a ready replica, then one with the current spec, then the oldest.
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

    /// Returns true if `copy` belongs to a global service and a ready replica on another host already has its index.
    /// Both hosts need a replica, so neither can replace the other.
    pub(super) fn has_index_conflict(&self, copy: &Assignment, target: &Target<'_>) -> bool {
        let mut planned = self.previous.into_iter().flat_map(|plan| plan.of_replica(&copy.replica));
        target.deployment.replicas == Replicas::Global
            && planned.any(|ours| ours.host != copy.host && self.view.is_up(ours))
    }
}

#[cfg(test)]
mod tests;
