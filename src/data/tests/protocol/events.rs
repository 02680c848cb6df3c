//! What can happen next, and how much of it a scenario allows.
//!
//! Messages are whole ledgers. They are lost whenever the sender takes another step first, and late when a third host
//! passes them on. The model assumes that a lease ends on the owner before it ends on the voter.

use stateright::{Model, Property};

use muster_data::{Contact, Input, Kind, Outcome, Request, RequestId};

use crate::cluster::{A, Cluster, HostId, ITEMS};
use crate::planted::Bug;
use crate::properties::Promise;

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) start: Cluster,
    /// Made in this order, and delivered in any. The first is made at the start; a promotion goes to host 1.
    pub(crate) requests: Vec<Kind<HostId>>,
    pub(crate) faults: &'static [Fault],
    pub(crate) n_faults: u8,
    /// Directed links that lose and delay messages.
    pub(crate) n_slow_links: u8,
    pub(crate) n_writes: u8,
    /// Updates of standby copies.
    pub(crate) n_updates: u8,
    /// Outcomes that some run has to reach, so that the check is not vacuous.
    pub(crate) outcomes: &'static [Outcome],
    /// Whether some run has to reach an automatic takeover.
    pub(crate) has_takeover: bool,
    pub(crate) bug: Option<Bug>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// One link fails for longer than a lease, or all links of a host.
    Cut,
    /// A host restarts, and its containers and effects end.
    Crash,
    /// A disk goes missing for a while.
    Unplug,
    /// A disk is lost for good.
    Wipe,
    /// A host is lost for good.
    Death,
    /// An effect fails.
    Failure,
    /// A user cancels an operation.
    Cancel,
    /// A request is delivered, and will be delivered again.
    Repeat,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) cluster: Cluster,
    /// Requests on their way, with their recipients.
    in_flight: Vec<(HostId, Request<HostId>)>,
    /// The links that deliver at once, as receiver and sender. A host's link to itself is that to the witness.
    fast_links: Vec<(HostId, HostId)>,
    n_requests: usize,
    n_faults: u8,
    n_writes: u8,
    n_updates: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Receive {
        host: HostId,
        from: HostId,
    },
    Relay {
        host: HostId,
        about: HostId,
    },
    WriteWitness(HostId),
    ReadWitness(HostId),
    Work(HostId, usize),
    Abort(HostId, usize),
    Write(HostId),
    UpdateDue(HostId),
    /// A user looks at this host, and makes the next request.
    Request(HostId),
    Deliver(usize),
    /// All links and disks are back.
    Heal,
    Cut(HostId, HostId),
    CutWitness(HostId),
    Isolate(HostId),
    Crash(HostId),
    Unplug(HostId),
    Wipe(HostId),
    Die(HostId),
    Fail(HostId, usize),
    Cancel(HostId),
    Repeat(usize),
}

