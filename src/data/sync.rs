//! Synchronous replication: when the commits of a database wait for a standby host, and when they may stop waiting.
//!
//! A session lasts for one run of the server and one connection to the standby. Only the database's host writes it. A
//! takeover promises that no commit is lost if it knows of no end of the session. To keep that promise, commits are
//! released only after enough hosts have recorded the end for every takeover to hear of it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// How far a session has come. The stage only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncStage {
    /// The standby is asked to receive the log. Commits may already wait for it.
    Connecting,
    /// Every commit waits for the standby, so a copy that begins now is completed by the log.
    Waiting,
    /// Commits still wait, until other hosts have recorded this [`SyncLedger::sequence`].
    Ending(u64),
    /// Commits may be released, and the server may start again.
    Ended,
}

/// The replication of a database `D` to one host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SyncSession<H, D> {
    /// Unique among the sessions of its host.
    pub id: u64,
    /// The host that receives the log.
    pub standby: H,
    /// How far the session has come.
    pub stage: SyncStage,
    /// The database.
    pub database: D,
}

/// What a host stores and publishes about sessions.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "H: Ord + Deserialize<'de>, D: Deserialize<'de>"))]
pub struct SyncLedger<H, D> {
    /// Grows whenever one of this host's sessions begins or ends.
    pub sequence: u64,
    /// The sessions of this host's databases, by name.
    pub sessions: BTreeMap<String, SyncSession<H, D>>,
    /// The highest sequence that the host has seen of each other host.
    pub recorded: BTreeMap<H, u64>,
}

/// What a host knows when it decides.
#[derive(Debug)]
pub struct SyncView<'a, H, D> {
    /// This host.
    pub me: &'a H,
    /// The ledgers of the other members, as far as they have arrived.
    pub others: BTreeMap<&'a H, &'a SyncLedger<H, D>>,
    /// The sets of members, including this host, of which a majority may decide on a takeover.
    pub quorums: Vec<BTreeSet<H>>,
    /// Set if another host may take over through a witness.
    pub witness: Option<SyncWitness<H>>,
}

/// What a host has exchanged with its peer through the witness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncWitness<H> {
    /// The host that may take over.
    pub peer: H,
    /// The sequence in the last lease that this host wrote before it found no claim of the peer.
    pub written: u64,
    /// The sequence in the last lease that the host read from the peer.
    pub read: u64,
}

/// What has happened to the database with a name. Inputs for another session than the current one are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncInput<H, D> {
    /// The database should be replicated to a host.
    Begin(String, H, D),
    /// The database's commits now wait for the standby.
    Waiting(String, u64),
    /// The database's session has to end.
    End(String, u64),
    /// The database's commits no longer wait.
    Released(String, u64),
}

impl<H, D> Default for SyncLedger<H, D> {
    fn default() -> Self {
        Self { sequence: 0, sessions: BTreeMap::new(), recorded: BTreeMap::new() }
    }
}

impl<H: Clone + Ord, D: Clone> SyncLedger<H, D> {
    /// The transition function. Without an input, it only takes in what other hosts have published.
    #[must_use]
    pub fn step(&self, view: &SyncView<'_, H, D>, input: Option<SyncInput<H, D>>) -> Self {
        let mut next = self.clone();
        let published = view.others.iter().map(|(host, ledger)| (*host, ledger.sequence));
        let leased = view.witness.iter().map(|witness| (&witness.peer, witness.read));
        for (host, sequence) in published.chain(leased).filter(|(_, sequence)| *sequence > 0) {
            let known = next.recorded.entry(host.clone()).or_default();
            *known = sequence.max(*known);
        }
        // An older agent may have dropped this host's ledger.
        let echoes = view.others.values().map(|ledger| ledger.recorded_of(view.me));
        let sequence = echoes.fold(self.sequence, u64::max).saturating_add(1);
        match input {
            Some(SyncInput::Begin(name, standby, database))
                if !self.sessions.contains_key(&name) =>
            {
                let stage = SyncStage::Connecting;
                next.sessions.insert(name, SyncSession { id: sequence, standby, stage, database });
                next.sequence = sequence;
            }
            Some(SyncInput::Waiting(name, id))
                if self.stage(&name, id) == Some(SyncStage::Connecting) =>
            {
                next.sessions.entry(name).and_modify(|session| session.stage = SyncStage::Waiting);
            }
            Some(SyncInput::End(name, id))
                if self.stage(&name, id).is_some_and(SyncStage::is_open) =>
            {
                let stage = SyncStage::Ending(sequence);
                next.sessions.entry(name).and_modify(|session| session.stage = stage);
                next.sequence = sequence;
            }
            Some(SyncInput::Released(name, id))
                if self.stage(&name, id) == Some(SyncStage::Ended) =>
            {
                next.sessions.remove(&name);
            }
            Some(_) | None => {}
        }
        for session in next.sessions.values_mut() {
            if matches!(session.stage, SyncStage::Ending(sequence) if view.is_recorded(sequence)) {
                session.stage = SyncStage::Ended;
            }
        }
        next
    }

    /// Returns the stage of a session, unless it is gone.
    pub fn stage(&self, name: &str, id: u64) -> Option<SyncStage> {
        self.sessions.get(name).filter(|session| session.id == id).map(|session| session.stage)
    }

    /// Returns true if a database may confirm commits without a standby. A server that has just started always does.
    pub fn may_commit_alone(&self, name: &str) -> bool {
        self.sessions.get(name).is_none_or(|session| session.stage == SyncStage::Ended)
    }

    /// Returns true if a copy that began in session `id` has, with its log, every commit that `host` has confirmed. `self`
    /// is the ledger of that host. `others` must include a majority of the members, or its peer on the witness.
    pub fn is_in_sync<'a>(
        &'a self,
        host: &H,
        (name, id): (&str, u64),
        others: impl IntoIterator<Item = &'a Self>,
    ) -> bool {
        self.stage(name, id) == Some(SyncStage::Waiting)
            && others.into_iter().all(|other| other.recorded_of(host) <= self.sequence)
    }

    fn recorded_of(&self, host: &H) -> u64 {
        self.recorded.get(host).copied().unwrap_or_default()
    }
}

impl SyncStage {
    /// Returns true until the session begins to end.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Connecting | Self::Waiting)
    }
}

impl<H: Clone + Ord, D: Clone> SyncView<'_, H, D> {
    /// Returns true if every takeover from this host would know of this sequence.
    fn is_recorded(&self, sequence: u64) -> bool {
        let knows = |host: &H| {
            host == self.me
                || self.others.get(host).is_some_and(|other| other.recorded_of(self.me) >= sequence)
        };
        let has_majority =
            |set: &BTreeSet<H>| set.iter().filter(|host| knows(host)).count() > set.len() / 2;
        // The witness decides between two hosts.
        let is_witnessed = |set: &BTreeSet<H>| self.witness.is_some() && set.len() <= 2;
        self.witness.as_ref().is_none_or(|it| it.written >= sequence || knows(&it.peer))
            && self.quorums.iter().all(|set| is_witnessed(set) || has_majority(set))
    }
}
