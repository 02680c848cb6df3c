//! Finds the current copy of a volume that has moved, whatever revisions and plans say.
//!
//! Before a host sends the last changes of a volume, it writes the name of the recipient to its disk. From then
//! on it starts no container on its copy, and plans follow the record. So the two sides of a partition can disagree
//! about a move without anything being written to the old copy.

use std::collections::BTreeMap;
use std::iter::successors;

use super::moves::{Move, destination, incoming, planned};
use crate::view::ClusterView;
use muster_model::{AppName, HostId, Liveness, Plan, RecordKey, Takeover};

/// Why a host's copy is stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover<'a> {
    /// This host is receiving the volume, and may have all of it by now.
    Pending(&'a HostId),
    /// This host has the current copy.
    Done(&'a HostId),
}

/// Returns where a volume went from a host. Returns `None` if it never left, or if no later copy exists any more.
pub fn handover<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<Handover<'a>> {
    let mut found = None;
    let mut next = recipient(view, volume, host);
    for _ in 0..view.hosts.len() {
        let Some(at) = next else { return found };
        if view.has_volume(at, &incoming(volume))
            || awaits_takeover(view, volume, at).is_some()
            || !view.has_volume(at, volume) && is_list_stale(view, at)
        {
            return found.or(Some(Handover::Pending(at)));
        }
        if at == host && found.is_none() {
            // A move back was cancelled, and the record of the first move is left.
            return None;
        }
        // An old record can lead to a host that has lost the volume in a takeover since.
        let is_later = view.has_volume(at, volume) && !is_superseded(view, volume, at);
        found = is_later.then_some(Handover::Done(at)).or(found);
        next = recipient(view, volume, at);
    }
    // The records form a cycle until the newest one arrives.
    next.map(Handover::Pending).or(found)
}

/// Returns true if our list of a host's volumes predates its last takeover. The new volumes would look deleted, which
/// would make their old copies valid again.
fn is_list_stale(view: &ClusterView<'_>, host: &HostId) -> bool {
    let known = view.state.record(host, &RecordKey::Host).map(|record| record.version);
    view.state.standbys_of(host).is_some_and(|report| known < report.listed_since)
}

/// Returns the host with the current copy of a volume whose move away from `host` is complete.
pub fn moved_to<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<&'a HostId> {
    match handover(view, volume, host)? {
        Handover::Done(current) => Some(current),
        Handover::Pending(_) => None,
    }
}

/// Returns the member that got a volume from a host, unless a standby copy is bringing it back. Until a host has
/// recorded a takeover, the plan says so.
fn recipient<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<&'a HostId> {
    let recorded = view.state.standbys_of(host).and_then(|report| report.handed_over.get(volume));
    let to = lost_to(view, volume, host).or(recorded).filter(|to| view.hosts.contains_key(to))?;
    awaits_takeover(view, volume, host).is_none().then_some(to)
}

/// Returns the new host after a takeover that `host` has not recorded yet.
fn lost_to<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<&'a HostId> {
    let mut takeovers =
        new_takeovers(view, volume, host).filter(|(_, takeover)| takeover.supersedes(host));
    takeovers.find_map(|(plan, _)| taken_over_by(view, plan, volume, host))
}

/// Returns true if that host still has the volume.
fn is_superseded(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    lost_to(view, volume, host).is_some_and(|to| view.has_volume(to, volume))
}

/// Returns the host that took a volume over from `host`, or `None` if it has moved back since.
pub fn taken_over_by<'a>(
    view: &ClusterView<'_>,
    plan: &'a Plan,
    volume: &str,
    host: &HostId,
) -> Option<&'a HostId> {
    let pinned = plan.pins.get(volume).filter(|pinned| *pinned != host)?;
    // The plan may be ahead of a later move, whose source still has the current copy.
    let first = &plan.takeovers.get(volume)?.host;
    let report = view.state.standbys_of(first);
    let is_source = report.is_some_and(|report| report.handed_over.contains_key(volume))
        || view.has_volume(first, volume);
    Some(if is_source && first != host { first } else { pinned })
}

