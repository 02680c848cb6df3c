//! Reads what hosts have stored about their moves.

use muster_data::Role;

use crate::view::ClusterView;
use muster_model::{HostId, HostMoves, RecordKey, SetMove};

/// Returns what a host has stored.
pub(crate) fn of<'a>(view: &ClusterView<'a>, host: &HostId) -> Option<&'a HostMoves> {
    Some(&view.state.standbys_of(host)?.moves)
}

/// Returns the outgoing moves of all hosts, each with its source's record.
pub(crate) fn outgoing<'a>(
    view: &ClusterView<'a>,
) -> impl Iterator<Item = (&'a HostMoves, &'a SetMove)> + use<'a> {
    view.state.standbys().flat_map(|(host, report)| {
        let own = report.moves.sets.iter().filter(move |set| set.from == *host);
        own.map(|set| (&report.moves, set))
    })
}

/// Returns a host's incoming moves of a volume, each with the state of its files.
fn incoming<'a>(
    view: &ClusterView<'a>,
    volume: &str,
    host: &HostId,
) -> impl Iterator<Item = (&'a SetMove, Option<Role>)> {
    of(view, host).into_iter().flat_map(move |moves| {
        let own = moves.sets.iter().filter(move |set| set.to == *host && set.has(volume));
        own.map(|set| (set, moves.role(set)))
    })
}

/// Returns true if a host has not finished installing a move, as far as its list of volumes shows.
pub(crate) fn is_receiving(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    incoming(view, volume, host)
        .any(|(_, role)| role != Some(Role::Owner) || is_list_stale(view, host))
}

/// Returns true if a host may have put only some items of a move in place.
pub(crate) fn is_installing(view: &ClusterView<'_>, volume: &str, host: &HostId) -> bool {
    incoming(view, volume, host).any(|(_, role)| role == Some(Role::Installing))
}

/// Like [`is_receiving`] for this host, but ignores a move that its source would cancel if it were running.
pub(crate) fn is_expected(view: &ClusterView<'_>, volume: &str) -> bool {
    incoming(view, volume, view.me).any(|(set, role)| match role {
        Some(Role::Owner) => false,
        Some(Role::Installing) => true,
        _ => is_ordered(view, set),
    })
}

/// Returns true if the source has committed a move, and the target is still going to install it.
pub(crate) fn awaits_install(view: &ClusterView<'_>, source: &HostMoves, set: &SetMove) -> bool {
    let is_willing = |target: &HostMoves| {
        target.set(set.id).is_some_and(|entry| entry.failure.is_none())
            && (target.role(set) != Some(Role::Owner) || is_list_stale(view, &set.to))
    };
    source.open_operation(set).is_some_and(|operation| !operation.is_cancellable())
        && of(view, &set.to).is_some_and(is_willing)
}

/// Returns the host that has yet to install a volume whose move has committed. Such a move cannot be redirected.
pub(crate) fn committed_target<'a>(view: &ClusterView<'a>, volume: &str) -> Option<&'a HostId> {
    let mut moves = outgoing(view).filter(|(_, set)| set.has(volume) && !is_superseded(view, set));
    moves.find(|(source, set)| awaits_install(view, source, set)).map(|(_, set)| &set.to)
}

/// Returns true if no move of a volume is under way between two hosts. Older versions keep no record of their moves.
pub(crate) fn is_move_over(
    view: &ClusterView<'_>,
    volume: &str,
    from: &HostId,
    to: &HostId,
) -> bool {
    let is_it = |set: &SetMove| (&set.from, &set.to) == (from, to) && set.has(volume);
    super::outdated_host(view).is_none()
        && !outgoing(view).any(|(source, set)| is_it(set) && source.open_operation(set).is_some())
        && !incoming(view, volume, to).any(|(set, _)| is_it(set))
}

/// Returns true while the revision that ordered a move is the current one.
pub(crate) fn is_ordered(view: &ClusterView<'_>, set: &SetMove) -> bool {
    view.plans.get(&set.app).map(|plan| &plan.revision) == set.revisions.get(&set.app)
}

/// Returns true if a standby copy has taken over since a move began.
pub(crate) fn is_superseded(view: &ClusterView<'_>, set: &SetMove) -> bool {
    set.names().any(|name| last_takeover(view, name) > set.takeover)
}

/// Returns the number of a volume's last takeover.
pub(crate) fn last_takeover(view: &ClusterView<'_>, volume: &str) -> u64 {
    let takeovers = view.plans.values().filter_map(|plan| plan.takeovers.get(volume));
    let done = view.state.standbys().filter_map(|(_, report)| report.done.get(volume).copied());
    takeovers.map(|takeover| takeover.number).chain(done).max().unwrap_or_default()
}

/// Returns true if our list of a host's volumes predates its last takeover or incoming move. The new volumes would look
/// deleted, which would make their old copies valid again.
pub(crate) fn is_list_stale(view: &ClusterView<'_>, host: &HostId) -> bool {
    let known = view.state.record(host, &RecordKey::Host).map(|record| record.version);
    view.state.standbys_of(host).is_some_and(|report| known < report.listed_since)
}
