//! The local data that each pod or job mounts, and its host.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::placement::locate::{locations_of, pods};
use crate::placement::schedule::meets_constraints;
use crate::view::ClusterView;
use crate::volumes::folders::anonymous_volumes;
use crate::volumes::handover::pending_takeovers;
use crate::volumes::last_run;
use crate::volumes::moves::Move;
use muster_model::{
    DataCopies, DataOrigin, Deployment, HostId, Replicas, SealedRevision, ServiceName,
    is_path_name, is_within,
};

/// A pod or job with local data.
pub(super) struct Unit<'a> {
    pub(super) revision: &'a SealedRevision,
    pub(super) name: &'a ServiceName,
    pub(super) services: BTreeSet<ServiceName>,
    /// `None` if the unit has never run.
    pub(super) host: Option<HostId>,
    /// The unit's managed volumes and folders, each with its host. An interrupted move may have left them on two hosts.
    pub(super) places: BTreeSet<(String, HostId)>,
    pub(super) is_global: bool,
    pub(super) has_replica_data: bool,
    /// Whether the unit's app is down, so that only the data counts.
    pub(super) is_down: bool,
    /// By Docker name or path.
    pub(super) data: BTreeMap<String, Kind>,
}

impl<'a> Unit<'a> {
    /// Returns the requirements of all the unit's services.
    pub(super) fn deployment(&self) -> Cow<'a, Deployment> {
        let job = || Cow::Borrowed(&self.revision.jobs[self.name].deployment);
        self.revision.pod(self.name).unwrap_or_else(job)
    }

    /// Returns the unit's managed folder that is or contains a path.
    pub(super) fn folder_of(&self, path: &str) -> Option<&String> {
        let folders = self.data.iter().filter(|(_, kind)| **kind == Kind::Folder);
        folders.map(|(folder, _)| folder).find(|folder| is_within(path, folder))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Volume,
    /// An anonymous volume, with the key from its labels.
    Anonymous(String),
    /// A managed folder or file.
    Folder,
    /// A path that stays behind.
    PerHost,
    /// A path that nobody has included or excluded.
    Undecided,
}

/// Pairs of hosts between which data is on its way. Apps that share it may briefly disagree about its host.
pub(super) struct Transfers(BTreeSet<(HostId, HostId)>);

impl Transfers {
    pub(super) fn of(view: &ClusterView<'_>, moves: &[Move]) -> Self {
        let pending = pending_takeovers(view)
            .map(|(_, takeover)| (takeover.from.clone(), takeover.host.clone()));
        Self(moves.iter().map(|one| (one.from.clone(), one.to.clone())).chain(pending).collect())
    }

    /// Returns a host, and the hosts to or from which it transfers data.
    pub(super) fn peers<'t>(&'t self, host: &'t HostId) -> BTreeSet<&'t HostId> {
        let own = self.0.iter().filter(|(from, to)| from == host || to == host);
        own.flat_map(|(from, to)| [from, to]).chain([host]).collect()
    }

    /// Returns true if the same name means the same data to both units.
    pub(super) fn are_neighbors(&self, one: &Unit<'_>, other: &Unit<'_>) -> bool {
        let is_same = |(a, b)| {
            a == b || self.0.iter().any(|(from, to)| [(a, b), (b, a)].contains(&(from, to)))
        };
        one.revision.app == other.revision.app
            || !one.is_global
                && !other.is_global
                && (one.host.as_ref().zip(other.host.as_ref()).is_none_or(is_same)
                    || !one.places.is_disjoint(&other.places))
    }
}

/// Returns the units of a revision. All paths are [`Kind::Undecided`]; paths on file servers are omitted.
pub(super) fn of<'a>(
    view: &ClusterView<'_>,
    revision: &'a SealedRevision,
    found: Option<&BTreeMap<HostId, DataCopies>>,
) -> Vec<Unit<'a>> {
    if revision.is_rehearsal() {
        return Vec::new();
    }
    let before = last_run(view, &revision.app);
    let is_shared = |path: &String| {
        let mut reported = found.into_iter().flatten().filter_map(|(_, copies)| copies.get(path));
        let mut known = before.into_iter().flat_map(|before| before.all_deployments());
        reported.any(|copy| copy.shared) && view.volume_host(path).is_none()
            || known.any(|(_, deployment)| deployment.placement.shared.contains_key(path))
    };
    let anonymous = anonymous_volumes(view, revision);
    let mut locations = None;
    let jobs = revision.jobs.iter().map(|(name, job)| (name, Cow::Borrowed(&job.deployment)));
    let units = pods(revision).chain(jobs).filter_map(|(name, deployment)| {
        let services: BTreeSet<_> =
            revision.companions(name).iter().chain([name]).cloned().collect();
        let mounted = revision.mounted_data(&deployment).into_iter();
        let mounted = mounted.filter(|data| {
            data.begins != DataOrigin::InMemory && !data.path.as_ref().is_some_and(is_shared)
        });
        let mut data: BTreeMap<_, _> = mounted
            .map(|data| data.path.map_or((data.name, Kind::Volume), |path| (path, Kind::Undecided)))
            .collect();
        let own = || anonymous.iter().filter(|(_, (volume, _))| services.contains(&volume.service));
        data.extend(
            own().map(|(name, (volume, _))| ((*name).clone(), Kind::Anonymous(volume.key.clone()))),
        );
        if data.is_empty() {
            return None;
        }
        let locations = locations.get_or_insert_with(|| locations_of(view, &revision.app));
        let used = before
            .and_then(|before| Some(before.local_data(before.deployment(name)?)))
            .unwrap_or_default();
        // Linked data may have moved on while its app was down.
        let (mounted, linked): (Vec<_>, Vec<_>) = used
            .iter()
            .map(|data| &data.name)
            .partition(|name| data.keys().any(|own| overlap(own, name)));
        let last = mounted
            .into_iter()
            .chain(linked)
            .chain(data.keys().filter(|name| !anonymous.contains_key(name)))
            .filter_map(|name| locations.get_key_value(name));
        // A path that stays behind says nothing about where the rest is.
        let last =
            last.min_by_key(|(name, _)| view.volume_host(name).is_none()).map(|(_, host)| host);
        let host = last
            .or(own().next().map(|(_, (_, host))| *host))
            .or_else(|| only_host(view, &deployment))
            .cloned();
        let places = locations.iter().filter(|(name, host)| {
            before.is_some_and(|before| before.data.managed.contains_key(*name))
                && data.keys().any(|own| overlap(own, name))
                && view.has_volume(host, name)
        });
        let places = places.map(|(name, host)| (name.clone(), host.clone())).collect();
        let (is_global, has_replica_data) =
            (deployment.replicas == Replicas::Global, revision.has_replica_data(&deployment));
        Some(Unit {
            revision,
            name,
            services,
            host,
            places,
            is_global,
            has_replica_data,
            is_down: false,
            data,
        })
    });
    units.collect()
}

/// Returns the host to which constraints tie a deployment.
fn only_host<'a>(view: &ClusterView<'a>, deployment: &Deployment) -> Option<&'a HostId> {
    let mut allowed =
        view.hosts.iter().filter(|(id, host)| meets_constraints(deployment, id, host));
    let (first, _) = allowed.next()?;
    allowed.next().is_none().then_some(*first)
}

/// Returns true for the same volume, and for paths of which one contains the other.
pub(super) fn overlap(one: &str, other: &str) -> bool {
    let contains =
        |folder: &str, path: &str| is_path_name(folder) && folder != "/" && is_within(path, folder);
    one == other || contains(one, other) || contains(other, one)
}
