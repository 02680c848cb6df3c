//! The state of the model: hosts with their ledgers, disks and running effects, and the links between them.

use std::sync::Arc;

use muster_data::{
    Action, Contact, DataId, Disks, Effect, Epochs, Input, Kind, Ledger, Peer, Purpose, Refusal,
    Request, RequestId, View, Votes, WitnessRound,
};

use crate::disk::{Files, index};
use crate::planted::{self, Bug};
use crate::properties::{History, Promise};
use crate::shared::Shared;

pub(crate) type HostId = usize;

pub(crate) const A: DataId = DataId(0);
pub(crate) const B: DataId = DataId(1);
pub(crate) const ITEMS: [DataId; 2] = [A, B];
/// Rounds of messages within which a fault-free cluster must converge.
const ROUNDS_MAX: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Cluster {
    pub(crate) hosts: Vec<Arc<Host>>,
    pub(crate) history: History,
    pub(crate) bug: Option<Bug>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Host {
    pub(crate) ledger: Shared,
    /// What this host knows of each host. Its own entry is unused.
    pub(crate) links: Vec<Link>,
    pub(crate) files: [Files; 2],
    pub(crate) disks: Disks,
    /// Effects that have started. An effect that is no longer pending can go on until it is aborted.
    pub(crate) running: Vec<Running>,
    pub(crate) witness: Option<Witness>,
    pub(crate) is_dead: bool,
    pub(crate) is_wiped: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Link {
    pub(crate) ledger: Shared,
    /// Whether that ledger is newer than the third host's version of it.
    pub(crate) is_ahead: bool,
    pub(crate) contact: Contact,
    pub(crate) is_cut: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Running {
    pub(crate) effect: Effect<HostId>,
    /// The items that it has finished.
    pub(crate) n_done: usize,
    pub(crate) is_pending: bool,
}

/// A host's state in the witness protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Witness {
    pub(crate) stored: Votes<HostId>,
    /// Whether the host has written since it was last cut off.
    pub(crate) is_renewed: bool,
    pub(crate) round: Option<WitnessRound<HostId>>,
    pub(crate) is_cut: bool,
}

impl Cluster {
    pub(crate) fn new(n_hosts: usize) -> Self {
        let ledger = Shared::new(Ledger::default());
        let link = Link {
            ledger: ledger.clone(),
            is_ahead: false,
            contact: Contact::Confirmed,
            is_cut: false,
        };
        let host = Host {
            ledger,
            links: vec![link; n_hosts],
            files: Default::default(),
            disks: Disks::default(),
            running: Vec::new(),
            witness: None,
            is_dead: false,
            is_wiped: false,
        };
        let shared = Arc::new(host);
        Self { hosts: vec![shared; n_hosts], history: History::default(), bug: None }
    }

    pub(crate) fn with_witness(mut self) -> Self {
        self.ids().for_each(|host| self.host(host).witness = Some(Witness::default()));
        self
    }

    /// Creates both items on host 0.
    pub(crate) fn with_sets(mut self, sets: &[&[DataId]], auto: bool) -> Self {
        self.host(0).files.iter_mut().for_each(|files| files.original = Some(0));
        self.input(0, &Input::Adopt(ITEMS.into())).expect("the ids are new");
        let request = self.request(0, u128::MAX, crate::regroup(sets, auto));
        self.input(0, &Input::Submit(request)).expect("host 0 is the owner");
        assert!(self.settle());
        self
    }

    pub(crate) fn with_copies(mut self, hosts: &[HostId]) -> Self {
        hosts.iter().for_each(|host| self.make_due(*host));
        assert!(self.settle());
        self
    }

    pub(crate) fn with_write(mut self) -> Self {
        assert!(self.write(0));
        self
    }

    pub(crate) fn ids(&self) -> std::ops::Range<HostId> {
        0..self.hosts.len()
    }

    pub(crate) fn host(&mut self, host: HostId) -> &mut Host {
        Arc::make_mut(&mut self.hosts[host])
    }

    pub(crate) fn look<T>(&self, me: HostId, read: impl FnOnce(&View<'_, HostId>) -> T) -> T {
        let Host { ledger, links, disks, witness, .. } = &*self.hosts[me];
        let peers = links.iter().enumerate().filter(|(host, _)| *host != me);
        let peers: Vec<_> = peers
            .map(|(host, it)| Peer { host, ledger: &it.ledger, contact: it.contact })
            .collect();
        let witness = witness.as_ref().and_then(|witness| witness.round.as_ref());
        read(&View { me: &me, ledger, peers: &peers, witness, disks })
    }

    /// Returns a request for all data, as a host sees it.
    pub(crate) fn request(&self, host: HostId, id: u128, kind: Kind<HostId>) -> Request<HostId> {
        let epochs = self.look(host, |view| {
            ITEMS.iter().filter_map(|id| Some((*id, view.location(*id)?.epoch.clone()))).collect()
        });
        Request { id: RequestId(id), epochs, kind }
    }

    /// Does what an agent does: takes a step, stores the ledger, and starts what is pending.
    pub(crate) fn input(&mut self, me: HostId, input: &Input<HostId>) -> Result<(), Refusal> {
        let (ledger, pending) = self.look(me, |view| planted::step(self.bug, view, input))?;
        let host = self.host(me);
        let before = host.ledger.clone();
        if *before != ledger {
            host.ledger = Shared::new(ledger);
        }
        host.running.iter_mut().for_each(|it| it.is_pending &= pending.contains(&it.effect));
        for effect in pending {
            let is_busy = |id| host.running.iter().any(|it| it.effect.items.contains_key(id));
            if !effect.items.keys().any(is_busy) {
                host.running.push(Running { effect, n_done: 0, is_pending: true });
            }
        }
        host.running.sort_by_key(|it| it.effect.items.keys().next().copied());
        self.record_step(me, &before, input);
        Ok(())
    }

    pub(crate) fn observe(&mut self, host: HostId) {
        self.input(host, &Input::Observed).expect("only requests are refused");
    }

    pub(crate) fn make_due(&mut self, host: HostId) {
        self.host(host).disks.due = ITEMS.into();
        self.observe(host);
    }

    /// Lets a host read another one's ledger directly. Returns false if that changes nothing.
    pub(crate) fn receive(&mut self, me: HostId, from: HostId) -> bool {
        let (link, current) = (&self.hosts[me].links[from], &self.hosts[from].ledger);
        if link.is_cut || link.contact == Contact::Confirmed && link.ledger == *current {
            return false;
        }
        self.host(me).links[from].contact = Contact::Confirmed;
        self.learn(me, from, self.hosts[from].ledger.clone());
        if self.hosts[from].links[me].contact == Contact::Silent {
            self.host(from).links[me].contact = Contact::Unconfirmed;
            self.observe(from);
        }
        true
    }

    /// Passes the ledger of `about` on through the third host. The relayed ledger may have been replaced long ago.
    pub(crate) fn relay(&mut self, me: HostId, about: HostId) -> bool {
        let Some(via) = self.third(me, about) else { return false };
        let link = &self.hosts[via].links[about];
        if !link.is_ahead || self.hosts[me].links[via].is_cut {
            return false;
        }
        self.learn(me, about, link.ledger.clone());
        true
    }

    fn third(&self, one: HostId, other: HostId) -> Option<HostId> {
        self.ids().find(|host| ![one, other].contains(host))
    }

    fn learn(&mut self, me: HostId, about: HostId, ledger: Shared) {
        if let Some(third) = self.third(me, about) {
            self.host(me).links[about].is_ahead = self.hosts[third].links[about].ledger != ledger;
            if self.hosts[third].links[about].is_ahead {
                self.host(third).links[about].is_ahead = false;
            }
        }
        self.host(me).links[about].ledger = ledger;
        self.observe(me);
    }

    /// The first half of a round on the witness.
    pub(crate) fn write_witness(&mut self, me: HostId) -> bool {
        let Host { witness: Some(witness), ledger, .. } = &*self.hosts[me] else { return false };
        if witness.is_cut || witness.is_renewed && witness.stored == ledger.votes {
            return false;
        }
        let stored = ledger.votes.clone();
        self.host(me).witness = Some(Witness { stored, is_renewed: true, ..witness.clone() });
        true
    }

    /// The second half.
    pub(crate) fn read_witness(&mut self, me: HostId) -> bool {
        let Some(own) = self.hosts[me].witness.as_ref().filter(|it| it.is_renewed) else {
            return false;
        };
        let theirs = self.hosts[1 - me].witness.as_ref().expect("both hosts use it");
        let (written, read) = (own.stored.clone(), theirs.stored.clone());
        let round = Some(WitnessRound { written, read, is_peer_expired: !theirs.is_renewed });
        if own.round == round {
            return false;
        }
        self.host(me).witness = Some(Witness { round, ..own.clone() });
        self.observe(me);
        true
    }

    /// Lets a running effect finish one item, or report its result. Returns false if it cannot go on now.
    pub(crate) fn work(&mut self, me: HostId, slot: usize) -> bool {
        let Running { effect, n_done, .. } = self.hosts[me].running[slot].clone();
        let has_disk = self.hosts[me].disks.missing.is_empty();
        let result = match (&effect.action, effect.items.keys().nth(n_done)) {
            (Action::Fetch { from, purpose }, _) => {
                let Some(sequence) = self.fetch(me, *from, &effect.items, *purpose) else {
                    return false;
                };
                Input::Fetched(effect, sequence)
            }
            // These actions leave nothing half done that matters.
            (Action::Stop | Action::Precopy | Action::Stage | Action::Capture, _) => {
                if !has_disk && effect.action != Action::Stop {
                    return false;
                }
                effect.items.keys().for_each(|id| self.execute(me, &effect.action, *id));
                Input::Done(effect)
            }
            (_, Some(_)) if !has_disk => return false,
            (action, Some(id)) => {
                self.execute(me, action, *id);
                self.host(me).running[slot].n_done += 1;
                return true;
            }
            (_, None) => Input::Done(effect),
        };
        self.report(me, slot, &result);
        true
    }

    /// Ends a running effect. Like an agent, drops the result of one that it has been told to stop.
    pub(crate) fn report(&mut self, me: HostId, slot: usize, result: &Input<HostId>) {
        let is_pending = self.host(me).running.remove(slot).is_pending;
        if let (Input::Fetched(effect, _), true) = (result, is_pending) {
            // The update stops being due only afterwards.
            let due = &self.hosts[me].disks.due - &effect.items.keys().copied().collect();
            self.input(me, result).expect("only requests are refused");
            self.host(me).disks.due = due;
            return self.observe(me);
        }
        self.input(me, if is_pending { result } else { &Input::Observed })
            .expect("only requests are refused");
    }

    fn execute(&mut self, me: HostId, action: &Action<HostId>, id: DataId) {
        if !self.host(me).files[index(id)].execute(action) {
            self.history.break_promise(Promise::WholeSets);
        }
        self.record_action(me, action, id);
    }

    fn fetch(
        &mut self,
        me: HostId,
        from: HostId,
        items: &Epochs<HostId>,
        purpose: Purpose,
    ) -> Option<u64> {
        let host = &self.hosts[me];
        let is_possible = !host.links[from].is_cut && host.disks.missing.is_empty();
        if !is_possible || !self.look(from, |view| view.serves(items, purpose)) {
            return None;
        }
        let mut sequence = 0;
        for id in items.keys() {
            let original = self.hosts[from].files[index(*id)].original;
            self.host(me).files[index(*id)].staged = original;
            sequence += u64::from(original.unwrap_or(0));
        }
        Some(sequence)
    }

    /// Delivers everything and runs all effects, in a fair order. Returns false if the cluster does not converge.
    pub(crate) fn settle(&mut self) -> bool {
        (0..ROUNDS_MAX).any(|_| {
            let mut is_changed = false;
            for me in self.ids() {
                if self.hosts[me].is_dead {
                    continue;
                }
                for other in self.ids().filter(|other| *other != me) {
                    is_changed |= self.receive(me, other) | self.relay(me, other);
                }
                is_changed |= self.write_witness(me) | self.read_witness(me);
                while let Some(slot) = self.hosts[me].running.iter().position(|it| !it.is_pending) {
                    self.report(me, slot, &Input::Observed);
                    is_changed = true;
                }
                is_changed |= (0..self.hosts[me].running.len()).any(|slot| self.work(me, slot));
            }
            !is_changed
        })
    }
}
