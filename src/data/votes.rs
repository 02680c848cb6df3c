//! The rules of a voter: when it may back a new owner or a claim, and when a claim has won.

use std::collections::BTreeSet;

use crate::epoch::{DataId, Epoch, Host};
use crate::ledger::{Ledger, Location, Status, Vote, Votes};
use crate::view::View;

/// Brings this host's votes up to date.
pub(crate) fn update<H: Host>(view: &View<'_, H>, ledger: &mut Ledger<H>) {
    let ids: BTreeSet<DataId> = view.all_votes().flat_map(Votes::keys).copied().collect();
    for id in ids {
        let Some(newest) = view.location(id) else { continue };
        let Some(vote) = view.ledger.votes.get(&id) else {
            if newest.auto || view.ledger.holding(id).is_some() {
                ledger.back(id, newest.clone());
            }
            continue;
        };
        if vote.claim.as_ref().is_some_and(|claim| view.is_withdrawn(id, claim)) {
            ledger.votes.insert(id, Vote { claim: None, ..vote.clone() });
        } else if *newest > vote.location {
            if newest.owner == vote.location.owner || view.has_lease_ended(id, vote) {
                ledger.back(id, newest.clone());
            }
        } else if vote.claim.is_none() && view.has_lease_ended(id, vote) {
            let claims = view.claims(id).filter(|(_, parent)| **parent == newest.epoch);
            let claim = claims.map(|(claim, _)| claim).max().cloned();
            ledger.votes.insert(id, Vote { claim, ..vote.clone() });
        }
    }
}

impl<'a, H: Host> View<'a, H> {
    /// Returns true if the owner that a vote backs no longer relies on it.
    pub(crate) fn has_lease_ended(&self, id: DataId, vote: &Vote<H>) -> bool {
        let Location { owner, epoch, status, .. } = &vote.location;
        // An owner backs itself until its containers have stopped.
        let theirs = self.peer(owner).and_then(|peer| peer.ledger.location(id));
        let is_returned = theirs.is_some_and(|theirs| {
            theirs.epoch >= *epoch && (theirs.owner != *owner || theirs.status != Status::Active)
        });
        vote.claim.is_some() || *status != Status::Active || self.is_silent(owner) || is_returned
    }

    /// Returns the claims of reachable hosts, each with the epoch of the claimant's copy.
    pub(crate) fn claims(
        &self,
        id: DataId,
    ) -> impl Iterator<Item = (&'a Epoch<H>, &'a Epoch<H>)> + use<'a, H> {
        self.reachable_peers().filter_map(move |peer| {
            let Vote { location, claim } = peer.ledger.votes.get(&id)?;
            Some((claim.as_ref().filter(|claim| claim.claimant == peer.host)?, &location.epoch))
        })
    }

    /// Returns true if another host has given up its claim. The term rules out a ledger from before the claim, and a
    /// host that has won never backs a lower epoch again.
    fn is_withdrawn(&self, id: DataId, claim: &Epoch<H>) -> bool {
        self.peer(&claim.claimant).is_some_and(|peer| {
            peer.ledger.term >= claim.term
                && peer.ledger.claim(id) != Some(claim)
                && peer.ledger.location(id).is_none_or(|location| location.epoch < *claim)
        })
    }

    /// Returns true if a majority has voted for this host's claim.
    pub(crate) fn has_won(&self, id: DataId, claim: &Epoch<H>) -> bool {
        let has_claim =
            |votes: &Votes<H>| votes.get(&id).and_then(|it| it.claim.as_ref()) == Some(claim);
        let n_peers = self.peers.iter().filter(|peer| has_claim(&peer.ledger.votes)).count();
        // The peer writes before it reads too, so its next round finds the claim.
        let has_witness = self.witness.is_some_and(|round| {
            let theirs = round.read.get(&id);
            let has_resigned = theirs.is_some_and(|it| it.location.status == Status::Resigned);
            has_claim(&round.written) && (round.is_peer_expired || has_resigned)
        });
        self.is_majority(n_peers + 1, has_witness)
    }

    /// Returns a term above all that are known for these items.
    pub(crate) fn next_term(&self, ids: impl Iterator<Item = DataId>) -> u64 {
        let votes = ids.flat_map(|id| self.all_votes().filter_map(move |votes| votes.get(&id)));
        let terms = votes.map(|vote| vote.claim.as_ref().unwrap_or(&vote.location.epoch).term);
        terms.fold(self.ledger.term, u64::max) + 1
    }
}
