//! Volume moves: which revisions request one, which are in progress, and when they can complete.
//!
//! A revision requests a move but does not define the location, so copying or restoring it never repeats the move.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::handover::{is_takeover_target, moved_to};
use crate::placement::locate::{own_data_of, sharing};
use crate::view::ClusterView;
use muster_model::{
    AppName, Deployment, HostId, Intent, Liveness, Placement, Reach, ReplicaData, ReplicaId,
    Revision, SealedRevision, ServiceName, VolumeSpec,
};

/// Start of the command of a revision that moves a volume. The volume and the host follow.
pub const COMMAND_PREFIX: &str = "volume mv ";
/// Suffix for the name of the volume that receives a copy until it is complete.
const INCOMING_SUFFIX: &str = ".incoming";

/// Returns the name of the volume that receives a copy until it is complete.
pub fn incoming(name: &str) -> String {
    format!("{name}{INCOMING_SUFFIX}")
}

/// Returns the volume for which one with this name would receive a copy.
pub fn destination(name: &str) -> Option<&str> {
    name.strip_suffix(INCOMING_SUFFIX)
}

/// An order to move a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The app.
    pub app: AppName,
    /// Key of the volume in the Compose file.
    pub key: String,
    /// The volume.
    pub spec: VolumeSpec,
    /// The host that has the data.
    pub from: HostId,
    /// The new host.
    pub to: HostId,
    /// The services and jobs that mount it.
    pub services: BTreeSet<ServiceName>,
    /// The number of the replica, if the volume belongs to a single one.
    pub replica: Option<u32>,
}

/// Makes a revision order the move of a volume and of everything that shares a service with it. With the same host for
/// both, it cancels a move. `sealed` is the same revision.
pub fn order(
    revision: &mut Revision,
    sealed: &SealedRevision,
    volume: &str,
    from: &HostId,
    to: &HostId,
) {
    let from = Some(from.clone()).filter(|from| from != to);
    let (group, own) = (sharing(sealed, volume), own_data_of(sealed, volume));
    let jobs = revision.jobs.iter_mut().map(|(name, job)| (name, &mut job.deployment));
    for (service, Deployment { placement, .. }) in revision.deployments.iter_mut().chain(jobs) {
        if group.as_ref().is_some_and(|group| group.services.contains(service)) {
            (placement.data_host, placement.data_from) = (Some(to.clone()), from.clone());
        } else if let Some(own) = own.as_ref().filter(|own| own.services.contains(service)) {
            let location = ReplicaData { host: to.clone(), from: from.clone() };
            placement
                .replica_data
                .extend(own.data.iter().map(|data| (data.name.clone(), location.clone())));
        }
    }
}

/// Returns the moves that a revision orders, whether or not they are complete.
pub fn ordered(revision: &SealedRevision) -> Vec<Move> {
    let mut moves: Vec<Move> = Vec::new();
    for (service, deployment) in revision.all_deployments() {
        let Placement { data_host, data_from, replica_data, .. } = &deployment.placement;
        let mut places = Vec::new();
        if let Some((to, from)) = data_host.as_ref().zip(data_from.as_ref()) {
            let common = revision.local_data(deployment).into_iter();
            places.extend(common.map(|data| (data.name, from, to, None)));
        }
        for (name, location) in replica_data {
            let Some(from) = &location.from else { continue };
            let index = own_data_of(revision, name).map(|own| own.replica.index);
            places.push((name.clone(), from, &location.host, index));
        }
        for (name, from, to, replica) in places {
            if let Some(known) = moves.iter_mut().find(|known| known.spec.name == name) {
                known.services.insert(service.clone());
            } else if let Some((key, spec)) = movable(revision, name) {
                let (app, from, to) = (revision.app.clone(), from.clone(), to.clone());
                moves.push(Move {
                    app,
                    key,
                    spec,
                    from,
                    to,
                    services: [service.clone()].into(),
                    replica,
                });
            }
        }
    }
    moves
}

