//! Keeps single replicas with volumes and paths of their own, which templates such as `{{.Task.Slot}}` name. Such a
//! replica starts on any host, and from then on only where its data is.

use std::collections::BTreeMap;

use super::Planner;
use super::gang::gang_of;
use super::targets::Target;
use super::volume_affinity::data_of;
use crate::placement::schedule::Request;
use muster_model::{DataOrigin, Deployment, HostId, Liveness, ReplicaId, Replicas, Revision};

impl Planner<'_> {
    /// Returns all data of a replica with the host of each volume and path: what it shares with others, and its own.
    pub(super) fn pins_for(
        &self,
        replica: &ReplicaId,
        target: &Target<'_>,
    ) -> Vec<(String, HostId)> {
        let mut pins = self.pins_of(target);
        pins.extend(self.pins_of_replica(replica.index, target));
        pins
    }

    /// Returns the data that belongs to one replica, with the host of each volume and path that exists.
    pub(super) fn pins_of_replica(&self, index: u32, target: &Target<'_>) -> Vec<(String, HostId)> {
        let data = target.revision.replica_data(&target.deployment, index).into_iter();
        let data = data.filter_map(|data| {
            let known = self.pins.get(&data.name);
            let host = known.or_else(|| self.view.volume_host(&data.name))?.clone();
            Some((data.name, host))
        });
        data.collect()
    }

    /// Binds the new data of a replica to the host on which it starts.
    pub(super) fn pin_replica_data(&mut self, index: u32, target: &Target<'_>, host: &HostId) {
        let deployment = &target.deployment;
        if deployment.replicas == Replicas::Global || !target.revision.has_replica_data(deployment)
        {
            return;
        }
        let common = target.revision.local_data(deployment).into_iter();
        let common = common.filter(|data| data.begins == DataOrigin::Anywhere);
        for data in target.revision.replica_data(deployment, index).into_iter().chain(common) {
            self.pins.entry(data.name).or_insert_with(|| host.clone());
        }
    }

    /// Decides where the new data of missing replicas will be, and reserves resources there. Like that of services, its
    /// location is part of the first plan for a revision, although the replicas may have to wait for others.
    pub(super) fn pin_replicas(&mut self) {
        for (service, target) in self.targets {
            let deployment = &*target.deployment;
            let Replicas::Count(count) = deployment.replicas else { continue };
            // Devices are assigned when it is placed.
            let has_devices = !deployment.container.device_requests.is_empty();
            if !target.revision.has_replica_data(deployment)
                || gang_of(deployment).is_some()
                || has_devices
            {
                continue;
            }
            let mut promised = None;
            for index in 1..=count {
                let replica = self.replica(service, index);
                if self.assignments.contains_key(&replica) {
                    continue;
                }
                let known = self.pins_for(&replica, target).pop().map(|(_, host)| host);
                let Some(host) = known.or_else(|| self.pin_new(&replica, target)) else { continue };
                let view = self.view.hosts.get(&host).copied();
                if let Some(view) = view.filter(|view| view.liveness == Liveness::Alive) {
                    self.reserve(&replica, (&host, &view), deployment, &mut promised);
                }
            }
        }
    }

    /// Binds the new data of a replica to the best host, if one is suitable.
    fn pin_new(&mut self, replica: &ReplicaId, target: &Target<'_>) -> Option<HostId> {
        let deployment = &*target.deployment;
        let request = Request { replica, deployment, pinned: None, current: None };
        let host = self.place(request, target.revision.id()).ok()?.clone();
        self.pin_replica_data(replica.index, target, &host);
        Some(host)
    }
}

/// Returns all persistent data of a replica, with the host of each volume and path in the plan.
pub(crate) fn data_of_replica(
    revision: &Revision,
    pins: &BTreeMap<String, HostId>,
    deployment: &Deployment,
    index: u32,
) -> Vec<(String, HostId)> {
    let mut all = data_of(revision, pins, deployment);
    let own = revision.replica_data(deployment, index).into_iter();
    all.extend(own.filter_map(|data| {
        let host = pins.get(&data.name)?.clone();
        Some((data.name, host))
    }));
    all
}

/// Returns all persistent data of a deployment, including that of single replicas.
pub(crate) fn data_of_all(
    revision: &Revision,
    pins: &BTreeMap<String, HostId>,
    deployment: &Deployment,
) -> Vec<(String, HostId)> {
    let count = match deployment.replicas {
        Replicas::Count(count) if revision.has_replica_data(deployment) => count,
        Replicas::Count(_) | Replicas::Global => 0,
    };
    let own = (1..=count).flat_map(|index| data_of_replica(revision, pins, deployment, index));
    let mut all: Vec<(String, HostId)> =
        data_of(revision, pins, deployment).into_iter().chain(own).collect();
    all.sort();
    all.dedup();
    all
}

#[cfg(test)]
mod tests;
