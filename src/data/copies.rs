//! What a host does with a copy: updates it, receives a move into it, or takes over with it.

use crate::effect::{Action, Effect};
use crate::epoch::{DataId, Epoch, Epochs, Host, overlap};
use crate::ledger::{Holding, Ledger, Location, Purpose, Role, Standby, Status};
use crate::operation::{Kind, Stage};
use crate::view::{Peer, View};

/// Advances a holding whose role is `Copy`.
pub(crate) fn update<H: Host>(
    view: &View<'_, H>,
    ledger: &mut Ledger<H>,
    items: &Epochs<H>,
    copy: Standby,
) {
    let is_overdue = items.keys().any(|id| view.disks.overdue.contains(id));
    let is_eligible = !view.is_missing(items) && !is_overdue;
    let own_claim = items.keys().find_map(|id| view.own_claim(*id));
    if copy.is_eligible != is_eligible {
        ledger.hold(items.clone(), Role::Copy(Standby { is_eligible, ..copy }));
    } else if let Some(claim) = own_claim {
        let has_rival = items.keys().any(|id| view.claims(*id).any(|(other, _)| other > claim));
        if !is_eligible || !view.is_abandoned(items) || has_rival {
            set_claim(ledger, items, None);
        } else if items.keys().all(|id| view.has_won(*id, claim)) {
            take_over(view, ledger, items, claim);
        }
    } else if let Some(received) = view.received(items) {
        for id in received.keys() {
            view.location(*id).into_iter().for_each(|location| ledger.back(*id, location.clone()));
        }
        ledger.hold(received, Role::Installing);
    } else if let Some(obsolete) = view.obsolete(items) {
        ledger.hold(obsolete, Role::Retiring);
    } else if is_eligible && view.is_abandoned(items) && view.is_first_in_line(items, copy) {
        ledger.term = view.next_term(items.keys().copied());
        set_claim(ledger, items, Some(&Epoch::first(ledger.term, view.me.clone())));
    }
}

fn set_claim<H: Host>(ledger: &mut Ledger<H>, items: &Epochs<H>, claim: Option<&Epoch<H>>) {
    for (_, vote) in ledger.votes.iter_mut().filter(|(id, _)| items.contains_key(id)) {
        vote.claim = claim.cloned();
    }
}

/// Makes this host the owner of its copy in a new term. Returns the new epochs.
pub(crate) fn take_over<H: Host>(
    view: &View<'_, H>,
    ledger: &mut Ledger<H>,
    items: &Epochs<H>,
    epoch: &Epoch<H>,
) -> Epochs<H> {
    for id in items.keys() {
        let auto = view.location(*id).is_some_and(|location| location.auto);
        let (epoch, owner) = (epoch.clone(), view.me.clone());
        ledger.back(*id, Location { epoch, status: Status::Active, owner, auto });
    }
    let epochs: Epochs<H> = items.keys().map(|id| (*id, epoch.clone())).collect();
    ledger.hold(epochs.clone(), Role::Installing);
    epochs
}

/// Returns the updates that this host needs, whether or not it can receive them yet.
pub(crate) fn wanted_fetches<H: Host>(view: &View<'_, H>) -> Vec<Effect<H>> {
    let mut all = Vec::new();
    for peer in view.reachable_peers() {
        for Holding { items, role } in &peer.ledger.holdings {
            if *role == Role::Owner
                && view.is_current(items)
                && let Some(purpose) = view.purpose(peer, items)
            {
                let action = Action::Fetch { from: peer.host.clone(), purpose };
                all.push(Effect { action, items: items.clone(), operation: None });
            }
        }
    }
    all
}

