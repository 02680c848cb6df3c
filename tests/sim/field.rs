//! Simulates only membership, for many hosts over many hours, to measure failure detection and false positives. Uses
//! the real state machines, without records, plans or engines.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_logic::membership::{Membership, Outgoing, Timing};
use muster_logic::{MemberUpdate, Probe, Rng};
use muster_model::{HostId, Liveness, Moment};

use crate::simulator::world::{TCP_PROBE_TIMEOUT, address, host_id};

/// Interval between full membership syncs, as in the core.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Delay until a lost stream packet is retransmitted.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(50);
/// Delay until the kernel retransmits a lost TCP probe.
const SYN_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Packet loss model. Rates are per million packets.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Loss {
    /// Each packet is lost independently.
    Uniform(u64),
    /// Burst loss (Gilbert 1960, Elliott 1963): each direction of a link alternates between good and bad. The durations
    /// are means of geometric distributions.
    Bursts {
        /// How long it stays good.
        good: Duration,
        /// How long it stays bad.
        bad: Duration,
        /// Losses per million while bad. Nothing is lost while good.
        lost: u64,
    },
}

enum SimEvent {
    Wake(usize),
    Probe { from: usize, to: usize, probe: Probe },
    Members { from: usize, to: usize, summary: u64, updates: Vec<MemberUpdate>, answer: bool },
    TcpProbed { by: usize, target: usize, answered: bool },
}

struct SimMember {
    /// None while the host has no power.
    machine: Option<Membership>,
    wakes_at: Moment,
    next_sync: Moment,
    /// The state machine's change count at the last check.
    changes: u64,
}

/// The hosts and the network between them.
pub(crate) struct MembershipSim {
    pub(crate) now: Moment,
    members: Vec<SimMember>,
    ids: Vec<HostId>,
    index: BTreeMap<HostId, usize>,
    loss: Loss,
    /// For each direction: when its current state ends, and whether that state is bad.
    link_states: BTreeMap<(usize, usize), (Moment, bool)>,
    rng: Rng,
    queue: BTreeMap<(Moment, u64), SimEvent>,
    next_item: u64,
    /// Datagrams sent.
    pub(crate) datagrams: u64,
    /// Number of times a live host was declared dead.
    pub(crate) false_deaths: u64,
}

impl MembershipSim {
    /// Creates live hosts that know each other. No packets have been lost yet.
    pub(crate) fn new(n: usize, loss: Loss, seed: u64) -> Self {
        let ids: Vec<HostId> = (0..n).map(host_id).collect();
        let index = ids.iter().enumerate().map(|(index, id)| (id.clone(), index)).collect();
        let new_member = |_| SimMember {
            machine: None,
            wakes_at: Moment(u64::MAX),
            next_sync: Moment(0),
            changes: 0,
        };
        let mut sim = Self {
            now: Moment(1),
            members: (0..n).map(new_member).collect(),
            ids,
            index,
            loss: Loss::Uniform(0),
            link_states: BTreeMap::new(),
            rng: Rng::new(seed),
            queue: BTreeMap::new(),
            next_item: 0,
            datagrams: 0,
            false_deaths: 0,
        };
        for index in 0..n {
            sim.start(index);
        }
        sim.wait_until("they did not meet", Self::all_agree);
        sim.loss = loss;
        sim.datagrams = 0;
        sim.false_deaths = 0;
        sim
    }

    /// Powers on a host. Its agent remembers its peers.
    pub(crate) fn start(&mut self, index: usize) {
        let rng = Rng::new(self.rng.next_u64());
        let me = self.ids[index].clone();
        let mut machine = Membership::new(me, address(index), Timing::default(), rng);
        for (other, id) in self.ids.iter().enumerate() {
            machine.introduce(self.now, id.clone(), address(other));
        }
        let spread = self.rng.below(SYNC_INTERVAL.as_millis() as u64);
        let member = &mut self.members[index];
        member.changes = machine.changes();
        member.machine = Some(machine);
        member.next_sync = self.now + Duration::from_millis(spread);
        self.schedule_wake(index);
    }

