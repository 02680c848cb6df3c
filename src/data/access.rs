//! Decides whether this host may write its data, and whether it may send it to another host.

use crate::epoch::{DataId, Epoch, Epochs, Host};
use crate::ledger::{Purpose, Role, Status, Votes};
use crate::operation::{Kind, Stage};
use crate::view::{Contact, View};

/// Why a host may not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Blocked {
    /// Running containers must have stopped before other hosts count this one as [`Contact::Silent`].
    #[error("waiting for a majority of hosts to confirm that this host still owns the data")]
    NoLease,
    /// This host does not have the original.
    #[error("the data is not on this host")]
    NotOwner,
    /// An item of the set is not on its disk.
    #[error("the data is missing from its disk")]
    Missing,
    /// An operation needs the data quiesced.
    #[error("the data is locked by an operation")]
    Busy,
}

impl<H: Host> View<'_, H> {
    /// Checks that a container may start on an item. For every reason except [`Blocked::NoLease`], an effect stops
    /// those that run.
    ///
    /// # Errors
    ///
    /// If the container may not start.
    pub fn may_write(&self, id: DataId) -> Result<(), Blocked> {
        let holding = self.ledger.holding(id).ok_or(Blocked::NotOwner)?;
        if !matches!(holding.role, Role::Owner | Role::Resigning) {
            return Err(Blocked::NotOwner);
        }
        if !holding.items.iter().all(|(id, epoch)| self.is_protected(*id, epoch)) {
            return Err(Blocked::NoLease);
        }
        if self.is_missing(&holding.items) {
            return Err(Blocked::Missing);
        }
        if !self.is_active(&holding.items) {
            return Err(Blocked::NotOwner);
        }
        if self.ledger.operation(id).is_some_and(|operation| operation.stops_containers_on(id)) {
            return Err(Blocked::Busy);
        }
        Ok(())
    }

    /// Returns true if this host may answer a [`crate::Action::Fetch`].
    pub fn serves(&self, items: &Epochs<H>, purpose: Purpose) -> bool {
        let operation = items.keys().find_map(|id| self.ledger.operation(*id));
        let progress = operation.map(|operation| (operation.serial, operation.stage));
        let is_expected = match purpose {
            Purpose::Standby => progress.is_none_or(|(_, stage)| stage == Stage::Preparing),
            Purpose::Warmup(serial) => progress == Some((serial, Stage::Preparing)),
            Purpose::Final(serial) => progress == Some((serial, Stage::Sealed)),
        };
        is_expected && self.is_active(items) && !self.is_missing(items)
    }

    /// Returns true if this host owns exactly this set, has not resigned, and knows of no successor.
    pub(crate) fn is_active(&self, items: &Epochs<H>) -> bool {
        let has_resigned =
            |id: &DataId| self.ledger.location(*id).is_none_or(|it| it.status != Status::Active);
        self.ledger.role_of(items) == Some(Role::Owner)
            && !items.keys().any(has_resigned)
            && self.is_current(items)
    }

    /// Returns true if no copy can take over an item without a command.
    fn is_protected(&self, id: DataId, epoch: &Epoch<H>) -> bool {
        let operation = self.ledger.operation(id);
        let was_auto = operation.is_some_and(|operation| operation.was_auto.contains(&id));
        // During a regroup, containers keep running under the previous epoch's lease and failover mode.
        let regrouping = operation.filter(|operation| {
            matches!(operation.request.kind, Kind::Regroup { .. } | Kind::Delete { .. })
                && operation.committed.get(&id) == Some(epoch)
        });
        match regrouping.and_then(|operation| operation.request.epochs.get(&id)) {
            Some(before) => !was_auto || self.has_lease(id, &[before, epoch]),
            None => {
                let is_auto = self.ledger.location(id).is_some_and(|location| location.auto);
                !(is_auto || was_auto) || self.has_lease(id, &[epoch])
            }
        }
    }

    /// Returns true if a majority is bound to one of this host's epochs, given in ascending order.
    pub(crate) fn has_lease(&self, id: DataId, epochs: &[&Epoch<H>]) -> bool {
        let backs = |votes: &Votes<H>| {
            votes
                .get(&id)
                .is_some_and(|it| it.claim.is_none() && epochs.contains(&&it.location.epoch))
        };
        let confirmed = self.peers.iter().filter(|peer| peer.contact == Contact::Confirmed);
        let votes = confirmed.map(|peer| &peer.ledger.votes).chain([&self.ledger.votes]);
        let has_witness = self.witness.is_some_and(|round| {
            let theirs =
                round.read.get(&id).map(|it| it.claim.as_ref().unwrap_or(&it.location.epoch));
            backs(&round.written) && theirs <= epochs.last().copied()
        });
        self.is_majority(votes.filter(|votes| backs(votes)).count(), has_witness)
    }
}
