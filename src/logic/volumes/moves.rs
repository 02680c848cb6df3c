//! Moves of volumes and folders between hosts.
//!
//! A revision only carries the order. The source turns that into an operation of the ownership protocol
//! ([`muster_data`]), and commits it with one write once the target has all of the data. Plans follow the resulting
//! [handover](super::handover), so until then the data and its services belong to the source.
//!
//! This file reads and writes orders. `progress` says how far moves have come, by the `records` of their hosts.
//! `protocol` advances this host's ledger, with the rules in `source` and `target`.

mod progress;
pub(crate) mod protocol;
pub(crate) mod records;
mod source;
mod target;

use std::collections::BTreeSet;

pub use self::progress::{
    cancelled, in_progress, is_changing_hosts, is_installing, is_sealed, is_settling, unfinished,
};
pub(crate) use self::progress::{is_accepted, ordering_revision};
pub use self::protocol::{RequestId, Step, Task};
pub use crate::legacy::moves::{arrivals, planned};
use crate::placement::locate::{own_data_of, sharing};
use crate::view::ClusterView;
#[doc(hidden)]
#[deprecated = "moved"]
pub use muster_model::MOVE_COMMAND as COMMAND_PREFIX;
use muster_model::{
    AppName, Deployment, HostId, Placement, Reach, ReplicaData, Revision, SealedRevision,
    ServiceName, SetMove, VolumeSpec,
};

/// Suffix for the name of the volume that receives a copy until it is complete.
const INCOMING_SUFFIX: &str = ".incoming";

/// Returns the name of the volume that receives a copy until it is complete.
pub fn incoming(name: &str) -> String {
    format!("{name}{INCOMING_SUFFIX}")
}

/// Returns the destination volume, given the name of the temporary volume that receives its copy.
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
    /// The services and jobs that mount the volume.
    pub services: BTreeSet<ServiceName>,
    /// The number of the replica, if the volume belongs to a single replica.
    pub replica: Option<u32>,
}

/// Makes a revision order the move of a volume and of everything that shares a service with it. If source and target
/// are the same host, the order cancels a move. `sealed` is the same revision.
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

/// Returns the name of a host whose version is too old for moves.
pub fn outdated_host<'a>(view: &ClusterView<'a>) -> Option<&'a str> {
    let mut hosts = view.hosts.values();
    hosts.find(|host| !host.facts.commits_moves).map(|host| host.facts.name.as_str())
}

/// Returns the images of the services that move with a set, if a live host has them.
pub fn images_of(view: &ClusterView<'_>, set: &SetMove) -> BTreeSet<String> {
    let platform = view.hosts.get(view.me).map_or("", |host| &host.facts.platform);
    let revisions = set.revisions.iter().filter_map(|(app, id)| view.state.revision(app, id));
    let users = revisions.flat_map(|revision| {
        let groups =
            set.names().filter_map(|name| sharing(revision, name)).map(|group| group.services);
        let own = set
            .items
            .values()
            .filter(|_| revision.app == set.app)
            .map(|item| item.services.clone());
        groups.chain(own).flatten().filter_map(|service| revision.deployments.get(&service))
    });
    let images = users.map(|deployment| deployment.container.exact_image(platform));
    images.filter(|image| !view.image_sources(image).is_empty()).collect()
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

impl Move {
    /// Returns the command that cancels the move.
    pub fn cancel_command(&self, view: &ClusterView<'_>) -> String {
        format!("muster volume mv {} {}", self.spec.name, view.host_name(&self.from))
    }
}

/// Returns the volume or path that the command of a submitted revision moves. A copy of a stored revision moves none.
pub(super) fn requested<'r>(view: &ClusterView<'_>, revision: &'r Revision) -> Option<&'r str> {
    let (name, _host) = revision.origin.kind().moved()?;
    view.state
        .revisions(&revision.app)
        .all(|(_, stored)| stored.origin != revision.origin)
        .then_some(name)
}

/// Removes the locations that a submitted revision has only because it is a copy of a stored revision. The data may
/// have moved on since.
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
