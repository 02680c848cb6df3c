//! Finds the current copy of a volume that has moved, whatever revisions and plans say.
//!
//! The write that commits a move names the recipient. From then on, the old host starts no container on its copy, and
//! plans follow the record. So the two sides of a partition can disagree about a move without anything being written to
//! the old copy.

use std::collections::BTreeMap;
use std::iter::successors;

use super::moves::records::{self, is_list_stale};
use super::moves::{destination, incoming};
pub use crate::legacy::handover::{
    cancelled, may_hand_over, never_arrived, other_recipient, outdated,
};
use crate::view::ClusterView;
use muster_model::{AppName, HostId, Intent, Liveness, Plan, Takeover};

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
    if records::is_installing(view, volume, host) {
        return view.hosts.get_key_value(host).map(|(host, _)| Handover::Pending(host));
    }
    let mut found = None;
    let mut from = host;
    let mut next = recipient(view, volume, host);
    for _ in 0..view.hosts.len() {
        let Some(at) = next else { return found };
        // If the volume has arrived on this host and has since moved away, a partial copy is from a later move.
        let has_passed = || {
            recorded_recipient(view, volume, at).is_some()
                && (lost_to(view, volume, from).is_some()
                    || records::is_move_over(view, volume, from, at))
        };
        let is_partial =
            view.has_volume(at, &incoming(volume)) || records::is_receiving(view, volume, at);
        if !view.hosts.contains_key(at)
            || is_partial && !has_passed()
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
        (from, next) = (at, recipient(view, volume, at));
    }
    // The records form a cycle until the newest record arrives.
    next.map(Handover::Pending).or(found)
}

/// Returns the host with the current copy of a volume whose move away from `host` is complete.
pub fn moved_to<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<&'a HostId> {
    match handover(view, volume, host)? {
        Handover::Done(current) => Some(current),
        Handover::Pending(_) => None,
    }
}

/// Returns the host that got a volume from a host, unless a standby copy is bringing it back. Until a host has
/// recorded a takeover, the plan says so.
pub(crate) fn recipient<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> Option<&'a HostId> {
    let to = lost_to(view, volume, host).or(recorded_recipient(view, volume, host))?;
    let to = if view.hosts.contains_key(to) { to } else { later_owner(view, volume, (host, to))? };
    awaits_takeover(view, volume, host).is_none().then_some(to)
}

fn recorded_recipient<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> Option<&'a HostId> {
    view.state.standbys_of(host)?.handed_over.get(volume)
}

/// Returns the host that has a volume now, after `host` has handed it to one that is `removed`. That host's records are
/// gone, so only plans can tell whether the volume moved on or failed over first. Returns `removed` until the plans of
/// all running apps have caught up.
fn later_owner<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    (host, removed): (&HostId, &'a HostId),
) -> Option<&'a HostId> {
    let is_behind =
        |plan: &&Plan| plan.intent == Intent::Run && plan.pins.get(volume) == Some(removed);
    let pins = view.plans.values().filter_map(|plan| plan.pins.get(volume));
    // A host that takes the volume over may still have the record of an earlier move.
    let next = |at: &&'a HostId| {
        recorded_recipient(view, volume, at).filter(|_| awaits_takeover(view, volume, at).is_none())
    };
    let mut owners =
        pins.filter_map(|pinned| successors(Some(pinned), next).take(view.hosts.len() + 1).last());
    let owner = owners
        .find(|at| *at != host && (has_or_awaits(view, volume, at) || is_list_stale(view, at)));
    owner.or_else(|| view.plans.values().any(is_behind).then_some(removed))
}

/// Returns the new host after a takeover that `host` has not recorded yet.
fn lost_to<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<&'a HostId> {
    lost_takeovers(view, volume, host).find_map(|(plan, _)| taken_over_by(view, plan, volume, host))
}

/// Returns the takeovers in which a host has lost a volume, and on which it has not acted.
pub(super) fn lost_takeovers<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> impl Iterator<Item = (&'a Plan, &'a Takeover)> {
    new_takeovers(view, volume, host).filter(move |(_, it)| has_lost(view, volume, host, it))
}