/// Returns the key and spec of a volume whose files muster can copy.
fn movable(revision: &Revision, name: String) -> Option<(String, VolumeSpec)> {
    if let Some(data) = revision.data.managed.get(&name) {
        return Some((data.key.clone(), data.spec.clone()));
    }
    let mut all = revision.volumes.iter();
    let (key, spec) = all.find(|(key, _)| revision.volume_names(key, 0, None).contains(&name))?;
    let is_plain = !spec.external && spec.reach() == Reach::Host && spec.bound_path().is_none();
    is_plain.then(|| (key.clone(), VolumeSpec { name, ..spec.clone() }))
}

/// Returns the moves that the plan of an app implements. A later takeover cancels one.
pub fn planned(view: &ClusterView<'_>, app: &AppName) -> Vec<Move> {
    let Some(plan) = view.plans.get(app).filter(|plan| plan.intent == Intent::Run) else {
        return Vec::new();
    };
    let mut moves = view.state.revision(app, &plan.revision).map(ordered).unwrap_or_default();
    moves.retain(|one| plan.pins.get(&one.spec.name) == Some(&one.to));
    for Move { spec, from, to, .. } in &mut moves {
        // An earlier move may have completed just as this one was ordered.
        if let Some(current) = moved_to(view, &spec.name, from).filter(|current| *current != to) {
            from.clone_from(current);
        }
    }
    moves
}

/// Returns the planned moves of all apps whose new host does not have all of the volume yet.
pub fn in_progress(view: &ClusterView<'_>) -> Vec<Move> {
    let received = |host: &HostId| {
        let volumes = view.hosts.get(host).into_iter().flat_map(|host| &host.facts.volumes);
        volumes.filter_map(|name| destination(name))
    };
    let names: BTreeSet<&str> = view.hosts.keys().flat_map(|host| received(host)).collect();
    // Most apps have no such volume, and their revisions are packed.
    let plans = view.plans.iter().filter(|(_, plan)| {
        let mut pins = plan.pins.iter();
        pins.any(|(name, host)| names.contains(name.as_str()) || !view.has_volume(host, name))
    });
    let moves = plans.flat_map(|(app, _)| planned(view, app));
    moves.filter(|one| one.is_incomplete(view)).collect()
}

/// Returns true if some of the volumes that a revision moves have arrived, and others are still on their old host.
pub(crate) fn is_partially_complete(view: &ClusterView<'_>, revision: &SealedRevision) -> bool {
    let (arrived, left): (Vec<_>, Vec<_>) = ordered(revision)
        .into_iter()
        .partition(|one| moved_to(view, &one.spec.name, &one.from) == Some(&one.to));
    let is_on_source = |Move { spec, from, .. }: &Move| {
        view.has_volume(from, &spec.name) && moved_to(view, &spec.name, from).is_none()
    };
    !arrived.is_empty() && left.iter().any(is_on_source)
}

/// Returns the moves to this host that can end now, with the address of the old host unless it was removed.
pub fn arrivals(view: &ClusterView<'_>) -> Vec<(Move, Option<SocketAddr>)> {
    let incoming = in_progress(view).into_iter().filter(|one| one.to == *view.me);
    let ready = incoming.filter_map(|one| {
        if view.state.is_removed(&one.from) {
            return Some((one, None));
        }
        let address = view.hosts.get(&one.from)?.facts.address;
        let all = arriving_with(view, &one.spec.name, &one.from);
        all.iter().all(|one| one.is_released(view)).then_some((one, Some(address)))
    });
    ready.collect()
}

/// Returns the unfinished move of a volume to this host, and those of the data that has to stay with it. All of them need
/// their final sync before any is installed: if the source died in between, no host would have the whole set.
pub fn arriving_with(view: &ClusterView<'_>, volume: &str, from: &HostId) -> Vec<Move> {
    let mut all = in_progress(view);
    all.retain(|one| one.to == *view.me && one.from == *from);
    let own = all.iter().find(|one| one.spec.name == volume);
    let revision = own.and_then(|own| super::planned_revision(view, &own.app));
    let Some(revision) = revision else { return Vec::new() };
    let shared = sharing(revision, volume).map(|group| group.data);
    let data = shared.or_else(|| Some(own_data_of(revision, volume)?.data)).unwrap_or_default();
    all.retain(|one| one.spec.name == volume || data.iter().any(|it| it.name == one.spec.name));
    all
}

