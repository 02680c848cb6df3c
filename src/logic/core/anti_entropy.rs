//! How two hosts find out what one of them lacks. In a small cluster they send each other digests of everything. In a
//! large one those would be too long, so hosts first compare hashes of parts.

use super::{Core, Effect, Now};
use crate::state::parts::{PartHashes, Parts};
use crate::{Digest, Message, Summary};
use muster_gossip::tree::Tree;
use muster_model::{HostId, Moment};

/// Maximum number of members in a small cluster.
const SMALL_CLUSTER_MAX: usize = 32;

/// Membership information in a digest besides the hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberDetail {
    None,
    All,
}

impl Core {
    /// Returns true if digests of everything would be too long, and if a few members are enough to tell a host what it
    /// missed.
    pub(super) fn is_large(&self) -> bool {
        self.membership.members().len() > SMALL_CLUSTER_MAX
    }

    /// Ensures that peers receive an update even if its broadcast is lost.
    pub(super) fn record_update(&mut self, now: Moment) {
        self.repair.record_change(now);
        if !Tree::has_hops(&self.membership) {
            self.repair.check_soon(now);
        } else if !self.is_large() {
            self.repair.debounce_check(now + self.membership.timeout_extension());
        }
    }

    /// Starts the comparisons that are due.
    pub(super) fn send_summaries(&mut self, now: Now, out: &mut Vec<Effect>) {
        if self.repair.poll_check(now.moment) {
            let reached = || self.alive().filter(|host| self.membership.reaches(host));
            if let Some(next) = reached().find(|host| **host > self.me).or_else(|| reached().next())
            {
                self.send(next, Message::Summary(self.summary()), out);
            }
        }
        if self.repair.poll_sync(now.moment, self.is_settled(now)) {
            // On a slow line, the only other host may be suspected most of the time.
            let n_peers = self.not_dead().count() as u64;
            let chosen = self.rng.below(n_peers) as usize;
            if let Some(peer) = self.not_dead().nth(chosen).cloned() {
                if self.is_settled(now) {
                    self.send(&peer, Message::Summary(self.summary()), out);
                } else {
                    self.begin_exchange(&peer, MemberDetail::None, out);
                }
            }
        }
    }

    /// Asks a host to compare its state with this one's.
    pub(super) fn begin_exchange(&self, to: &HostId, detail: MemberDetail, out: &mut Vec<Effect>) {
        if self.is_large() {
            self.send(to, Message::Summary(self.summary_with_parts()), out);
        } else {
            self.send_digest(to, detail, &Parts::default(), true, out);
        }
    }

    pub(super) fn handle_summary(
        &mut self,
        now: Now,
        from: &HostId,
        theirs: &Summary,
        out: &mut Vec<Effect>,
    ) {
        let ours = self.summary();
        if theirs.members == ours.members {
            self.membership.handle_agreement(ours.members);
        }
        if (theirs.state, theirs.members) != (ours.state, ours.members) {
            self.repair.record_change(now.moment);
        }
        let knows_parts = !theirs.parts.is_empty();
        if (theirs.state, theirs.members) == (ours.state, ours.members) {
            self.mark_synced(now, from);
            if knows_parts {
                // It is waiting for a response.
                self.send(from, Message::Summary(ours), out);
            }
        } else if knows_parts {
            self.transfers.set_paging(from, true);
            if let Some(parts) = self.part_hashes().differing(&theirs.parts) {
                self.send_digest(from, MemberDetail::All, &parts, true, out);
            }
        } else if self.is_large() {
            self.send(from, Message::Summary(self.summary_with_parts()), out);
        } else {
            let detail =
                if theirs.members == ours.members { MemberDetail::None } else { MemberDetail::All };
            self.send_digest(from, detail, &Parts::default(), true, out);
        }
    }

    /// Determines which data one of the two hosts lacks. If their memberships differ, the other host receives all
    /// members, and responds with all of its own if that does not resolve the difference.
    pub(super) fn compare(
        &mut self,
        now: Now,
        from: &HostId,
        digest: &Digest,
        out: &mut Vec<Effect>,
    ) {
        let parts = &digest.parts;
        let differs = self.member_hash(parts) != digest.members;
        let untold = digest.news.is_empty();
        let detail = if differs { MemberDetail::All } else { MemberDetail::None };
        match self.state.differences(digest) {
            Some(have) => {
                self.send(from, Message::Have(have), out);
                if differs && (untold || digest.answer) {
                    self.send_digest(from, MemberDetail::All, parts, untold, out);
                }
            }
            None => {
                self.mark_synced(now, from);
                if digest.answer || (differs && untold) {
                    self.send_digest(from, detail, parts, differs && untold, out);
                }
            }
        }
    }

    /// We have all the data that this host has.
    pub(super) fn mark_synced(&mut self, now: Now, with: &HostId) {
        self.unsettled.remove(with);
        self.transfers.mark_synced(with);
        self.settle_until = self.settle_until.min(now.moment);
    }

    pub(super) fn summary(&self) -> Summary {
        let (state, members) = (self.state.summary(), self.membership.summary());
        Summary { state, members, parts: PartHashes::default() }
    }

    fn summary_with_parts(&self) -> Summary {
        Summary { parts: self.part_hashes(), ..self.summary() }
    }

    fn part_hashes(&self) -> PartHashes {
        // These hashes differ from those of the same hosts' records, so that equal changes do not cancel each other
        // out.
        let members = self.membership.hashes().map(|(host, hash)| (host, hash.rotate_left(2)));
        PartHashes::of(self.state.hashes().chain(members))
    }

    /// Returns the hash over all membership information in these parts.
    fn member_hash(&self, parts: &Parts) -> u64 {
        let hashes = self.membership.hashes().filter(|(host, _)| parts.contain(host));
        hashes.fold(0, |sum, (_, hash)| sum ^ hash)
    }

    fn send_digest(
        &self,
        to: &HostId,
        detail: MemberDetail,
        parts: &Parts,
        answer: bool,
        out: &mut Vec<Effect>,
    ) {
        let updates = match detail {
            MemberDetail::All => self.membership.news(),
            MemberDetail::None => Vec::new(),
        };
        let digest = self.state.digest(self.member_hash(parts), updates, answer);
        self.send(to, Message::Digest(digest.restricted_to(parts)), out);
    }
}