/// Returns true if a takeover has made a host's copy of a volume stale.
pub(crate) fn has_lost(
    view: &ClusterView<'_>,
    volume: &str,
    host: &HostId,
    takeover: &Takeover,
) -> bool {
    takeover.supersedes(host) || has_forked(view, volume, host, takeover)
}

/// Returns true if that host still has the volume.
fn is_superseded(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    lost_to(view, volume, host).is_some_and(|to| view.has_volume(to, volume))
}

/// Returns the host that got a volume from this one in takeover `number`. Ignores the stale plans of apps that are down,
/// and includes rival plans, because the winner after a partition may lack the takeover.
pub(crate) fn host_after_takeover<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    number: u64,
) -> Option<&'a HostId> {
    let lost = lost_takeovers(view, volume, view.me);
    let mut plans = view.state.plans().chain(lost.map(|(plan, _)| plan));
    plans.find_map(|plan| {
        plan.takeovers.get(volume).filter(|last| last.number >= number)?;
        taken_over_by(view, plan, volume, view.me)
    })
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
    // Removing a host deletes its record of completed takeovers, but stale plans can still refer to the host.
    found.filter(|_| !view.state.is_removed(host)).map(|(plan, _)| &plan.app)
}

/// Returns the current or pending owner of a volume, based on the latest takeover in any app's plan.
pub fn owner_after_takeover<'a>(view: &ClusterView<'a>, volume: &str) -> Option<&'a HostId> {
    let all = view.plans.values().filter_map(|plan| plan.takeovers.get(volume));
    let last = all.max_by_key(|it| it.rank()).filter(|it| !it.moved)?;
    let is_there = view.has_volume(&last.host, volume)
        || awaits_takeover(view, volume, &last.host).is_some()
        || is_list_stale(view, &last.host);
    (is_there && recipient(view, volume, &last.host).is_none()).then_some(&last.host)
}

/// Returns true if the new host of a volume has carried out a takeover.
pub fn is_taken_over(view: &ClusterView<'_>, volume: &str, takeover: &Takeover) -> bool {
    has_acted_on(view, volume, &takeover.host, takeover)
}

/// Returns the takeovers of all apps that their new hosts have not carried out yet, with their volumes.
pub fn pending_takeovers<'v>(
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
    done.is_some_and(|done| {
        *done > takeover.number
            || *done == takeover.number && !has_forked(view, volume, host, takeover)
    })
}

/// Returns true if a host still has the volume from a rival takeover, which has lost to this one. Once the volume has
/// left the winner, it may have moved to that host instead.
fn has_forked(view: &ClusterView<'_>, volume: &str, host: &HostId, takeover: &Takeover) -> bool {
    // A coordinator records the rivals of its own app in `earlier`. The plans of two apps are never merged.
    let mut of_apps = view.plans.values().filter_map(|plan| plan.takeovers.get(volume));
    let is_rival = |other: &Takeover| other.host == *host && other.rank() < takeover.rank();
    let is_elsewhere = takeover.host != *host && view.has_volume(&takeover.host, volume);
    (takeover.earlier.contains(host) || is_elsewhere && of_apps.any(is_rival))
        && !takeover.moved
        && view.has_volume(host, volume)
        && [host, &takeover.host].iter().all(|one| recorded_recipient(view, volume, one).is_none())
}

/// Returns true if a live host has a volume, and the copy that a takeover made elsewhere has been removed since.
pub fn is_only_copy_left(
    view: &ClusterView<'_>,
    volume: &str,
    host: &HostId,
    takeover: &Takeover,
) -> bool {
    is_deleted_since(view, volume, takeover)
        && view.has_volume(host, volume)
        && view.liveness(host) == Liveness::Alive
}

/// Returns true if the volume that a takeover made has been removed.
pub(crate) fn is_deleted_since(view: &ClusterView<'_>, volume: &str, takeover: &Takeover) -> bool {
    is_taken_over(view, volume, takeover)
        && !view.has_volume(&takeover.host, volume)
        && !is_list_stale(view, &takeover.host)
        && handover(view, volume, &takeover.host).is_none()
}

