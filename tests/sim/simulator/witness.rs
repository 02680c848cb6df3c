//! The witness, and the task that renews a host's lease. The write, the read and the response of a round are separate
//! events, so that rounds of both hosts and faults interleave.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::core::{Event, StandbyEvent};
use muster_logic::volumes::witness::{ID_LABEL, RENEWAL_INTERVAL, Round, settings_name};
use muster_model::{HostId, Lease, Moment, StoredChange, StoredInfo};

use super::world::{AgentEvent, World};

/// Leases by the id of the witness and their host.
type Leases = BTreeMap<(String, HostId), Lease>;

#[derive(Default)]
pub(crate) struct SimWitness {
    pub(crate) is_used: bool,
    pub(crate) leases: Leases,
    /// Hosts that do not reach the witness.
    pub(crate) cut: BTreeSet<usize>,
    /// Whether each step of a round takes up to 4 s.
    pub(crate) is_slow: bool,
    /// An outdated state that all reads return.
    pub(crate) cache: Option<Leases>,
    /// When the next round begins on each host that is between two rounds.
    due: BTreeMap<usize, Moment>,
    /// Hosts whose next round follows the current one at once.
    hurried: BTreeSet<usize>,
}

pub(crate) enum RoundStep {
    /// Ignored unless a round is still due at this time.
    Begin(Moment),
    Write(Round),
    Read(Round),
    End(Round, Result<Option<Lease>, String>),
}

impl World {
    /// Sets or removes the witness, even during a partition. From the first call on, clocks run at different rates.
    pub(crate) fn set_witness(&mut self, at: usize, id: Option<&str>) {
        if !std::mem::replace(&mut self.witness.is_used, true) {
            for host in 0..self.hosts.len() {
                self.hosts[host].clock_rate += self.rng.below(50);
                self.start_renewals(host);
            }
        }
        let file = id.map(|id| {
            let labels = [(ID_LABEL.to_owned(), id.to_owned())].into();
            (StoredInfo { labels, ..StoredInfo::default() }, String::new())
        });
        self.event(at, Event::Stored(Box::new(StoredChange { name: settings_name(), file })));
    }

    pub(crate) fn start_renewals(&mut self, host: usize) {
        if self.witness.is_used {
            self.schedule_round(host, Duration::ZERO);
        }
    }

    /// Begins the next round of a host without the usual pause.
    pub(crate) fn hurry_round(&mut self, host: usize) {
        if self.witness.due.contains_key(&host) {
            self.schedule_round(host, Duration::ZERO);
        } else {
            self.witness.hurried.insert(host);
        }
    }

    fn schedule_round(&mut self, host: usize, after: Duration) {
        let due = self.now + after;
        self.witness.due.insert(host, due);
        self.schedule_on(host, after, AgentEvent::Witness(Box::new(RoundStep::Begin(due))));
    }

    pub(crate) fn step_round(&mut self, host: usize, step: RoundStep) {
        let next = match step {
            RoundStep::Begin(due) if self.witness.due.get(&host) != Some(&due) => return,
            RoundStep::Begin(_) => {
                self.witness.due.remove(&host);
                self.hosts[host].core().witness_round(self.rng.next_u64()).map(RoundStep::Write)
            }
            RoundStep::Write(round) | RoundStep::Read(round)
                if self.witness.cut.contains(&host) =>
            {
                Some(RoundStep::End(round, Err("unreachable".to_owned())))
            }
            RoundStep::Write(round) => {
                let key = (round.witness.clone(), self.hosts[host].id.clone());
                self.witness.leases.insert(key, round.lease.clone());
                Some(RoundStep::Read(round))
            }
            RoundStep::Read(round) => {
                let leases = self.witness.cache.as_ref().unwrap_or(&self.witness.leases);
                let key = round.lease.peer.clone().map(|peer| (round.witness.clone(), peer));
                Some(RoundStep::End(round, Ok(key.and_then(|key| leases.get(&key).cloned()))))
            }
            RoundStep::End(round, result) => {
                self.event(host, Event::Standby(Box::new(StandbyEvent::Witnessed(round, result))));
                None
            }
        };
        let latency =
            Duration::from_millis(self.rng.below(if self.witness.is_slow { 4_000 } else { 50 }));
        match next {
            Some(next) => self.schedule_on(host, latency, AgentEvent::Witness(Box::new(next))),
            None if self.witness.hurried.remove(&host) => self.schedule_round(host, Duration::ZERO),
            None => self.schedule_round(host, RENEWAL_INTERVAL),
        }
    }

    /// Cuts a host off from the other hosts and from the witness.
    pub(crate) fn unplug(&mut self, host: usize) {
        self.isolate(host);
        self.witness.cut.insert(host);
    }
}