    /// The host loses power.
    pub(crate) fn power_off(&mut self, index: usize) {
        self.members[index].machine = None;
        self.members[index].wakes_at = Moment(u64::MAX);
    }

    /// Returns a number below `bound` from the simulation's own RNG.
    pub(crate) fn random_below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    /// Returns a host's liveness as seen by each powered host.
    pub(crate) fn liveness_of(&self, target: usize) -> impl Iterator<Item = Liveness> {
        let others = self.members.iter().enumerate().filter(move |(index, _)| *index != target);
        let machines = others.filter_map(|(_, member)| member.machine.as_ref());
        machines.map(move |machine| machine.liveness(&self.ids[target]))
    }

    /// Returns true if all hosts have power and consider each other alive.
    pub(crate) fn all_agree(&self) -> bool {
        self.members.iter().all(|member| {
            member.machine.as_ref().is_some_and(|machine| {
                machine.members().len() + 1 == self.members.len()
                    && machine.members().values().all(|m| m.liveness == Liveness::Alive)
            })
        })
    }

    /// Runs until `done`, polled every 50 ms of virtual time. Panics with `failure` after a minute.
    #[track_caller]
    pub(crate) fn wait_until(&mut self, failure: &str, done: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_secs(60);
        while !done(self) {
            assert!(self.now < end, "{failure}");
            self.run_for(Duration::from_millis(50));
        }
    }

    /// Runs for the given time.
    pub(crate) fn run_for(&mut self, time: Duration) {
        let until = self.now + time;
        while self.queue.first_key_value().is_some_and(|((moment, _), _)| *moment <= until) {
            let Some(((moment, _), what)) = self.queue.pop_first() else { break };
            self.now = moment;
            self.step(what);
        }
        self.now = until;
    }

    fn schedule(&mut self, after: Duration, event: SimEvent) {
        self.next_item += 1;
        self.queue.insert((self.now + after, self.next_item), event);
    }

    fn step(&mut self, event: SimEvent) {
        let now = self.now;
        let mut out = Vec::new();
        let index = match event {
            SimEvent::Wake(index) => {
                if self.members[index].wakes_at != now {
                    return;
                }
                self.sync(index);
                let Some(machine) = &mut self.members[index].machine else { return };
                machine.handle_timer(now, &mut out);
                index
            }
            SimEvent::Probe { from, to, probe } => {
                let id = &self.ids[from];
                let Some(machine) = &mut self.members[to].machine else { return };
                machine.hear_from(now, id, address(from));
                machine.handle_probe(now, id, address(from), &probe, &mut out);
                to
            }
            SimEvent::Members { from, to, summary, updates, answer } => {
                let id = &self.ids[from];
                let Some(machine) = &mut self.members[to].machine else { return };
                machine.hear_from(now, id, address(from));
                machine.handle_members(now, id, address(from), &updates, &mut out);
                // As `Core` does.
                let (differs, untold) = (machine.summary() != summary, updates.is_empty());
                if differs && (untold || answer) {
                    let updates = machine.news();
                    self.send_members(to, from, updates, untold);
                }
                to
            }
            SimEvent::TcpProbed { by, target, answered } => {
                let id = &self.ids[target];
                let Some(machine) = &mut self.members[by].machine else { return };
                machine.handle_knock(now, id, answered);
                by
            }
        };
        for outgoing in out {
            self.send(index, outgoing);
        }
        self.count_false_deaths(index);
        self.schedule_wake(index);
    }

