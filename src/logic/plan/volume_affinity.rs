//! Keeps replicas with their data: each volume and path is on one host, and replicas that mount it only start there.
//! Never moves data. See [`super::replica_data`] for data that belongs to a single replica.
//!
//! The host of a volume is part of the plan before anything starts. As the plan is sent together with its revision,
//! every host that knows the revision also knows where its data is, even during a partition. Services that share data
//! are assigned to one host that has enough resources for all of them, or to none.

mod bundles;
mod relocation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Planner;
use super::gang::gang_of;
use super::targets::Target;
use crate::placement::groups::groups;
use crate::placement::schedule::{self, Load, Part, Refusal, Rejections, Request, place_together};
use crate::view::HostView;
use crate::volumes::current_data;
use crate::volumes::uses::common_host;
use muster_model::{
    Assignment, Availability, DataOrigin, Deployment, Filter, HostId, Liveness, LocalData,
    ReplicaId, Replicas, Revision, ServiceName,
};

/// A service that data ties to a host.
struct DataUser<'t> {
    target: &'t Target<'t>,
    data: BTreeSet<LocalData>,
    is_job: bool,
}

type DataUsers<'t> = BTreeMap<&'t ServiceName, DataUser<'t>>;

/// The host of each volume and path, if it has one.
type Locations = BTreeMap<String, HostId>;

