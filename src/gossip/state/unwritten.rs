//! Decisions of this host that its disk has rejected. Other hosts do not receive them until they are written.

use std::collections::BTreeSet;

use super::is_republished;
use crate::message::{Delta, Message};
use muster_model::{HostId, Record, RecordKey, StoreWrite};

/// Records of this host that are not on its disk. Only their keys are stored, so no limit is necessary: the records
/// themselves are in the state anyway, and other hosts request the latest version later.
#[derive(Debug, Clone, Default)]
pub struct Unwritten {
    records: BTreeSet<RecordKey>,
}

impl Unwritten {
    /// Adds records that the disk of `me` rejected. Omits what a host reports about itself: it is written again after
    /// each start, and others need it to know which replicas serve.
    pub fn add(&mut self, me: &HostId, writes: &[StoreWrite]) {
        let decided = writes.iter().filter_map(|write| match write {
            StoreWrite::Record(record) => {
                (record.owner == *me && !is_republished(&record.key)).then_some(&record.key)
            }
            // A revision created here is on disk before the core knows it, and others are on the disks of other hosts.
            StoreWrite::Revision(_)
            | StoreWrite::ForgetRecord { .. }
            | StoreWrite::ForgetRevision { .. }
            | StoreWrite::Block(_)
            | StoreWrite::ForgetBlock { .. }
            | StoreWrite::Peer { .. }
            | StoreWrite::ForgetPeer { .. } => None,
        });
        self.records.extend(decided.cloned());
    }

    /// Called when everything is on disk.
    pub fn clear(&mut self) {
        self.records.clear();
    }

    /// Removes records that are not on disk from a message of `me`. Returns `None` if nothing is left.
    pub fn strip(&self, me: &HostId, mut message: Message) -> Option<Message> {
        if self.records.is_empty() {
            return Some(message);
        }
        let is_written =
            |record: &Record| record.owner != *me || !self.records.contains(&record.key);
        match &mut message {
            Message::Delta(delta) => {
                delta.records.retain(is_written);
                if *delta == Delta::default() {
                    return None;
                }
            }
            // An empty page is a valid response.
            Message::Page(page) => page.delta.records.retain(is_written),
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
}