    /// Periodically sends the full member list to a random member.
    fn sync(&mut self, index: usize) {
        let member = &mut self.members[index];
        let Some(machine) = member.machine.as_ref().filter(|_| member.next_sync <= self.now) else {
            return;
        };
        member.next_sync = self.now + SYNC_INTERVAL;
        let alive = machine.members().iter().filter(|(_, m)| m.liveness == Liveness::Alive);
        let alive: Vec<&HostId> = alive.map(|(id, _)| id).collect();
        if !alive.is_empty() {
            let peer = self.index[alive[self.rng.below(alive.len() as u64) as usize]];
            self.send_members(index, peer, Vec::new(), true);
        }
    }

    fn send_members(&mut self, from: usize, to: usize, updates: Vec<MemberUpdate>, answer: bool) {
        let Some(summary) = self.members[from].machine.as_ref().map(Membership::summary) else {
            return;
        };
        let mut delay = self.delay();
        while self.loses(from, to) {
            delay += RETRANSMIT_DELAY;
        }
        self.schedule(delay, SimEvent::Members { from, to, summary, updates, answer });
    }

    fn send(&mut self, from: usize, outgoing: Outgoing) {
        match outgoing {
            Outgoing::Probe { to, probe, .. } => {
                self.datagrams += 1;
                let to = self.index[&to];
                if !self.loses(from, to) {
                    let delay = self.delay();
                    self.schedule(delay, SimEvent::Probe { from, to, probe });
                }
            }
            Outgoing::Knock { to, .. } => {
                let target = self.index[&to];
                let mut after = Duration::ZERO;
                let mut answered = false;
                while self.members[target].machine.is_some()
                    && after < TCP_PROBE_TIMEOUT
                    && !answered
                {
                    answered = !self.loses(from, target) && !self.loses(target, from);
                    after += if answered { self.delay() } else { SYN_RETRY_DELAY };
                }
                let after = if answered { after } else { TCP_PROBE_TIMEOUT };
                self.schedule(after, SimEvent::TcpProbed { by: from, target, answered });
            }
        }
    }

    fn delay(&mut self) -> Duration {
        Duration::from_millis(1 + self.rng.below(3))
    }

    fn loses(&mut self, from: usize, to: usize) -> bool {
        match self.loss {
            Loss::Uniform(lost) => self.rng.below(1_000_000) < lost,
            Loss::Bursts { good, bad, lost } => {
                let before = self.link_states.get(&(from, to)).copied();
                let (mut until, mut is_bad) = before.unwrap_or((self.now, true));
                while until <= self.now {
                    is_bad = !is_bad;
                    let mean = if is_bad { bad } else { good };
                    until = until + self.geometric(mean);
                }
                self.link_states.insert((from, to), (until, is_bad));
                is_bad && self.rng.below(1_000_000) < lost
            }
        }
    }

    /// Returns a random duration with this mean, at least 1 ms.
    fn geometric(&mut self, mean: Duration) -> Duration {
        // The top 53 bits make a fraction of (0, 1].
        let fraction = ((self.rng.next_u64() >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        mean.mul_f64(-fraction.ln()).max(Duration::from_millis(1))
    }

    fn count_false_deaths(&mut self, by: usize) {
        let Some(machine) = &self.members[by].machine else { return };
        if machine.changes() == self.members[by].changes {
            return;
        }
        let (now, changes) = (self.now, machine.changes());
        // A newly introduced member is dead until first heard from, which is not a false positive.
        let called = machine.members().iter().filter(|(_, member)| {
            member.liveness == Liveness::Dead && member.since == now && member.incarnation > 0
        });
        let lives = |(id, _): &(&HostId, _)| self.members[self.index[*id]].machine.is_some();
        self.false_deaths += called.filter(lives).count() as u64;
        self.members[by].changes = changes;
    }

    fn schedule_wake(&mut self, index: usize) {
        let member = &mut self.members[index];
        let Some(machine) = &member.machine else { return };
        let next = machine.next_deadline().min(member.next_sync);
        let next = next.max(self.now + Duration::from_millis(1));
        if member.wakes_at != next {
            member.wakes_at = next;
            let wait = next.since(self.now);
            self.schedule(wait, SimEvent::Wake(index));
        }
    }
}
