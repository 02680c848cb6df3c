//! Which apps need a volume, and which host has the copy that they use.

use std::collections::{BTreeMap, BTreeSet};

use super::handover::{Handover, awaits_takeover, handover, moved_to, owner_after_takeover};
use super::moves::{self, Move};
use super::snapshots::sources::mounts;
pub use crate::deprecated::uses::*;
use crate::membership::coordinator::weight;
use crate::placement::locate::{locations_of, sharing};
use crate::placement::schedule::unfit;
use crate::view::ClusterView;
use muster_model::{
    AppName, DataOrigin, HostId, Intent, Liveness, Plan, Replicas, SealedRevision, is_path_name,
};

/// How apps use a volume.
#[derive(Debug, Clone, Default)]
pub struct VolumeUsers {
    /// Apps that need the volume.
    pub apps: BTreeSet<AppName>,
    /// The host with the copy that the apps use.
    pub host: Option<HostId>,
    /// Whether the volume belongs to a replica that its service no longer has.
    pub is_orphaned: bool,
    /// Whether the copy on this host may have data that exists nowhere else, although apps do not use it.
    pub is_at_risk: bool,
    /// Whether the apps use another host's copy, which this host did not hand over. This host's copy may be the newer one,
    /// as on a removed host that has joined again.
    pub has_diverged: bool,
}

/// Returns how running apps use volumes, by their name on this host.
pub fn uses(view: &ClusterView<'_>) -> BTreeMap<String, VolumeUsers> {
    let state = view.state;
    let moving = moves::in_progress(view);
    let local_host = view.hosts.get(view.me).map(|host| (view.me, host.facts));
    let mut needed: BTreeMap<String, VolumeUsers> = BTreeMap::new();
    for one in &moving {
        let copy = needed.entry(moves::incoming(&one.spec.name)).or_default();
        copy.apps.insert(one.app.clone());
    }
    for app in state.apps() {
        let pins = state.plan(app).map(|plan| &plan.pins);
        let winner = state.winner(app).filter(|winner| winner.intent == Intent::Run);
        let Some(winner) = winner else { continue };
        for name in winner.data.managed.keys() {
            let origin = is_path_name(name).then_some(&winner.origin.host);
            let current =
                current_host(view, name, pins.and_then(|pins| pins.get(name)).or(origin), &moving);
            let users = needed.entry(name.clone()).or_default();
            users.is_at_risk |= current.is_some_and(|host| view.liveness(host) != Liveness::Alive);
            users.apps.insert(app.clone());
            users.host = users.host.take().or(current.cloned());
        }
        for key in winner.volumes.keys() {
            let wanted = winner.volume_names(key, 0, local_host);
            // Each replica with a volume of its own has an entry there, so none had a higher number.
            let most = pins.map_or(0, |pins| u32::try_from(pins.len()).unwrap_or(u32::MAX));
            for name in winner.volume_names(key, most, local_host) {
                let pinned = pins.and_then(|pins| pins.get(&name));
                let (is_current, is_known) = (wanted.contains(&name), pinned.is_some());
                if !is_current && !is_known {
                    continue;
                }
                let current = current_host(view, &name, pinned, &moving).cloned();
                let VolumeUsers { apps, host, is_orphaned, is_at_risk, .. } =
                    needed.entry(name).or_default();
                *is_at_risk |=
                    current.as_ref().is_some_and(|host| view.liveness(host) != Liveness::Alive);
                apps.extend(is_current.then(|| app.clone()));
                *is_orphaned |= !is_current;
                *host = host.take().or(current);
            }
        }
    }
    needed
}

