//! Handovers of single volumes, which a source records before their final sync.

use std::iter::successors;

use crate::view::ClusterView;
use crate::volumes::handover::{Handover, complete_copy, handover, recipient};
use crate::volumes::moves::{Move, incoming, records};
use muster_model::{HostId, Liveness};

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

/// Returns true if a volume may be handed over to a host: a plan has the volume there, and that host reports its
/// partial copy, without which the handover would be forgotten.
pub fn may_hand_over(view: &ClusterView<'_>, volume: &str, to: &HostId) -> bool {
    let is_older = view.hosts.get(to).is_some_and(|host| !host.facts.completes_moves);
    let is_planned = view.plans.values().any(|plan| plan.pins.get(volume) == Some(to));
    is_older || is_planned && view.has_volume(to, &incoming(volume))
}

/// Returns the volumes that another host has handed over to this host, outside of any known move. That host waits until
/// the incomplete copy here is gone.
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
    waiting
        .map(|(_, volume)| volume.clone())
        .filter(|volume| !records::is_receiving(view, volume, view.me))
        .collect()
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
    let is_due = || moves().iter().any(|one| one.spec.name == volume && one.to == *host);
    complete_copy(view, volume, host).filter(|_| !is_due())
}
