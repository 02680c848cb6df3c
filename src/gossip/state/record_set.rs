//! The records of one owner, sorted by key. A map would take three times the memory, and most of a large state is this.

use std::ops::Range;

use muster_model::{Record, RecordKey};

#[derive(Debug, Clone, Default)]
pub(super) struct RecordSet {
    sorted: Vec<Record>,
    /// Where the records about replicas are. They are the majority, and most searches can skip them.
    replicas: Range<usize>,
}

impl RecordSet {
    fn position(&self, key: &RecordKey) -> Result<usize, usize> {
        let part = match key {
            RecordKey::Host => 0..self.replicas.start,
            RecordKey::Replicas(_) => self.replicas.clone(),
            _ => self.replicas.end..self.sorted.len(),
        };
        let found = self.sorted[part.clone()].binary_search_by(|record| record.key.cmp(key));
        found.map(|at| part.start + at).map_err(|at| part.start + at)
    }

    fn find_replicas(&mut self) {
        let end_of = |is_before: fn(&RecordKey) -> bool| {
            self.sorted.partition_point(|record| is_before(&record.key))
        };
        self.replicas = end_of(|key| *key == RecordKey::Host)..end_of(|key| {
            matches!(key, RecordKey::Host | RecordKey::Replicas(_))
        });
    }

    pub(super) fn get(&self, key: &RecordKey) -> Option<&Record> {
        self.sorted.get(self.position(key).ok()?)
    }

    /// Returns the record that it replaces.
    pub(super) fn insert(&mut self, record: Record) -> Option<Record> {
        match self.position(&record.key) {
            Ok(at) => Some(std::mem::replace(&mut self.sorted[at], record)),
            Err(at) => {
                if self.sorted.len() == self.sorted.capacity() {
                    self.sorted.reserve_exact(1 + self.sorted.len() / 16);
                }
                self.sorted.insert(at, record);
                self.find_replicas();
                None
            }
        }
    }

    pub(super) fn remove(&mut self, key: &RecordKey) -> Option<Record> {
        let removed = self.sorted.remove(self.position(key).ok()?);
        self.find_replicas();
        Some(removed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    pub(super) fn replicas(&self) -> &[Record] {
        &self.sorted[self.replicas.clone()]
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Record> {
        self.sorted[..self.replicas.start].iter().chain(&self.sorted[self.replicas.end..])
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Record> {
        self.sorted.iter()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &RecordKey> {
        self.values().map(|record| &record.key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&RecordKey, &Record)> {
        self.values().map(|record| (&record.key, record))
    }
}