/// Returns the app whose takeover has yet to turn the standby copy of a host into the volume.
pub fn awaits_takeover<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> Option<&'a AppName> {
    let mut takeovers = new_takeovers(view, volume, host);
    let found = takeovers.find(|(plan, takeover)| {
        takeover.host == *host && !takeover.moved && plan.pins.get(volume) == Some(host)
    });
    found.map(|(plan, _)| &plan.app)
}

/// Returns true if the new host of a volume has carried out a takeover.
pub fn is_taken_over(view: &ClusterView<'_>, volume: &str, takeover: &Takeover) -> bool {
    has_acted_on(view, volume, &takeover.host, takeover)
}

/// Returns the takeovers of all apps that their new hosts have not carried out yet, with their volumes.
pub(crate) fn pending_takeovers<'v>(
    view: &'v ClusterView<'_>,
) -> impl Iterator<Item = (&'v String, &'v Takeover)> {
    let takeovers = view.plans.values().flat_map(|plan| &plan.takeovers);
    takeovers.filter(|(name, takeover)| !takeover.moved && !is_taken_over(view, name, takeover))
}

/// Returns true if a host has done its part of a takeover.
pub fn has_acted_on(
    view: &ClusterView<'_>,
    volume: &str,
    host: &HostId,
    takeover: &Takeover,
) -> bool {
    let done = view.state.standbys_of(host).and_then(|report| report.done.get(volume));
    done.is_some_and(|done| *done >= takeover.number)
}

/// Returns true if a live host has a volume, and the copy that a takeover made elsewhere has been removed since.
pub fn is_only_copy_left(
    view: &ClusterView<'_>,
    volume: &str,
    host: &HostId,
    takeover: &Takeover,
) -> bool {
    is_taken_over(view, volume, takeover)
        && !view.has_volume(&takeover.host, volume)
        && !is_list_stale(view, &takeover.host)
        && view.has_volume(host, volume)
        && view.liveness(host) == Liveness::Alive
}

/// Returns the takeovers of a volume on which a host has not acted.
pub(super) fn new_takeovers<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> impl Iterator<Item = (&'a Plan, &'a Takeover)> {
    let done = view.state.standbys_of(host).and_then(|report| report.done.get(volume));
    let all =
        view.plans.values().filter_map(move |plan| Some((*plan, plan.takeovers.get(volume)?)));
    all.filter(move |(_, takeover)| done.is_none_or(|done| *done < takeover.number))
}

/// Returns true if a host has all or part of a volume, or a standby copy that is about to become it.
pub fn has_or_awaits(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    view.has_volume(host, volume)
        || view.has_volume(host, &incoming(volume))
        || awaits_takeover(view, volume, host).is_some()
}

/// Like [`handover`], but returns `None` if one of these moves is bringing the volume back to the host.
pub fn outdated<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
    moves: impl FnOnce() -> Vec<Move>,
) -> Option<Handover<'a>> {
    let found = handover(view, volume, host)?;
    let is_copied = view.has_volume(host, &incoming(volume)) || !view.has_volume(host, volume);
    let is_due = is_copied && moves().iter().any(|one| one.spec.name == volume && one.to == *host);
    (!is_due).then_some(found)
}

/// Returns the host that has the volume if `host` only has a partial copy that none of `moves` will complete.
pub fn never_arrived<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
    moves: impl FnOnce() -> Vec<Move>,
) -> Option<&'a HostId> {
    // The news that a takeover is complete can arrive before the host's new list of volumes.
    let is_partial = view.has_volume(host, &incoming(volume))
        && !view.has_volume(host, volume)
        && !is_takeover_target(view, volume, host);
    let is_stuck =
        is_partial && !moves().iter().any(|one| one.spec.name == volume && one.to == *host);
    is_stuck.then(|| view.volume_host(volume)).flatten()
}

/// Returns true if a volume has failed over to a host, and has not moved since.
pub(super) fn is_takeover_target(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    let mut takeovers = view.plans.values().filter_map(|plan| plan.takeovers.get(volume));
    takeovers.any(|takeover| takeover.host == *host && !takeover.moved)
}