impl Model for Scenario {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let cluster = Cluster { bug: self.bug, ..self.start.clone() };
        let all = cluster.ids().flat_map(|host| cluster.ids().map(move |from| (host, from)));
        let has_witness = cluster.hosts[0].witness.is_some();
        let links: Vec<_> = all.filter(|(host, from)| host != from || has_witness).collect();
        let n_fast = links.len().saturating_sub(self.n_slow_links.into());
        let choices = (0..1_usize << links.len()).filter(|it| it.count_ones() as usize == n_fast);
        let state = |choice: usize| {
            let fast = links.iter().enumerate().filter(|(at, _)| choice & 1 << at != 0);
            let mut state = State {
                cluster: cluster.clone(),
                in_flight: Vec::new(),
                fast_links: fast.map(|(_, link)| *link).collect(),
                n_requests: 0,
                n_faults: 0,
                n_writes: 0,
                n_updates: 0,
            };
            if let Some(first) = self.requests.first() {
                assert!(state.request(0, first));
            }
            state
        };
        choices.map(state).collect()
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        let cluster = &state.cluster;
        let faults = if state.n_faults < self.n_faults { self.faults } else { &[] };
        for host in cluster.ids().filter(|host| !cluster.hosts[*host].is_dead) {
            for other in cluster.ids().filter(|other| *other != host) {
                events.extend([
                    Event::Receive { host, from: other },
                    Event::Relay { host, about: other },
                ]);
            }
            events.extend([Event::WriteWitness(host), Event::ReadWitness(host)]);
            for (slot, running) in cluster.hosts[host].running.iter().enumerate() {
                events.push(Event::Work(host, slot));
                events.extend((!running.is_pending).then_some(Event::Abort(host, slot)));
            }
            events.extend((state.n_writes < self.n_writes).then_some(Event::Write(host)));
            events.extend((state.n_updates < self.n_updates).then_some(Event::UpdateDue(host)));
            events.extend((state.n_requests < self.requests.len()).then_some(Event::Request(host)));
            faults.iter().for_each(|fault| fault.list(cluster, host, events));
        }
        for slot in 0..state.in_flight.len() {
            events.push(Event::Deliver(slot));
            events.extend(faults.contains(&Fault::Repeat).then_some(Event::Repeat(slot)));
        }
        events.push(Event::Heal);
    }

    fn next_state(&self, before: &State, event: Event) -> Option<State> {
        let mut state = before.clone();
        let cluster = &mut state.cluster;
        let has_happened = match event {
            Event::Receive { host, from } => cluster.receive(host, from),
            Event::Relay { host, about } => cluster.relay(host, about),
            Event::WriteWitness(host) => cluster.write_witness(host),
            Event::ReadWitness(host) => cluster.read_witness(host),
            Event::Work(host, slot) => cluster.work(host, slot),
            Event::Abort(host, slot) => {
                cluster.report(host, slot, &Input::Observed);
                true
            }
            Event::Write(host) => {
                state.n_writes += 1;
                cluster.write(host)
            }
            Event::UpdateDue(host) => {
                state.n_updates += 1;
                cluster.make_due(host);
                cluster.look(host, |view| view.owner(A) != Some(&host))
            }
            Event::Request(host) => state.request(host, &self.requests[before.n_requests]),
            Event::Deliver(slot) => {
                let (host, request) = state.in_flight.remove(slot);
                cluster.submit(host, request);
                true
            }
            Event::Heal => cluster.heal(),
            fault => {
                state.n_faults += 1;
                state.suffer(fault)
            }
        };
        if !has_happened {
            return None;
        }
        state.cluster.check_state();
        while state.fast_links.iter().any(|(host, from)| state.cluster.deliver(*host, *from)) {
            state.cluster.check_state();
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn keeps<const N: usize>() -> Property<Scenario> {
            Property::always(Promise::ALL[N].name(), |_, state: &State| {
                !state.cluster.history.is_broken(Promise::ALL[N])
            })
        }
        fn reaches<const N: usize>(name: &'static str) -> Property<Scenario> {
            Property::sometimes(name, |scenario: &Scenario, state: &State| {
                let operations =
                    state.cluster.hosts.iter().flat_map(|host| &host.ledger.operations);
                let mut requested = operations.filter(|it| it.request.id != RequestId(u128::MAX));
                scenario
                    .outcomes
                    .get(N)
                    .is_none_or(|it| requested.any(|op| op.outcome() == Some(*it)))
            })
        }
        let takeover = |scenario: &Self, state: &State| {
            !scenario.has_takeover || state.cluster.history.has_takeover
        };
        vec![
            keeps::<0>(),
            keeps::<1>(),
            keeps::<2>(),
            keeps::<3>(),
            keeps::<4>(),
            keeps::<5>(),
            Property::always(Promise::Recovery.name(), |_, state: &State| state.cluster.recovers()),
            reaches::<0>("first outcome"),
            reaches::<1>("second outcome"),
            reaches::<2>("third outcome"),
            reaches::<3>("fourth outcome"),
            reaches::<4>("fifth outcome"),
            Property::sometimes("takeover", takeover),
        ]
    }
}

impl Fault {
    fn list(self, cluster: &Cluster, host: HostId, events: &mut Vec<Event>) {
        match self {
            Self::Cut => {
                events.extend((0..host).map(|other| Event::Cut(other, host)));
                events.extend([Event::CutWitness(host), Event::Isolate(host)]);
            }
            Self::Crash => events.push(Event::Crash(host)),
            Self::Unplug => events.push(Event::Unplug(host)),
            Self::Wipe => events.push(Event::Wipe(host)),
            Self::Death => events.push(Event::Die(host)),
            Self::Failure => {
                events
                    .extend((0..cluster.hosts[host].running.len()).map(|it| Event::Fail(host, it)));
            }
            Self::Cancel => events.push(Event::Cancel(host)),
            Self::Repeat => {}
        }
    }
}

