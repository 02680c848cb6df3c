//! Removes volumes from this host: the volumes of apps after `down -v`, and anonymous volumes. A replica keeps its
//! anonymous volumes while it stays on this host, as with Docker Compose.

use std::collections::{BTreeMap, BTreeSet};

use super::operation::{Operation, OperationId};
use super::{Desired, HostMachine, KnownApp, Target};
use crate::aside::Reason;
use muster_model::{AppName, Held, Intent, Moment, ReplicaId};

/// The order to remove the volumes of an app, as it applies to this host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RemovalOrder {
    /// Volumes that stay.
    pub spared: BTreeSet<String>,
    /// Whether the order is too old for volumes to be deleted outright.
    pub is_late: bool,
}

/// Progress of `down -v`.
#[derive(Debug, Clone, Default)]
pub(super) struct VolumeRemovals {
    /// Apps of whose removal this host has learned in time. Their containers may take long to stop.
    seen_in_time: BTreeSet<AppName>,
    /// Volumes that the engine has refused to remove.
    pub(super) failed: BTreeSet<String>,
}

impl HostMachine {
    /// Returns the volumes that `down -v` has failed to remove since the last call. The caller has to spare them from
    /// then on: whatever keeps them may need their data.
    pub fn take_failed_removals(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.volume_removals.failed)
    }

    /// Removes the volumes of apps that were removed with `down -v`, once their containers are gone.
    pub(super) fn remove_app_volumes(
        &mut self,
        known: &BTreeMap<AppName, KnownApp>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let order = |app: &AppName| {
            let known = known.get(app).filter(|known| known.intent == Intent::RemoveWithVolumes)?;
            known.removal.as_ref()
        };
        self.volume_removals.seen_in_time.retain(|app| order(app).is_some());
        let doomed = self.seen.volumes.iter().filter_map(|(name, app)| {
            let order = order(app).filter(|order| !order.spared.contains(name))?;
            Some((name.clone(), app.clone(), order.is_late))
        });
        for (name, app, is_late) in doomed.collect::<Vec<_>>() {
            if !is_late {
                self.volume_removals.seen_in_time.insert(app.clone());
            }
            let target = Target::Volume(name.clone());
            if self.has_containers(&app) || self.is_busy(&target) {
                continue;
            }
            let operation = match self.volume_removals.seen_in_time.contains(&app) {
                true => Operation::RemoveVolume { name },
                false => Operation::SetVolumeAside { name, reason: Reason::Removed },
            };
            self.begin(target, false, operation, out);
        }
    }

    /// Returns true if a replica has anonymous volumes on this host.
    pub(super) fn has_anonymous_volumes(&self, replica: &ReplicaId) -> bool {
        self.seen.own_volumes.iter().any(|(_, own)| own == replica)
    }

    /// Removes the anonymous volumes of replicas that have left this host. Only `down -v` deletes their data.
    pub(super) fn remove_anonymous_volumes(
        &mut self,
        now: Moment,
        desired: &[Desired<'_>],
        known: &BTreeMap<AppName, KnownApp>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        if self.seen.own_volumes.is_empty() {
            return;
        }
        let is_removed =
            |one: &&Desired<'_>| one.hold.is_some_and(|hold| hold.state == Held::Removed);
        let wanted = desired.iter().filter(|one| !is_removed(one));
        let wanted: BTreeSet<&ReplicaId> = wanted.map(|one| &one.assignment.replica).collect();
        let containers = self.seen.containers.iter().chain(&self.seen.steps);
        let existing: BTreeSet<&ReplicaId> =
            containers.map(|container| &container.replica).collect();
        let left = self.seen.own_volumes.iter().filter_map(|(name, replica)| {
            let known = known.get(&replica.app)?;
            let is_asked = known.intent != Intent::Run
                || desired.iter().any(|one| one.assignment.replica == *replica);
            let has_left = !wanted.contains(replica) && !existing.contains(replica);
            (has_left && (is_asked || !known.managed_volumes.contains(name)))
                .then(|| (name.clone(), known.intent == Intent::RemoveWithVolumes))
        });
        for (name, is_deleted) in left.collect::<Vec<_>>() {
            let target = format!("v/{name}");
            let operation = match is_deleted {
                true => Operation::RemoveVolume { name },
                false => Operation::SetVolumeAside { name, reason: Reason::ReplicaLeft },
            };
            self.remove_object(now, target, operation, out);
        }
    }
}