/// Returns true if this host has handed a volume over, or is about to get it from a move or a standby copy.
pub fn is_in_transit(view: &ClusterView<'_>, volume: &str) -> bool {
    handover(view, volume, view.me).is_some()
        || awaits_takeover(view, volume, view.me).is_some()
        || is_arriving(view, volume)
}

/// Returns true if a move of a volume to this host is not complete.
pub(crate) fn is_arriving(view: &ClusterView<'_>, volume: &str) -> bool {
    let is_partial = view.has_volume(view.me, &incoming(volume));
    let is_due = |from| !view.has_volume(view.me, volume) && view.has_volume(from, volume);
    let pinning = view.plans.iter().filter(|(_, plan)| plan.pins.get(volume) == Some(view.me));
    let moves: Vec<Move> = pinning.flat_map(|(app, _)| planned(view, app)).collect();
    moves.iter().any(|one| one.spec.name == volume && (is_partial || is_due(&one.from)))
}

/// Returns true if a host may have lost any volume to another one, or is receiving one.
pub fn may_be_outdated(view: &ClusterView<'_>, host: &HostId) -> bool {
    let mut volumes = view.hosts.get(host).into_iter().flat_map(|host| &host.facts.volumes);
    let mut taken_over = view.plans.values().flat_map(|plan| plan.takeovers.keys());
    view.state.standbys_of(host).is_some_and(|report| !report.handed_over.is_empty())
        || volumes.any(|name| destination(name).is_some())
        || taken_over.any(|volume| {
            new_takeovers(view, volume, host)
                .any(|(_, takeover)| takeover.supersedes(host) || takeover.host == *host)
        })
}

/// Returns the host that has or gets this host's volume, unless that is `to` and the move is not complete. The copy
/// here must then not be handed over again.
pub fn other_recipient<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    to: &HostId,
) -> Option<&'a HostId> {
    match handover(view, volume, view.me)? {
        Handover::Pending(host) if host == to => None,
        Handover::Pending(host) | Handover::Done(host) => Some(host),
    }
}

/// Returns true if a volume may be handed over to a host: a plan has it there, and that host reports its partial copy,
/// without which the handover would be forgotten.
pub fn may_hand_over(view: &ClusterView<'_>, volume: &str, to: &HostId) -> bool {
    let is_older = view.hosts.get(to).is_some_and(|host| !host.facts.completes_moves);
    let is_planned = view.plans.values().any(|plan| plan.pins.get(volume) == Some(to));
    is_older || is_planned && view.has_volume(to, &incoming(volume))
}

/// Returns the handovers of this host that still apply.
pub fn valid(view: &ClusterView<'_>) -> BTreeMap<String, HostId> {
    let own = view.state.standbys_of(view.me).map(|report| report.handed_over.clone());
    let mut own = own.unwrap_or_default();
    own.retain(|volume, _| handover(view, volume, view.me).is_some());
    own
}

/// Returns the volumes that another host has handed over to this one, although their move was cancelled. That host
/// waits until the incomplete copy here is gone.
pub fn cancelled(view: &ClusterView<'_>) -> Vec<String> {
    let waiting = view.state.standbys().filter(|(host, _)| view.liveness(host) == Liveness::Alive);
    let waiting = waiting
        .flat_map(|(host, report)| report.handed_over.keys().map(move |volume| (host, volume)));
    let waiting = waiting.filter(|(host, volume)| {
        // If the volume was here before, only the host that had it last can be sending it back.
        let chain = successors(recipient(view, volume, view.me), |at| recipient(view, volume, at));
        let chain = chain.take(view.hosts.len()).take_while(|at| *at != view.me);
        chain.filter(|at| view.has_volume(at, volume)).last().is_none_or(|last| last == *host)
            && recipient(view, volume, host) == Some(view.me)
            && view.has_volume(view.me, &incoming(volume))
    });
    waiting.map(|(_, volume)| volume.clone()).filter(|volume| !is_arriving(view, volume)).collect()
}
