//! Finds the current copy of a volume that has moved, whatever revisions and plans say.
//!
//! Before a host sends the last changes of a volume, it writes the name of the recipient to its disk. From then
//! on it starts no container on its copy, and plans follow the record. So the two sides of a partition can disagree
//! about a move without anything being written to the old copy.

use std::collections::BTreeMap;

use super::moves::{Move, destination, in_progress, incoming};
use crate::logic::view::ClusterView;
use crate::model::{AppName, HostId, Liveness, Plan, Takeover};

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
        if has(view, at, &incoming(volume)) || awaits_takeover(view, volume, at).is_some() {
            return found.or(Some(Handover::Pending(at)));
        }
        found = has(view, at, volume).then_some(Handover::Done(at)).or(found);
        next = recipient(view, volume, at);
    }
    // The records form a cycle until the newest one arrives.
    next.map(Handover::Pending).or(found)
}

/// Returns the member that got a volume from a host, unless a standby copy is bringing it back. Until a host has recorded
/// a takeover, the plan says so.
fn recipient<'a>(view: &ClusterView<'a>, volume: &str, host: &HostId) -> Option<&'a HostId> {
    let recorded = view.state.standbys_of(host).and_then(|report| report.handed_over.get(volume));
    let mut takeovers = new_takeovers(view, volume, host).filter(|(_, one)| one.from == *host);
    let planned = takeovers.find_map(|(plan, _)| plan.pins.get(volume).filter(|to| *to != host));
    let to = planned.or(recorded).filter(|to| view.hosts.contains_key(to))?;
    awaits_takeover(view, volume, host).is_none().then_some(to)
}

/// Returns the app whose takeover has yet to turn the standby copy of a host into the volume.
pub fn awaits_takeover<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> Option<&'a AppName> {
    let mut takeovers = new_takeovers(view, volume, host);
    let found = takeovers
        .find(|(plan, one)| one.host == *host && !one.moved && plan.pins.get(volume) == Some(host));
    found.map(|(plan, _)| &plan.app)
}

/// Returns the takeovers of a volume on which a host has not acted.
fn new_takeovers<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> impl Iterator<Item = (&'a Plan, &'a Takeover)> {
    let done = view.state.standbys_of(host).and_then(|report| report.done.get(volume));
    let all =
        view.plans.values().filter_map(move |plan| Some((*plan, plan.takeovers.get(volume)?)));
    all.filter(move |(_, one)| done.is_none_or(|done| *done < one.number))
}

fn has(view: &ClusterView<'_>, host: &HostId, volume: &str) -> bool {
    view.hosts.get(host).is_some_and(|host| host.facts.volumes.contains(volume))
}

/// Like [`handover`], but returns `None` if one of these moves is bringing the volume back to the host.
pub fn outdated<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
    moves: impl FnOnce() -> Vec<Move>,
) -> Option<Handover<'a>> {
    let found = handover(view, volume, host)?;
    let is_copied = has(view, host, &incoming(volume)) || !has(view, host, volume);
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
    let is_partial = has(view, host, &incoming(volume)) && !has(view, host, volume);
    let is_stuck =
        is_partial && !moves().iter().any(|one| one.spec.name == volume && one.to == *host);
    is_stuck.then(|| view.volume_host(volume)).flatten()
}

/// Returns true if a host may have lost any volume to another one, or is receiving one.
pub fn is_involved(view: &ClusterView<'_>, host: &HostId) -> bool {
    let mut volumes = view.hosts.get(host).into_iter().flat_map(|host| &host.facts.volumes);
    view.state.standbys_of(host).is_some_and(|report| !report.handed_over.is_empty())
        || volumes.any(|name| destination(name).is_some())
        || view.plans.values().any(|plan| !plan.takeovers.is_empty())
}

/// Returns the host that has or gets this host's volume, unless that is `to` and the move is not complete. The copy here
/// must then not be handed over again.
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
        let is_source = match handover(view, volume, view.me) {
            Some(Handover::Done(last) | Handover::Pending(last)) => last == *host,
            None => true,
        };
        is_source
            && recipient(view, volume, host) == Some(view.me)
            && has(view, view.me, &incoming(volume))
    });
    let is_ordered = |volume: &str| {
        in_progress(view).iter().any(|one| one.spec.name == volume && one.to == *view.me)
    };
    waiting.map(|(_, volume)| volume.clone()).filter(|volume| !is_ordered(volume)).collect()
}
