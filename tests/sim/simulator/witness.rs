//! The witness, and the task that renews a host's lease. The write, the read and the response of a round are separate
//! events, so that rounds of both hosts and faults interleave.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::core::{Event, StandbyEvent};
use muster_logic::volumes::witness::{ID_LABEL, RENEWAL_INTERVAL, Round, settings_name};
use muster_model::{HostId, Lease, StoredChange, StoredInfo};

use super::world::{AgentEvent, World};

/// Leases by the id of the witness and their host.
type Leases = BTreeMap<(String, HostId), Lease>;

#[derive(Default)]
pub(crate) struct SimWitness {
    pub(crate) is_used: bool,
    pub(crate) leases: Leases,
    /// Hosts that do not reach it.
    pub(crate) cut: BTreeSet<usize>,
    /// Whether each step of a round takes up to 4 s.
    pub(crate) is_slow: bool,
    /// An outdated state that all reads return.
    pub(crate) cache: Option<Leases>,
}

pub(crate) enum RoundStep {
    Begin,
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
            self.schedule_on(host, Duration::ZERO, AgentEvent::Witness(Box::new(RoundStep::Begin)));
        }
    }

    pub(crate) fn step_round(&mut self, host: usize, step: RoundStep) {
        let next = match step {
            RoundStep::Begin => {
                let round = self.hosts[host].core().witness_round(self.rng.next_u64());
                round.map_or(RoundStep::Begin, RoundStep::Write)
            }
            RoundStep::Write(round) | RoundStep::Read(round)
                if self.witness.cut.contains(&host) =>
            {
                RoundStep::End(round, Err("unreachable".to_owned()))
            }
            RoundStep::Write(round) => {
                let key = (round.witness.clone(), self.hosts[host].id.clone());
                self.witness.leases.insert(key, round.lease.clone());
                RoundStep::Read(round)
            }
            RoundStep::Read(round) => {
                let leases = self.witness.cache.as_ref().unwrap_or(&self.witness.leases);
                let key = round.lease.peer.clone().map(|peer| (round.witness.clone(), peer));
                RoundStep::End(round, Ok(key.and_then(|key| leases.get(&key).cloned())))
            }
            RoundStep::End(round, result) => {
                self.event(host, Event::Standby(Box::new(StandbyEvent::Witnessed(round, result))));
                RoundStep::Begin
            }
        };
        let latency =
            Duration::from_millis(self.rng.below(if self.witness.is_slow { 4_000 } else { 50 }));
        let delay = if matches!(next, RoundStep::Begin) { RENEWAL_INTERVAL } else { latency };
        self.schedule_on(host, delay, AgentEvent::Witness(Box::new(next)));
    }

    /// Cuts a host off from the other hosts and from the witness.
    pub(crate) fn unplug(&mut self, host: usize) {
        self.isolate(host);
        self.witness.cut.insert(host);
    }
}
