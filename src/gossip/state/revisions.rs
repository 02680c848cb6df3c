//! The revisions of each app: which one is current, and which ones are kept.

use super::{AppRevisions, HISTORY_MAX, Merged, State};
use crate::message::Delta;
use muster_model::{AppName, RevisionId, SealedRevision, StoreWrite, stable_hash};

impl AppRevisions {
    pub(super) fn insert(&mut self, revision: SealedRevision) {
        let id = revision.id().clone();
        self.checksum ^= stable_hash(&[id.as_str()]);
        self.revisions.insert(id, revision);
    }

    pub(super) fn remove(&mut self, id: &RevisionId) {
        if self.revisions.remove(id).is_some() {
            self.checksum ^= stable_hash(&[id.as_str()]);
        }
    }

    pub(super) fn winner(&self) -> Option<&SealedRevision> {
        self.revisions.values().max_by_key(|revision| (revision.sequence(), revision.id()))
    }

    /// Returns the lowest sequence number that belongs to the history.
    pub(super) fn oldest(&self) -> u64 {
        self.winner().map_or(0, |winner| winner.sequence().saturating_sub(HISTORY_MAX))
    }
}

impl State {
    /// Adds a revision created here. The caller has set its parents and sequence number.
    pub fn add_revision(&mut self, revision: impl Into<SealedRevision>) -> Merged {
        self.merge(Delta { records: Vec::new(), revisions: vec![revision.into()] })
    }

    /// Deletes revisions that neither the history nor the plan needs. All hosts with the same current revision and plan
    /// must keep the same ones; otherwise, their digests would always differ.
    pub(super) fn prune(&mut self, app: &AppName) {
        // The plan lists the revisions in use, and cannot be read here.
        if self.is_ignored(app) {
            return;
        }
        let Some(known) = self.revisions.get(app) else { return };
        let oldest = self.oldest(app);
        let old = known.revisions.iter().filter(|(_, revision)| revision.sequence() < oldest);
        let unused = old.filter(|(id, _)| !self.is_in_use(app, id));
        let unused: Vec<RevisionId> = unused.map(|(id, _)| id.clone()).collect();
        let Some(known) = self.revisions.get_mut(app) else { return };
        for id in unused {
            known.remove(&id);
            self.forgotten.push(StoreWrite::ForgetRevision { app: app.clone(), id });
        }
        self.pack(app);
    }

    /// Compresses revisions that are only kept for `rollback`, which frees most of their memory.
    fn pack(&mut self, app: &AppName) {
        let Some(known) = self.revisions.get(app) else { return };
        let winner = known.winner().map(SealedRevision::id);
        let others = known.revisions.iter().filter(|(id, _)| Some(*id) != winner);
        let large = others.filter(|(_, revision)| revision.can_be_packed());
        let unused = large.filter(|(id, _)| !self.is_in_use(app, id));
        let packed = unused.map(|(id, revision)| (id.clone(), revision.packed()));
        let packed: Vec<(RevisionId, SealedRevision)> = packed.collect();
        if let Some(known) = self.revisions.get_mut(app) {
            known.revisions.extend(packed);
        }
    }

    pub(super) fn is_in_use(&self, app: &AppName, id: &RevisionId) -> bool {
        let plan = self.plan(app);
        plan.is_some_and(|plan| plan.revisions().any(|used| used == id))
    }

    /// Returns every known app, including removed ones.
    pub fn apps(&self) -> impl Iterator<Item = &AppName> {
        self.revisions.keys()
    }

    /// Returns the current revision of an app: highest sequence number, then highest id. Independent of clocks.
    pub fn winner(&self, app: &AppName) -> Option<&SealedRevision> {
        self.revisions.get(app)?.winner()
    }

    /// Returns concurrent revisions with the same sequence number as the current one.
    pub fn conflicts(&self, app: &AppName) -> Vec<RevisionId> {
        let Some(winner) = self.winner(app) else { return Vec::new() };
        let siblings = self
            .revisions(app)
            .filter(|(_, other)| other.sequence() == winner.sequence() && *other != winner);
        siblings.map(|(id, _)| id.clone()).collect()
    }

    /// Returns a revision by its id.
    pub fn revision(&self, app: &AppName, id: &RevisionId) -> Option<&SealedRevision> {
        self.revisions.get(app)?.revisions.get(id)
    }

    /// Returns the stored revisions of an app.
    pub fn revisions(&self, app: &AppName) -> impl Iterator<Item = (&RevisionId, &SealedRevision)> {
        self.revisions.get(app).into_iter().flat_map(|known| &known.revisions)
    }
}
