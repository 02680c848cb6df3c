//! Leases on a witness, which stands in for the majority in a cluster of two hosts. `muster_witness` stores them.
//!
//! In each round, a host writes its own [`Lease`] and then reads its peer's. To take over, it writes a claim and then
//! finds the peer's lease unchanged. Any later round of the peer sees that claim, so the peer's lease stays expired.
//! Hosts only compare times of their own monotonic clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::membership::Membership;
use crate::state::State;
use muster_model::{
    Fact, HostId, HostStandbys, Lease, Liveness, Moment, ReplicaId, StoredKind, StoredName,
    Takeover, WitnessProblem, WitnessReport, stable_hash,
};

/// Silence before a takeover with a witness, or in a small cluster.
pub const FAST_TAKEOVER_DELAY: Duration = Duration::from_secs(20);
/// Interval between rounds.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// Label of the stored settings with the id of the witness.
pub const ID_LABEL: &str = "id";
/// Label of the stored settings with its location, which has no credentials.
pub const LOCATION_LABEL: &str = "location";
/// Silence after which a host writes its claim: the peer's lease has expired, and a takeover is not due yet.
const CLAIM_DELAY: Duration = Duration::from_secs(12);
/// Consecutive failed rounds after which the witness counts as unreachable.
const FAILURES_MAX: u32 = 2;

/// Returns the name of the stored settings.
pub fn settings_name() -> StoredName {
    StoredName::new(StoredKind::Backup, "witness")
}

/// Returns a label of the cluster's witness, if it has one.
pub fn label<'a>(state: &'a State, name: &str) -> Option<&'a String> {
    state.stored_info(&settings_name())?.labels.get(name)
}

/// Returns a host's report, unless an older agent has replaced the agent that wrote the report, and ignores the newer
/// fields.
pub(super) fn current_report<'a>(state: &'a State, host: &HostId) -> Option<&'a HostStandbys> {
    let facts = state.facts_of(host).find_map(|(_, fact)| fact.as_host())?;
    state.standbys_of(host).filter(|_| facts.completes_moves)
}

/// Returns how a host uses the witness.
pub fn report_of<'a>(state: &'a State, host: &HostId) -> Option<&'a WitnessReport> {
    current_report(state, host)?.witness.as_ref()
}

/// Returns the host that may take over from `me` through a witness. That host's report decides, because it may not
/// know yet that the settings or the members have changed.
pub fn peer_of<'a>(state: &'a State, me: &HostId) -> Option<&'a HostId> {
    let mut hosts = state.standbys().filter(|(_, own)| own.witness.is_some()).map(|(host, _)| host);
    hosts.find(|host| {
        !state.is_removed(host) && report_of(state, host).is_some_and(|report| report.peer == *me)
    })
}

/// One write and the following read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// Id of the witness.
    pub witness: String,
    /// The lease to write.
    pub lease: Lease,
    /// A time before the write.
    started: Moment,
}

/// The results of this host's rounds.
#[derive(Debug, Clone, Default)]
pub struct Leases {
    /// Start of the last round that allowed this host to write.
    pub(crate) renewed: Option<Moment>,
    /// The [`Lease::sync`] of that round.
    sync: u64,
    /// The last successful round.
    last: Option<Round>,
    /// The peer's lease, and when it was first read.
    seen: Option<(Lease, Moment)>,
    /// Whether that lease was still there after this host's claim.
    pub(super) is_claimed: bool,
    n_failures: u32,
    problem: Option<WitnessProblem>,
}

impl Leases {
    /// Returns the next round, if this host needs the witness.
    pub(crate) fn next_round(
        &self,
        now: Moment,
        (me, state, membership): (&HostId, &State, &Membership),
        nonce: u64,
    ) -> Option<Round> {
        let witness = label(state, ID_LABEL)?.clone();
        let peer = peer_of(state, me);
        if peer.is_none() && membership.members().len() > 1 {
            return None;
        }
        // Without a peer, the lease tells a removed host that it may not write.
        let mut lease = Lease { nonce, peer: peer.cloned(), ..Lease::default() };
        if let Some((peer, own)) = peer.zip(state.standbys_of(me)) {
            let silent = membership.lost_since(peer).zip(self.unchanged_for(now));
            // The claim outlasts the right to take over, so that the first lease without it lists every takeover.
            lease.claim = self.is_claimed
                || own.lost.contains_key(peer)
                || own.votes.ballots.iter().flat_map(|it| &it.won).any(|(_, it)| it.was_down)
                || silent.is_some_and(|(lost, age)| now.since(lost).min(age) >= CLAIM_DELAY);
            lease.takeovers = numbers(unacknowledged(state, peer));
            lease.writers = own.writers.iter().map(hash).collect();
            lease.sync = own.sync.ledger.sequence;
        }
        Some(Round { witness, lease, started: now })
    }