impl<'a, H: Host> View<'a, H> {
    /// Returns why this host should fetch a set from its owner now.
    fn purpose(&self, owner: &Peer<'_, H>, items: &Epochs<H>) -> Option<Purpose> {
        let incoming = owner.ledger.open_operations().find(|operation| {
            operation.request.epochs == *items
                && matches!(&operation.request.kind, Kind::Move { to } if to == self.me)
                && !self.ledger.declined.contains(&(owner.host.clone(), operation.serial))
        });
        let Some(operation) = incoming else {
            return items.keys().any(|id| self.disks.due.contains(id)).then_some(Purpose::Standby);
        };
        let purpose = match operation.stage {
            Stage::Preparing => Purpose::Warmup(operation.serial),
            Stage::Sealed => Purpose::Final(operation.serial),
            _ => return None,
        };
        (!has_copy(self.ledger, items, purpose)).then_some(purpose)
    }

    /// Returns true if an update would overwrite only copies that these items descend from.
    pub(crate) fn can_receive(&self, items: &Epochs<H>) -> bool {
        items.iter().all(|(id, epoch)| {
            let is_ancestor = |holding: &Holding<H>| {
                matches!(holding.role, Role::Copy(_)) && holding.items[id].is_same_term(epoch)
            };
            self.own_claim(*id).is_none() && self.ledger.holding(*id).is_none_or(is_ancestor)
        })
    }

    fn own_claim(&self, id: DataId) -> Option<&'a Epoch<H>> {
        self.ledger.claim(id).filter(|claim| claim.claimant == *self.me)
    }

    /// Returns the items of a copy whose move to this host has been committed, with their new epochs.
    fn received(&self, items: &Epochs<H>) -> Option<Epochs<H>> {
        let next = items.iter().map(|(id, epoch)| (*id, epoch.next()));
        let is_mine = |(id, epoch): &(DataId, Epoch<H>)| {
            self.location(*id).is_some_and(|it| it.epoch == *epoch && it.owner == *self.me)
        };
        let is_decided = items.iter().all(|(id, epoch)| self.is_superseded(*id, epoch));
        Some(next.filter(is_mine).collect()).filter(|it: &Epochs<H>| is_decided && !it.is_empty())
    }

    /// Returns the items to set aside because they were deleted, or because an update from a later term would
    /// overwrite them. This copy may be newer than the one that took over.
    fn obsolete(&self, items: &Epochs<H>) -> Option<Epochs<H>> {
        let updates = wanted_fetches(self).into_iter().filter(|fetch| overlap(&fetch.items, items));
        let updated: Epochs<H> = updates.flat_map(|fetch| fetch.items).collect();
        let mut obsolete = items.clone();
        obsolete.retain(|id, epoch| {
            self.location(*id).is_some_and(|location| location.status == Status::Deleted)
                || updated.get(id).is_some_and(|new| !new.is_same_term(epoch))
        });
        Some(obsolete).filter(|obsolete| !obsolete.is_empty())
    }

    /// Returns true if a copy is of the newest epoch, fails over by itself, and has an owner that cannot write.
    fn is_abandoned(&self, items: &Epochs<H>) -> bool {
        items.iter().all(|(id, epoch)| {
            self.location(*id).is_some_and(|Location { status, owner, auto, .. }| {
                *auto && (*status == Status::Resigned || self.is_silent(owner))
            }) && self.ledger.location(*id).is_some_and(|backed| backed.epoch == *epoch)
        }) && self.is_current(items)
    }

    /// Returns true if nobody has claimed a set, and no reachable host has a better copy.
    fn is_first_in_line(&self, items: &Epochs<H>, own: Standby) -> bool {
        let is_claimed =
            |id: &DataId| self.ledger.claim(*id).is_some() || self.claims(*id).next().is_some();
        let is_better = |peer: &Peer<'_, H>| match peer.ledger.role_of(items) {
            Some(Role::Copy(theirs)) => {
                theirs.is_eligible && (theirs.sequence, &peer.host) > (own.sequence, self.me)
            }
            _ => false,
        };
        !items.keys().any(is_claimed) && !self.reachable_peers().any(is_better)
    }
}

/// Returns true if a host has a complete copy that was last updated for a purpose.
pub(crate) fn has_copy<H: Host>(ledger: &Ledger<H>, items: &Epochs<H>, purpose: Purpose) -> bool {
    matches!(ledger.role_of(items), Some(Role::Copy(copy)) if copy.purpose == purpose)
}
