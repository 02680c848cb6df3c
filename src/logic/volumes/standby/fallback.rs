//! Failover to the files that a move leaves behind. A move invalidates the existing standby copies, so until the new
//! host has been copied, these files are the only fallback.

use std::collections::{BTreeMap, BTreeSet};

use super::{Group, groups};
use crate::view::ClusterView;
use crate::volumes::aside;
use crate::volumes::handover::awaits_takeover;
use crate::volumes::moves::records;
use muster_model::{
    HostId, HostStandbys, Liveness, SetMove, StandbyCopy, WallSeconds, is_path_name,
};

/// Returns the groups included in a move.
pub(crate) fn moving_groups(view: &ClusterView<'_>, set: &SetMove) -> Vec<Group> {
    let revisions = set.revisions.iter().filter_map(|(app, id)| view.state.revision(app, id));
    let all = revisions.flat_map(groups);
    all.filter(|group| group.volumes.keys().all(|name| set.has(name))).collect()
}

/// Returns the items of a move that become a fallback.
pub fn protected_items(view: &ClusterView<'_>, set: &SetMove) -> BTreeSet<String> {
    moving_groups(view, set).into_iter().flat_map(|group| group.volumes.into_keys()).collect()
}

/// Returns the fallbacks that this host has once it commits a move.
pub(crate) fn left_by(view: &ClusterView<'_>, set: &SetMove) -> BTreeMap<String, StandbyCopy> {
    let target = records::of(view, &set.to).and_then(|target| target.set(set.id));
    let Some(at) = target.and_then(|entry| entry.synced_at) else { return BTreeMap::new() };
    let describe = |group: Group| {
        let (name, volumes) =
            (group.copy_name(), BTreeSet::from_iter(group.volumes.keys().cloned()));
        let copies = view.state.standbys().filter_map(|(_, report)| report.copies.get(&name));
        let size = copies.max_by_key(|copy| copy.at).map_or(0, |copy| copy.size);
        let number = group.last_takeover(view);
        let mut checksums = set.checksums.clone();
        checksums.retain(|name, _| volumes.contains(name));
        let earlier = set_aside(view).filter(|(path, _)| volumes.contains(*path));
        let aside_since = earlier.map(|(_, at)| WallSeconds(at.0 + 1)).max();
        let fallback = StandbyCopy::new(volumes, set.to.clone(), at, number);
        (name, StandbyCopy { size, checksums, aside_since, ..fallback })
    };
    moving_groups(view, set).into_iter().map(describe).collect()
}

/// Returns this host's fallback for a volume or folder.
pub fn with_volume<'a>(view: &ClusterView<'a>, volume: &str) -> Option<&'a StandbyCopy> {
    let own = view.state.standbys_of(view.me)?;
    own.fallbacks.values().find(|fallback| fallback.volumes.contains(volume))
}

/// Returns the host to which a live host has moved a group, if that host has died before plans could follow the move.
pub(super) fn lost_target<'a>(
    view: &ClusterView<'a>,
    group: &Group,
    source: &HostId,
) -> Option<&'a HostId> {
    let fallback = view.state.standbys_of(source)?.fallbacks.get(&group.copy_name())?;
    let is_dead = |host: &HostId| view.liveness(host) == Liveness::Dead;
    let is_current = fallback.number == group.last_takeover(view);
    (is_current && is_dead(&fallback.from) && !is_dead(source)).then_some(&fallback.from)
}

/// Returns the fallbacks of this host that are still there, and still needed.
pub(crate) fn valid(view: &ClusterView<'_>, own: &HostStandbys) -> BTreeMap<String, StandbyCopy> {
    let mut valid = own.fallbacks.clone();
    valid.retain(|name, fallback| {
        let StandbyCopy { volumes, from, number, .. } = &*fallback;
        let is_intact = volumes.iter().all(|volume| {
            own.handed_over.get(volume) == Some(from)
                && records::last_takeover(view, volume) <= *number
                && has_files(view, volume, fallback)
        });
        let mut copies = view.state.standbys().filter_map(|(_, report)| report.copies.get(name));
        // While the new host is silent, a plan may be about to choose the fallback.
        let is_replaced = view.liveness(from) == Liveness::Alive
            && copies.any(|copy| (&copy.from, copy.number) == (from, *number));
        is_intact && !is_replaced
            || volumes.iter().any(|volume| awaits_takeover(view, volume, view.me).is_some())
    });
    valid
}

/// Returns true if this host has the old files of a volume or folder. A folder is set aside soon after its move.
fn has_files(view: &ClusterView<'_>, volume: &str, fallback: &StandbyCopy) -> bool {
    let is_own = |(path, at)| path == volume && Some(at) >= fallback.aside_since;
    view.has_volume(view.me, volume) || is_path_name(volume) && set_aside(view).any(is_own)
}

/// Returns the original and the time of each local copy on this host.
fn set_aside<'v>(view: &'v ClusterView<'_>) -> impl Iterator<Item = (&'v str, WallSeconds)> {
    let listed = view.hosts.get(view.me).into_iter().flat_map(|own| &own.facts.volumes);
    listed.filter_map(|name| aside::split(name))
}
