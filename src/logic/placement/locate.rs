//! Decides on which host services have to run because their data is there: volumes and host paths. Runs before a
//! revision is accepted, based on what all hosts report. Does not access disks, and never moves data.
//!
//! Services that share data are placed together. For each volume and path, the first matching rule applies:
//!
//! 1. A volume that moves or fails over to another host is used there.
//! 2. Files of the operating system exist on every host.
//! 3. A path that is only read, or is in the project folder and was not written to since the last `up`, is used from
//!    the host where `up` is run, if it has content there. This does not apply once muster copies or has moved it.
//! 4. Data that was last used on an unreachable host stays there.
//! 5. If the host where `up` is run is unreachable, its files are used.
//! 6. If only one copy has content, that copy is used. Copies with the same content are equivalent.
//! 7. If copies differ, the last used one is kept, unless `up` is run next to another one.
//! 8. Otherwise, the user has to decide with a placement constraint.
//!
//! If several hosts mount a path from the same file server, services can use it on any of them. It stays a path on a
//! file server while it is not mounted.
//!
//! The same rules apply to volumes and paths of single replicas.

mod colocation;
mod finder;
mod orphaned;
mod reasons;
mod replicas;
mod shares;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

pub use self::colocation::{Sharing, sharing};
use self::finder::Finder;
pub use self::reasons::{LocateError, Note};
pub use self::replicas::{OwnData, own_data_of};
use super::groups::groups;
pub use crate::deprecated::locate::*;
use crate::view::ClusterView;
use crate::volumes::handover::{awaits_takeover, moved_to, owner_after_takeover};
use crate::volumes::{last_run, mounted, moves};
use muster_model::{
    AppName, DataCopies, DataOrigin, Deployment, HostId, Intent, LocalData, MountSource, Placement,
    ReplicaData, Replicas, Revision, RevisionId, SealedRevision, ServiceName, clean_path,
    is_path_name, is_within,
};

/// The input for locating the data of a revision.
#[derive(Debug, Clone, Copy)]
pub struct LocateInput<'a> {
    /// The state of the cluster.
    pub view: &'a ClusterView<'a>,
    /// The revision.
    pub revision: &'a SealedRevision,
    /// The host on which `up` is run; `None` if it is not a cluster host, or the command does not involve files.
    pub here: Option<&'a HostId>,
    /// The project folder on that host. Its files belong to the project.
    pub folder: Option<&'a str>,
    /// The data found on each host that responded, by [`names`]. Other hosts may have anything.
    pub found: &'a BTreeMap<HostId, DataCopies>,
}

/// Locations of an app's data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Located {
    /// The host of each volume and path. Omits data that can be created on any host.
    pub data: BTreeMap<LocalData, HostId>,
    /// The placement of the data of single replicas, by the name of the volume or path.
    pub replica_data: BTreeMap<String, ReplicaData>,
    /// Paths on file servers, with the hosts that mount them.
    pub shared: BTreeMap<String, BTreeSet<HostId>>,
    /// Services that can only run on one host, with the volume or path that is there.
    pub bound: BTreeMap<ServiceName, String>,
    /// Services whose volumes are not on their new host yet, with the previous host.
    pub arriving: BTreeMap<ServiceName, HostId>,
    /// Notes for users.
    pub notes: Vec<Note>,
    /// Decisions that users have to make first.
    pub unplaced: Vec<LocateError>,
}

/// Returns the volumes and paths to look for on all hosts.
pub fn names(view: &ClusterView<'_>, revision: &SealedRevision) -> BTreeSet<String> {
    if revision.intent != Intent::Run {
        return BTreeSet::new();
    }
    let own = units(revision).into_iter().chain(replicas::units(revision));
    let own = own.flat_map(|unit| unit.data);
    let own = own.map(|data| key(&data).to_owned());
    let arriving = view.state.winner(&revision.app).into_iter().flat_map(moves::ordered);
    let arriving = arriving.map(|one| moves::incoming(&one.spec.name));
    own.chain(orphaned::names(view, revision)).chain(arriving).collect()
}

