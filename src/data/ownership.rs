//! How an owner gives up data that is missing or superseded, and resumes when it is back.

use crate::epoch::{Epochs, Host};
use crate::ledger::{Holding, Ledger, Role, Status};
use crate::operation::Stage;
use crate::view::View;

/// Advances a holding whose role is `Owner` or `Installing`.
pub(crate) fn update<H: Host>(view: &View<'_, H>, ledger: &mut Ledger<H>, holding: &Holding<H>) {
    let Holding { items, role } = holding;
    let is_lost = view.is_missing(items) || !view.is_current(items);
    let is_active = items.iter().any(|(id, epoch)| {
        view.ledger
            .location(*id)
            .is_some_and(|it| it.epoch == *epoch && it.status == Status::Active)
    });
    if is_active {
        match role {
            _ if !is_lost => {}
            Role::Installing => resign(ledger, items),
            _ => ledger.hold(items.clone(), Role::Resigning),
        }
        return;
    }
    // The operation names the present epochs, and abandoning it would tear the set.
    let operation = items.keys().find_map(|id| view.ledger.operation(*id));
    if operation.is_some_and(|it| it.is_cancellable() || it.stage == Stage::Exchanging) {
        return;
    }
    if !view.is_current(items) {
        let mut superseded = items.clone();
        superseded.retain(|id, epoch| view.is_superseded(*id, epoch));
        ledger.hold(superseded, Role::Retiring);
    } else if !is_lost && items.keys().all(|id| view.ledger.claim(*id).is_none()) {
        // Voters may still learn of the resignation, so it has to stay true for that epoch.
        let resumed = ledger.advance(items, |_, location| location.status = Status::Active);
        ledger.hold(resumed, *role);
    }
}

/// Releases the lease on items whose containers have stopped.
pub(crate) fn resign<H: Host>(ledger: &mut Ledger<H>, items: &Epochs<H>) {
    for (id, epoch) in items {
        if let Some(vote) = ledger.votes.get_mut(id).filter(|vote| vote.location.epoch == *epoch) {
            vote.location.status = Status::Resigned;
        }
    }
}
