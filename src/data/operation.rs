//! Requests from users, and the record that the owner keeps of each.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::epoch::{DataId, Epochs};
use crate::hex;

/// Client-generated id that makes retries idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(#[serde(with = "hex")] pub u128);

/// An operation that a user asks for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Request<H> {
    /// The request's id.
    pub id: RequestId,
    /// All items of the sets that it concerns, with the epochs that the user saw.
    pub epochs: Epochs<H>,
    /// What to do.
    pub kind: Kind<H>,
}

/// What a request does.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind<H> {
    /// Makes another host the owner.
    Move {
        /// The new owner.
        to: H,
    },
    /// Copies all items at one moment, for a backup or a snapshot.
    Capture,
    /// Exchanges the content of all items, and sets the old content aside.
    Replace,
    /// Deletes items.
    Delete {
        /// The items to delete.
        ids: BTreeSet<DataId>,
        /// Whether to set the files aside, because the user is not there to confirm.
        set_aside: bool,
    },
    /// Merges or splits sets, or changes their failover mode, without stopping containers.
    Regroup {
        /// The new sets.
        sets: Vec<BTreeSet<DataId>>,
        /// Whether a copy may take over without a command.
        auto: bool,
    },
    /// Makes this host's copy the original without a vote, which can fork the data.
    Promote,
}

/// A request that a host has accepted.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Operation<H> {
    /// The request.
    pub request: Request<H>,
    /// Numbers the operations of a host. Unlike a request id, it cannot be used again.
    pub serial: u64,
    /// The items that had automatic failover when the request was accepted.
    pub was_auto: BTreeSet<DataId>,
    /// The epochs that the operation began. Empty until the commit, after which the operation cannot be cancelled.
    pub committed: Epochs<H>,
    /// The operation's progress.
    pub stage: Stage,
}

/// The progress of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Files are being copied while containers are running.
    Preparing,
    /// Containers are being stopped.
    Stopping,
    /// The target of a move is fetching the last changes.
    Sealed,
    /// The last changes are being captured.
    Capturing,
    /// The new content is being put in place.
    Exchanging,
    /// Waiting until no copy from before the commit can take over.
    Confirming,
    /// The files are being deleted.
    Deleting,
    /// Nothing is left to do.
    Ended(Outcome),
}

/// How an operation ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The operation succeeded, and no automatic takeover can undo it.
    Done,
    /// A user cancelled the operation before the commit.
    Cancelled,
    /// An effect failed before the commit, here or on the target of a move.
    Failed,
    /// The target of a move became unreachable before the commit.
    TargetLost,
    /// The data went missing from its disk.
    Missing,
    /// A copy on another host took over.
    Superseded,
}

impl<H> Operation<H> {
    /// Returns the outcome, or `None` while the operation is in progress.
    pub fn outcome(&self) -> Option<Outcome> {
        if let Stage::Ended(outcome) = self.stage { Some(outcome) } else { None }
    }

    /// Returns true if the operation can still be abandoned without a trace.
    pub fn is_cancellable(&self) -> bool {
        self.outcome().is_none() && self.committed.is_empty()
    }

    /// Returns true if it changes the files of an item, or needs them quiesced.
    pub(crate) fn affects(&self, id: DataId) -> bool {
        match &self.request.kind {
            Kind::Move { .. } | Kind::Capture | Kind::Replace => true,
            Kind::Delete { ids, .. } => ids.contains(&id),
            Kind::Regroup { .. } | Kind::Promote => false,
        }
    }

    pub(crate) fn stops_containers_on(&self, id: DataId) -> bool {
        match self.stage {
            Stage::Stopping | Stage::Sealed | Stage::Capturing | Stage::Exchanging => {
                self.affects(id)
            }
            Stage::Preparing | Stage::Confirming | Stage::Deleting | Stage::Ended(_) => false,
        }
    }
}
