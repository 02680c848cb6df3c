//! Initial data of a core.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ipnet::Ipv4Net;

use crate::membership::Timing;
use crate::state::suspect::Suspect;
use muster_model::{HostFacts, HostId, NetworkBlock, Record, SealedRevision, Subnets};

/// Properties and stored state of a starting host.
#[derive(Debug, Clone)]
pub struct Start {
    /// Id of the host.
    pub me: HostId,
    /// The cluster's address pool.
    pub pool: Ipv4Net,
    /// Its current and former subnets.
    pub subnets: Subnets,
    /// The properties that it reports.
    pub facts: HostFacts,
    /// Boot epoch.
    pub epoch: u64,
    /// Records from disk.
    pub records: Vec<Record>,
    /// Revisions from disk.
    pub revisions: Vec<SealedRevision>,
    /// Data to ignore.
    pub quarantine: BTreeSet<Suspect>,
    /// Network blocks from disk.
    pub blocks: Vec<NetworkBlock>,
    /// Members from disk.
    pub peers: Vec<(HostId, SocketAddr)>,
    /// Seed for random numbers.
    pub seed: u64,
    /// Timing of the membership protocol.
    pub timing: Timing,
}

impl Start {
    /// Returns the data of a new host with an empty disk that knows no other host.
    pub fn new(me: HostId, pool: Ipv4Net, facts: HostFacts) -> Self {
        Self {
            me,
            pool,
            subnets: Subnets::new(facts.subnet),
            facts,
            epoch: 1,
            records: Vec::new(),
            revisions: Vec::new(),
            quarantine: BTreeSet::new(),
            blocks: Vec::new(),
            peers: Vec::new(),
            seed: 1,
            timing: Timing::default(),
        }
    }
}