/// Locates everything that services mount.
pub fn locate(input: LocateInput<'_>) -> Located {
    let mut units = units(input.revision);
    let arriving = ordered_moves(&units);
    let n_services = units.len();
    units.extend(replicas::units(input.revision));
    let from = |(service, (from, _)): (&&ServiceName, &(HostId, HostId))| {
        ((*service).clone(), from.clone())
    };
    let mut located =
        Located { arriving: arriving.iter().map(from).collect(), ..Located::default() };
    let mut finder = Finder {
        input,
        arriving: arriving.into_iter().map(|(service, (_, to))| (service.clone(), to)).collect(),
        units,
        last_used: last_locations(input.view, input.revision),
        moved: moved_folders(input.view),
        failed_over: failed_over(input.view, input.revision),
    };
    located.shared = finder.shared().collect();
    // A share of only one host draws the other data of its services there, like a local path.
    let is_shared = |data: &LocalData| located.shared.get(key(data)).is_some_and(|on| on.len() > 1);
    finder.units.iter_mut().for_each(|unit| unit.data.retain(|data| !is_shared(data)));
    let mut fresh = BTreeSet::new();
    let (services, single) = finder.units.split_at(n_services);
    let data = services.iter().map(|unit| (unit.name, unit.data.clone())).collect();
    for group in groups(&data) {
        match finder.place(&group.services, &group.data) {
            Ok(Some((host, reason))) => {
                located.notes.extend(reason.iter().filter(|_| finder.is_down(&host)).map(|name| {
                    let services = group.services.iter().map(|service| (*service).clone());
                    let (services, name) = (services.collect(), name.clone());
                    Note::Waits { services, name, host: finder.name_of(&host) }
                }));
                let moves = group.services.iter().any(|name| located.arriving.contains_key(*name));
                let left = group.data.iter().filter(|_| !moves);
                located.notes.extend(left.filter_map(|data| finder.stale_copy_note(data, &host)));
                let data = group.data.iter().map(|data| (data.clone(), host.clone()));
                located.data.extend(data);
                let users = group.services.iter().flat_map(|service| {
                    input.revision.companions(service).iter().chain([*service])
                });
                located.bound.extend(
                    reason.iter().flat_map(|name| {
                        users.clone().map(|service| (service.clone(), name.clone()))
                    }),
                );
                if !input.found.contains_key(&host) {
                    // A host that has not reported may have any data.
                    continue;
                }
            }
            Ok(None) => {}
            Err(unplaced) => {
                located.unplaced.push(unplaced);
                continue;
            }
        }
        let new = group.data.iter().filter(|data| finder.is_new(data));
        fresh.extend(new.map(|data| key(data).to_owned()));
    }
    fresh.extend(replicas::locate(&finder, single, &mut located));
    let silent = finder.unreachable_hosts();
    if !input.found.is_empty() && !fresh.is_empty() && !silent.is_empty() {
        located.notes.push(Note::MayBeElsewhere { names: fresh, hosts: silent });
    }
    located.notes.extend(orphaned::notes(&finder));
    located
}

impl Located {
    /// Returns the revision with the locations of its data. Omits locations that follow from the plan or from where
    /// most files are, so that older versions can plan the revision.
    pub fn settle(&self, input: LocateInput<'_>, mut revision: Revision) -> Revision {
        let LocateInput { view, here, found, .. } = input;
        let winner = view.state.winner(&revision.app);
        let pins = view.plans.get(&revision.app).map(|plan| &plan.pins);
        let files = self.data.iter().filter(|(data, _)| data.begins == DataOrigin::Before);
        let hosts: Vec<&HostId> = files.map(|(_, host)| host).collect();
        let count = |host: &HostId| hosts.iter().filter(|one| **one == host).count();
        let is_shared = hosts.is_empty() && !self.shared.is_empty();
        let before = winner.map(|winner| &winner.origin.host);
        let before = before.filter(|host| is_shared || hosts.contains(host));
        let most = hosts.iter().copied().max_by_key(|host| (count(host), *host));
        if let Some(host) = before.or(most).or(here) {
            revision.origin.host = host.clone();
        }
        let origin = revision.origin.host.clone();
        let has_data = |host: &HostId, data: &LocalData| {
            found.get(host).is_some_and(|all| all.contains_key(key(data)))
        };
        let is_implied = |data: &LocalData, host: &HostId| {
            let pinned = pins.and_then(|pins| pins.get(&data.name));
            match data.begins {
                DataOrigin::Before => pinned.unwrap_or(&origin) == host,
                DataOrigin::Anywhere => match pinned.or(view.volume_host(&data.name)) {
                    Some(known) => known == host,
                    None => !has_data(host, data),
                },
                DataOrigin::InMemory => true,
            }
        };
        for unit in units(input.revision) {
            let hosts = unit.data.iter().filter_map(|data| Some((data, self.data.get(data)?)));
            let hosts: Vec<(&LocalData, &HostId)> = hosts.collect();
            // A move is only ordered by naming its host, even if all files will be there.
            let follows = !self.arriving.contains_key(unit.name)
                && hosts.iter().all(|(data, host)| is_implied(data, host));
            let host = hosts.first().map(|(_, host)| *host);
            let shared = unit.data.iter().filter_map(|data| self.shared.get_key_value(key(data)));
            let shared = shared.map(|(path, hosts)| (path.clone(), hosts.clone()));
            for pod_service in input.revision.companions(unit.name).iter().chain([unit.name]) {
                let before = winner.and_then(|winner| winner.deployment(pod_service));
                let before = before.and_then(|before| before.placement.data_host.as_ref());
                // The plan may not have arrived yet for the revision that named a host.
                let data_host = host.filter(|_| !follows || before.is_some()).cloned();
                let service = revision.deployments.get_mut(pod_service);
                let job = revision.jobs.get_mut(pod_service).map(|job| &mut job.deployment);
                if let Some(deployment) = service.or(job) {
                    deployment.placement.data_host = data_host;
                    deployment.placement.data_from = self.arriving.get(unit.name).cloned();
                    deployment.placement.shared.extend(shared.clone());
                }
            }
        }
        replicas::apply_locations(self, input, &mut revision);
        revision
    }
}

