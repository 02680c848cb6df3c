//! All hosts of one run, and the event queue.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;
use muster_api::RolloutDecision;
use muster_docker::EngineInfo;
use muster_docker::fake::FakeHost;
use muster_logic::addresses::nth_subnet;
use muster_logic::core::{Core, Effect, Event, Now, Start};
use muster_logic::host::operation::OperationId;
use muster_logic::membership::Timing;
use muster_logic::state::quarantine::{self, Suspect};
use muster_logic::state::unwritten::Unwritten;
use muster_logic::volumes::snapshots;
use muster_logic::{Delta, Message, Rng};
use muster_model::{
    AppName, Availability, Capacity, Container, ContainerState, Generation, Health, HostFacts,
    HostId, Inventory, Liveness, Moment, NameTable, NetworkIntent, Plan, Record, RecordKey,
    ReplicaId, Revision, RevisionId, RolloutOrder, SealedRevision, SnapshotRequest, StoreWrite,
    WallSeconds,
};

use super::apps::{images, registry, shop_name};
use super::disk::Disk;
use super::executor::Continuation;
use super::fault_counts::FaultCounts;
use super::network::SimNetwork;
use super::witness::{RoundStep, SimWitness};
use crate::data::agent::Steps;
use crate::data::contents::Contents;
use crate::data::postgres::Postgres;
use crate::hosts::fleet::Cloud;
use crate::hosts::write_failures::WriteTracker;
use muster_logic::revisions::next::{SubmitOptions, next_revision};

/// The endpoints of each service address.
type Endpoints = BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>>;

/// One simulated host.
pub(crate) struct SimHost {
    pub(crate) id: HostId,
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    pub(crate) subnet: Ipv4Net,
    pub(crate) former_subnets: Vec<Ipv4Net>,
    /// Whether the host renumbers on a subnet conflict. Older versions do not.
    pub(crate) yields_subnet: bool,
    /// Whether the host announces the ownership protocol. Released versions do not.
    pub(crate) commits_moves: bool,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) availability: Availability,
    pub(crate) memory: u64,
    pub(crate) inventory: Inventory,
    /// The agent; none while it is down.
    pub(crate) core: Option<Core>,
    /// Incremented at each agent start, so that events for an earlier incarnation are dropped.
    pub(crate) incarnation: u64,
    /// The agent is stopped (SIGSTOP) until then.
    pub(crate) paused_until: Moment,
    pub(crate) disk: Disk,
    /// Whether Docker has no room for more data.
    pub(crate) is_disk_full: bool,
    pub(crate) writes: WriteTracker,
    pub(crate) steps: Steps,
    /// What the host's next core ignores.
    pub(crate) quarantine: BTreeSet<Suspect>,
    pub(crate) engine: FakeHost,
    /// The machine has power.
    pub(crate) powered: bool,
    /// Wall clock offset in seconds.
    pub(crate) clock_skew: i64,
    /// Milliseconds that the host's monotonic clock counts per second.
    pub(crate) clock_rate: u64,
    pub(crate) network: Option<Arc<Endpoints>>,
    /// The endpoints that the host's kernel has applied.
    pub(crate) applied_network: Option<Arc<Endpoints>>,
    pub(crate) names: Arc<NameTable>,
    /// Hosts whose connections the host rejects.
    pub(crate) refused: BTreeSet<HostId>,
    /// When the host made plans, within the last second.
    planned: Vec<Moment>,
    /// When the host's timer fires. Earlier timers with a different deadline are ignored.
    wake_at: Moment,
    /// When the host's engine is polled next.
    pub(crate) poll_at: Moment,
    /// The highest generation of each replica ever created here, with its container.
    pub(crate) created: BTreeMap<ReplicaId, (Generation, String)>,
}

/// The result of submitting a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SubmitOutcome {
    /// The revision was stored.
    Accepted,
    /// A concurrent submit won.
    Conflict,
    /// No disk stored the revision, so it had no effect.
    NotPersisted,
    /// The coordinator does not answer.
    Unreachable,
}

/// A scheduled event.
pub(crate) enum SimEvent {
    Agent { host: usize, incarnation: u64, event: AgentEvent },
    Deliver { from: usize, to: usize, message: Message },
    Boot { machine: u64 },
    Restart { host: usize },
    Postgres,
}

/// An event for one incarnation of an agent. It is dropped if that agent has died.
pub(crate) enum AgentEvent {
    Wake(Moment),
    Poll(Moment),
    Continue(OperationId, Continuation),
    NetworkApplied(Box<NetworkIntent>),
    Witness(Box<RoundStep>),
    /// A write has been stalled for [`muster_logic::core::SLOW_WRITE_THRESHOLD`].
    SlowWrite,
    /// The step with this key makes its next call.
    Resume(String),
    /// Passed to the core unchanged.
    Core(Box<Event>),
}

