//! Where managed folders and anonymous volumes are, and what this host has to do for its folders.

use std::collections::{BTreeMap, BTreeSet};

use super::handover::{awaits_takeover, is_in_transit, lost_takeovers, moved_to};
use super::moves::records::is_installing;
use super::{down_apps, last_run, planned_revision, running};
use crate::state::State;
use crate::view::ClusterView;
use muster_model::{
    AnonymousVolume, AppName, Deployment, HostId, Intent, Liveness, Plan, ReplicaId, Replicas,
    Revision, Takeover, is_path_name,
};

/// Why a path is blocked if it was deleted while its apps were down.
pub const DISAPPEARED: &str = "has disappeared";
/// Why a path is blocked if a file server has its data.
pub const ON_FILE_SERVER: &str = "is on a file server";
/// Why a path is blocked if it has no data.
pub const SPECIAL_FILE: &str = "is a socket or a device";

/// What this host has to do.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    /// Paths that running apps use here.
    pub held: BTreeMap<String, AppName>,
    /// Paths that have to stay free, because this host may take them over.
    pub reserved: BTreeSet<String>,
    /// Paths of this host that only apps that are down mount. Users may have deleted them.
    pub idle: BTreeSet<String>,
    /// Paths that running apps use on another host, which has them. A host that was removed and has joined again still
    /// lists them.
    pub elsewhere: BTreeSet<String>,
    /// Paths that have left this host, with the name of their current host, and a takeover that this host has yet to
    /// record.
    pub moved: BTreeMap<String, (String, Option<Takeover>)>,
    /// Paths that no app manages, and whether they have ever changed hosts. Includes copies.
    pub unused: BTreeMap<String, bool>,
}

/// Returns what this host has to do.
pub fn work(view: &ClusterView<'_>) -> Work {
    let (mut work, mut managed) = (Work::default(), BTreeSet::new());
    for (app, plan) in &view.plans {
        // Revisions are packed.
        if !view.state.revisions(app).any(|(_, revision)| revision.manages_data()) {
            continue;
        }
        managed
            .extend(last_run(view, app).into_iter().flat_map(|revision| revision.data.folders()));
        let Some(revision) =
            view.state.revision(app, &plan.revision).filter(|_| plan.intent == Intent::Run)
        else {
            continue;
        };
        for path in revision.data.folders() {
            managed.insert(path);
            let host = host_of(revision, plan, path);
            // The plan follows a move a moment later.
            let host = moved_to(view, path, host).filter(|to| *to == view.me).unwrap_or(host);
            if host != view.me {
                if view.has_volume(view.me, path) && view.has_volume(host, path) {
                    work.elsewhere.insert(path.clone());
                }
                if revision.data.managed[path].spec.standby.is_some()
                    && !is_installing(view, path, view.me)
                {
                    work.reserved.insert(path.clone());
                }
            } else if !is_in_transit(view, path) {
                work.held.entry(path.clone()).or_insert_with(|| plan.app.clone());
            }
        }
    }
    work.elsewhere.retain(|path| !work.held.contains_key(path) && !is_in_transit(view, path));
    let relocated = view.relocated();
    for path in relocated.iter().filter(|name| is_path_name(name)) {
        let lost = lost_takeovers(view, path, view.me).map(|(_, takeover)| takeover);
        let takeover = lost.max_by_key(|takeover| takeover.number);
        // Like a volume, a folder is set aside before its takeover is complete, so that a user can recover it.
        let due =
            takeover.map(|it| &it.host).filter(|to| awaits_takeover(view, path, to).is_some());
        let Some(host) = moved_to(view, path, view.me).or(due) else { continue };
        work.moved.insert((*path).clone(), (view.host_name(host), takeover.cloned()));
    }
    let own = view.hosts.get(view.me).into_iter().flat_map(|host| &host.facts.volumes);
    let own: BTreeSet<&String> = own.filter(|name| is_path_name(name)).collect();
    if !own.is_empty() {
        let idle: BTreeSet<&String> = down_apps(view).flat_map(|last| mounted(last)).collect();
        let used = running(view).filter(|_| !idle.is_empty()).flat_map(|winner| mounted(winner));
        work.idle = (&(&idle & &own) - &used.collect()).into_iter().cloned().collect();
    }
    let unused = own.into_iter().filter(|name| !managed.contains(name));
    work.unused = unused.map(|path| (path.clone(), relocated.contains(path))).collect();
    work
}