    /// Processes the peer's lease, or the failure of a round.
    pub(crate) fn finish_round(
        &mut self,
        now: Moment,
        (me, state, membership): (&HostId, &State, &Membership),
        round: Round,
        result: Result<Option<Lease>, String>,
    ) {
        let is_other =
            |last: &Round| last.witness != round.witness || last.lease.peer != round.lease.peer;
        if self.last.as_ref().is_some_and(is_other) {
            *self = Self::default();
        }
        self.is_claimed = false;
        let theirs = match result {
            Ok(theirs) => theirs.filter(|theirs| theirs.peer.as_ref() == Some(me)),
            Err(error) => {
                self.n_failures = self.n_failures.saturating_add(1);
                if self.n_failures >= FAILURES_MAX {
                    // The peer may have lost the witness too, and gets the full time to renew once it is back.
                    (self.seen, self.problem) = (None, Some(WitnessProblem::Unreachable(error)));
                }
                return;
            }
        };
        self.n_failures = 0;
        let round = self.last.insert(round);
        // A host that may not write does not take over either: the peer has the newer data.
        let granted = round
            .lease
            .peer
            .as_ref()
            .zip(theirs)
            .filter(|(peer, theirs)| !theirs.claim && is_known(state, (me, peer), theirs));
        let Some((peer, theirs)) = granted else {
            (self.seen, self.problem) = (None, Some(WitnessProblem::NoPeerLease));
            return;
        };
        match self.seen.as_ref().filter(|(known, _)| *known == theirs) {
            None => (self.seen, self.problem) = (Some((theirs, now)), None),
            Some((_, since)) => {
                // Missing renewals from a live peer indicate stale reads, or a split witness.
                let problem = report_of(state, peer).and_then(|report| report.problem.as_ref());
                let renewing = membership
                    .present_since(peer)
                    .filter(|_| !matches!(problem, Some(WitnessProblem::Unreachable(_))));
                if renewing
                    .is_some_and(|present| now.since(present.max(*since)) >= FAST_TAKEOVER_DELAY)
                {
                    self.problem = Some(WitnessProblem::NoPeerLease);
                }
                self.is_claimed = round.lease.claim && membership.liveness(peer) == Liveness::Dead;
            }
        }
        if self.problem.is_none() {
            (self.renewed, self.sync) = (Some(round.started), round.lease.sync);
        }
    }

    /// Returns the [`Lease::sync`] of this host that any takeover would read, and the peer's.
    pub(crate) fn sync_sequences(&self) -> (u64, u64) {
        (self.sync, self.seen.as_ref().map_or(0, |(theirs, _)| theirs.sync))
    }

    /// Returns how long the peer's lease has not changed, if the witness works.
    pub(super) fn unchanged_for(&self, now: Moment) -> Option<Duration> {
        self.seen.as_ref().filter(|_| self.problem.is_none()).map(|(_, since)| now.since(*since))
    }

    /// Returns what this host reports, if the cluster has a witness and two members.
    pub(crate) fn report(&self, state: &State, membership: &Membership) -> Option<WitnessReport> {
        let peer =
            membership.members().keys().next().filter(|_| membership.members().len() == 1)?;
        let id = label(state, ID_LABEL)?;
        let is_current = self
            .last
            .as_ref()
            .is_some_and(|last| last.witness == *id && last.lease.peer.as_ref() == Some(peer));
        let problem = self.problem.clone().or((!is_current).then_some(WitnessProblem::NoPeerLease));
        Some(WitnessReport { id: id.clone(), peer: peer.clone(), problem })
    }

    /// Returns the volumes that were taken over from the peer, unless the witness would tell the peer so.
    pub(crate) fn unannounced<'a>(&self, state: &'a State, peer: &'a HostId) -> Vec<&'a String> {
        let told = self.last.as_ref().map(|last| &last.lease.takeovers);
        let new = unacknowledged(state, peer).filter(|(volume, takeover)| {
            !self.is_claimed
                && told.and_then(|told| told.get(&stable_hash(&[volume]))) < Some(&takeover.number)
        });
        new.map(|(volume, _)| volume).collect()
    }
}

/// Returns true if this host knows of all data that the peer has taken from it.
fn is_known(state: &State, (me, peer): (&HostId, &HostId), theirs: &Lease) -> bool {
    let known = numbers(takeovers(state));
    let writers = |host| state.standbys_of(host).into_iter().flat_map(|own| &own.writers);
    let mut contested = writers(me).filter(|replica| theirs.writers.contains(&hash(replica)));
    theirs.takeovers.iter().all(|(volume, number)| known.get(volume) >= Some(number))
        && contested.all(|replica| writers(peer).any(|other| other == replica))
}

/// Returns the takeovers in the plans of all coordinators.
fn takeovers(state: &State) -> impl Iterator<Item = (&String, &Takeover)> {
    let plans = state
        .facts()
        .filter_map(|(.., fact)| if let Fact::Plan(plan) = fact { Some(plan) } else { None });
    plans.flat_map(|plan| &plan.takeovers)
}

/// Returns the takeovers after which a host has not set its data aside yet.
fn unacknowledged<'a>(
    state: &'a State,
    host: &'a HostId,
) -> impl Iterator<Item = (&'a String, &'a Takeover)> {
    takeovers(state).filter(move |(volume, takeover)| {
        let done = state.standbys_of(host).and_then(|own| own.done.get(*volume));
        takeover.supersedes(host) && done < Some(&takeover.number)
    })
}

fn numbers<'a>(takeovers: impl Iterator<Item = (&'a String, &'a Takeover)>) -> BTreeMap<u64, u64> {
    let mut highest = BTreeMap::new();
    for (volume, takeover) in takeovers {
        let known = highest.entry(stable_hash(&[volume])).or_default();
        *known = takeover.number.max(*known);
    }
    highest
}

fn hash(replica: &ReplicaId) -> u64 {
    stable_hash(&[replica.to_string()])
}