/// All hosts, the network, and the event queue.
pub(crate) struct World {
    pub(crate) now: Moment,
    pub(crate) hosts: Vec<SimHost>,
    pub(crate) network: SimNetwork,
    pub(crate) witness: SimWitness,
    pub(crate) rng: Rng,
    pub(crate) pool: Ipv4Net,
    pub(crate) fault_counts: FaultCounts,
    /// What the volumes contain.
    pub(crate) contents: Contents,
    pub(crate) postgres: Postgres,
    /// The fake cloud that provides machines.
    pub(crate) cloud: Cloud,
    /// Whether an engine has changed since the invariants were last checked.
    pub(crate) dirty: bool,
    /// Revisions that `up` has acknowledged.
    pub(crate) acknowledged: Vec<(AppName, RevisionId, u64)>,
    /// Set if the only host with the latest plan lost power. The others then behave as in a partition.
    pub(crate) diverged: bool,
    /// Minimum number of serving `web` replicas that every kernel must route to after each event.
    pub(crate) serving_min: Option<usize>,
    /// The rollout decision for the next submit.
    decision: Option<RolloutDecision>,
    /// The snapshot for the next submit.
    pub(crate) snapshot: Option<SnapshotRequest>,
    /// Replaces the event handler of every core. If unset, a panic ends the run.
    pub(crate) bug: Option<quarantine::Handle>,
    /// Packets and bytes sent, by message kind. `None` unless they are counted.
    pub(crate) sent: Option<BTreeMap<&'static str, (u64, u64)>>,
    /// Number of events and the CPU time that cores spent on them, by kind. `None` unless they are measured.
    pub(crate) cpu_time: Option<BTreeMap<&'static str, (u32, Duration)>>,
    pub(crate) index: BTreeMap<HostId, usize>,
    /// Boxed, because inserting into a map moves other values.
    queue: BTreeMap<(Moment, u64), Box<SimEvent>>,
    next_item: u64,
    last_endpoints: Arc<Endpoints>,
    /// Whether writes succeed without being stored. Only for runs in which no agent restarts.
    pub(crate) discards_writes: bool,
}

/// Number of hosts that fit in the default pool. More hosts need a larger pool.
const DEFAULT_POOL_HOSTS: usize = 240;
/// From this number of hosts on, invariants are checked rarely, because each check looks at all containers, and disks
/// hold no records of other hosts.
const LARGE_CLUSTER_HOSTS: usize = 100;

/// Timeout for a TCP probe.
pub(crate) const TCP_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum plans per host per second. Each is a step of an update or of its follow-up.
const PLANS_PER_SECOND_MAX: usize = 30;

/// Time for a kernel to apply new rules.
const RULE_APPLY_DELAY: Duration = Duration::from_millis(30);

/// Fixed wall clock time at which the simulation starts.
const WALL_CLOCK_START: u64 = 1_800_000_000;

impl World {
    /// Creates `n` hosts that know each other.
    pub(crate) fn new(seed: u64, n: usize) -> Self {
        let mut rng = Rng::new(seed);
        let pool = pool(n);
        let mut hosts: Vec<SimHost> = (0..n).map(|index| SimHost::new(index, pool)).collect();
        for host in &mut hosts {
            for (reference, image) in images() {
                host.engine.add_image(reference, image);
            }
            for (reference, image) in registry() {
                host.engine.add_to_registry(reference, image);
            }
            host.clock_skew = rng.below(200_000) as i64 - 100_000;
        }
        let mut world = Self {
            now: Moment(0),
            index: hosts.iter().enumerate().map(|(index, h)| (h.id.clone(), index)).collect(),
            hosts,
            network: SimNetwork::lan(),
            witness: SimWitness::default(),
            pool,
            fault_counts: FaultCounts::default(),
            contents: Contents::default(),
            postgres: Postgres::default(),
            cloud: Cloud::default(),
            dirty: false,
            acknowledged: Vec::new(),
            diverged: false,
            serving_min: None,
            decision: None,
            snapshot: None,
            sent: None,
            bug: None,
            cpu_time: None,
            queue: BTreeMap::new(),
            next_item: 0,
            last_endpoints: Arc::default(),
            discards_writes: false,
            rng: Rng::new(rng.next_u64()),
        };
        for index in 0..n {
            world.hosts[index].disk = Disk::with_peers(&initial_peers(index, n));
            world.start_agent(index);
        }
        world
    }

    /// Cuts all links between two groups of hosts, and counts the fault.
    pub(crate) fn partition(&mut self, a: &[usize], b: &[usize]) {
        self.network.partition(a, b);
        self.fault_counts.partitions += 1;
    }

