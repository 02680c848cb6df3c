//! The transition function.

use std::collections::BTreeSet;

use crate::effect::{Action, Effect, pending};
use crate::epoch::{DataId, Host};
use crate::ledger::{Holding, Ledger, Purpose, Role, Standby};
use crate::operation::{Outcome, Request, RequestId, Stage};
use crate::requests::{self, Refusal};
use crate::view::View;
use crate::{copies, ownership, stages, votes};

/// A reason to take a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input<H> {
    /// The agent has started, or the view has changed.
    Observed,
    /// Registers new or unowned data as one set, owned by this host.
    Adopt(BTreeSet<DataId>),
    /// A user has asked for an operation.
    Submit(Request<H>),
    /// A user has asked to abandon an operation.
    Cancel(RequestId),
    /// An effect other than a fetch has succeeded.
    Done(Effect<H>),
    /// A fetch has succeeded, with the sequence number that the source gave it.
    Fetched(Effect<H>, u64),
    /// An effect has failed. The effect stays pending unless its operation can be abandoned.
    Failed(Effect<H>),
}

/// Returns this host's next ledger, and all effects that are pending in it. The caller stores the ledger, stops effects
/// that are no longer listed, and then starts the new effects.
///
/// # Errors
///
/// If a request is refused.
pub fn step<H: Host>(
    view: &View<'_, H>,
    input: &Input<H>,
) -> Result<(Ledger<H>, Vec<Effect<H>>), Refusal> {
    // An input is judged by everything that is known when it arrives.
    let mut ledger = settle(view, view.ledger.clone());
    if *input != Input::Observed {
        let mut changed = ledger.clone();
        apply(&view.with(&ledger), &mut changed, input)?;
        ledger = settle(view, changed);
    }
    let effects = pending(&view.with(&ledger));
    Ok((ledger, effects))
}

fn apply<H: Host>(
    view: &View<'_, H>,
    ledger: &mut Ledger<H>,
    input: &Input<H>,
) -> Result<(), Refusal> {
    match input {
        Input::Observed => {}
        Input::Adopt(ids) => requests::adopt(view, ledger, ids)?,
        Input::Submit(request) => requests::accept(view, ledger, request)?,
        Input::Cancel(id) => requests::cancel(ledger, *id)?,
        Input::Done(effect) | Input::Fetched(effect, _) | Input::Failed(effect)
            if !pending(view).contains(effect) => {}
        Input::Done(effect) => succeed(view, ledger, effect),
        Input::Fetched(Effect { action, items, .. }, sequence) => {
            if let Action::Fetch { purpose, .. } = action {
                let copy = Standby { sequence: *sequence, purpose: *purpose, is_eligible: true };
                ledger.hold(items.clone(), Role::Applying(copy));
            }
        }
        Input::Failed(effect) => fail(view, ledger, effect),
    }
    Ok(())
}

fn succeed<H: Host>(view: &View<'_, H>, ledger: &mut Ledger<H>, effect: &Effect<H>) {
    let Effect { items, operation, .. } = effect;
    if let Some(operation) = view.ledger.open_operations().find(|it| Some(it.serial) == *operation)
    {
        return stages::finish_stage(ledger, operation, items);
    }
    match view.ledger.role_of(items) {
        Some(Role::Resigning) => {
            ownership::resign(ledger, items);
            ledger.hold(items.clone(), Role::Owner);
        }
        Some(Role::Demoting) => {
            let copy = Standby { sequence: 0, purpose: Purpose::Standby, is_eligible: true };
            ledger.hold(items.clone(), Role::Copy(copy));
        }
        Some(Role::Applying(copy)) => ledger.hold(items.clone(), Role::Copy(copy)),
        Some(Role::Installing) => ledger.hold(items.clone(), Role::Owner),
        Some(Role::Retiring) => ledger.release(items),
        Some(Role::Owner | Role::Deleting | Role::Copy(_)) | None => {}
    }
}

fn fail<H: Host>(view: &View<'_, H>, ledger: &mut Ledger<H>, effect: &Effect<H>) {
    let operation = view.ledger.open_operations().find(|it| Some(it.serial) == effect.operation);
    if let Some(operation) = operation.filter(|operation| operation.is_cancellable()) {
        stages::enter(ledger, operation, Stage::Ended(Outcome::Failed));
    }
    if let Action::Fetch { from, purpose: Purpose::Warmup(serial) | Purpose::Final(serial) } =
        &effect.action
    {
        ledger.declined.insert((from.clone(), *serial));
    }
}

/// Applies the rules that need no input until none changes the ledger. Each rule sees the result of the one before.
fn settle<H: Host>(view: &View<'_, H>, mut ledger: Ledger<H>) -> Ledger<H> {
    let rules = [update_operations::<H>, update_holdings, votes::update];
    let mut next = ledger.clone();
    while rules.iter().any(|rule| {
        rule(&view.with(&ledger), &mut next);
        next != ledger
    }) {
        ledger.clone_from(&next);
    }
    ledger
}

fn update_operations<H: Host>(view: &View<'_, H>, ledger: &mut Ledger<H>) {
    view.ledger.open_operations().for_each(|operation| stages::update(view, ledger, operation));
    ledger.declined.retain(|(source, serial)| {
        let source = view.peer(source);
        source.is_some_and(|peer| peer.ledger.open_operations().any(|it| it.serial == *serial))
    });
}

fn update_holdings<H: Host>(view: &View<'_, H>, ledger: &mut Ledger<H>) {
    for holding @ Holding { items, role } in &view.ledger.holdings {
        match role {
            Role::Owner | Role::Installing => ownership::update(view, ledger, holding),
            Role::Copy(copy) => copies::update(view, ledger, items, *copy),
            // A takeover has ended the deletion.
            Role::Deleting if items.keys().all(|id| view.ledger.operation(*id).is_none()) => {
                ledger.hold(items.clone(), Role::Retiring);
            }
            Role::Deleting
            | Role::Resigning
            | Role::Demoting
            | Role::Applying(_)
            | Role::Retiring => {}
        }
    }
}
