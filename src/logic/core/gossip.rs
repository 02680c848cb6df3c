//! Broadcasts local updates along the tree, and forwards updates from peers.

use std::collections::BTreeSet;

use super::{BATCH_INTERVAL_PER_HOST, Core, Effect, Now};
use crate::{Delta, Want};
use muster_model::{Assignment, Fact, HostId, Plan, Record, RecordKey, StoreWrite};

/// Updates from peers take several hops, so they are forwarded this many times per batch.
const FORWARDS_PER_BATCH: u32 = 8;
/// Maximum number of hosts whose statuses are sent with a plan. Larger services can tolerate a missing endpoint.
const PIGGYBACK_MAX: usize = 8;

impl Core {
    /// Sends all updates to a host in one message, so that a revision and its plan arrive together or not at all.
    pub(super) fn flush_gossip(&mut self, now: Now, out: &mut Vec<Effect>) {
        if self.outbox.is_empty() || now.moment < self.next_push {
            return;
        }
        let outbox = std::mem::take(&mut self.outbox);
        self.record_update(now.moment);
        self.tree.update(&self.me, &self.membership);
        let branches = self.tree.branches().to_vec();
        if self.is_large() {
            let batch = BATCH_INTERVAL_PER_HOST * self.membership.members().len() as u32;
            self.next_push =
                now.moment + if branches.len() > 1 { batch / FORWARDS_PER_BATCH } else { batch };
        }
        for branch in branches {
            let updates = outbox
                .iter()
                .filter(|(from, _)| from.as_ref().is_none_or(|from| !branch.contains(from)));
            let all = Want {
                records: updates
                    .clone()
                    .flat_map(|(_, updates)| &updates.records)
                    .cloned()
                    .collect(),
                revisions: updates.flat_map(|(_, updates)| &updates.revisions).cloned().collect(),
            };
            for host in branch.iter().filter(|_| !all.is_empty()) {
                let message = self.state_message(now, all.clone(), self.supports_paging(host));
                self.send(host, message, out);
            }
        }
    }

    /// If a new plan removes a replica, queues the statuses of its service for the same message. Otherwise, the plan
    /// could arrive first, and a host would drop the old endpoint before learning that the new one is ready.
    pub(super) fn piggyback_statuses(&mut self, next: &Plan, from: Option<&HostId>) {
        let Some(previous) = self.state.plan(&next.app) else { return };
        let is_removed = |old: &&Assignment| {
            next.of_replica(&old.replica).iter().all(|new| new.generation != old.generation)
        };
        let removed: Vec<_> =
            previous.assignments.iter().filter(is_removed).take(PIGGYBACK_MAX).collect();
        let copies = removed.iter().flat_map(|old| previous.of_replica(&old.replica));
        let siblings = removed.iter().flat_map(|old| previous.copies_of(&old.replica.service));
        let mut seen = BTreeSet::new();
        let hosts = copies.chain(siblings).map(|a| &a.host).filter(|host| seen.insert(*host));
        for host in hosts.take(PIGGYBACK_MAX) {
            let statuses = Want::record(host.clone(), RecordKey::Replicas(next.app.clone()));
            self.outbox.push((from.cloned(), statuses));
        }
    }

    /// Piggybacks statuses on the plans that this host will forward. Must be called before they are merged.
    pub(super) fn piggyback_on_forwarded_plans(&mut self, delta: &Delta, from: &HostId) {
        for record in delta.records.iter().filter(|record| record.key.is_plan()) {
            let known = self.state.record(&record.owner, &record.key);
            if known.is_none_or(|known| known.version < record.version)
                && self.tree.forwards(from)
                && let Some(Fact::Plan(plan)) = record.fact()
            {
                self.piggyback_statuses(plan, Some(from));
            }
        }
    }

    /// Writes a record of this host, stores it and sends it to others.
    pub(super) fn publish_record(&mut self, key: RecordKey, fact: &Fact, out: &mut Vec<Effect>) {
        let record = self.state.write(key, fact);
        self.write_record(record, out);
    }

    pub(super) fn write_record(&mut self, record: Option<Record>, out: &mut Vec<Effect>) {
        let Some(record) = record else { return };
        // Measurements are worthless after a restart.
        if !matches!(record.key, RecordKey::Measured(_)) {
            let durable = !matches!(record.key, RecordKey::Replicas(_));
            out.push(Effect::Persist { write: StoreWrite::Record(record.clone()), durable });
        }
        self.outbox.push((None, Want::record(record.owner, record.key)));
    }
}