    /// Returns all hosts except one.
    pub(crate) fn others(&self, host: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|other| *other != host).collect()
    }

    pub(crate) fn isolate(&mut self, host: usize) {
        self.partition(&[host], &self.others(host));
    }

    /// Drops a host's messages that are in flight.
    pub(crate) fn drop_messages_from(&mut self, host: usize) {
        self.queue.retain(|_, it| !matches!(**it, SimEvent::Deliver { from, .. } if from == host));
    }

    /// Cuts either all outgoing or all incoming links of a host.
    pub(crate) fn isolate_one_way(&mut self, host: usize, is_outgoing: bool) {
        for other in self.others(host) {
            self.network.cut.insert(if is_outgoing { (host, other) } else { (other, host) });
        }
        self.fault_counts.one_way += 1;
    }

    /// Pauses a host's agent. Its containers keep running.
    pub(crate) fn pause(&mut self, host: usize, time: Duration) {
        self.hosts[host].paused_until = self.now + time;
        self.fault_counts.pauses += 1;
    }

    pub(crate) fn set_availability(&mut self, host: usize, availability: Availability) {
        self.hosts[host].availability = availability;
        self.observe(host);
    }

    fn both_clocks(&self, host: usize) -> Now {
        Now {
            moment: Moment(self.now.0 * self.hosts[host].clock_rate / 1000),
            wall: self.wall(host),
        }
    }

    /// Returns a host's wall clock time.
    pub(crate) fn wall(&self, host: usize) -> WallSeconds {
        let wall = WALL_CLOCK_START + self.now.0 / 1000;
        WallSeconds(wall.saturating_add_signed(self.hosts[host].clock_skew))
    }

    pub(crate) fn schedule(&mut self, after: Duration, item: SimEvent) {
        self.next_item += 1;
        self.queue.insert((self.now + after, self.next_item), Box::new(item));
    }

    /// Schedules an event for the current incarnation of a host's agent.
    pub(crate) fn schedule_on(&mut self, host: usize, after: Duration, event: AgentEvent) {
        let incarnation = self.hosts[host].incarnation;
        self.schedule(after, SimEvent::Agent { host, incarnation, event });
    }

    /// Like [`Self::event`], after a delay.
    pub(crate) fn event_after(&mut self, host: usize, after: Duration, event: Event) {
        self.schedule_on(host, after, AgentEvent::Core(Box::new(event)));
    }

    /// Runs until `until`, or until `done` holds after an event. Returns true in the latter case.
    pub(crate) fn run_until(
        &mut self,
        until: Moment,
        mut done: impl FnMut(&World) -> bool,
    ) -> bool {
        while let Some((&(moment, _), _)) = self.queue.first_key_value() {
            if moment > until {
                break;
            }
            let ((moment, _), item) = self.queue.pop_first().expect("it was just there");
            self.now = moment;
            self.fault_counts.events += 1;
            let engine_changed = self.dirty;
            self.step(*item);
            let is_due = match self.hosts.len() {
                0..LARGE_CLUSTER_HOSTS => {
                    self.dirty || engine_changed || self.fault_counts.events.is_multiple_of(64)
                }
                _ => self.fault_counts.events.is_multiple_of(100_000),
            };
            if is_due {
                self.dirty = false;
                super::invariants::check_invariants(self);
            }
            if let Some(floor) = self.serving_min {
                super::invariants::check_min_serving(self, floor);
            }
            if done(self) {
                return true;
            }
        }
        self.now = until;
        done(self)
    }

    /// Runs for the given time.
    pub(crate) fn run_for(&mut self, time: Duration) {
        self.run_until(self.now + time, |_| false);
    }

    /// Runs until `done`, polled every 50 ms, for at most `limit`. Returns how long it took.
    pub(crate) fn wait_for(
        &mut self,
        limit: Duration,
        done: impl FnMut(&World) -> bool,
    ) -> Option<Duration> {
        self.wait_for_by(Duration::from_millis(50), limit, done)
    }

    /// Like [`Self::wait_for`], but polls every `step`.
    pub(crate) fn wait_for_by(
        &mut self,
        step: Duration,
        limit: Duration,
        mut done: impl FnMut(&World) -> bool,
    ) -> Option<Duration> {
        let start = self.now;
        while self.now.since(start) <= limit {
            if done(self) {
                return Some(self.now.since(start));
            }
            self.run_for(step);
        }
        None
    }

    fn step(&mut self, item: SimEvent) {
        if let Some(until) = self.paused(&item) {
            let wait = until.since(self.now) + Duration::from_millis(1);
            return self.schedule(wait, item);
        }
        match item {
            SimEvent::Agent { host, incarnation, event } => {
                if self.hosts[host].core.is_some() && self.hosts[host].incarnation == incarnation {
                    self.step_agent(host, event);
                }
            }
            SimEvent::Postgres => self.tick_postgres(),
            SimEvent::Boot { machine } => self.boot(machine),
            SimEvent::Restart { host } => self.start_agent(host),
            SimEvent::Deliver { from, to, .. } if self.refuses(to, from) => {
                // The transport rejects messages from a removed host, and tells it why.
                let removed = self.hosts[from].id.clone();
                if !self.hosts[from].refused.contains(&removed) {
                    self.event(from, Event::Removed(removed));
                }
            }
            SimEvent::Deliver { from, to, message } => {
                let sender = &self.hosts[from];
                let event =
                    Event::Received { from: sender.id.clone(), address: sender.address, message };
                self.event(to, event);
            }
        }
    }

    fn step_agent(&mut self, host: usize, event: AgentEvent) {
        match event {
            AgentEvent::Wake(at) if self.hosts[host].wake_at == at => {
                self.hosts[host].wake_at = Moment(u64::MAX);
                self.event(host, Event::Timer);
            }
            AgentEvent::Poll(at) if self.hosts[host].poll_at == at => {
                self.retry_writes(host);
                self.observe(host);
                self.renumber(host);
            }
            AgentEvent::Wake(_) | AgentEvent::Poll(_) => {}
            AgentEvent::Continue(id, then) => self.proceed(host, id, then),
            AgentEvent::NetworkApplied(intent) => {
                self.hosts[host].applied_network = Some(self.intern(host, &intent.services));
                self.event(host, Event::InPlace(intent));
            }
            AgentEvent::Witness(step) => self.step_round(host, *step),
            AgentEvent::SlowWrite => self.overtake_write(host),
            AgentEvent::Resume(key) => self.resume(host, key),
            AgentEvent::Core(event) => self.event(host, *event),
        }
    }

    /// Shares equal endpoints between hosts, to save memory.
    fn intern(&mut self, host: usize, endpoints: &Endpoints) -> Arc<Endpoints> {
        let known = [self.hosts[host].network.as_ref(), Some(&self.last_endpoints)];
        let same = known.into_iter().flatten().find(|known| ***known == *endpoints).cloned();
        self.last_endpoints = same.unwrap_or_else(|| Arc::new(endpoints.clone()));
        Arc::clone(&self.last_endpoints)
    }

    fn refuses(&self, host: usize, other: usize) -> bool {
        let host = &self.hosts[host];
        host.core.is_some() && host.refused.contains(&self.hosts[other].id)
    }

    /// Returns the time until which the event's host is paused.
    fn paused(&self, item: &SimEvent) -> Option<Moment> {
        let host = match item {
            SimEvent::Agent { host, .. } => host,
            SimEvent::Deliver { to, .. } => to,
            SimEvent::Boot { .. } | SimEvent::Restart { .. } | SimEvent::Postgres => return None,
        };
        let until = self.hosts[*host].paused_until;
        (until > self.now).then_some(until)
    }

    pub(crate) fn event(&mut self, index: usize, event: Event) {
        let now = self.both_clocks(index);
        let mut effects = Vec::new();
        let host = &mut self.hosts[index];
        let Some(core) = &mut host.core else { return };
        let start = self.cpu_time.is_some().then(|| (kind(&event), std::time::Instant::now()));
        match self.bug {
            None => core.handle(now, event, &mut effects),
            Some(bug) => {
                if let Err(found) = quarantine::handle(core, now, event, &mut effects, bug, false) {
                    return self.handle_panic(index, found);
                }
            }
        }
        if let Some((spent, (kind, start))) = self.cpu_time.as_mut().zip(start) {
            let spent = spent.entry(kind).or_default();
            *spent = (spent.0 + 1, spent.1 + start.elapsed());
        }
        let deadline = Moment((core.next_deadline().0 * 1000).div_ceil(host.clock_rate));
        let deadline = deadline.max(self.now + Duration::from_millis(1));
        if deadline != host.wake_at {
            host.wake_at = deadline;
            let wait = deadline.since(self.now);
            self.schedule_on(index, wait, AgentEvent::Wake(deadline));
        }
        for effect in effects {
            if self.hosts[index].core.is_none() {
                // The power failed during a write, so the remaining effects are dropped.
                break;
            }
            self.apply_effect(index, effect);
        }
        self.spawn_move_steps(index);
    }

    pub(crate) fn apply_effect(&mut self, index: usize, effect: Effect) {
        if let Some(effect) = self.wait_for_disk(index, effect) {
            self.execute_effect(index, effect);
        }
    }

    pub(crate) fn execute_effect(&mut self, index: usize, effect: Effect) {
        match effect {
            Effect::Barrier(number) => self.pass_barrier(index, number),
            Effect::Persist { write, durable } => {
                self.count_plan(index, &write);
                let is_large = self.hosts.len() >= LARGE_CLUSTER_HOSTS;
                let host = &mut self.hosts[index];
                // A thousand copies of all records do not fit into memory. A host that comes back fetches them again.
                if is_large
                    && matches!(&write, StoreWrite::Record(record) if record.owner != host.id)
                {
                    return;
                }
                let kept = self.discards_writes
                    || host.disk.write(&write, durable || host.writes.is_refused());
                self.track_write(index, Some(&write), kept);
                self.handle_write_result(index, kept);
            }
            Effect::Send { to, message, .. } => {
                let Some(to) = self.index.get(&to).copied() else { return };
                let Some(message) = self.filter_outgoing(index, message) else { return };
                let reliable = !message.is_probe();
                if let Some(sent) = &mut self.sent {
                    let length = serde_json::to_vec(&message).unwrap().len() as u64;
                    let packets = crate::weight::packets(length);
                    let (all, bytes) = sent.entry(kind_of(&message)).or_default();
                    *all += packets;
                    *bytes += length + packets * crate::weight::PACKET_OVERHEAD;
                }
                let size = super::network::size(&message);
                // Messages must survive serialization. When serialization is skipped, hosts share the parsed data.
                let message = if self.bug.is_some() || self.fault_counts.events.is_multiple_of(16) {
                    let bytes = serde_json::to_vec(&message).unwrap();
                    let size_range = size / 3..size * 3;
                    assert!(
                        size_range.contains(&bytes.len()),
                        "{size}, not {}: {message:?}",
                        bytes.len()
                    );
                    let received = serde_json::from_slice(&bytes).unwrap();
                    // Hosts share identical data, so that 1,000 of them fit in memory.
                    if self.bug.is_none() && received == message { message } else { received }
                } else {
                    message
                };
                let Some(busy) = self.network.transmit(self.now, (index, to), size) else { return };
                let delays = self.network.delivery_delays(index, to, reliable, &mut self.rng);
                for (message, delay) in std::iter::repeat_n(message, delays.len()).zip(delays) {
                    self.schedule(busy + delay, SimEvent::Deliver { from: index, to, message });
                }
            }
            Effect::Knock { to, .. } => self.tcp_probe(index, &to),
            Effect::Execute(id, operation) => self.execute(index, id, operation),
            Effect::Probe(probe) => self.run_probe(index, probe),
            Effect::Network(intent) => {
                self.hosts[index].network = Some(self.intern(index, &intent.services));
                let applied = AgentEvent::NetworkApplied(Box::new(intent));
                self.schedule_on(index, RULE_APPLY_DELAY, applied);
            }
            Effect::Names(names) => self.hosts[index].names = names,
            Effect::Know(_) => {}
            Effect::Provide(ask) => self.call_provider(index, *ask),
            Effect::Refuse(hosts) => self.hosts[index].refused = hosts,
        }
    }

    /// Records the result of a write. If it failed because of a power cut, the host is switched off.
    pub(crate) fn handle_write_result(&mut self, index: usize, kept: bool) {
        if !kept && self.hosts[index].disk.files.is_off() {
            self.power_off(index);
            self.fault_counts.torn_writes += 1;
        } else if !kept {
            self.hosts[index].writes.is_failing = true;
            self.fault_counts.refused_writes += 1;
        }
    }

    /// Detects two rival coordinators that keep answering each other's plans with new ones.
    fn count_plan(&mut self, index: usize, write: &StoreWrite) {
        let (now, host) = (self.now, &mut self.hosts[index]);
        if !matches!(write, StoreWrite::Record(Record { owner, key: RecordKey::Plan(_), .. }) if *owner == host.id)
        {
            return;
        }
        host.planned.retain(|planned| now.since(*planned) < Duration::from_secs(1));
        host.planned.push(now);
        let n = host.planned.len();
        assert!(
            n <= PLANS_PER_SECOND_MAX,
            "{} made {n} Plans within a second, at {now:?}",
            host.name
        );
    }

    /// A kernel answers as long as it has power, whatever its agent does.
    fn tcp_probe(&mut self, index: usize, to: &HostId) {
        let Some(target) = self.index.get(to).copied() else { return };
        let mut one_way = |from, to| {
            self.network.delivery_delays(from, to, true, &mut self.rng).into_iter().min()
        };
        let delay =
            one_way(index, target).zip(one_way(target, index)).map(|(there, back)| there + back);
        let delay = delay.filter(|_| self.hosts[target].powered);
        let answered = delay.filter(|delay| *delay < TCP_PROBE_TIMEOUT).is_some();
        let after = delay.unwrap_or(TCP_PROBE_TIMEOUT);
        self.event_after(index, after, Event::Knocked { host: to.clone(), answered });
    }

    /// Starts an agent from what is on its disk.
    pub(crate) fn start_agent(&mut self, index: usize) {
        let now = self.both_clocks(index);
        let seed = self.rng.next_u64();
        let host = &mut self.hosts[index];
        host.incarnation += 1;
        host.steps = Steps::default();
        host.wake_at = Moment(u64::MAX);
        host.paused_until = Moment(0);
        host.refused.clear();
        // An unresponsive engine is adapted once it responds.
        let _ = host.engine.adapt_networks(&host.subnets());
        let saved = host.disk.start();
        host.writes = WriteTracker::from_records(&saved.records, &host.id);
        let start = Start {
            me: host.id.clone(),
            pool: self.pool,
            subnets: host.subnets(),
            facts: host.facts(),
            epoch: saved.epoch,
            records: saved.records,
            revisions: saved.revisions,
            quarantine: std::mem::take(&mut host.quarantine),
            blocks: saved.blocks,
            peers: saved.peers,
            seed,
            timing: Timing::default(),
        };
        let core = host.core.insert(Core::new(now, start));
        host.writes.unwritten = Unwritten::after_load(&host.id, core.state());
        let poll_interval = Duration::from_millis(5);
        host.poll_at = self.now + poll_interval;
        self.schedule_on(index, poll_interval, AgentEvent::Poll(self.now + poll_interval));
        self.event(index, Event::Timer);
        self.event(index, Event::Provides(self.cloud.program.clone()));
        self.start_renewals(index);
    }

    /// Kills the agent immediately. Its containers keep running.
    pub(crate) fn kill_agent(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if host.core.take().is_some() {
            host.disk.crash(&mut self.rng);
            self.fault_counts.crashes += 1;
        }
    }

    /// The machine loses power.
    pub(crate) fn power_off(&mut self, index: usize) {
        self.diverged |= self.is_sole_plan_holder(index);
        let host = &mut self.hosts[index];
        host.core = None;
        host.disk.crash(&mut self.rng);
        host.powered = false;
        host.engine.tick(self.now);
        host.engine.power_cycle();
        host.applied_network = None;
        self.fault_counts.deaths += 1;
        self.dirty = true;
    }

    fn is_sole_plan_holder(&self, index: usize) -> bool {
        let number = |host: &SimHost| {
            let core = host.core.as_ref()?;
            core.state().plan(&shop_name()).map(|plan| plan.number)
        };
        let others = self.hosts.iter().enumerate().filter(|(other, _)| *other != index);
        let others: Vec<_> = others.filter_map(|(_, host)| number(host)).collect();
        number(&self.hosts[index])
            .is_some_and(|ours| !others.is_empty() && others.iter().all(|theirs| *theirs < ours))
    }

    /// The machine gets power again; its agent starts, its containers do not.
    pub(crate) fn power_on(&mut self, index: usize) {
        self.hosts[index].powered = true;
        self.start_agent(index);
    }

    /// Handles `up` as the agent does: the coordinator creates the revision, and one more live host stores it. Returns
    /// false if no coordinator is reachable.
    pub(crate) fn submit(&mut self, at: usize, revision: Revision, command: &str) -> bool {
        self.submit_to_coordinator(at, revision, None, command) == SubmitOutcome::Accepted
    }

    /// Submits a revision with a rollout decision for `web`.
    pub(crate) fn decide(&mut self, at: usize, revision: Revision, order: RolloutOrder) -> bool {
        self.decision = Some(RolloutDecision { service: "web".into(), order });
        let outcome = self.submit_to_coordinator(at, revision, None, "rollout");
        self.decision = None;
        outcome == SubmitOutcome::Accepted
    }

    pub(crate) fn submit_to_coordinator(
        &mut self,
        at: usize,
        revision: Revision,
        seen: Option<&RevisionId>,
        command: &str,
    ) -> SubmitOutcome {
        let Some(core) = &self.hosts[at].core else { return SubmitOutcome::Unreachable };
        let coordinator = self.index[core.coordinator(&revision.app)];
        let reachable = coordinator == at || self.reaches(at, coordinator);
        let is_available = self.hosts[coordinator].paused_until <= self.now && reachable;
        let Some(core) = self.hosts[coordinator].core.as_ref().filter(|_| is_available) else {
            return SubmitOutcome::Unreachable;
        };
        let order = self.snapshot.map(|request| {
            snapshots::order(&core.view(), &revision.app, request, self.wall(coordinator))
        });
        let Ok(order) = order.transpose() else { return SubmitOutcome::Conflict };
        let order = order.flatten();
        let options = SubmitOptions {
            expected: seen,
            snapshot: order.as_ref(),
            retry: command == "up",
            order: self.decision.as_ref(),
            ..SubmitOptions::new(
                &self.hosts[at].id,
                command,
                revision.origin.at.max(WallSeconds(WALL_CLOCK_START)),
            )
        };
        let next = match next_revision(core.state(), revision, &options) {
            Ok(Some(next)) if snapshots::check_change(&core.view(), &next).is_err() => {
                return SubmitOutcome::Conflict;
            }
            Ok(Some(next)) => SealedRevision::new(next),
            // This is already the desired state.
            Ok(None) => return SubmitOutcome::Accepted,
            Err(_) => return SubmitOutcome::Conflict,
        };
        let members = core.membership().members().iter();
        let alive = members.filter(|(_, member)| member.liveness == Liveness::Alive);
        let peer = alive
            .map(|(id, _)| self.index[id])
            .find(|peer| self.reaches(coordinator, *peer) && self.hosts[*peer].core.is_some());
        // Like the agent, persist the revision before publishing it.
        let write = StoreWrite::Revision(Box::new(next.clone()));
        let kept = self.hosts[coordinator].disk.write_or_refuse(&write);
        self.handle_write_result(coordinator, kept);
        if !kept {
            return SubmitOutcome::NotPersisted;
        }
        self.event(coordinator, Event::Submitted(Box::new(next.clone())));
        if let Some(peer) = peer {
            let delta = Delta { records: Vec::new(), revisions: vec![next.clone()] };
            self.event(peer, Event::Learned(Box::new(delta)));
        }
        self.fault_counts.submits += 1;
        self.acknowledged.push((next.app.clone(), next.id().clone(), next.sequence));
        SubmitOutcome::Accepted
    }

    /// Returns an app's coordinator, as seen by the first running agent.
    pub(crate) fn coordinator_of(&self, app: &AppName) -> usize {
        let core = self.cores().next().expect("one runs");
        self.index[core.coordinator(app)]
    }

    /// Returns a service's running containers that are not known to be unhealthy, even on hosts without an agent.
    pub(crate) fn running_of(&self, service: &'static str) -> impl Iterator<Item = Container> {
        let powered = self.hosts.iter().filter(|host| host.powered);
        let containers = powered.flat_map(|host| host.engine.truth(self.now));
        containers.filter(move |container| {
            container.replica.service.as_str() == service
                && container.step.is_none()
                && container.state == ContainerState::Running
                && container.health != Health::Unhealthy
        })
    }

    /// Counts a service's containers in any state, on all hosts except `but`.
    pub(crate) fn count_containers(&self, service: &str, but: Option<usize>) -> usize {
        let hosts = self.hosts.iter().enumerate().filter(|(index, _)| Some(*index) != but);
        let powered = hosts.map(|(_, host)| host).filter(|host| host.powered);
        let containers = powered.flat_map(|host| host.engine.truth(self.now));
        let of_it = containers.filter(|container| container.step.is_none());
        of_it.filter(|container| container.replica.service.as_str() == service).count()
    }

    /// Returns a service's containers on a host, in any state.
    pub(crate) fn containers_on(&self, host: usize, service: &str) -> Vec<Container> {
        let all = self.hosts[host].engine.truth(self.now).into_iter();
        all.filter(|container| container.replica.service.as_str() == service).collect()
    }

    /// Returns the host and id of a service's first container, in any state.
    pub(crate) fn first_container(&self, service: &str) -> (usize, String) {
        let first = |host| Some((host, self.containers_on(host, service).into_iter().next()?.id));
        (0..self.hosts.len()).find_map(first).expect("it runs somewhere")
    }

    /// Returns the first host on which a service is running.
    pub(crate) fn host_of(&self, service: &str) -> Option<usize> {
        let is_running = |container: &Container| container.state == ContainerState::Running;
        let mut powered = (0..self.hosts.len()).filter(|host| self.hosts[*host].powered);
        powered.find(|host| self.containers_on(*host, service).iter().any(is_running))
    }

    pub(crate) fn reaches(&self, a: usize, b: usize) -> bool {
        !self.network.cut.contains(&(a, b)) && !self.network.cut.contains(&(b, a))
    }

    /// Hosts whose agent runs.
    pub(crate) fn running(&self) -> impl Iterator<Item = &SimHost> {
        self.hosts.iter().filter(|host| host.core.is_some())
    }

    pub(crate) fn cores(&self) -> impl Iterator<Item = &Core> {
        self.running().map(SimHost::core)
    }

    /// Returns the shop's plan, as seen by the first running agent.
    pub(crate) fn plan(&self) -> Option<&Plan> {
        self.cores().next()?.state().plan(&shop_name())
    }

    /// Returns the shop's newest plan on any running agent.
    pub(crate) fn latest_plan(&self) -> Option<&Plan> {
        let plans = self.cores().filter_map(|core| core.state().plan(&shop_name()));
        plans.max_by_key(|plan| plan.number)
    }

    /// Returns the hosts that a running agent considers dead, each paired with that observer.
    pub(crate) fn declared_dead(&self) -> BTreeSet<(usize, usize)> {
        let mut dead = BTreeSet::new();
        for (index, host) in self.hosts.iter().enumerate() {
            let Some(core) = &host.core else { continue };
            for (member, state) in core.membership().members() {
                if state.liveness == Liveness::Dead {
                    dead.insert((index, self.index[member]));
                }
            }
        }
        dead
    }
}

