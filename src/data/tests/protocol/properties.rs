//! What the protocol promises, checked against the disks and a history that no host can see.

use std::collections::BTreeSet;

use muster_data::{
    Action, Blocked, DataId, Epoch, Input, Kind, Ledger, Outcome, RequestId, Role, Status,
};

use crate::cluster::{A, B, Cluster, HostId, ITEMS};
use crate::disk::{Files, Writes, index};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Promise {
    OneWriter,
    MovesKeepWrites,
    WholeSets,
    NothingLost,
    CurrentCopies,
    ExactRequests,
    Recovery,
}

impl Promise {
    pub(crate) const ALL: [Self; 7] = [
        Self::OneWriter,
        Self::MovesKeepWrites,
        Self::WholeSets,
        Self::NothingLost,
        Self::CurrentCopies,
        Self::ExactRequests,
        Self::Recovery,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OneWriter => {
                "without a promotion, one host may write, and never in an older epoch"
            }
            Self::MovesKeepWrites => "after a move, the owner has every write",
            Self::WholeSets => "all members of a set are written on one host, from one moment",
            Self::NothingLost => "every write stays on some disk until a user deletes it",
            Self::CurrentCopies => "no automatic takeover uses a copy from a superseded epoch",
            Self::ExactRequests => "a request takes effect at most once, on what it names",
            Self::Recovery => "once faults end, every set has one writable owner",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    writes: Vec<Write>,
    /// For each item, the writes that must be on some disk.
    owed: [Writes; 2],
    /// For each item, the highest epoch that was writable or that an operation confirmed.
    established: [Option<Epoch<HostId>>; 2],
    accepted: BTreeSet<RequestId>,
    /// The items that an accepted request deletes.
    condemned: BTreeSet<DataId>,
    has_promotion: bool,
    pub(crate) has_takeover: bool,
    broken: BTreeSet<Promise>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Write {
    /// For each item that it changed, the first epoch of its term. A replacement clears it.
    terms: [Option<Epoch<HostId>>; 2],
    /// Whether it changed both items of one set, like a row and its file.
    is_joint: bool,
}

impl History {
    pub(crate) fn break_promise(&mut self, promise: Promise) {
        self.broken.insert(promise);
    }

    pub(crate) fn is_broken(&self, promise: Promise) -> bool {
        self.broken.contains(&promise)
    }

    fn require(&mut self, promise: Promise, holds: bool) {
        if !holds {
            self.break_promise(promise);
        }
    }

    fn establish(&mut self, id: DataId, epoch: &Epoch<HostId>) {
        let known = &mut self.established[index(id)];
        *known = known.take().max(Some(epoch.clone()));
    }
}

impl Cluster {
    /// Returns the epoch in which a host's containers run on an item, or may start.
    fn writer(&self, host: HostId, id: DataId) -> Option<Epoch<HostId>> {
        let it = &self.hosts[host];
        let epoch = &it.ledger.holding(id)?.items[&id];
        let may_start = || self.look(host, |view| view.may_write(id).is_ok());
        let is_writer = !it.is_dead && (it.files[index(id)].is_in_use || may_start());
        is_writer.then(|| epoch.clone())
    }

    /// Writes to every item that a host can write to. Returns false if there is none.
    pub(crate) fn write(&mut self, host: HostId) -> bool {
        let terms = ITEMS.map(|id| {
            let epoch =
                self.writer(host, id).filter(|_| self.hosts[host].disks.missing.is_empty())?;
            Some(Epoch::first(epoch.term, epoch.claimant))
        });
        let bit = 1 << self.history.writes.len();
        let written: Vec<usize> = (0..terms.len()).filter(|at| terms[*at].is_some()).collect();
        for at in &written {
            let files = &mut self.host(host).files[*at];
            (files.original, files.is_in_use) = (Some(files.original.unwrap_or(0) | bit), true);
            self.history.owed[*at] |= bit;
        }
        let ledger = &self.hosts[host].ledger;
        let is_joint = written.len() == 2 && ledger.holding(A) == ledger.holding(B);
        self.history.writes.push(Write { terms, is_joint });
        !written.is_empty()
    }

    pub(crate) fn wipe(&mut self, host: HostId) {
        (self.host(host).files, self.host(host).is_wiped) = ([Files::default(); 2], true);
        for id in ITEMS {
            self.history.owed[index(id)] &= self.kept(id);
        }
    }

    fn kept(&self, id: DataId) -> Writes {
        self.hosts.iter().fold(0, |all, host| all | host.files[index(id)].kept())
    }

    pub(crate) fn record_action(&mut self, host: HostId, action: &Action<HostId>, id: DataId) {
        match action {
            Action::Delete if self.history.condemned.contains(&id) => {
                self.history.owed[index(id)] = 0
            }
            Action::Delete => self.history.break_promise(Promise::ExactRequests),
            Action::Exchange => {
                let epoch = &self.hosts[host].ledger.holding(id).expect("it has files").items[&id];
                for write in &mut self.history.writes {
                    write.terms[index(id)].take_if(|term| term.is_same_term(epoch));
                }
            }
            _ => {}
        }
    }

    /// Notes what a step did, and stops containers without a lease as the fence does.
    pub(crate) fn record_step(
        &mut self,
        me: HostId,
        before: &Ledger<HostId>,
        input: &Input<HostId>,
    ) {
        let after = self.hosts[me].ledger.clone();
        let serial = |ledger: &Ledger<HostId>| ledger.operations.last().map(|last| last.serial);
        let accepted = match input {
            Input::Submit(request) if serial(before) != serial(&after) => Some(request),
            _ => None,
        };
        if let Some(request) = accepted {
            let is_first = self.history.accepted.insert(request.id);
            let is_named = request.epochs.iter().all(|(id, epoch)| {
                request.kind == Kind::Promote
                    || before.holding(*id).is_some_and(|holding| holding.items[id] == *epoch)
            });
            self.history.require(Promise::ExactRequests, is_first && is_named);
            self.history.has_promotion |= request.kind == Kind::Promote;
            if let Kind::Delete { ids, .. } = &request.kind {
                self.history.condemned.extend(ids);
            }
        }
        let is_promotion = accepted.is_some_and(|request| request.kind == Kind::Promote);
        for id in ITEMS {
            if after.term > 0 && !is_promotion {
                self.record_takeover(id, before, &after);
            }
            let is_in_use = self.hosts[me].files[index(id)].is_in_use;
            if is_in_use && self.look(me, |view| view.may_write(id)) == Err(Blocked::NoLease) {
                self.host(me).files[index(id)].is_in_use = false;
            }
        }
        let done = after.operations.iter().filter(|it| it.outcome() == Some(Outcome::Done));
        done.flat_map(|it| &it.committed)
            .for_each(|(id, epoch)| self.history.establish(*id, epoch));
    }

    fn record_takeover(&mut self, id: DataId, before: &Ledger<HostId>, after: &Ledger<HostId>) {
        let Some((copy, original)) = before.holding(id).zip(after.holding(id)) else { return };
        let (old, new) = (&copy.items[&id], &original.items[&id]);
        if original.role == Role::Installing && !old.is_same_term(new) {
            let is_current = self.history.established[index(id)].as_ref() <= Some(old);
            self.history.require(Promise::CurrentCopies, is_current || self.history.has_promotion);
            self.history.has_takeover = true;
        }
    }

    pub(crate) fn check_state(&mut self) {
        for id in ITEMS {
            let at = index(id);
            let writers: Vec<_> =
                self.ids().filter_map(|it| Some((it, self.writer(it, id)?))).collect();
            for (host, epoch) in &writers {
                let is_newest = self.history.established[at].as_ref() <= Some(epoch);
                let is_alone = writers.len() == 1 && is_newest;
                self.history.require(Promise::OneWriter, is_alone || self.history.has_promotion);
                self.check_files(*host, id, epoch);
                // While a set is regrouped, its containers still run in the previous epoch.
                if self.hosts[*host].ledger.operation(id).is_none() {
                    self.history.establish(id, epoch);
                }
            }
            self.history.require(Promise::NothingLost, self.history.owed[at] & !self.kept(id) == 0);
        }
    }

    fn check_files(&mut self, host: HostId, id: DataId, epoch: &Epoch<HostId>) {
        let host = &self.hosts[host];
        let select = |wanted: &dyn Fn(&Write) -> bool| -> Writes {
            let writes = self.history.writes.iter().enumerate();
            writes.filter(|(_, write)| wanted(write)).map(|(n, _)| 1 << n).sum()
        };
        let of_term = select(&|write| {
            write.terms[index(id)].as_ref().is_some_and(|it| it.is_same_term(epoch))
        });
        let joint = select(&|write| write.is_joint);
        let own = host.files[index(id)].original;
        let mut items = host.ledger.holding(id).into_iter().flat_map(|it| it.items.keys());
        let is_whole = items.all(|item| {
            let theirs = host.files[index(*item)].original;
            own.zip(theirs).is_some_and(|(own, theirs)| (own ^ theirs) & joint == 0)
        });
        self.history.require(Promise::WholeSets, is_whole);
        self.history.require(Promise::MovesKeepWrites, of_term & !own.unwrap_or(0) == 0);
    }

    /// Returns true if all is well in the end, given no further fault.
    pub(crate) fn recovers(&self) -> bool {
        let mut later = self.clone();
        later.heal();
        let is_at_rest = later.settle();
        let is_finished = later.hosts.iter().filter(|it| !it.is_dead && !it.is_wiped).all(|host| {
            ITEMS.iter().all(|id| host.ledger.operation(*id).is_none())
                && host.running.iter().all(|it| matches!(it.effect.action, Action::Fetch { .. }))
        });
        let is_served = ITEMS.iter().all(|id| later.is_served(*id));
        is_at_rest && is_finished && is_served
    }

    /// Returns true if all hosts agree on an owner that may write, or if none can exist.
    fn is_served(&self, id: DataId) -> bool {
        let alive = || self.ids().filter(|host| !self.hosts[*host].is_dead);
        let locations: BTreeSet<_> =
            alive().map(|it| self.look(it, |view| view.location(id).cloned())).collect();
        let (1, Some(Some(location))) = (locations.len(), locations.first()) else { return false };
        let writers: Vec<HostId> =
            alive().filter(|host| self.writer(*host, id).is_some()).collect();
        // After a wipe, it takes a second fault to lose every copy of the current epoch.
        let has_copy = self.hosts.iter().any(|host| {
            let holding = host.ledger.holding(id).filter(|it| matches!(it.role, Role::Copy(_)));
            !host.is_wiped && holding.is_some_and(|it| it.items[&id] == location.epoch)
        });
        if location.status == Status::Deleted || self.hosts[location.owner].is_wiped && !has_copy {
            return writers.is_empty();
        }
        writers == [location.owner]
    }
}