/// Like [`uses`], for listing and pruning: includes old copies on this host whose apps are down.
pub fn local_uses(view: &ClusterView<'_>) -> BTreeMap<String, VolumeUsers> {
    let own = view.state.standbys_of(view.me).into_iter().flat_map(|own| own.handed_over.keys());
    let moved: BTreeMap<&String, &HostId> =
        own.filter_map(|name| Some((name, moved_to(view, name, view.me)?))).collect();
    let mut all = uses(view);
    for (name, users) in &mut all {
        // Revisions also list linked data of other apps, so attribute it to the apps that mount it.
        let mounts_it = |last: &&SealedRevision| mounts(last, name);
        let running = users.apps.iter().filter_map(|app| view.state.winner(app));
        let mut owners: Vec<_> = running.filter(mounts_it).collect();
        if owners.is_empty() && !users.apps.is_empty() {
            owners.extend(super::down_apps(view).filter(mounts_it));
        }
        if !owners.is_empty() {
            users.apps = owners.into_iter().map(|owner| owner.app.clone()).collect();
        }
        let is_elsewhere = users.host.as_ref().is_some_and(|host| host != view.me);
        users.has_diverged = is_elsewhere && !moved.contains_key(name);
        users.is_at_risk |= users.has_diverged;
    }
    let moved = moved.into_iter().map(|(name, host)| (name.clone(), host.clone(), false));
    let idle = idle_elsewhere(view).into_iter().map(|(name, host)| (name, host, true));
    for (name, host, has_diverged) in moved.chain(idle) {
        // While the owner is up, `prune` removes all copies together, so the app cannot start on an old one.
        let is_at_risk = view.liveness(&host) != Liveness::Alive;
        let users = VolumeUsers { is_at_risk, has_diverged, ..VolumeUsers::default() };
        all.entry(name).or_insert(VolumeUsers { host: Some(host), ..users });
    }
    all
}

/// Returns the volumes and folders of this host that down apps would look for on another host, with that host.
fn idle_elsewhere(view: &ClusterView<'_>) -> BTreeMap<String, HostId> {
    let mut hosts: BTreeMap<String, BTreeSet<HostId>> = BTreeMap::new();
    for last in super::down_apps(view) {
        let all = locations_of(view, &last.app).into_iter().filter(|(name, _)| {
            // A path that muster does not manage is separate data on each host.
            let is_tracked = !is_path_name(name) || last.data.managed.contains_key(name);
            view.has_volume(view.me, name) && is_tracked && mounts(last, name)
        });
        for (name, host) in all {
            let host = owner_after_takeover(view, &name).cloned().unwrap_or(host);
            hosts.entry(name).or_default().insert(host);
        }
    }
    hosts.retain(|_, all| !all.contains(view.me));
    hosts.into_iter().filter_map(|(name, mut all)| Some((name, all.pop_first()?))).collect()
}

/// Returns true if running apps use this host's copy of a volume, so that a move to this host must leave it in place.
/// `is_on_source` comes from a direct query to the move's source, because gossip may lag behind a completed handover.
pub fn is_current_here(view: &ClusterView<'_>, name: &str, is_on_source: bool) -> bool {
    let has_left = match handover(view, name, view.me) {
        Some(Handover::Done(_)) => true,
        Some(Handover::Pending(_)) => is_on_source,
        None => false,
    };
    uses(view).get(name).is_some_and(|users| users.host.as_ref() == Some(view.me))
        && view.has_volume(view.me, name)
        && !has_left
}

/// Returns the host with the current copy of a volume or folder of an app.
pub fn host_of_data(view: &ClusterView<'_>, app: &AppName, name: &str) -> Option<HostId> {
    let moving = moves::in_progress(view).into_iter().find(|one| one.spec.name == name);
    let settled =
        || locations_of(view, app).remove(name).filter(|host| view.has_volume(host, name));
    moving.map(|one| one.from).or_else(settled)
}

/// Returns the host that holds the current copy of a volume, if known.
fn current_host<'a>(
    view: &ClusterView<'a>,
    name: &str,
    pinned: Option<&'a HostId>,
    moving: &'a [Move],
) -> Option<&'a HostId> {
    let has = |host: &&HostId| view.has_volume(host, name);
    match moving.iter().find(|one| one.spec.name == name) {
        // Until the move ends, the previous host has the only complete copy.
        Some(one) => Some(&one.from).filter(|from| has(from) && one.to != *view.me),
        None => {
            let current = pinned.map(|host| moved_to(view, name, host).unwrap_or(host));
            // The new host does not list the volume until its takeover completes.
            let is_due = |host: &&HostId| awaits_takeover(view, name, host).is_some();
            current.filter(|it| has(it) || is_due(it)).or_else(|| moved_to(view, name, view.me))
        }
    }
}