fn kind_of(message: &Message) -> &'static str {
    match message {
        Message::Probe(_) => "probe",
        Message::Summary(_) => "summary",
        Message::Digest(_) => "digest",
        Message::Have(_) => "have",
        Message::Want(_) | Message::Fetch(_) => "want",
        Message::Delta(_) | Message::Page(_) => "delta",
        Message::AskApplied(_) | Message::Applied(_) => "applied",
    }
}

fn kind(event: &Event) -> &'static str {
    match event {
        Event::Timer => "timer",
        Event::Received { message, .. } => kind_of(message),
        Event::Knocked { .. } => "knocked",
        Event::Facts(_) => "facts",
        Event::Observed(_) => "observed",
        Event::Progress(..) => "progress",
        Event::Finished(..) => "finished",
        Event::Answered(..) => "answered",
        Event::Joined(..) => "joined",
        Event::Removed(_) => "removed",
        Event::LetIn(..) => "let in",
        Event::Asked(..) => "asked",
        Event::Submitted(_) => "submitted",
        Event::Learned(_) => "learned",
        Event::Wanted(..) => "wanted",
        Event::Measured(_) => "measured",
        Event::InPlace(_) | Event::OwnAddresses(_) | Event::Ingress(_) => "in place",
        Event::Floating(_) => "floating",
        Event::Writable(_) | Event::Persisted(_) => "writable",
        Event::Provider(_) | Event::Provides(_) | Event::Provided(..) => "provider",
        Event::Stored(_) => "stored",
        Event::Frozen(_) | Event::BackedUp(_) => "backup",
        Event::Paused(_) | Event::Standby(_) | Event::Promoted(..) => "standby",
        Event::Located(..) => "located",
    }
}

