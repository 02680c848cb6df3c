//! Decisions of this host that its disk has rejected. Other hosts do not receive them until they are written.

use std::collections::BTreeMap;

use super::{State, is_republished};
use crate::message::{Delta, Message};
use muster_model::{HostId, Record, RecordKey, StoreWrite};

/// Records of this host that are not on its disk, and the versions that are. No limit is necessary: each key has at most
/// two versions, and other hosts request the latest one later.
#[derive(Debug, Clone, Default)]
pub struct Unwritten {
    pending: BTreeMap<RecordKey, Record>,
    /// Sent in place of pending records. A returning host may have no other way to learn of an earlier failover.
    written: BTreeMap<RecordKey, Record>,
}

impl Unwritten {
    /// Starts from the state that `me` has just loaded from its disk.
    pub fn after_load(me: &HostId, state: &State) -> Self {
        let own = state.by_owner().filter(|(owner, ..)| *owner == me).flat_map(|(.., all)| all);
        let decisions = own.filter(|record| !is_republished(&record.key));
        let written = decisions.map(|record| (record.key.clone(), record.clone())).collect();
        Self { pending: BTreeMap::new(), written }
    }

    /// Adds records that `me` has tried to write. Omits what a host reports about itself: it is written again after
    /// each start, and others need it to know which replicas serve.
    pub fn add(&mut self, me: &HostId, writes: &[StoreWrite]) {
        for write in writes {
            match write {
                StoreWrite::Record(record)
                    if record.owner == *me && !is_republished(&record.key) =>
                {
                    self.pending.insert(record.key.clone(), record.clone());
                }
                StoreWrite::ForgetRecord { owner, key } if owner == me => {
                    self.pending.remove(key);
                    self.written.remove(key);
                }
                // A revision created here is on disk before the core knows it, and others are on the disks of other
                // hosts.
                StoreWrite::Revision(_)
                | StoreWrite::Record(_)
                | StoreWrite::ForgetRecord { .. }
                | StoreWrite::ForgetRevision { .. }
                | StoreWrite::Block(_)
                | StoreWrite::ForgetBlock { .. }
                | StoreWrite::Peer { .. }
                | StoreWrite::ForgetPeer { .. } => {}
            }
        }
    }

    /// Called when everything that was added is on disk.
    pub fn clear(&mut self) {
        self.written.extend(std::mem::take(&mut self.pending));
    }

    /// Replaces the records in a message of `me` that are not on disk with the versions that are, or removes them.
    /// Returns `None` if nothing is left.
    pub fn strip(&self, me: &HostId, mut message: Message) -> Option<Message> {
        if self.pending.is_empty() {
            return Some(message);
        }
        let revert = |record: &mut Record| {
            if record.owner != *me || !self.pending.contains_key(&record.key) {
                return true;
            }
            self.written.get(&record.key).map(|written| record.clone_from(written)).is_some()
        };
        match &mut message {
            Message::Delta(delta) => {
                delta.records.retain_mut(revert);
                if *delta == Delta::default() {
                    return None;
                }
            }
            // An empty page is a valid response.
            Message::Page(page) => page.delta.records.retain_mut(revert),
            Message::Probe(_)
            | Message::Summary(_)
            | Message::Digest(_)
            | Message::Have(_)
            | Message::Want(_)
            | Message::Fetch(_)
            | Message::AskApplied(_)
            | Message::Applied(_) => {}
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use std::slice;

    use super::*;
    use crate::message::{Page, Want};
    use muster_model::{RecordBody, Version};

    fn record(owner: &str, key: RecordKey) -> Record {
        Record { owner: owner.into(), key, version: Version::default(), body: RecordBody::null() }
    }

    fn delta(records: &[Record]) -> Delta {
        Delta { records: records.to_vec(), revisions: Vec::new() }
    }

    #[test]
    fn only_local_decisions_are_withheld_until_persisted() {
        let me = HostId::from("h1");
        let decided = record("h1", RecordKey::Plan("shop".into()));
        let told = [record("h1", RecordKey::Host), record("h2", RecordKey::Plan("shop".into()))];
        let all = [told.as_slice(), slice::from_ref(&decided)].concat();
        let mut unwritten = Unwritten::default();
        unwritten.add(&me, &all.iter().cloned().map(StoreWrite::Record).collect::<Vec<_>>());
        let check = |unwritten: &Unwritten, records: &[Record], expected: Option<&[Record]>| {
            let sent = unwritten.strip(&me, Message::Delta(delta(records)));
            assert_eq!(sent, expected.map(|records| Message::Delta(delta(records))));
        };
        check(&unwritten, &all, Some(&told));
        check(&unwritten, slice::from_ref(&decided), None);
        let page = |records| Message::Page(Page { delta: delta(records), ..Page::default() });
        assert_eq!(unwritten.strip(&me, page(&all)), Some(page(&told)));
        let want = Message::Want(Want::record("h2".into(), RecordKey::Host));
        assert_eq!(unwritten.strip(&me, want.clone()), Some(want));
        unwritten.clear();
        check(&unwritten, &all, Some(&all));
    }

    #[test]
    fn version_on_disk_is_sent_in_place_of_a_rejected_one() {
        let me = HostId::from("h1");
        let stored = record("h1", RecordKey::Plan("shop".into()));
        let rejected = Record { version: Version { epoch: 1, counter: 1 }, ..stored.clone() };
        let mut unwritten = Unwritten::default();
        unwritten.add(&me, &[StoreWrite::Record(stored.clone())]);
        unwritten.clear();
        unwritten.add(&me, &[StoreWrite::Record(rejected.clone())]);
        let sent = unwritten.strip(&me, Message::Delta(delta(&[rejected])));
        assert_eq!(sent, Some(Message::Delta(delta(&[stored]))));
    }
}