impl State {
    fn request(&mut self, seen_on: HostId, kind: &Kind<HostId>) -> bool {
        let request = self.cluster.request(seen_on, self.n_requests as u128, kind.clone());
        let owner = self.cluster.look(seen_on, |view| view.owner(A).copied());
        let recipient = if *kind == Kind::Promote { Some(1) } else { owner };
        self.n_requests += 1;
        self.in_flight.extend(recipient.map(|host| (host, request)));
        recipient.is_some()
    }

    /// Returns false if a fault is not possible.
    fn suffer(&mut self, fault: Event) -> bool {
        let cluster = &mut self.cluster;
        let before = cluster.clone();
        match fault {
            Event::Cut(one, other) => cluster.cut(one, other),
            Event::CutWitness(host) => cluster.cut_witness(host),
            Event::Isolate(host) => cluster.isolate(host),
            Event::Crash(host) => cluster.restart(host),
            Event::Unplug(host) | Event::Wipe(host) => {
                cluster.host(host).disks.missing = ITEMS.into();
                if fault == Event::Wipe(host) {
                    cluster.wipe(host);
                }
                cluster.observe(host);
            }
            Event::Die(host) => {
                cluster.isolate(host);
                cluster.restart(host);
                cluster.host(host).is_dead = true;
            }
            Event::Fail(host, slot) => {
                let effect = cluster.hosts[host].running[slot].effect.clone();
                cluster.report(host, slot, &Input::Failed(effect));
            }
            Event::Cancel(host) => {
                let Some(operation) = before.hosts[host].ledger.operation(A) else { return false };
                return cluster.input(host, &Input::Cancel(operation.request.id)).is_ok();
            }
            Event::Repeat(slot) => {
                let (host, request) = self.in_flight[slot].clone();
                cluster.submit(host, request);
            }
            other => panic!("{other:?} is not a fault"),
        }
        *cluster != before
    }
}

impl Cluster {
    fn deliver(&mut self, host: HostId, from: HostId) -> bool {
        match host == from {
            true => self.write_witness(host) | self.read_witness(host),
            false => self.receive(host, from),
        }
    }

    fn submit(&mut self, host: HostId, request: Request<HostId>) {
        if !self.hosts[host].is_dead {
            // A refusal changes nothing.
            let _ = self.input(host, &Input::Submit(request));
        }
    }

    fn cut(&mut self, one: HostId, other: HostId) {
        for (host, peer) in [(one, other), (other, one)] {
            let link = &mut self.host(host).links[peer];
            (link.is_cut, link.contact) = (true, Contact::Silent);
        }
        self.observe(one);
        self.observe(other);
    }

    fn cut_witness(&mut self, host: HostId) {
        if let Some(witness) = &mut self.host(host).witness {
            (witness.is_cut, witness.is_renewed, witness.round) = (true, false, None);
            self.observe(host);
        }
    }

    fn isolate(&mut self, host: HostId) {
        self.cut_witness(host);
        self.ids().filter(|other| *other != host).for_each(|other| self.cut(host, other));
    }

    fn restart(&mut self, me: HostId) {
        let host = self.host(me);
        host.running.clear();
        host.files.iter_mut().for_each(|files| files.is_in_use = false);
        host.witness.iter_mut().for_each(|witness| witness.round = None);
        for (_, link) in host.links.iter_mut().enumerate().filter(|(other, _)| *other != me) {
            if link.contact == Contact::Confirmed {
                link.contact = Contact::Unconfirmed;
            }
        }
        self.observe(me);
    }

    /// Ends all faults that can end. Returns false if there were none.
    pub(crate) fn heal(&mut self) -> bool {
        let before = self.hosts.clone();
        for me in self.ids().filter(|host| !before[*host].is_dead) {
            for other in
                self.ids().filter(|it| before[me].links[*it].is_cut && !before[*it].is_dead)
            {
                self.host(me).links[other].is_cut = false;
            }
            if before[me].witness.as_ref().is_some_and(|witness| witness.is_cut) {
                self.host(me).witness.iter_mut().for_each(|witness| witness.is_cut = false);
            }
            if !before[me].disks.missing.is_empty() && !before[me].is_wiped {
                self.host(me).disks.missing.clear();
                self.observe(me);
            }
        }
        self.hosts != before
    }
}
