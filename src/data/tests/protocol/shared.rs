//! A ledger that is hashed once, because most of a state is the same few ledgers.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use muster_data::Ledger;

use crate::cluster::HostId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shared {
    hash: u64,
    ledger: Arc<Ledger<HostId>>,
}

impl Shared {
    pub(crate) fn new(ledger: Ledger<HostId>) -> Self {
        let mut hasher = DefaultHasher::new();
        ledger.hash(&mut hasher);
        Self { hash: hasher.finish(), ledger: Arc::new(ledger) }
    }
}

impl Hash for Shared {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash.hash(hasher);
    }
}

impl Deref for Shared {
    type Target = Ledger<HostId>;

    fn deref(&self) -> &Self::Target {
        &self.ledger
    }
}
