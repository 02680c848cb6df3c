//! The identity of data, and the order of its owners.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::hex;

/// The id of a host.
pub trait Host: Clone + Ord {}

impl<T: Clone + Ord> Host for T {}

/// A volume or folder. Random, so the same name after `down -v`, or the same path on another host, is other data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DataId(#[serde(with = "hex")] pub u128);

/// A period in which data has one owner and belongs to one set. Fields are compared in order, so a takeover beats any
/// number of moves on the other side of a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Epoch<H> {
    /// Raised by a takeover.
    pub term: u64,
    /// The host that began the term.
    pub claimant: H,
    /// Raised by the owner, whenever existing copies must no longer take over.
    pub step: u64,
}

/// The items of a set. Each has its own epoch: with a shared one, a merge would lift an item above a takeover that
/// the owner has not heard of.
pub type Epochs<H> = BTreeMap<DataId, Epoch<H>>;

impl<H: Host> Epoch<H> {
    /// Returns the first epoch of a term.
    pub fn first(term: u64, claimant: H) -> Self {
        Self { term, claimant, step: 0 }
    }

    pub(crate) fn next(&self) -> Self {
        Self { step: self.step + 1, ..self.clone() }
    }

    /// Returns true if no takeover lies between two epochs, so that the later epoch has all writes of the earlier
    /// epoch.
    pub fn is_same_term(&self, other: &Self) -> bool {
        self.term == other.term && self.claimant == other.claimant
    }
}

pub(crate) fn overlap<H>(one: &Epochs<H>, other: &Epochs<H>) -> bool {
    one.keys().any(|id| other.contains_key(id))
}