impl Move {
    /// Returns the command that cancels it. A part that has already arrived has to move back.
    pub fn cancel_command(&self, view: &ClusterView<'_>) -> String {
        let arrived = planned(view, &self.app).into_iter().find(|one| {
            !one.services.is_disjoint(&self.services)
                && one.replica == self.replica
                && moved_to(view, &one.spec.name, &self.from) == Some(&self.to)
        });
        let what =
            arrived.map_or(self.spec.name.clone(), |one| format!("--replace {}", one.spec.name));
        format!("muster volume mv {what} {}", view.host_name(&self.from))
    }

    /// Returns true if the destination only has a partial copy, or has lost even that, for example to `volume prune`.
    fn is_incomplete(&self, view: &ClusterView<'_>) -> bool {
        let name = &self.spec.name;
        view.has_volume(&self.to, &incoming(name))
            || !view.has_volume(&self.to, name)
                && view.has_volume(&self.from, name)
                && !is_takeover_target(view, name, &self.to)
    }

    /// Returns true if the old host has no container left that could write to the volume, and will get none.
    pub fn is_released(&self, view: &ClusterView<'_>) -> bool {
        let Some(plan) = view.plans.get(&self.app) else { return false };
        let uses = |replica: &ReplicaId| {
            let service = plan.run(replica).map_or(&replica.service, |run| &run.of);
            replica.app == self.app
                && self.services.contains(service)
                && self.replica.is_none_or(|index| index == replica.index)
        };
        // A replica that has ended for good stays in the plan, and one with an earlier revision may not have the
        // volume.
        let assignments = plan
            .assignments
            .iter()
            .chain(&plan.away)
            .filter(|assignment| assignment.host == self.from);
        let (active, others): (Vec<_>, Vec<_>) = assignments.partition(|assignment| {
            !assignment.is_over() && super::may_mount(view, assignment, &self.spec.name)
        });
        let mut reported = view.statuses_of(&self.from).filter(|status| {
            !others.iter().any(|assignment| {
                assignment.replica == status.replica && assignment.generation == status.generation
            })
        });
        view.liveness(&self.from) == Liveness::Alive
            && !active.iter().any(|assignment| uses(&assignment.replica))
            && !reported.any(|status| uses(&status.replica))
    }
}

/// Returns the volume or path that the command of a submitted revision moves. A copy of a stored revision moves none.
pub(super) fn requested<'r>(view: &ClusterView<'_>, revision: &'r Revision) -> Option<&'r str> {
    let (name, _host) = revision.origin.command.strip_prefix(COMMAND_PREFIX)?.rsplit_once(' ')?;
    view.state
        .revisions(&revision.app)
        .all(|(_, stored)| stored.origin != revision.origin)
        .then_some(name)
}

/// Removes the locations that a submitted revision has only because it is a copy of a stored one. Their data may have
/// moved on since.
pub fn drop_inherited_locations(
    view: &ClusterView<'_>,
    sealed: &SealedRevision,
    revision: &mut Revision,
) {
    let stored: Vec<&SealedRevision> =
        view.state.revisions(&sealed.app).map(|(_, one)| one).collect();
    let moved = requested(view, sealed);
    let group = moved.and_then(|name| sharing(sealed, name)).map(|group| group.services);
    let own = moved.and_then(|name| own_data_of(sealed, name)).map(|own| own.data);
    let jobs = revision.jobs.iter_mut().map(|(name, job)| (name, &mut job.deployment));
    for (service, Deployment { placement, .. }) in revision.deployments.iter_mut().chain(jobs) {
        let before = stored.iter().filter_map(|revision| revision.deployment(service));
        let before: Vec<&Placement> = before.map(|deployment| &deployment.placement).collect();
        let is_known = before.iter().any(|one| {
            one.data_host == placement.data_host && one.data_from == placement.data_from
        });
        if is_known && !group.as_ref().is_some_and(|group| group.contains(service)) {
            (placement.data_host, placement.data_from) = (None, None);
        }
        placement.replica_data.retain(|name, place| {
            own.iter().flatten().any(|data| data.name == *name)
                || before.iter().all(|placement| placement.replica_data.get(name) != Some(place))
        });
    }
}
