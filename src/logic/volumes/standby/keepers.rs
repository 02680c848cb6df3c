//! Chooses the hosts that keep the copies of a group.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::Group;
use crate::membership::coordinator::weight;
use crate::view::ClusterView;
use muster_model::{HostId, Liveness, Revision, WallSeconds};

/// Seconds for which the copy of a dead host still counts, because the host may only restart.
const RESTART_GRACE_SECS: u64 = 900;
/// With more stalled hosts than this, no new host is tried: the source is probably at fault.
const STALLED_MAX: usize = 2;

/// Returns the hosts that keep copies of the volumes on `from`: hosts that already have all or part of a copy, then the
/// first in rendezvous order. A host whose updates have stalled keeps trying until another host has taken its place.
pub fn keepers<'a>(
    view: &ClusterView<'a>,
    (revision, group): (&Revision, &Group),
    from: &HostId,
    now: WallSeconds,
) -> Vec<&'a HostId> {
    let name = group.copy_name();
    let hosts = view.hosts.iter().filter(|(host, _)| **host != from);
    let hosts = hosts.filter(|(host, _)| group.fits(view, revision, host));
    let ranked = hosts.filter_map(|(host, found)| {
        let copy = group.copy_on(view, host);
        let may_return =
            copy.is_some_and(|copy| now.0 < copy.at.0.saturating_add(RESTART_GRACE_SECS));
        let is_there = found.liveness != Liveness::Dead || may_return;
        let has_room = copy.is_some() || !found.facts.disk_full;
        let has_part = view.state.standbys_of(host).is_some_and(|it| it.copies.contains_key(&name));
        let weight = Reverse(weight(group.name(), host));
        is_there.then_some((copy.is_none(), !has_room, !has_part, weight, *host))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_unstable();
    let (stalled, mut chosen): (Vec<_>, Vec<_>) = ranked
        .into_iter()
        .map(|(.., host)| host)
        .partition(|host| group.stall_on(view, host).is_some());
    let has_copy = |host: &&HostId| group.copy_on(view, host).is_some();
    if stalled.len() > STALLED_MAX {
        chosen.retain(has_copy);
    }
    let count = usize::try_from(group.rules.copies).unwrap_or(usize::MAX);
    chosen.truncate(count);
    if chosen.iter().copied().filter(has_copy).count() < count {
        chosen.extend(stalled);
    }
    chosen
}

/// Returns true if no live host with a lower id than `host` has a copy of these volumes of this host.
pub fn is_first_keeper(view: &ClusterView<'_>, host: &HostId, volumes: &BTreeSet<String>) -> bool {
    !view.state.standbys().any(|(other, report)| {
        other < host
            && view.liveness(other) == Liveness::Alive
            && report.copies.values().any(|copy| copy.from == *view.me && copy.volumes == *volumes)
    })
}