impl Planner<'_> {
    /// Decides where new data will be, and reserves resources there for the replicas that need it. Global deployments
    /// have separate data on each host.
    pub(super) fn pin_volumes(&mut self) {
        self.follow_data();
        let jobs = self.job_targets();
        let services = self.targets.iter().map(|one| (one, false));
        let services = services.chain(jobs.iter().map(|one| (one, true)));
        let mut data_users = DataUsers::new();
        let mut places = Locations::new();
        for ((service, target), is_job) in services {
            let data = current_data((target.revision, &target.deployment), service, self.revision);
            if target.deployment.replicas == Replicas::Global || data.is_empty() {
                continue;
            }
            for one in &data {
                if let Some(host) = self.current_location(one, target.revision) {
                    places.entry(one.name.clone()).or_insert(host);
                }
            }
            data_users.insert(service, DataUser { target, data, is_job });
        }
        self.place_groups(&data_users, &mut places);
        for data in data_users.values().flat_map(|data_user| &data_user.data) {
            let Some(host) = places.get(&data.name) else { continue };
            // Data that existed before the app has a known location, but copies are made by the pins.
            let has_copies = self
                .revision
                .data
                .managed
                .get(&data.name)
                .is_some_and(|managed| managed.spec.standby.is_some());
            if data.begins != DataOrigin::Before || has_copies && !self.view.state.is_removed(host)
            {
                self.pins.insert(data.name.clone(), host.clone());
            }
        }
        self.reserve_for_missing(&Vec::from_iter(data_users.keys().copied()), &data_users, &places);
        self.pin_replicas();
    }

    /// Returns the host that has the data now, or has to.
    fn current_location(&self, data: &LocalData, revision: &Revision) -> Option<HostId> {
        let known = location_of(data, &self.pins, &revision.origin.host);
        let known =
            known.filter(|host| data.begins != DataOrigin::InMemory || self.keeps_memory(host));
        known.or_else(|| match data.begins {
            DataOrigin::Anywhere => {
                let existing = self.view.volume_host(&data.name);
                existing.or_else(|| common_host(self.view, self.app, &data.name)).cloned()
            }
            DataOrigin::InMemory | DataOrigin::Before => None,
        })
    }

    /// Returns true if in-memory data on a host is still useful. Services that share it have to leave a dead or drained
    /// host, and start with empty data elsewhere.
    fn keeps_memory(&self, host: &HostId) -> bool {
        let view = self.view.hosts.get(host);
        view.is_some_and(|view| {
            view.liveness != Liveness::Dead && view.availability() != Availability::Drain
        })
    }

    /// Assigns a host to the data of each group that has none yet.
    fn place_groups(&mut self, data_users: &DataUsers<'_>, places: &mut Locations) {
        let is_open = |data: &BTreeSet<LocalData>, places: &Locations| {
            data.iter().any(|data| !places.contains_key(&data.name))
        };
        if !data_users.values().any(|data_user| is_open(&data_user.data, places)) {
            return;
        }
        let mut all = groups(&mounted(data_users, data_users.keys().copied(), |_| true));
        let persistent = bundles::persistent_groups(&all);
        all.retain(|group| is_open(&group.data, places));
        self.place_bundles(persistent, data_users, places);
        let (placed, all): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|group| !is_open(&group.data, places));
        for group in placed {
            self.reserve_for_missing(&group.services, data_users, places);
        }
        for group in all {
            let hosts: BTreeSet<&HostId> =
                group.data.iter().filter_map(|data| places.get(&data.name)).collect();
            // Data that already exists on several hosts does not tie services together; only services that share new
            // data are placed as a group.
            let parts = if hosts.len() < 2 {
                vec![group]
            } else {
                let is_open = |one: &LocalData| !places.contains_key(&one.name);
                groups(&mounted(data_users, group.services, is_open))
            };
            for group in parts {
                let open = group.data.iter().filter(|data| !places.contains_key(&data.name));
                let open: BTreeSet<String> = open.map(|data| data.name.clone()).collect();
                match self.place_group(&group.services, data_users, places) {
                    Ok(host) => {
                        places.extend(open.into_iter().map(|name| (name, host.clone())));
                        // The next group must not count on the same resources.
                        self.reserve_for_missing(&group.services, data_users, places);
                    }
                    Err(rejections) => {
                        for service in group.services {
                            // Running replicas are still updated if they do not need new data.
                            let mut data = data_users[service].data.iter();
                            let updates = data.any(|data| open.contains(&data.name));
                            let refusal = Refusal { updates, rejections: rejections.clone() };
                            for name in [service.clone(), self.revision.run_name(service)] {
                                self.load.refuse(&self.replica(&name, 1), refusal.clone());
                            }
                        }
                    }
                }
            }
        }
    }

    /// Returns one host for a group of services.
    fn place_group(
        &mut self,
        services: &[&ServiceName],
        data_users: &DataUsers<'_>,
        places: &Locations,
    ) -> Result<HostId, Rejections> {
        let data = services.iter().flat_map(|service| &data_users[*service].data);
        let hosts: BTreeSet<&HostId> = data.filter_map(|data| places.get(&data.name)).collect();
        let bound = match hosts.into_iter().collect::<Vec<_>>().as_slice() {
            [] => None,
            // The host may return soon.
            [host] if self.view.liveness(host) != Liveness::Alive => return Ok((*host).clone()),
            [host] => Some(*host),
            [..] => return Err(Rejections::everywhere(Filter::Data, self.view)),
        };
        let view = self.view;
        self.try_placing(services, data_users, |parts, running, load| {
            place_together(parts, bound, running, view, load).cloned()
        })
    }

    /// Calls the scheduler with the replicas that services need, the number of current replicas on each host, and the
    /// load without the current replicas.
    fn try_placing<T>(
        &mut self,
        services: &[&ServiceName],
        data_users: &DataUsers<'_>,
        place: impl FnOnce(&[Part<'_>], &BTreeMap<&HostId, u32>, &Load) -> T,
    ) -> T {
        let replicas: Vec<ReplicaId> =
            services.iter().map(|service| self.replica(service, 1)).collect();
        let parts = replicas.iter().map(|replica| {
            let DataUser { target, is_job, .. } = &data_users[&replica.service];
            let count = match target.deployment.replicas {
                Replicas::Count(count) if !is_job => count,
                Replicas::Count(_) | Replicas::Global => 0,
            };
            Part { replica, deployment: &target.deployment, count }
        });
        let parts: Vec<Part<'_>> = parts.collect();
        // Running replicas would be replaced.
        let assignments = services.iter().flat_map(|service| self.of_service(service));
        let running: Vec<Assignment> = assignments.cloned().collect();
        let spec =
            |assignment: &Assignment| &*data_users[&assignment.replica.service].target.deployment;
        let mut on: BTreeMap<&HostId, u32> = BTreeMap::new();
        for assignment in &running {
            self.load.remove(
                &assignment.host,
                &assignment.replica,
                spec(assignment),
                &assignment.devices,
            );
            *on.entry(&assignment.host).or_default() += 1;
        }
        let placed = place(&parts, &on, &self.load);
        for assignment in &running {
            self.load.add(
                &assignment.host,
                &assignment.replica,
                spec(assignment),
                &assignment.devices,
            );
        }
        placed
    }

    /// Reserves resources on the host of their data for missing replicas, which are placed later because they wait for
    /// dependencies.
    fn reserve_for_missing(
        &mut self,
        services: &[&ServiceName],
        data_users: &DataUsers<'_>,
        places: &Locations,
    ) {
        let services = services.iter().map(|service| (*service, &data_users[*service]));
        for (service, data_user) in services.filter(|(_, data_user)| !data_user.is_job) {
            let deployment = &*data_user.target.deployment;
            let hosts = data_user.data.iter().map(|data| places.get(&data.name));
            let Some(hosts) = hosts.collect::<Option<BTreeSet<&HostId>>>() else { continue };
            let (Replicas::Count(count), Some(host), 1) =
                (deployment.replicas, hosts.first().copied(), hosts.len())
            else {
                continue;
            };
            let Some(view) = self.view.hosts.get(host) else { continue };
            // Devices are assigned when the replica is placed.
            let has_devices = !deployment.container.device_requests.is_empty();
            if view.liveness != Liveness::Alive || gang_of(deployment).is_some() || has_devices {
                continue;
            }
            let mut promised: Option<Arc<Deployment>> = None;
            for index in 1..=count {
                let replica = self.replica(service, index);
                if !self.reserve(&replica, (host, view), deployment, &mut promised) {
                    break;
                }
            }
        }
    }

    /// Reserves resources on a host for a replica, unless it runs there. Returns false if there are not enough.
    pub(super) fn reserve(
        &mut self,
        replica: &ReplicaId,
        (host, view): (&HostId, &HostView<'_>),
        deployment: &Deployment,
        promised: &mut Option<Arc<Deployment>>,
    ) -> bool {
        let existing = self.assignments.get(replica);
        if existing.is_some_and(|existing| existing.host == *host || existing.is_over())
            || self.load.has_reservation(host, replica)
        {
            return true;
        }
        let request = Request { replica, deployment, pinned: Some(host), current: None };
        if !schedule::fits(request, host, view, &self.load) {
            return false;
        }
        let promised = promised.get_or_insert_with(|| Arc::new(deployment.clone()));
        self.load.promise(host, replica, promised);
        true
    }

    /// Returns the data that all replicas of a deployment share, with the host of each volume and path.
    pub(super) fn pins_of(&self, target: &Target<'_>) -> Vec<(String, HostId)> {
        let Target { revision, deployment, .. } = target;
        let mut earlier = self.targets.iter().take_while(|_| revision.id() != self.revision.id());
        let data = match earlier.find(|(_, one)| std::ptr::addr_eq(*one, target)) {
            Some((service, _)) => current_data((revision, deployment), service, self.revision),
            None => revision.local_data(deployment),
        };
        let data = data.into_iter().filter_map(|data| {
            let host = location_of(&data, &self.pins, &revision.origin.host)?;
            let is_there = data.begins != DataOrigin::InMemory || self.keeps_memory(&host);
            is_there.then_some((data.name, host))
        });
        data.collect()
    }
}

/// Returns the relevant local data that these services mount.
fn mounted<'m>(
    data_users: &DataUsers<'m>,
    services: impl IntoIterator<Item = &'m ServiceName>,
    counts: impl Fn(&LocalData) -> bool,
) -> BTreeMap<&'m ServiceName, BTreeSet<LocalData>> {
    let one = |service: &'m ServiceName| {
        let data = data_users[service].data.iter().filter(|data| counts(data));
        (service, data.cloned().collect())
    };
    services.into_iter().map(one).collect()
}

/// Returns the persistent data that all replicas of a deployment share, with the host of each volume and path in the
/// plan.
pub(crate) fn data_of(
    revision: &Revision,
    pins: &BTreeMap<String, HostId>,
    deployment: &Deployment,
) -> Vec<(String, HostId)> {
    let data = revision.local_data(deployment).into_iter();
    let data = data.filter(|data| data.begins != DataOrigin::InMemory).filter_map(|data| {
        let host = location_of(&data, pins, &revision.origin.host)?;
        Some((data.name, host))
    });
    data.collect()
}

/// Returns the host of data in the plan. Data that existed before the app is where `up` was run.
fn location_of(
    data: &LocalData,
    pins: &BTreeMap<String, HostId>,
    origin: &HostId,
) -> Option<HostId> {
    let pinned = pins.get(&data.name);
    pinned.or((data.begins == DataOrigin::Before).then_some(origin)).cloned()
}

#[cfg(test)]
mod tests;
