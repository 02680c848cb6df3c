//! What a host stores about its votes on automatic takeovers.

use std::collections::BTreeSet;

use muster_data::{Epoch, Vote};
use serde::{Deserialize, Serialize};

use crate::{AppName, HostId, Takeover};

/// A host's part in the votes on takeovers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostVotes {
    /// The highest term that the host has claimed.
    pub term: u64,
    /// The claims that the host has made or voted for. A ballot is dropped once a plan has its takeover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ballots: Vec<Ballot>,
}

/// Data whose host has failed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailedSet {
    /// The volumes and folders.
    pub volumes: BTreeSet<String>,
    /// The host that has failed.
    pub from: HostId,
    /// Number of earlier takeovers.
    pub number: u64,
}

/// A host's vote on who takes over a set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ballot {
    /// The data.
    pub set: FailedSet,
    /// The claim that the host has voted for, or the claimant that has won.
    pub vote: Vote<HostId>,
    /// The takeover, and the app whose plan has to record it. Only the winner's ballot has this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub won: Option<(AppName, Takeover)>,
}

impl HostVotes {
    /// Returns true if the host has no ballot, and has never made a claim.
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

impl Ballot {
    /// Returns the claim that the host backs, whether or not it has won yet.
    pub fn claim(&self) -> &Epoch<HostId> {
        self.vote.claim.as_ref().unwrap_or(&self.vote.location.epoch)
    }
}
