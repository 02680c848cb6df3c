//! Sends news to other hosts: changes of this host, and in a large cluster also those of others.

use std::collections::BTreeMap;

use super::exchange::FANOUT;
use super::{Core, Effect, Now};
use crate::{Message, Want};
use muster_model::{Fact, HostId, Record, RecordKey, StoreWrite};

/// Number of members to which a host of a large cluster forwards news of others. Nearly all hosts receive it that way,
/// and the rest when they compare their state with another host. More copies would saturate the network while many
/// containers start.
const FORWARD_FANOUT: usize = 4;

impl Core {
    /// Sends all news to a host in one message, so that a revision and its plan arrive together or not at all.
    pub(super) fn flush_gossip(&mut self, now: Now, out: &mut Vec<Effect>) {
        let outbox = std::mem::take(&mut self.outbox);
        if outbox.is_empty() {
            return;
        }
        let mut alive: Vec<HostId> = self.alive().cloned().collect();
        if alive.len() > FANOUT {
            self.rng.shuffle(&mut alive);
            alive.truncate(FANOUT);
        }
        // Most hosts get the same message, so it is built once.
        let mut whole: BTreeMap<(bool, bool), Message> = BTreeMap::new();
        for (index, host) in alive.into_iter().enumerate() {
            let only_own = self.is_large() && index >= FORWARD_FANOUT;
            let kind = (self.supports_paging(&host), only_own);
            let told_us = !only_own && outbox.iter().any(|(from, _)| from.as_ref() == Some(&host));
            if let Some(message) = whole.get(&kind).filter(|_| !told_us) {
                self.send(&host, message.clone(), out);
                continue;
            }
            let mut all = Want::default();
            let is_for_it = |from: &Option<HostId>| match from {
                None => true,
                Some(from) => !only_own && *from != host,
            };
            for (_, pending) in outbox.iter().filter(|(from, _)| is_for_it(from)) {
                all.extend(pending.clone());
            }
            if all.is_empty() {
                continue;
            }
            let message = self.state_message(now, all, kind.0);
            if !told_us {
                whole.insert(kind, message.clone());
            }
            self.send(&host, message, out);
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
