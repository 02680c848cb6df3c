//! Validates and accepts requests.

use std::collections::BTreeSet;

use crate::copies::take_over;
use crate::epoch::{DataId, Epoch, Epochs, Host};
use crate::ledger::{Ledger, Location, Role, Status};
use crate::operation::{Kind, Operation, Outcome, Request, RequestId, Stage};
use crate::view::View;

/// Number of ended operations that are kept, for clients that watch or repeat them.
const ENDED_OPERATIONS_MAX: usize = 32;

/// Why an input changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The request names an epoch that is not the newest.
    #[error("the data has changed since the request was made")]
    Stale,
    /// The request went to the wrong host.
    #[error("the data is not on this host")]
    NotOwner,
    /// A promotion went to the wrong host.
    #[error("this host has no complete copy of the data")]
    NoCopy,
    /// The request would tear a set, or names data outside it.
    #[error("the request does not match the members of the data set")]
    WrongItems,
    /// An item is not on its disk.
    #[error("the data is missing from its disk")]
    Missing,
    /// An item is in an open operation.
    #[error("another operation is in progress")]
    Busy,
    /// The target of a move is this host, unknown or unreachable.
    #[error("the target is not another reachable host")]
    BadTarget,
    /// The operation to cancel is unknown, has committed or has ended.
    #[error("the operation can no longer be cancelled")]
    TooLate,
    /// An id to adopt is in use.
    #[error("the data already has an owner")]
    Known,
}

/// Makes this host the first owner of new data.
pub(crate) fn adopt<H: Host>(
    view: &View<'_, H>,
    ledger: &mut Ledger<H>,
    ids: &BTreeSet<DataId>,
) -> Result<(), Refusal> {
    if ids.iter().any(|id| view.location(*id).is_some()) {
        return Err(Refusal::Known);
    }
    let epoch = Epoch::first(0, view.me.clone());
    for id in ids {
        let (epoch, owner) = (epoch.clone(), view.me.clone());
        ledger.back(*id, Location { epoch, status: Status::Active, owner, auto: false });
    }
    ledger.hold(ids.iter().map(|id| (*id, epoch.clone())).collect(), Role::Owner);
    Ok(())
}

/// Opens an operation. Repeating a request that was accepted changes nothing.
pub(crate) fn accept<H: Host>(
    view: &View<'_, H>,
    ledger: &mut Ledger<H>,
    request: &Request<H>,
) -> Result<(), Refusal> {
    if ledger.operations.iter().any(|operation| operation.request.id == request.id) {
        return Ok(());
    }
    check(view, request)?;
    let Request { epochs, kind, .. } = request;
    let (stage, committed) = match kind {
        Kind::Move { .. } | Kind::Capture | Kind::Replace => (Stage::Preparing, Epochs::new()),
        Kind::Delete { .. } => (Stage::Stopping, Epochs::new()),
        Kind::Regroup { sets, auto } => {
            let committed = ledger.advance(epochs, |_, location| location.auto = *auto);
            for set in sets {
                ledger
                    .hold(set.iter().map(|id| (*id, committed[id].clone())).collect(), Role::Owner);
            }
            (Stage::Confirming, committed)
        }
        Kind::Promote => {
            ledger.term = view.next_term(epochs.keys().copied());
            let epoch = Epoch::first(ledger.term, view.me.clone());
            (Stage::Confirming, take_over(view, ledger, epochs, &epoch))
        }
    };
    let is_auto = |id: &DataId| view.location(*id).is_some_and(|location| location.auto);
    let was_auto = epochs.keys().copied().filter(is_auto).collect();
    let serial = ledger.operations.last().map_or(0, |last| last.serial + 1);
    let mut n_ended = ledger.operations.len() - ledger.open_operations().count();
    ledger.operations.retain(|operation| {
        let is_dropped = operation.outcome().is_some() && n_ended > ENDED_OPERATIONS_MAX;
        n_ended -= usize::from(is_dropped);
        !is_dropped
    });
    ledger.operations.push(Operation {
        request: request.clone(),
        serial,
        was_auto,
        committed,
        stage,
    });
    Ok(())
}

/// Ends an operation that has not committed.
pub(crate) fn cancel<H: Host>(ledger: &mut Ledger<H>, id: RequestId) -> Result<(), Refusal> {
    let mut operations = ledger.operations.iter_mut();
    let operation = operations.find(|it| it.request.id == id && it.is_cancellable());
    operation.ok_or(Refusal::TooLate)?.stage = Stage::Ended(Outcome::Cancelled);
    Ok(())
}

fn check<H: Host>(view: &View<'_, H>, request: &Request<H>) -> Result<(), Refusal> {
    let Request { epochs, kind, .. } = request;
    let is_promotion = *kind == Kind::Promote;
    let absent = if is_promotion { Refusal::NoCopy } else { Refusal::NotOwner };
    for (id, epoch) in epochs {
        if view.location(*id).is_none_or(|it| it.epoch != *epoch || it.status == Status::Deleted) {
            return Err(Refusal::Stale);
        }
        let holding = view.ledger.holding(*id).ok_or(absent)?;
        let is_suitable = match holding.role {
            Role::Copy(_) => is_promotion,
            Role::Owner => !is_promotion && holding.items[id] == *epoch,
            _ => false,
        };
        if !is_suitable {
            return Err(absent);
        }
        let is_one_set = holding.items.keys().eq(epochs.keys());
        let is_whole = holding.items.keys().all(|item| epochs.contains_key(item));
        if !(is_one_set || is_whole && matches!(kind, Kind::Regroup { .. })) {
            return Err(Refusal::WrongItems);
        }
        if view.ledger.operation(*id).is_some() {
            return Err(Refusal::Busy);
        }
        // Deleting is how a user gives up data that is lost.
        let is_there = !view.is_missing(epochs) && (is_promotion || view.is_active(&holding.items));
        if !is_there && !matches!(kind, Kind::Delete { .. }) {
            return Err(Refusal::Missing);
        }
    }
    let are_items = match kind {
        Kind::Move { to } if to == view.me || view.is_silent(to) => return Err(Refusal::BadTarget),
        Kind::Move { .. } | Kind::Capture | Kind::Replace | Kind::Promote => true,
        Kind::Delete { ids, .. } => !ids.is_empty() && ids.iter().all(|id| epochs.contains_key(id)),
        Kind::Regroup { sets, .. } => {
            let mut ids: Vec<&DataId> = sets.iter().flatten().collect();
            ids.sort();
            ids.into_iter().eq(epochs.keys())
        }
    };
    if are_items && !epochs.is_empty() { Ok(()) } else { Err(Refusal::WrongItems) }
}