/// Returns a host's initial peers: all others in a small cluster, or a few in a large one, from which it learns the
/// rest. Otherwise 1,000 hosts would start with a million requests.
fn initial_peers(index: usize, n: usize) -> Vec<(HostId, SocketAddr)> {
    let known: Vec<usize> = match n {
        0..LARGE_CLUSTER_HOSTS => (0..n).filter(|other| *other != index).collect(),
        _ => (0..n.ilog2()).map(|power| (index + (1 << power)) % n).collect(),
    };
    known.into_iter().map(|other| (host_id(other), address(other))).collect()
}

/// Returns a pool that is large enough for `hosts`.
pub(crate) fn pool(hosts: usize) -> Ipv4Net {
    let pool = if hosts < DEFAULT_POOL_HOSTS { "10.208.0.0/12" } else { "10.0.0.0/8" };
    pool.parse().expect("a subnet")
}

pub(crate) fn host_id(index: usize) -> HostId {
    HostId::new(format!("{index:016x}"))
}

pub(crate) fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 77, (index / 250) as u8, (index % 250) as u8 + 1], 7400))
}

impl SimHost {
    pub(crate) fn new(index: usize, pool: Ipv4Net) -> Self {
        let engine = FakeHost::new(EngineInfo {
            version: "20.10.24".to_owned(),
            api_version: "1.41".to_owned(),
            platform: "linux/amd64".to_owned(),
            cpu_millis: 4000,
            memory: 8 << 30,
            folder: std::path::PathBuf::new(),
            offers: Default::default(),
        });
        Self {
            id: host_id(index),
            name: format!("h{}", index + 1),
            address: address(index),
            subnet: nth_subnet(pool, index as u32).expect("the pool has so many"),
            former_subnets: Vec::new(),
            yields_subnet: true,
            commits_moves: true,
            labels: BTreeMap::new(),
            availability: Availability::Active,
            memory: 8 << 30,
            inventory: Inventory::default(),
            core: None,
            incarnation: 0,
            paused_until: Moment(0),
            is_disk_full: false,
            disk: Disk::default(),
            writes: WriteTracker::default(),
            steps: Steps::default(),
            quarantine: BTreeSet::new(),
            engine,
            powered: true,
            clock_skew: 0,
            clock_rate: 1000,
            network: None,
            applied_network: None,
            names: Arc::default(),
            refused: BTreeSet::new(),
            planned: Vec::new(),
            wake_at: Moment(u64::MAX),
            poll_at: Moment(0),
            created: BTreeMap::new(),
        }
    }

    #[track_caller]
    pub(crate) fn core(&self) -> &Core {
        self.core.as_ref().expect("its agent runs")
    }

    pub(crate) fn facts(&self) -> HostFacts {
        HostFacts {
            labels: self.labels.clone(),
            availability: self.availability,
            capacity: Capacity { cpu_millis: 4000, memory: self.memory },
            platform: "linux/amd64".to_owned(),
            engine_version: "20.10.24".to_owned(),
            disk_full: self.is_disk_full,
            store_failing: self.writes.is_failing,
            yields_subnet: self.yields_subnet,
            commits_moves: self.commits_moves,
            inventory: self.inventory.clone(),
            ..HostFacts::new(self.name.clone(), self.address, self.subnet)
        }
    }
}