/// Returns the host on which an app uses a path. Unpinned paths are on the host that ran `up`.
pub fn host_of<'a>(revision: &'a Revision, plan: &'a Plan, path: &str) -> &'a HostId {
    plan.pins.get(path).unwrap_or(&revision.origin.host)
}

/// Returns the managed folders that the services of a revision mount. The revision may also list folders of other apps.
pub fn mounted(revision: &Revision) -> BTreeSet<&String> {
    let mounts = revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
    mounts.filter_map(|mount| revision.mounted_folder(&mount.source)).collect()
}

/// Returns the folders of a replica of which a host has a standby copy. A one-off container may mount any of its app.
#[deprecated(note = "all data is checked before a start; use `missing::needs`")]
pub fn with_copies(state: &State, replica: &ReplicaId) -> Vec<String> {
    let Some(revision) = state.winner(&replica.app).filter(|winner| winner.manages_data()) else {
        return Vec::new();
    };
    let own =
        revision.deployment(&replica.service).map(|deployment| revision.local_data(deployment));
    let paths = revision
        .data
        .folders()
        .filter(|path| own.as_ref().is_none_or(|own| own.iter().any(|data| data.name == **path)));
    let copies = || state.standbys().flat_map(|(_, report)| report.copies.values());
    paths.filter(|path| copies().any(|copy| copy.volumes.contains(*path))).cloned().collect()
}

/// Returns true if the anonymous volumes of a service count as its data.
pub fn has_single_replica(deployment: &Deployment) -> bool {
    matches!(deployment.replicas, Replicas::Count(0 | 1)) && deployment.autoscale.is_none()
}

/// Returns the managed folders of an app that belong on this host.
pub fn held_by(view: &ClusterView<'_>, app: &AppName) -> Vec<String> {
    let (held, planned) = (work(view).held, planned_revision(view, app));
    let folders = planned.into_iter().flat_map(|revision| revision.data.folders());
    folders.filter(|path| held.contains_key(*path)).cloned().collect()
}

/// Returns the anonymous volumes of services with a single replica, by name and with their host.
pub fn anonymous_volumes<'a>(
    view: &ClusterView<'a>,
    revision: &Revision,
) -> BTreeMap<&'a String, (&'a AnonymousVolume, &'a HostId)> {
    let Some((plan, winner)) = view.plans.get(&revision.app).zip(view.state.winner(&revision.app))
    else {
        return BTreeMap::new();
    };
    let all = view.hosts.iter().flat_map(|(id, host)| {
        host.facts.anonymous_volumes.iter().map(move |(name, volume)| (name, (volume, *id)))
    });
    let own =
        all.filter(|(_, (volume, _))| volume.app == revision.app && winner.intent == Intent::Run);
    let current = own.filter(|(name, (volume, host))| {
        let is_single = revision.deployments.get(&volume.service).is_some_and(has_single_replica);
        let runs_there = view.liveness(host) != Liveness::Dead
            && plan.of_service(&volume.service).iter().map(|one| &one.host).eq([*host]);
        is_single && moved_to(view, name, host).is_none() && (runs_there || is_managed(view, name))
    });
    current.collect()
}

/// Returns true if the current revision of any app manages a volume.
fn is_managed(view: &ClusterView<'_>, name: &str) -> bool {
    let mut winners = view.state.apps().filter_map(|app| view.state.winner(app));
    winners.any(|winner| winner.manages_data() && winner.data.managed.contains_key(name))
}

/// Returns true if an anonymous volume has reached a host before its replica. If the volume stopped being managed now,
/// that host would set it aside, and the replica would start without it.
pub(super) fn awaits_replica(view: &ClusterView<'_>, name: &str) -> bool {
    let home = view
        .volume_host(name)
        .and_then(|host| Some((host, view.hosts[host].facts.anonymous_volumes.get(name)?)));
    home.filter(|_| is_managed(view, name)).is_some_and(|(host, volume)| {
        let mut assigned = view
            .plans
            .get(&volume.app)
            .into_iter()
            .flat_map(|plan| plan.of_service(&volume.service));
        !assigned.any(|assignment| assignment.host == *host && view.status(assignment).is_some())
    })
}
