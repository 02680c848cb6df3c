//! Chooses the standby copy that takes over.

use std::collections::BTreeSet;

use super::{Group, sync};
use crate::view::ClusterView;
use crate::volumes::missing::lacks;
use muster_model::{Availability, HostId, Integrity, Liveness, Revision, StandbyCopy, Takeover};

/// Returns the copy from which the volumes can continue, optionally only on one host: one that is in sync, or else the
/// newest that is not damaged. `from` had the volumes, and `number` counts earlier takeovers.
pub fn successor<'a>(
    view: &ClusterView<'a>,
    (revision, group): (&Revision, &Group),
    (from, number): (&HostId, u64),
    on: Option<&HostId>,
) -> Option<(&'a HostId, &'a StandbyCopy)> {
    // A disk failure ends the session and all updates at once, so a copy with a log is more recent than other copies
    // of about the same age.
    let lead = if lacks(view, from, group) { group.rules.age_max() } else { 0 };
    let reach = |copy: &StandbyCopy| copy.at.0 + if copy.logs.is_empty() { 0 } else { lead };
    let all = candidates(view, (revision, group), (from, number)).into_iter();
    all.filter(|(host, _)| on.is_none_or(|on| on == *host)).max_by_key(|(host, copy)| {
        // A fallback is older than any copy from the same host.
        let mut own = view.state.standbys_of(host).into_iter().flat_map(|it| it.copies.values());
        let (n_in_sync, is_copy) =
            (sync::in_sync(view, host, copy).len(), own.any(|it| it == *copy));
        (n_in_sync, !copy.is_damaged(), is_copy, reach(copy), *host)
    })
}

/// Like [`successor`], for a manual failover. If `from` failed right after its own takeover, falls back to the
/// remaining copies of the previous owner.
pub fn manual_successor<'a>(
    view: &ClusterView<'a>,
    subject @ (_, group): (&Revision, &Group),
    (from, number): (&HostId, u64),
    on: Option<&HostId>,
) -> Option<(&'a HostId, &'a StandbyCopy)> {
    successor(view, subject, (from, number), on).or_else(|| {
        let mut all = view.plans.values().filter_map(|plan| plan.takeovers.get(group.name()));
        let last = all.find(|it| (&it.host, it.number) == (from, number) && !it.moved)?;
        let found = successor(view, subject, (&last.from, number.checked_sub(1)?), on);
        found.filter(|(host, _)| *host != from)
    })
}

/// Returns a live host whose copy cannot take over because the host is drained.
pub fn drained_keeper<'a>(
    view: &ClusterView<'a>,
    group: &Group,
    from: &HostId,
) -> Option<&'a HostId> {
    let is_current =
        |copy: &StandbyCopy| copy.from == *from && copy.number == group.last_takeover(view);
    let mut drained = view.hosts.iter().filter(|(_, host)| {
        host.liveness == Liveness::Alive && host.availability() == Availability::Drain
    });
    drained
        .find(|(host, _)| group.copy_on(view, host).is_some_and(is_current))
        .map(|(host, _)| *host)
}

/// Describes the takeover of a host's copy. `has_stopped` says whether `from` is known to have stopped writing: otherwise,
/// it may be on the larger side of a partition, and commit without its standby.
pub(crate) fn new_takeover(
    view: &ClusterView<'_>,
    revision: &Revision,
    (from, number): (&HostId, u64),
    (host, copy): (&HostId, &StandbyCopy),
    has_stopped: bool,
) -> Takeover {
    let in_sync = (has_stopped && copy.number == number).then(|| sync::in_sync(view, host, copy));
    Takeover {
        number: number + 1,
        host: host.clone(),
        from: from.clone(),
        was_down: view.liveness(from) == Liveness::Dead,
        copied: copy.at,
        at: view.wall().unwrap_or_default(),
        sequence: revision.sequence,
        moved: false,
        earlier: BTreeSet::new(),
        in_sync: in_sync.unwrap_or_default(),
    }
}

/// Returns true if this copy matches the one that a takeover selected.
pub fn is_chosen(copy: &StandbyCopy, takeover: &Takeover) -> bool {
    match takeover.number.checked_sub(copy.number) {
        Some(1) => copy.from == takeover.from,
        Some(2) => copy.at == takeover.copied,
        Some(_) | None => false,
    }
}

/// Returns true if the [`successor`] is unverified and another copy could replace it. Only a user can redirect a
/// takeover once it is planned.
pub(crate) fn awaits_verification(
    view: &ClusterView<'_>,
    subject: (&Revision, &Group),
    (host, copy): (&HostId, &StandbyCopy),
) -> bool {
    let is_alternative = |(other_host, other): (&HostId, &StandbyCopy)| {
        other_host != host
            && !other.is_damaged()
            && sync::in_sync(view, other_host, other).len() >= sync::in_sync(view, host, copy).len()
    };
    copy.integrity == Some(Integrity::Unverified)
        && candidates(view, subject, (&copy.from, copy.number)).into_iter().any(is_alternative)
}

/// Returns the copies and fallbacks that could take over, with their hosts.
fn candidates<'a>(
    view: &ClusterView<'a>,
    (revision, group): (&Revision, &Group),
    (from, number): (&HostId, u64),
) -> Vec<(&'a HostId, &'a StandbyCopy)> {
    let hosts = view.hosts.iter().filter(|(_, found)| found.liveness == Liveness::Alive);
    let hosts = hosts.filter(|(host, _)| group.fits(view, revision, host));
    let copies = hosts.flat_map(|(host, _)| {
        let own = view.state.standbys_of(host).into_iter().flat_map(|it| it.copies_and_fallbacks());
        own.map(move |(name, copy)| (*host, name, copy))
    });
    let copies = copies.filter(|(_, name, copy)| {
        copy.from == *from && copy.number == number && group.is_covered_by(view, name, copy)
    });
    // While the group's app was down, another app may have kept writing to part of the data, with a copy of its own.
    let is_outdated = |name: &String, copy: &StandbyCopy| {
        let mut all = view.state.standbys().flat_map(|(_, report)| &report.copies);
        all.any(|(other_name, other)| {
            other_name != name
                && other.from == copy.from
                && other.at > copy.at
                && !other.volumes.is_disjoint(&copy.volumes)
        })
    };
    let copies = copies.filter(|(_, name, copy)| !is_outdated(name, copy));
    copies.map(|(host, _, copy)| (host, copy)).collect()
}
