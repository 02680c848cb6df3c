//! Updates the pins of data whose host has changed, and moves the replicas to the new host.

use std::collections::{BTreeMap, BTreeSet};

use crate::legacy::moves::premature;
use crate::plan::Planner;
use crate::plan::gang::gang_of;
use crate::plan::targets::Target;
use crate::volumes::handover::{awaits_takeover, handover, moved_to};
use muster_model::{Assignment, DataOrigin, HostId, Placement, Replicas};

impl Planner<'_> {
    /// Applies the locations that were determined when the revision was accepted. Existing replicas move to their data.
    pub(super) fn follow_data(&mut self) {
        let premature = self.previous.map(|plan| premature(self.view, plan)).unwrap_or_default();
        let premature = premature.into_iter().filter(|one| !self.view.state.is_removed(&one.from));
        self.pins.extend(premature.map(|one| (one.spec.name, one.from)));
        for (_, deployment) in self.revision.all_deployments() {
            let Placement { data_host, data_from, replica_data, .. } = &deployment.placement;
            if let Some(host) = data_host.as_ref().filter(|host| !self.view.state.is_removed(host))
            {
                for data in self.revision.local_data(deployment) {
                    if let Some(from) = data_from {
                        self.pin_to_source(data.name, from, host);
                    } else if !self.is_stale_location(&data.name, host)
                        && self.may_relocate(&data.name, host)
                    {
                        self.pins.insert(data.name, host.clone());
                    }
                }
            }
            for (name, place) in replica_data {
                match &place.from {
                    _ if self.view.state.is_removed(&place.host) => {}
                    Some(from) => self.pin_to_source(name.clone(), from, &place.host),
                    None => _ = self.pins.insert(name.clone(), place.host.clone()),
                }
            }
        }
        self.follow_leader();
        self.follow_handovers();
        let relocated = self.relocate_memory();
        for (service, target) in self.targets {
            let data = match target.deployment.replicas {
                Replicas::Count(_) if gang_of(&target.deployment).is_none() => self.pins_of(target),
                Replicas::Count(_) | Replicas::Global => continue,
            };
            let is_elsewhere = |assignment: &Assignment| {
                let own = self.pins_of_replica(assignment.replica.index, target);
                let mut data = data.iter().chain(&own).peekable();
                !assignment.is_over()
                    && data.peek().is_some()
                    && data.all(|(_, host)| *host != assignment.host)
            };
            let strays: Vec<Assignment> = self
                .of_service(service)
                .filter(|assignment| is_elsewhere(assignment))
                .cloned()
                .collect();
            for stray in strays {
                match data.iter().any(|(name, _)| relocated.contains(name)) {
                    true => self.unassign(&stray, target),
                    false => self.move_with_data(stray, target),
                }
            }
        }
    }

    /// Pins data that a revision moves, unless it has a location. Only the handover changes the location.
    fn pin_to_source(&mut self, data: String, from: &HostId, to: &HostId) {
        let host = if self.view.state.is_removed(from) { to } else { from };
        self.pins.entry(data).or_insert_with(|| host.clone());
    }

    /// Returns true if the revision names a host without the current data, and an earlier plan has already corrected
    /// that. Following the revision again would send services to empty or old data.
    fn is_stale_location(&self, data: &str, host: &HostId) -> bool {
        self.previous.is_some_and(|plan| plan.revision == *self.revision.id())
            && self.pins.get(data).is_some_and(|pinned| {
                self.view.has_volume(pinned, data)
                    || awaits_takeover(self.view, data, pinned).is_some()
            })
            && (!self.view.has_volume(host, data) || handover(self.view, data, host).is_some())
    }

    /// Moves a replica if its host had its data when it was placed. Data that is elsewhere for other reasons, such as two
    /// plans during a partition, moves no replica.
    fn move_with_data(&mut self, mut stray: Assignment, target: &Target<'_>) {
        let before = self.previous.into_iter().flat_map(|plan| plan.of_replica(&stray.replica));
        let mut before = before.filter(|assignment| assignment.generation == stray.generation);
        let placed_by = before.next().map(|assignment| assignment.revision.clone());
        let placed_by = placed_by.filter(|by| by != target.revision.id());
        let Some(placed_by) = placed_by else { return };
        if self.view.is_gone(&stray.host) {
            self.unassign(&stray, target);
        } else if stray.spec_hash == target.spec_hash {
            // Remembered until the replica has left.
            stray.revision = placed_by;
            self.stale.insert(stray.replica.clone());
            self.assignments.insert(stray.replica.clone(), stray);
        }
    }

    fn unassign(&mut self, stray: &Assignment, target: &Target<'_>) {
        self.assignments.remove(&stray.replica);
        self.waiting.remove(&stray.replica.to_string());
        self.load.remove(&stray.host, &stray.replica, &target.deployment, &stray.devices);
    }

    /// Pins shared in-memory volumes to the host to which other data of their services has moved. Returns their names.
    fn relocate_memory(&mut self) -> BTreeSet<String> {
        let mut relocated = BTreeMap::new();
        // Most apps have no data.
        for target in self.targets.values().filter(|_| self.pins.len() > 1) {
            let data = target.revision.local_data(&target.deployment);
            for memory in data.iter().filter(|one| one.begins == DataOrigin::InMemory) {
                let Some(before) = self.pins.get(&memory.name) else { continue };
                let after = data.iter().find_map(|one| {
                    moved_to(self.view, &one.name, before)
                        .filter(|to| self.pins.get(&one.name) == Some(to))
                });
                relocated.extend(after.map(|host| (memory.name.clone(), host.clone())));
            }
        }
        self.pins.extend(relocated.clone());
        relocated.into_keys().collect()
    }
}
