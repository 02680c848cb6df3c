//! Takes an accepted operation from stage to stage. Each kind commits with one write, which begins a new epoch.

use crate::copies::has_copy;
use crate::epoch::{DataId, Epoch, Epochs, Host};
use crate::ledger::{Ledger, Purpose, Role, Status};
use crate::operation::{Kind, Operation, Outcome, Stage};
use crate::view::View;

/// Advances an open operation that waits for other hosts, or ends one that cannot go on.
pub(crate) fn update<H: Host>(
    view: &View<'_, H>,
    ledger: &mut Ledger<H>,
    operation: &Operation<H>,
) {
    let Operation { request, serial, stage, .. } = operation;
    if let Some(outcome) = obstacle(view, operation) {
        return enter(ledger, operation, Stage::Ended(outcome));
    }
    let has_arrived = |to: &H, purpose: Purpose| {
        view.peer(to).is_some_and(|peer| has_copy(peer.ledger, &request.epochs, purpose))
    };
    match (stage, &request.kind) {
        (Stage::Preparing, Kind::Move { to }) if has_arrived(to, Purpose::Warmup(*serial)) => {
            enter(ledger, operation, Stage::Stopping);
        }
        (Stage::Sealed, Kind::Move { to }) if has_arrived(to, Purpose::Final(*serial)) => {
            let moved = ledger.advance(&request.epochs, |_, location| location.owner = to.clone());
            ledger.hold(moved.clone(), Role::Demoting);
            commit(ledger, operation, moved, Stage::Confirming);
        }
        (Stage::Confirming, kind) => match (confirmation(view, operation), kind) {
            (Some(Outcome::Done), Kind::Delete { .. }) => enter(ledger, operation, Stage::Deleting),
            (Some(outcome), _) => enter(ledger, operation, Stage::Ended(outcome)),
            (None, _) => {}
        },
        _ => {}
    }
}

/// Advances an operation whose effect on `items` has succeeded.
pub(crate) fn finish_stage<H: Host>(
    ledger: &mut Ledger<H>,
    operation: &Operation<H>,
    items: &Epochs<H>,
) {
    let Operation { request, stage, .. } = operation;
    match (stage, &request.kind) {
        (Stage::Preparing, _) => enter(ledger, operation, Stage::Stopping),
        (Stage::Stopping, Kind::Move { .. }) => enter(ledger, operation, Stage::Sealed),
        (Stage::Stopping, Kind::Replace) => {
            let replaced = ledger.advance(&request.epochs, |_, _| {});
            ledger.hold(replaced.clone(), Role::Owner);
            commit(ledger, operation, replaced, Stage::Exchanging);
        }
        (Stage::Stopping, Kind::Delete { ids, .. }) => {
            let all = ledger.advance(&request.epochs, |id, location| {
                if ids.contains(&id) {
                    location.status = Status::Deleted;
                }
            });
            let (deleted, kept) = all.clone().into_iter().partition(|(id, _)| ids.contains(id));
            ledger.hold(deleted, Role::Deleting);
            ledger.hold(kept, Role::Owner);
            commit(ledger, operation, all, Stage::Confirming);
        }
        (Stage::Stopping, _) => enter(ledger, operation, Stage::Capturing),
        (Stage::Exchanging, _) => enter(ledger, operation, Stage::Confirming),
        (Stage::Deleting, _) => {
            ledger.release(items);
            enter(ledger, operation, Stage::Ended(Outcome::Done));
        }
        (Stage::Capturing, _) => enter(ledger, operation, Stage::Ended(Outcome::Done)),
        (Stage::Sealed | Stage::Confirming | Stage::Ended(_), _) => {}
    }
}

pub(crate) fn enter<H: Host>(ledger: &mut Ledger<H>, operation: &Operation<H>, stage: Stage) {
    commit(ledger, operation, operation.committed.clone(), stage);
}

fn commit<H: Host>(
    ledger: &mut Ledger<H>,
    operation: &Operation<H>,
    epochs: Epochs<H>,
    stage: Stage,
) {
    if let Some(stored) = ledger.operations.iter_mut().find(|it| it.serial == operation.serial) {
        (stored.committed, stored.stage) = (epochs, stage);
    }
}

/// Returns why an operation has to be abandoned before its commit.
fn obstacle<H: Host>(view: &View<'_, H>, operation: &Operation<H>) -> Option<Outcome> {
    let items = &operation.request.epochs;
    if !operation.is_cancellable() {
        return None;
    }
    if !view.is_current(items) {
        return Some(Outcome::Superseded);
    }
    let has_declined = |to: &H| {
        let key = (view.me.clone(), operation.serial);
        view.peer(to).is_some_and(|peer| peer.ledger.declined.contains(&key))
    };
    match &operation.request.kind {
        Kind::Delete { .. } => None,
        _ if view.is_missing(items) => Some(Outcome::Missing),
        Kind::Move { to } if view.is_silent(to) => Some(Outcome::TargetLost),
        Kind::Move { to } if has_declined(to) => Some(Outcome::Failed),
        Kind::Move { .. }
        | Kind::Capture
        | Kind::Replace
        | Kind::Regroup { .. }
        | Kind::Promote => None,
    }
}

/// Returns the outcome of a committed operation, once that of every item is certain.
fn confirmation<H: Host>(view: &View<'_, H>, operation: &Operation<H>) -> Option<Outcome> {
    let items = operation.committed.iter();
    let outcomes = items.map(|(id, epoch)| item_outcome(view, operation, *id, epoch));
    let outcomes: Vec<Outcome> = outcomes.collect::<Option<_>>()?;
    Some(outcomes.into_iter().find(|outcome| *outcome != Outcome::Done).unwrap_or(Outcome::Done))
}

fn item_outcome<H: Host>(
    view: &View<'_, H>,
    operation: &Operation<H>,
    id: DataId,
    committed: &Epoch<H>,
) -> Option<Outcome> {
    let location = view.location(id)?;
    if !location.epoch.is_same_term(committed) {
        return Some(Outcome::Superseded);
    }
    let needs_majority = location.auto || operation.was_auto.contains(&id);
    let is_installed = |ledger: &Ledger<H>| {
        ledger.holding(id).is_some_and(|holding| {
            holding.items[&id] >= *committed && matches!(holding.role, Role::Owner | Role::Deleting)
        })
    };
    let is_confirmed = if location.owner == *view.me {
        is_installed(view.ledger) && (!needs_majority || view.has_lease(id, &[&location.epoch]))
    } else {
        let owner = view.peer(&location.owner)?;
        if location.status == Status::Resigned {
            return Some(Outcome::Missing);
        }
        let ledgers = view.peers.iter().map(|peer| peer.ledger).chain([view.ledger]);
        let n_backers = ledgers.filter(|ledger| {
            ledger.claim(id).is_none()
                && ledger.location(id).is_some_and(|it| it.epoch >= *committed)
        });
        // Only an owner that has installed the data can have moved or deleted it since.
        let has_arrived = is_installed(owner.ledger) || location.epoch > *committed;
        has_arrived && (!needs_majority || view.is_majority(n_backers.count(), false))
    };
    is_confirmed.then_some(Outcome::Done)
}