/// Returns the volumes of an app whose current copy is on a host.
pub fn current_on(view: &ClusterView<'_>, plan: &Plan, host: &HostId) -> BTreeSet<String> {
    let pinned = plan.pins.iter().filter(|(_, pinned)| *pinned == host);
    // An external volume or a folder has no pin while it is where `up` was run.
    let last = super::last_run(view, &plan.app).filter(|last| last.origin.host == *host);
    let external = last.into_iter().flat_map(|last| {
        let data = last.all_deployments().flat_map(|(_, deployment)| last.local_data(deployment));
        let data = data.filter(|data| data.begins == DataOrigin::Before);
        data.filter(|data| data.path.is_none() || last.data.managed.contains_key(&data.name))
    });
    let external = external.map(|data| data.name).filter(|name| !plan.pins.contains_key(name));
    let pinned = pinned.map(|(name, _)| name.clone());
    pinned.chain(external).collect()
}

/// Returns true if the services that use some data cannot start over without a host until `up` has chosen another host.
/// Only `up` can create paths, or find external volumes.
pub fn needs_up_without(view: &ClusterView<'_>, app: &AppName, name: &str, host: &HostId) -> bool {
    let last = super::last_run(view, app).filter(|last| last.origin.host == *host);
    let group = last.and_then(|last| sharing(last, name));
    group.is_some_and(|group| group.data.iter().any(|data| data.begins == DataOrigin::Before))
}

/// Returns another running app that mounts one of these volumes, and does not follow them.
pub fn other_user<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
    volumes: &BTreeSet<String>,
) -> Option<&'a AppName> {
    let mut others = super::used_by_other_apps(view, app).into_iter();
    let found = others.find(|(other, theirs)| {
        let follows = |name: &String| {
            other.data.managed.get(name).is_some_and(|data| data.leader.as_ref() == Some(app))
        };
        !volumes.iter().all(follows)
            && view.state.winner(&other.app) == Some(*other)
            && !theirs.is_disjoint(volumes)
    });
    found.map(|(other, _)| &other.app)
}

/// Picks the host for a new volume that several running apps share. The choice is deterministic, because each app has
/// its own coordinator.
pub fn common_host<'a>(view: &ClusterView<'a>, app: &AppName, volume: &str) -> Option<&'a HostId> {
    let running = view.state.apps().filter_map(|name| view.state.winner(name));
    let running = running.filter(|revision| revision.intent == Intent::Run);
    let mut users = Vec::new();
    for revision in
        running.filter(|revision| revision.volumes.values().any(|spec| spec.name == volume))
    {
        let all = revision.all_deployments().map(|(_, deployment)| deployment);
        let all = all.filter(|deployment| deployment.replicas != Replicas::Global);
        let mounting = all.filter(|deployment| {
            revision.local_data(deployment).iter().any(|data| data.name == volume)
        });
        users.extend(mounting.map(|deployment| (&revision.app, deployment)));
    }
    users.iter().find(|(other, _)| *other != app)?;
    let pinned = users.iter().filter_map(|(other, _)| view.plans.get(*other)?.pins.get(volume));
    let mut pinned = pinned.filter_map(|host| view.hosts.get_key_value(host));
    let fit = view.hosts.iter().filter(|(host, found)| {
        found.liveness == Liveness::Alive
            && users.iter().all(|(_, deployment)| unfit(deployment, host, found).is_none())
    });
    let best = || fit.max_by_key(|(host, found)| (!found.facts.disk_full, weight(volume, host)));
    pinned.next().or_else(best).map(|(host, _)| *host)
}