/// Returns the name to look for on hosts: the path, if there is one.
fn key(data: &LocalData) -> &str {
    data.path.as_deref().unwrap_or(&data.name)
}

/// A job, or a service with the services that share its network, and the data that ties it to a host.
#[derive(Debug, Clone)]
struct PlacementUnit<'a> {
    name: &'a ServiceName,
    deployment: Cow<'a, Deployment>,
    /// The number of a replica with data of its own; `None` for the data of all replicas.
    index: Option<u32>,
    data: BTreeSet<LocalData>,
}

impl PlacementUnit<'_> {
    /// Returns true if the unit may write to a path.
    fn writes(&self, path: &str) -> bool {
        self.deployment.mounts().any(|mount| match &mount.source {
            MountSource::Bind { path: bound, .. } => {
                !mount.read_only && is_within(&clean_path(bound), path)
            }
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                false
            }
        })
    }
}

/// Returns everything in a revision that data ties to a host. Global services have separate data on each host.
fn units(revision: &SealedRevision) -> Vec<PlacementUnit<'_>> {
    let mut units = all_units(revision);
    units.retain(|unit| unit.deployment.replicas != Replicas::Global);
    units
}

/// Returns the services that own their network, with the requirements of the services that share it.
pub(crate) fn pods(
    revision: &SealedRevision,
) -> impl Iterator<Item = (&ServiceName, Cow<'_, Deployment>)> {
    let mains = revision.deployments.keys().filter(|name| revision.main_of(name) == *name);
    mains.filter_map(|name| Some((name, revision.pod(name)?)))
}

/// Returns everything in a revision that has data on a host.
fn all_units(revision: &SealedRevision) -> Vec<PlacementUnit<'_>> {
    let services = pods(revision);
    let jobs = revision.jobs.iter().map(|(name, job)| (name, Cow::Borrowed(&job.deployment)));
    let units = services.chain(jobs).map(|(name, deployment)| {
        let mut data = revision.local_data(&deployment);
        data.retain(|data| data.begins != DataOrigin::InMemory);
        PlacementUnit { name, deployment, index: None, data }
    });
    units.filter(|unit| !unit.data.is_empty()).collect()
}

/// Returns the services whose volumes this revision moves, with the source and the target.
fn ordered_moves<'a>(units: &[PlacementUnit<'a>]) -> BTreeMap<&'a ServiceName, (HostId, HostId)> {
    let hosts = |unit: &PlacementUnit<'a>| {
        let placement = &unit.deployment.placement;
        Some((unit.name, placement.data_from.clone().zip(placement.data_host.clone())?))
    };
    units.iter().filter_map(hosts).collect()
}

