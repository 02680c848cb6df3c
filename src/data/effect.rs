//! Derives a host's pending work from the ledgers.

use crate::copies::wanted_fetches;
use crate::epoch::{Epochs, Host};
use crate::ledger::{Holding, Purpose, Role};
use crate::operation::{Kind, Operation, Stage};
use crate::view::View;

/// Work on the files of a set. It can be interrupted at any point and repeated, and its result must be on disk before it
/// is reported. Only one effect may run on an item at a time.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Effect<H> {
    /// What to do.
    pub action: Action<H>,
    /// The affected items.
    pub items: Epochs<H>,
    /// Serial number of this host's operation that it is part of.
    pub operation: Option<u64>,
}

/// What an effect does.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action<H> {
    /// Stops all containers that mount the set.
    Stop,
    /// Copies the originals for a capture, while they may be changing.
    Precopy,
    /// Completes the capture.
    Capture,
    /// Stages the content that replaces the originals.
    Stage,
    /// Swaps in the staged content, and sets the originals aside.
    Exchange,
    /// Stages the differences between the copy and the originals at one moment. The source has to check
    /// [`View::serves`] at that moment.
    Fetch {
        /// The owner.
        from: H,
        /// The reason for the fetch.
        purpose: Purpose,
    },
    /// Applies the staged differences to the copy.
    Apply,
    /// Turns the copy into the originals.
    Install,
    /// Turns the originals into a copy.
    Demote,
    /// Sets originals and copies aside, where users can recover them.
    SetAside,
    /// Deletes the originals.
    Delete,
}

/// Returns all pending work. It is derived from the ledgers alone, so it survives a restart.
pub(crate) fn pending<H: Host>(view: &View<'_, H>) -> Vec<Effect<H>> {
    let mut all: Vec<Effect<H>> = view.ledger.holdings.iter().filter_map(of_holding).collect();
    // An owner that resigns stops its containers first.
    let is_resigning = |operation: &&Operation<H>| {
        let mut holdings =
            operation.request.epochs.keys().filter_map(|id| view.ledger.holding(*id));
        holdings.any(|holding| holding.role == Role::Resigning)
    };
    all.extend(
        view.ledger.open_operations().filter(|it| !is_resigning(it)).filter_map(of_operation),
    );
    all.extend(wanted_fetches(view).into_iter().filter(|fetch| view.can_receive(&fetch.items)));
    all
}

fn of_holding<H: Host>(Holding { items, role }: &Holding<H>) -> Option<Effect<H>> {
    let action = match role {
        Role::Resigning => Action::Stop,
        Role::Demoting => Action::Demote,
        Role::Applying(_) => Action::Apply,
        Role::Installing => Action::Install,
        Role::Retiring => Action::SetAside,
        Role::Owner | Role::Deleting | Role::Copy(_) => return None,
    };
    Some(Effect { action, items: items.clone(), operation: None })
}

fn of_operation<H: Host>(operation: &Operation<H>) -> Option<Effect<H>> {
    let Operation { request, serial, committed, stage, .. } = operation;
    let action = match (stage, &request.kind) {
        (Stage::Preparing, Kind::Capture) => Action::Precopy,
        (Stage::Preparing, Kind::Replace) => Action::Stage,
        (Stage::Stopping, _) => Action::Stop,
        (Stage::Capturing, _) => Action::Capture,
        (Stage::Exchanging, _) => Action::Exchange,
        (Stage::Deleting, Kind::Delete { set_aside: false, .. }) => Action::Delete,
        (Stage::Deleting, _) => Action::SetAside,
        (Stage::Preparing | Stage::Sealed | Stage::Confirming | Stage::Ended(_), _) => return None,
    };
    let mut items = if committed.is_empty() { &request.epochs } else { committed }.clone();
    items.retain(|id, _| operation.affects(*id));
    Some(Effect { action, items, operation: Some(*serial) })
}
