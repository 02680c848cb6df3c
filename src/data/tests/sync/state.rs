//! The hosts, the database and the witness.

use std::sync::Arc;

use muster_data::SyncLedger;

pub(crate) type Ledger = SyncLedger<usize, ()>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct State {
    /// The current ledger of each host.
    pub(crate) ledgers: Vec<Arc<Ledger>>,
    /// Every ledger that the database's host has had.
    pub(crate) published: Vec<Arc<Ledger>>,
    pub(crate) n_sessions: u8,
    /// The server, while it runs.
    pub(crate) server: Option<Server>,
    pub(crate) commit: Commit,
    /// The copy on the standby.
    pub(crate) copy: Files,
    /// The session of a copy that has begun. A copy without one can only keep a takeover from being in sync.
    pub(crate) copying: Option<u64>,
    /// The log on the standby. A new session replaces it.
    pub(crate) log: Files,
    pub(crate) witness: Witness,
    /// Whether the database's host has stopped the server for good.
    pub(crate) is_fenced: bool,
    /// The last sequence that was published while commits waited.
    pub(crate) promised: Option<u64>,
    /// Whether the commit was confirmed without the standby, while a takeover could count on it.
    pub(crate) is_released_early: bool,
    /// Whether the commit was confirmed without the standby after a session.
    pub(crate) is_released: bool,
    /// Set by a takeover that says that it is in sync.
    pub(crate) has_taken_over: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Server {
    /// Whether commits wait for the receiver.
    pub(crate) waits: bool,
    /// Whether the receiver is connected, and if so, whether its stream includes the commit.
    pub(crate) stream: Option<bool>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) enum Commit {
    #[default]
    Unwritten,
    Written,
    Confirmed,
}

/// A copy or a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Files {
    pub(crate) session: Option<u64>,
    pub(crate) has_commit: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Witness {
    /// The sequence in the lease of the database's host.
    pub(crate) lease: u64,
    /// Whether the standby's lease has a claim.
    pub(crate) claim: bool,
    /// Whether the database's host has written its lease, and has yet to read.
    pub(crate) is_in_round: bool,
    /// The sequence in the last round of the database's host that found no claim.
    pub(crate) written: u64,
    /// Whether the standby has read the lease after its claim.
    pub(crate) is_claimed: bool,
}

impl State {
    pub(crate) fn new(n_hosts: usize) -> Self {
        let (ledgers, published) = (vec![Arc::default(); n_hosts], vec![Arc::default()]);
        Self { ledgers, published, server: Some(Server::default()), ..Self::default() }
    }

    /// Returns true if the standby's copy has the commit, or the log that continues it.
    pub(crate) fn standby_has_commit(&self) -> bool {
        self.copy.has_commit || self.log.has_commit && self.log.session == self.copy.session
    }
}