/// Returns the host on which each volume and path was last used, by the name of the data. For a volume that is new to
/// the app, another app may know.
fn last_locations(view: &ClusterView<'_>, revision: &SealedRevision) -> BTreeMap<String, HostId> {
    let mut last = locations_of(view, &revision.app);
    let with_managed = |revision: &Revision| -> BTreeSet<String> {
        mounted(view, revision).into_iter().chain(revision.data.managed.keys().cloned()).collect()
    };
    let mut new = with_managed(revision);
    new.retain(|name| !last.contains_key(name));
    let others = view.state.apps().filter(|app| !new.is_empty() && **app != revision.app);
    let others: Vec<_> = others
        .filter_map(|app| last_run(view, app))
        .map(|other| (other, with_managed(other)))
        .collect();
    for (other, theirs) in others.iter().filter(|(_, theirs)| !theirs.is_disjoint(&new)) {
        let places = locations_of(view, &other.app).into_iter();
        for (name, host) in places.filter(|(name, _)| new.contains(name) && theirs.contains(name)) {
            last.entry(name).or_insert(host);
        }
    }
    last
}

fn failed_over(view: &ClusterView<'_>, revision: &Revision) -> BTreeMap<String, HostId> {
    let names = revision.data_specs().map(|(_, spec)| &spec.name);
    names
        .filter_map(|name| Some((name.clone(), owner_after_takeover(view, name)?.clone())))
        .collect()
}

fn moved_folders(view: &ClusterView<'_>) -> BTreeMap<String, HostId> {
    let paths = view.relocated().into_iter().filter(|name| is_path_name(name));
    let current = |path: &String| view.hosts.keys().find_map(|host| moved_to(view, path, host));
    paths.filter_map(|path| Some((path.clone(), current(path)?.clone()))).collect()
}

/// Returns the host on which an app last used each volume and path.
pub(crate) fn locations_of(view: &ClusterView<'_>, app: &AppName) -> BTreeMap<String, HostId> {
    let (state, plan) = (view.state, view.plans.get(app).copied());
    let mut before: Vec<&SealedRevision> =
        state.revisions(app).map(|(_, revision)| revision).collect();
    before.sort_by_key(|revision| (revision.sequence, revision.id()));
    let mut last = BTreeMap::new();
    for revision in before.iter().filter(|revision| revision.intent == Intent::Run) {
        for unit in units(revision) {
            let Placement { data_from, data_host, .. } = &unit.deployment.placement;
            // Start at the source, since the move may have been cancelled. If it committed, the handover leads to the target.
            let source = data_from.as_ref().filter(|source| !state.is_removed(source));
            let host = source.or(data_host.as_ref()).unwrap_or(&revision.origin.host);
            let files = unit.data.iter().filter(|data| data.begins == DataOrigin::Before);
            last.extend(files.map(|data| (data.name.clone(), host.clone())));
        }
    }
    last.extend(plan.into_iter().flat_map(|plan| plan.pins.clone()));
    // Use the actual location: an older version may have left the data there when `up` was run on another host.
    let assignments = plan.into_iter().flat_map(|plan| &plan.assignments).filter(|a| !a.outgoing);
    let running: BTreeMap<(&RevisionId, &ServiceName), &HostId> =
        assignments.map(|a| ((&a.revision, &a.replica.service), &a.host)).collect();
    for revision in before {
        for unit in units(revision) {
            if let Some(host) = running.get(&(revision.id(), unit.name)) {
                last.extend(unit.data.into_iter().map(|data| (data.name, (*host).clone())));
            }
        }
    }
    for (name, host) in last.iter_mut().filter(|(_, host)| state.is_removed(host)) {
        // The host's handover record was deleted with it, but another app's plan may have the takeover.
        if let Some(owner) = owner_after_takeover(view, name) {
            host.clone_from(owner);
        }
    }
    last.retain(|_, host| !state.is_removed(host));
    for (name, host) in &mut last {
        // A move to that host may have been cancelled by `down`. Hosts only report the paths that muster manages, and
        // another app may use the same path elsewhere.
        let is_tracked = !is_path_name(name)
            || last_run(view, app)
                .is_some_and(|last| moves::ordered(last).iter().any(|one| one.spec.name == *name));
        let is_there = view.has_volume(host, name)
            || awaits_takeover(view, name, host).is_some()
            || plan.is_some_and(|plan| plan.intent == Intent::Run)
                && view.has_volume(host, &moves::incoming(name));
        if let Some(home) = view.volume_host(name).filter(|_| is_tracked && !is_there) {
            host.clone_from(home);
        }
        if let Some(to) = moved_to(view, name, host) {
            host.clone_from(to);
        }
    }
    last
}
