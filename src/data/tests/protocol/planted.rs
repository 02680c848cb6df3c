//! Bugs that the checker has to find. Each distorts what goes into the real `step`, or what comes out.

use muster_data::{
    Action, Contact, Effect, Input, Ledger, Outcome, Peer, Purpose, Refusal, Request, Role, Stage,
    View,
};

use crate::cluster::HostId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Bug {
    /// Host 2 votes as if it had not heard from the owner.
    IgnoresLeases,
    /// The target of a move does not fetch the last changes.
    SkipsFinalSync,
    /// After a restart, a copy that was being updated counts as complete.
    ForgetsToApply,
    /// Files are deleted instead of being set aside.
    DeletesSuperseded,
    /// An operation is done as soon as it has committed.
    ConfirmsAlone,
    /// A request applies to whatever epoch the data has when it arrives.
    IgnoresRequestEpochs,
    /// The source of a move waits for its target forever.
    NeverCancels,
}

type Output = (Ledger<HostId>, Vec<Effect<HostId>>);

pub(crate) fn step(
    bug: Option<Bug>,
    view: &View<'_, HostId>,
    input: &Input<HostId>,
) -> Result<Output, Refusal> {
    let Some(bug) = bug else { return muster_data::step(view, input) };
    let contact = |peer: &Peer<'_, HostId>| match (bug, *view.me, peer.host) {
        (Bug::IgnoresLeases, 2, 0) => Contact::Silent,
        (Bug::NeverCancels, 0, _) if peer.contact == Contact::Silent => Contact::Unconfirmed,
        _ => peer.contact,
    };
    let peers: Vec<_> = view.peers.iter().map(|it| Peer { contact: contact(it), ..*it }).collect();
    let view = View { peers: &peers, ..*view };
    let input = match (bug, input) {
        (Bug::IgnoresRequestEpochs, Input::Submit(request)) => {
            let current = |id: &_| Some((*id, view.location(*id)?.epoch.clone()));
            let epochs = request.epochs.keys().filter_map(current).collect();
            Input::Submit(Request { epochs, ..request.clone() })
        }
        (Bug::DeletesSuperseded, Input::Done(effect)) if effect.action == Action::Delete => {
            Input::Done(Effect { action: Action::SetAside, ..effect.clone() })
        }
        _ => input.clone(),
    };
    let mut output = muster_data::step(&view, &input)?;
    distort(bug, &view, &mut output);
    Ok(output)
}

fn distort(bug: Bug, view: &View<'_, HostId>, (ledger, effects): &mut Output) {
    match bug {
        Bug::IgnoresLeases | Bug::IgnoresRequestEpochs | Bug::NeverCancels => {}
        Bug::SkipsFinalSync => {
            for Effect { action, items, .. } in effects.iter() {
                let holding = ledger.holdings.iter_mut().find(|it| it.items == *items);
                if let Action::Fetch { purpose: purpose @ Purpose::Final(_), .. } = action
                    && let Some(Role::Copy(copy)) = holding.map(|holding| &mut holding.role)
                {
                    copy.purpose = *purpose;
                }
            }
        }
        Bug::ForgetsToApply => {
            let has_restarted = view.peers.iter().all(|peer| peer.contact == Contact::Unconfirmed);
            for holding in &mut ledger.holdings {
                if let (Role::Applying(copy), true) = (holding.role, has_restarted) {
                    holding.role = Role::Copy(copy);
                    effects.clear();
                }
            }
        }
        Bug::DeletesSuperseded => {
            let retiring = effects.iter_mut().filter(|effect| effect.action == Action::SetAside);
            retiring.for_each(|effect| effect.action = Action::Delete);
        }
        Bug::ConfirmsAlone => {
            let waiting = ledger.operations.iter_mut().filter(|it| it.stage == Stage::Confirming);
            waiting.for_each(|operation| operation.stage = Stage::Ended(Outcome::Done));
        }
    }
}
