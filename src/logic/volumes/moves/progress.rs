//! How far moves have come.

use muster_data::{RequestId, Role, Stage};

use super::{Move, ordered, records};
use crate::view::ClusterView;
use crate::volumes::handover::{is_in_transit, moved_to};
use muster_model::{AppName, HostId, Intent, Liveness, Plan, SealedRevision, SetMove};

/// Returns the moves that have neither completed nor been cancelled, including those whose source is down.
pub fn unfinished(view: &ClusterView<'_>) -> Vec<Move> {
    select(view, |_| true)
}

/// Returns the moves that other changes have to wait for. Leaves out an uncommitted move from a dead host: a failover
/// or a new revision cancels it.
pub fn in_progress(view: &ClusterView<'_>) -> Vec<Move> {
    select(view, |source| view.liveness(source) != Liveness::Dead)
}

/// Returns all committed moves that are not complete, and the uncommitted moves whose source `counts`.
fn select(view: &ClusterView<'_>, counts: impl Fn(&HostId) -> bool) -> Vec<Move> {
    let open = records::outgoing(view).filter(|(source, set)| {
        let is_open = source.open_operation(set).is_some_and(|operation| {
            operation.is_cancellable() && counts(&set.from) && records::is_ordered(view, set)
                || records::awaits_install(view, source, set)
        });
        is_open && !records::is_superseded(view, set)
    });
    let mut all: Vec<Move> = open.flat_map(|(_, set)| items(set)).collect();
    all.extend(waiting_orders(view).into_iter().filter(|one| counts(&one.from)));
    all
}

fn items(set: &SetMove) -> impl Iterator<Item = Move> {
    set.items.values().map(|item| Move {
        app: set.app.clone(),
        key: item.key.clone(),
        spec: item.spec.clone(),
        from: set.from.clone(),
        to: set.to.clone(),
        services: item.services.clone(),
        replica: item.replica,
    })
}

/// Returns the orders that their source has yet to accept.
pub(super) fn waiting_orders(view: &ClusterView<'_>) -> Vec<Move> {
    let plans =
        view.plans.values().filter_map(|plan| Some((*plan, ordering_revision(view, plan)?)));
    let waiting = plans.flat_map(|(plan, revision)| {
        ordered(revision).into_iter().filter(move |one| {
            let (name, source) = (&one.spec.name, view.hosts.get(&one.from));
            plan.pins.get(name) == Some(&one.from)
                && source.is_some_and(|source| source.facts.commits_moves)
                && plan.takeovers.get(name).is_none_or(|last| last.sequence < revision.sequence)
                && !is_accepted(view, plan, one)
                && moved_to(view, name, &one.from).is_none()
        })
    });
    waiting.collect()
}

/// Returns the revision of a plan if it orders a move.
pub(crate) fn ordering_revision<'a>(
    view: &ClusterView<'a>,
    plan: &Plan,
) -> Option<&'a SealedRevision> {
    let revision = view.state.revision(&plan.app, &plan.revision)?;
    (revision.orders_move() && plan.intent == Intent::Run).then_some(revision)
}

/// Returns true if the source has turned an order of a plan's revision into an operation.
pub(crate) fn is_accepted(view: &ClusterView<'_>, plan: &Plan, one: &Move) -> bool {
    let mut sets = records::of(view, &one.from).into_iter().flat_map(|source| &source.sets);
    sets.any(|set| {
        set.app == plan.app
            && set.revisions.get(&set.app) == Some(&plan.revision)
            && set.has(&one.spec.name)
    })
}

/// Returns the moves that current revisions have ordered and their sources have cancelled, each with the reason.
pub fn cancelled<'a>(view: &ClusterView<'a>) -> Vec<(Move, &'a str)> {
    let current = records::outgoing(view).filter(|(_, set)| records::is_ordered(view, set));
    let failed = current.filter_map(|(_, set)| Some((set, set.failure.as_deref()?)));
    failed.flat_map(|(set, reason)| items(set).map(move |one| (one, reason))).collect()
}

/// Returns true until a move that an app has ordered is over, and its plan has followed the data.
pub fn is_settling(view: &ClusterView<'_>, app: &AppName) -> bool {
    let Some(plan) = view.plans.get(app) else { return false };
    let Some(revision) = ordering_revision(view, plan) else { return false };
    let has_left = |one: &Move| {
        let name = &one.spec.name;
        plan.pins.get(name) == Some(&one.from) && moved_to(view, name, &one.from).is_some()
    };
    unfinished(view).iter().any(|one| one.app == *app) || ordered(revision).iter().any(has_left)
}

/// Returns true if a move or takeover could replace this host's copy of a volume, or leave changes to it behind.
pub fn is_changing_hosts(view: &ClusterView<'_>, volume: &str) -> bool {
    is_in_transit(view, volume)
        || in_progress(view).iter().any(|one| one.from == *view.me && one.spec.name == volume)
}

/// Returns true if this host may have put items of a move in place, but does not own them.
pub fn is_installing(view: &ClusterView<'_>, id: RequestId) -> bool {
    records::of(view, view.me)
        .is_some_and(|own| own.set(id).and_then(|set| own.role(set)) == Some(Role::Installing))
}

/// Returns true if this host has stopped all users of a volume, so that a target can copy its last changes.
pub fn is_sealed(view: &ClusterView<'_>, volume: &str, to: &HostId) -> bool {
    records::of(view, view.me).is_some_and(|own| {
        let sets = own.sets.iter().filter(|set| set.to == *to && set.has(volume));
        sets.filter_map(|set| own.operation(set)).any(|operation| operation.stage == Stage::Sealed)
    })
}
