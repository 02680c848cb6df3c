//! Locates the volumes and paths of single replicas, which templates such as `{{.Task.Slot}}` name.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::{Finder, LocateInput, Located, Note, PlacementUnit, key, pods};
use muster_model::{
    DataOrigin, HostId, LocalData, Placement, ReplicaData, ReplicaId, Replicas, Revision,
    SealedRevision, ServiceName, is_of_any_host,
};

/// Returns every replica that has data of its own. Global services have separate data on each host.
pub(super) fn units(revision: &SealedRevision) -> Vec<PlacementUnit<'_>> {
    let mut units = Vec::new();
    for (name, deployment) in pods(revision) {
        let Replicas::Count(count) = deployment.replicas else { continue };
        if !revision.has_replica_data(&deployment) {
            continue;
        }
        for index in 1..=count {
            let mut data = revision.replica_data(&deployment, index);
            // The names of volumes that depend on the host are only known on that host.
            data.retain(|data| data.begins != DataOrigin::InMemory && !is_of_any_host(&data.name));
            if !data.is_empty() {
                let deployment = Cow::clone(&deployment);
                units.push(PlacementUnit { name, deployment, index: Some(index), data });
            }
        }
    }
    units
}

/// A replica with volumes and paths of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnData {
    /// The replica's service, the services that share its network, and the services whose replicas with this number
    /// mount the same data.
    pub services: BTreeSet<ServiceName>,
    /// The replica.
    pub replica: ReplicaId,
    /// All the replica's own data.
    pub data: BTreeSet<LocalData>,
}

/// Returns the replica to which a volume belongs. Returns `None` if all replicas of its service share it.
pub fn own_data_of(revision: &SealedRevision, volume: &str) -> Option<OwnData> {
    let units = units(revision);
    let first = units.iter().find(|unit| unit.data.iter().any(|data| data.name == volume))?;
    let (app, service) = (revision.app.clone(), first.name.clone());
    let replica = ReplicaId { app, service, index: first.index? };
    let mut found = OwnData { services: BTreeSet::new(), replica, data: first.data.clone() };
    loop {
        let n_before = found.services.len();
        for unit in &units {
            if !unit.data.is_disjoint(&found.data) {
                let pod = revision.companions(unit.name).iter().chain([unit.name]);
                found.services.extend(pod.cloned());
                found.data.extend(unit.data.iter().cloned());
            }
        }
        if found.services.len() == n_before {
            return Some(found);
        }
    }
}

/// Locates the data of each replica, and returns what no host has yet.
pub(super) fn locate(
    finder: &Finder<'_>,
    replicas: &[PlacementUnit<'_>],
    located: &mut Located,
) -> BTreeSet<String> {
    let mut fresh = BTreeSet::new();
    for unit in replicas.iter().filter(|unit| !unit.data.is_empty()) {
        let location = match moving(unit) {
            Some(place) => Some(place),
            None => match finder.place(&[unit.name], &unit.data) {
                Ok(found) => found.map(|(host, reason)| {
                    let name = reason.filter(|_| finder.is_down(&host));
                    located.notes.extend(name.map(|name| Note::Waits {
                        services: vec![hostname(finder, unit).as_str().into()],
                        name,
                        host: finder.name_of(&host),
                    }));
                    ReplicaData { host, from: None }
                }),
                Err(unplaced) => {
                    located.unplaced.push(unplaced);
                    continue;
                }
            },
        };
        let is_silent = |location: &ReplicaData| !finder.input.found.contains_key(&location.host);
        if !location.as_ref().is_some_and(is_silent) {
            let new = unit.data.iter().filter(|data| finder.is_new(data));
            fresh.extend(new.map(|data| key(data).to_owned()));
        }
        if let Some(location) = location {
            let data = unit.data.iter().map(|data| (data.name.clone(), location.clone()));
            located.replica_data.extend(data);
        }
    }
    fresh
}

/// Returns the name of a replica for users, such as `db-2`.
fn hostname(finder: &Finder<'_>, unit: &PlacementUnit<'_>) -> String {
    let app = finder.input.revision.app.clone();
    ReplicaId { app, service: unit.name.clone(), index: unit.index.unwrap_or_default() }.hostname()
}

/// Returns the hosts between which this revision moves the data of a replica.
fn moving(unit: &PlacementUnit<'_>) -> Option<ReplicaData> {
    let all = &unit.deployment.placement.replica_data;
    let mut places = unit.data.iter().filter_map(|data| all.get(&data.name));
    places.find(|location| location.from.is_some()).cloned()
}

/// Adds the locations to a revision, and paths on file servers. Omits locations that follow from the plan.
pub(super) fn apply_locations(located: &Located, input: LocateInput<'_>, revision: &mut Revision) {
    let LocateInput { view, .. } = input;
    let winner = view.state.winner(&revision.app);
    let pins = view.plans.get(&revision.app).map(|plan| &plan.pins);
    for deployment in revision.deployments.values_mut() {
        deployment.placement.replica_data.clear();
    }
    for unit in units(input.revision) {
        let mut place_all = |set: &dyn Fn(&mut Placement)| {
            let pod_services = input.revision.companions(unit.name).iter().chain([unit.name]);
            let pod_services: BTreeSet<&ServiceName> = pod_services.collect();
            let all =
                revision.deployments.iter_mut().filter(|(name, _)| pod_services.contains(name));
            all.for_each(|(_, deployment)| set(&mut deployment.placement));
        };
        let before = winner.and_then(|winner| winner.deployment(unit.name));
        let before = before.map(|before| &before.placement.replica_data);
        for data in &unit.data {
            if let Some((path, hosts)) = located.shared.get_key_value(key(data)) {
                place_all(&|placement| {
                    placement.shared.insert(path.clone(), hosts.clone());
                });
            }
            let Some(location) = located.replica_data.get(&data.name) else { continue };
            let known = pins.and_then(|pins| pins.get(&data.name));
            let known: Option<&HostId> = known.or_else(|| view.volume_host(&data.name));
            let is_same = before.and_then(|before| before.get(&data.name)) == Some(location);
            if known != Some(&location.host) || location.from.is_some() || is_same {
                place_all(&|placement| {
                    placement.replica_data.insert(data.name.clone(), location.clone());
                });
            }
        }
    }
}
