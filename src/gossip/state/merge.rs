//! Merges state from other hosts.

use std::collections::BTreeSet;

use super::State;
use crate::message::{Delta, Want};
use muster_model::{
    Fact, Plan, Record, RecordKey, RevisionId, SealedRevision, StoreWrite, Version,
};

/// Result of a merge.
#[derive(Debug, Default)]
pub struct Merged {
    /// New data, to be forwarded.
    pub news: Delta,
    /// Data to write to disk.
    pub writes: Vec<StoreWrite>,
    /// Plans that were ignored because their revisions are missing, and those revisions. Request them from the host
    /// that sent the plans.
    pub early: Want,
}

impl Merged {
    /// Returns true if nothing was new.
    pub fn is_empty(&self) -> bool {
        self.news.records.is_empty() && self.news.revisions.is_empty()
    }
}

impl State {
    /// Merges records and revisions of other hosts.
    pub fn merge(&mut self, delta: Delta) -> Merged {
        let mut merged = Merged::default();
        let coming: BTreeSet<RevisionId> =
            delta.revisions.iter().map(|revision| revision.id().clone()).collect();
        for record in delta.records {
            self.merge_record(record, &coming, &mut merged);
        }
        for revision in delta.revisions {
            self.merge_revision(revision, &mut merged);
        }
        merged
    }

    fn merge_record(&mut self, record: Record, coming: &BTreeSet<RevisionId>, merged: &mut Merged) {
        if record.owner == self.me {
            self.bump_epoch(record.version, merged);
            // Data that this host wrote but lost on its disk is accepted again, so that the others do not keep it
            // forever. The current data then replaces it.
            if is_republished(&record.key) && self.record(&record.owner, &record.key).is_some() {
                return;
            }
            // A plan of this host that its disk has lost, completely or in its latest version.
        }
        let known = self.record(&record.owner, &record.key);
        if known.is_some_and(|known| known.version >= record.version) {
            return;
        }
        let record = self.apply_quarantine(record);
        if !self.outlives_owner(&record) && self.is_removed(&record.owner) {
            return;
        }
        if let Some(Fact::Plan(plan)) = record.fact() {
            let missing = self.missing_revisions(plan, coming);
            if !missing.is_empty() {
                let app = || plan.app.clone();
                merged.early.revisions.extend(missing.into_iter().map(|id| (app(), id.clone())));
                merged.early.records.insert((record.owner, record.key));
                return;
            }
        }
        if should_persist(&record.key) {
            merged.writes.push(StoreWrite::Record(record.clone()));
        }
        merged.news.records.push(record.clone());
        self.insert(record);
    }

    /// Returns true if a record stays valid after its owner was removed: requests of users, and the plan from which the
    /// next coordinator continues.
    fn outlives_owner(&self, record: &Record) -> bool {
        match (&record.key, record.fact()) {
            (
                RecordKey::Removed(_)
                | RecordKey::Wanted(_)
                | RecordKey::Operator(_)
                | RecordKey::Provider
                | RecordKey::Fleet,
                _,
            ) => true,
            (RecordKey::Stored(key), Some(Fact::Stored(piece))) => {
                self.is_needed(&record.owner, key, piece)
            }
            (RecordKey::Plan(app), Some(Fact::Plan(plan))) => {
                self.winning_plan(app).is_none_or(|(owner, counts)| {
                    (counts.number, owner) < (plan.number, &record.owner)
                })
            }
            (
                RecordKey::Host
                | RecordKey::Replicas(_)
                | RecordKey::Plan(_)
                | RecordKey::Measured(_)
                | RecordKey::Asked(_)
                | RecordKey::Stored(_)
                | RecordKey::Backups
                | RecordKey::Standbys
                | RecordKey::Other(_),
                _,
            ) => false,
        }
    }

    /// Returns revisions that are missing to implement a new plan. If the plan were accepted without them, hosts would
    /// stop replicas that are only wanted under the id of a newer revision.
    fn missing_revisions<'p>(
        &self,
        plan: &'p Plan,
        coming: &BTreeSet<RevisionId>,
    ) -> BTreeSet<&'p RevisionId> {
        if self.plan(&plan.app).is_some_and(|counts| counts.number > plan.number) {
            return BTreeSet::new();
        }
        let held = |id: &RevisionId| coming.contains(id) || self.revision(&plan.app, id).is_some();
        plan.revisions().filter(|id| !held(id)).collect()
    }

    /// Another host has a newer record of ours than we do: our disk was restored to an older state. Write our records
    /// again in a later epoch, so that nobody mistakes old data for new.
    fn bump_epoch(&mut self, seen: Version, merged: &mut Merged) {
        if seen <= self.version {
            return;
        }
        self.version = Version { epoch: seen.epoch.saturating_add(1), counter: 0 };
        for (key, body) in self.records_to_republish() {
            let record = self.write_body(key, body);
            merged.writes.push(StoreWrite::Record(record.clone()));
            merged.news.records.push(record);
        }
    }

    fn merge_revision(&mut self, revision: SealedRevision, merged: &mut Merged) {
        let app = revision.app.clone();
        let used = self.is_in_use(&app, revision.id());
        let too_old = revision.sequence < self.oldest(&app) && !used;
        let known = self.revisions.entry(app.clone()).or_default();
        if too_old || known.revisions.contains_key(revision.id()) {
            return;
        }
        merged.writes.push(StoreWrite::Revision(Box::new(revision.clone())));
        merged.news.revisions.push(revision.clone());
        known.insert(revision);
        self.changes += 1;
        self.prune(&app);
        self.release(&app);
    }
}

/// Returns true if a host writes this record after each start. Decisions keep their version instead: if the disk lost
/// the latest one, the copies on other hosts are newer and are restored.
pub(crate) fn is_republished(key: &RecordKey) -> bool {
    match key {
        RecordKey::Host | RecordKey::Replicas(_) | RecordKey::Measured(_) => true,
        RecordKey::Plan(_)
        | RecordKey::Removed(_)
        | RecordKey::Wanted(_)
        | RecordKey::Operator(_)
        | RecordKey::Asked(_)
        | RecordKey::Provider
        | RecordKey::Fleet
        | RecordKey::Stored(_)
        | RecordKey::Backups
        | RecordKey::Standbys
        | RecordKey::Other(_) => false,
    }
}

/// Statuses and measurements of other hosts are requested again after a restart, while plans and host properties must
/// survive it.
fn should_persist(key: &RecordKey) -> bool {
    match key {
        RecordKey::Host
        | RecordKey::Plan(_)
        | RecordKey::Removed(_)
        | RecordKey::Wanted(_)
        | RecordKey::Operator(_)
        | RecordKey::Asked(_)
        | RecordKey::Provider
        | RecordKey::Fleet
        | RecordKey::Stored(_)
        | RecordKey::Backups
        | RecordKey::Standbys
        | RecordKey::Other(_) => true,
        RecordKey::Replicas(_) | RecordKey::Measured(_) => false,
    }
}