/// Returns the takeovers of a volume on which a host has not acted. Includes those in plans from a partition, since
/// the plan of the other side can win until a coordinator has merged both.
fn new_takeovers<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> impl Iterator<Item = (&'a Plan, &'a Takeover)> {
    let with_data = view.plans.values().filter(|plan| !plan.pins.is_empty());
    let rivals = with_data.flat_map(|plan| view.rivals(plan));
    // Other hosts never see the plans that this host cannot store.
    let is_known = |plan: &&Plan| {
        plan.coordinator != *view.me || !view.state.stepped_aside().contains(view.me)
    };
    let plans = view.plans.values().copied().chain(rivals.filter(is_known));
    let all = plans.filter_map(move |plan| Some((plan, plan.takeovers.get(volume)?)));
    all.filter(move |(_, takeover)| !has_acted_on(view, volume, host, takeover))
}

/// Returns true if a host has all or part of a volume, or a standby copy that is about to become it.
pub fn has_or_awaits(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    view.has_volume(host, volume)
        || view.has_volume(host, &incoming(volume))
        || awaits_takeover(view, volume, host).is_some()
}

/// Returns the host that has the volume if `host` only has a partial copy.
pub(crate) fn complete_copy<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> Option<&'a HostId> {
    // The news that a takeover or move is complete can arrive before the host's new list of volumes.
    let is_partial = view.has_volume(host, &incoming(volume))
        && !view.has_volume(host, volume)
        && !is_takeover_target(view, volume, host)
        && !is_list_stale(view, host);
    is_partial.then(|| view.volume_host(volume)).flatten()
}

/// Returns true if a volume has failed over to a host, and has not moved since.
pub(crate) fn is_takeover_target(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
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
pub fn is_arriving(view: &ClusterView<'_>, volume: &str) -> bool {
    records::is_expected(view, volume) || crate::legacy::moves::is_awaited(view, volume)
}

/// Returns true if the files of an incoming move may be under the name of a volume, without being the current copy.
pub fn is_half_installed(view: &ClusterView<'_>, volume: &str) -> bool {
    records::is_installing(view, volume, view.me)
}

/// Returns true if this host must not replace its files of a volume yet: it is installing them, or it has sent them to a
/// host that may still fail to install them.
pub fn has_unfinished_move(view: &ClusterView<'_>, volume: &str) -> bool {
    let mut own =
        records::outgoing(view).filter(|(_, set)| set.from == *view.me && set.has(volume));
    is_half_installed(view, volume)
        || own.any(|(source, set)| records::awaits_install(view, source, set))
}

/// Returns true if a host has committed the move of a volume, and its recipient has it or is alive to install it.
pub(crate) fn has_left(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    let mut moves = records::outgoing(view).filter(|(_, set)| set.from == *host && set.has(volume));
    moved_to(view, volume, host).is_some()
        || moves.any(|(source, set)| {
            records::awaits_install(view, source, set) && view.liveness(&set.to) != Liveness::Dead
        })
}

/// Returns true if a host may have lost any volume to another host, or is receiving a volume.
pub fn may_be_outdated(view: &ClusterView<'_>, host: &HostId) -> bool {
    let mut volumes = view.hosts.get(host).into_iter().flat_map(|host| &host.facts.volumes);
    let mut taken_over = view.plans.values().flat_map(|plan| plan.takeovers.keys());
    view.state.standbys_of(host).is_some_and(|report| !report.handed_over.is_empty())
        || volumes.any(|name| destination(name).is_some())
        || taken_over.any(|volume| {
            new_takeovers(view, volume, host)
                .any(|(_, it)| it.host == *host || has_lost(view, volume, host, it))
        })
}

/// Returns the handovers of this host that still apply. Keeps them during a takeover, which uses them to label the
/// old files.
pub fn valid(view: &ClusterView<'_>) -> BTreeMap<String, HostId> {
    let own = view.state.standbys_of(view.me).map(|report| report.handed_over.clone());
    let mut own = own.unwrap_or_default();
    own.retain(|volume, to| match handover(view, volume, view.me) {
        Some(Handover::Done(owner)) if !view.hosts.contains_key(to) => {
            to.clone_from(owner);
            true
        }
        Some(_) => true,
        None => awaits_takeover(view, volume, view.me).is_some(),
    });
    own
}
