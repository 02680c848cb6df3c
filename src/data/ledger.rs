//! What a host stores and publishes: the files that it holds, its votes and its operations.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::epoch::{DataId, Epoch, Epochs, Host};
use crate::operation::{Operation, Outcome, Stage};

/// The record of one host. It has to be written atomically, and be on disk before it is published.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "H: Deserialize<'de> + Ord"))]
pub struct Ledger<H> {
    /// The sets that it has files of. They share no item.
    pub holdings: Vec<Holding<H>>,
    /// This host's votes on the data that it holds or has held, and on all data with automatic failover.
    pub votes: Votes<H>,
    /// Open and recent operations, oldest first.
    pub operations: Vec<Operation<H>>,
    /// Moves to this host for which it could not store the files, by source and serial number.
    pub declined: BTreeSet<(H, u64)>,
    /// The highest term that this host has claimed. No term is claimed twice.
    pub term: u64,
}

/// A host's files of one set.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holding<H> {
    /// The items, with the epochs that the files are from.
    #[serde(rename = "members")]
    pub items: Epochs<H>,
    /// What the files are.
    pub role: Role,
}

/// The state of a host's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The original.
    Owner,
    /// An original that is missing or superseded. Its containers are being stopped.
    Resigning,
    /// An original that has moved away, and is becoming a copy.
    Demoting,
    /// An original that is deleted once no copy can take over.
    Deleting,
    /// A complete copy.
    Copy(Standby),
    /// A copy that is torn until the fetched changes are applied.
    Applying(Standby),
    /// A copy that is becoming the original.
    Installing,
    /// Files that no longer count, and are being set aside.
    Retiring,
}

/// Properties of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Standby {
    /// Orders the copies of one epoch.
    pub sequence: u64,
    /// Why the copy was last updated.
    pub purpose: Purpose,
    /// Whether the copy is on disk and not overdue.
    pub is_eligible: bool,
}

/// Why a copy is updated. A move uses the standby copy of its target, so an interrupted move leaves a good copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// To be ready for a takeover.
    Standby,
    /// Pre-copy for the move with this serial number, while containers are running.
    Warmup(u64),
    /// Final sync for the move with this serial number, after containers have stopped.
    Final(u64),
}

/// A host's votes.
pub type Votes<H> = BTreeMap<DataId, Vote<H>>;

/// Whom a host backs.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote<H> {
    /// The location for which the voter's heartbeats are a lease, unless there is a claim.
    pub location: Location<H>,
    /// The takeover that the voter has voted for. Binding until the claimant wins or withdraws.
    pub claim: Option<Epoch<H>>,
}

/// Where data is in an epoch. The greater one is newer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Location<H> {
    /// The epoch.
    pub epoch: Epoch<H>,
    /// Whether the owner may still write.
    pub status: Status,
    /// The host with the original.
    pub owner: H,
    /// Whether a copy may take over without a command.
    pub auto: bool,
}

/// The owner's status within an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The owner may write.
    Active,
    /// The owner has stopped the containers and released its lease.
    Resigned,
    /// A user has deleted the data.
    Deleted,
}

impl<H> Default for Ledger<H> {
    fn default() -> Self {
        Self {
            holdings: Vec::new(),
            votes: Votes::new(),
            operations: Vec::new(),
            declined: BTreeSet::new(),
            term: 0,
        }
    }
}

impl<H: Host> Ledger<H> {
    /// Returns the holding that contains an item.
    pub fn holding(&self, id: DataId) -> Option<&Holding<H>> {
        self.holdings.iter().find(|holding| holding.items.contains_key(&id))
    }

    /// Drops everything about ids that will never be used again. The newest operation stays, as cancelled if it was open,
    /// so that no serial number is reused.
    pub fn forget(&mut self, is_retired: impl Fn(&DataId) -> bool) {
        self.holdings.retain(|holding| !holding.items.keys().any(&is_retired));
        self.votes.retain(|id, _| !is_retired(id));
        let newest = self.operations.last().map(|operation| operation.serial);
        self.operations.retain_mut(|operation| {
            if operation.outcome().is_none() && operation.request.epochs.keys().any(&is_retired) {
                operation.stage = Stage::Ended(Outcome::Cancelled);
            }
            let is_known = operation.request.epochs.keys().any(|id| self.votes.contains_key(id));
            is_known || Some(operation.serial) == newest
        });
    }

    /// Returns the role of the holding that has exactly these items and epochs.
    pub(crate) fn role_of(&self, items: &Epochs<H>) -> Option<Role> {
        self.holdings.iter().find(|holding| holding.items == *items).map(|it| it.role)
    }

    /// Returns the open operation on an item.
    pub fn operation(&self, id: DataId) -> Option<&Operation<H>> {
        self.open_operations().find(|operation| operation.request.epochs.contains_key(&id))
    }

    pub(crate) fn open_operations(&self) -> impl Iterator<Item = &Operation<H>> {
        self.operations.iter().filter(|operation| operation.outcome().is_none())
    }

    pub(crate) fn location(&self, id: DataId) -> Option<&Location<H>> {
        self.votes.get(&id).map(|vote| &vote.location)
    }

    pub(crate) fn claim(&self, id: DataId) -> Option<&Epoch<H>> {
        self.votes.get(&id)?.claim.as_ref()
    }

    /// Takes items out of their holdings.
    pub(crate) fn release(&mut self, items: &Epochs<H>) {
        for holding in &mut self.holdings {
            holding.items.retain(|id, _| !items.contains_key(id));
        }
        self.holdings.retain(|holding| !holding.items.is_empty());
    }

    /// Makes items a holding of their own.
    pub(crate) fn hold(&mut self, items: Epochs<H>, role: Role) {
        self.release(&items);
        if !items.is_empty() {
            self.holdings.push(Holding { items, role });
            self.holdings.sort_by_key(|holding| holding.items.keys().next().copied());
        }
    }

    /// Votes for a location. That settles any claim up to its epoch.
    pub(crate) fn back(&mut self, id: DataId, location: Location<H>) {
        let claim = self.claim(id).filter(|claim| **claim > location.epoch).cloned();
        self.votes.insert(id, Vote { location, claim });
    }

    /// Begins the next epoch of each item, with a changed location. Returns the new epochs.
    pub(crate) fn advance(
        &mut self,
        items: &Epochs<H>,
        change: impl Fn(DataId, &mut Location<H>),
    ) -> Epochs<H> {
        for (id, epoch) in items {
            let Some(mut location) = self.location(*id).cloned() else { continue };
            location.epoch = epoch.next();
            change(*id, &mut location);
            self.back(*id, location);
        }
        items.iter().map(|(id, epoch)| (*id, epoch.next())).collect()
    }
}
