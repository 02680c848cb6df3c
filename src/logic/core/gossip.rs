//! Broadcasts local updates along the tree, and forwards updates from peers.

use super::{BATCH_INTERVAL_PER_HOST, Core, Effect, Now};
use crate::Want;
use muster_model::{Fact, Record, RecordKey, StoreWrite};

/// Updates from peers take several hops, so they are forwarded this many times per batch.
const FORWARDS_PER_BATCH: u32 = 8;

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
